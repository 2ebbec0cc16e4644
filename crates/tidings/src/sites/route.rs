//! The way to one site: chooses one of its gateways, and keeps a link to a second one ready.
//!
//! A route has links only while it is used, and for a minute afterwards.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::{Semaphore, mpsc};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{Instant, sleep_until, timeout};
use tracing::Instrument;

use super::link::{End, Link, PROTOCOL, unreadable};
use super::listing::Counts;
use super::message::{Hello, Welcome};
use super::shown::Shown;
use super::tasks::{Tasks, reap};
use crate::members::Status;
use crate::mutex::locked;
use crate::transport::lasting::Streams;

pub(super) struct Route {
    dialer: Dialer,
    phase: Shown<Phase>,
    usage: Mutex<Usage>,
    singles: Mutex<BTreeMap<Candidate, Arc<Route>>>,
}

/// What a route needs from its node.
pub(super) struct Dialer {
    pub(super) streams: Arc<Streams>,
    pub(super) tasks: Arc<Tasks>,
    pub(super) compresses: bool,
    /// The name under which the gateways know this node.
    pub(super) me: String,
    /// The gateways that may answer now.
    pub(super) candidates: Box<dyn Fn() -> Vec<(Candidate, Status)> + Send + Sync>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Candidate {
    pub(super) name: String,
    pub(super) addr: SocketAddr,
    pub(super) site: String,
    pub(super) identity: String,
}

/// Keeps a route in use.
pub(super) struct Lease {
    route: Arc<Route>,
    /// How long the route stays open afterwards.
    linger: Duration,
}

#[derive(Clone)]
enum Phase {
    Connecting,
    Up(Arc<Link>),
    Down(String),
}

#[derive(Default)]
struct Usage {
    leases: usize,
    open_until: Option<Instant>,
    is_running: bool,
    round_trip: Option<Duration>,
}

/// The state of the task that runs a route.
struct Keeper {
    route: Arc<Route>,
    attempts: BTreeMap<Candidate, Attempt>,
    failures: BTreeMap<Candidate, Failure>,
    tasks: JoinSet<()>,
    reports: mpsc::UnboundedSender<Report>,
    active: Option<Arc<Link>>,
    /// Since when another gateway reaches clearly more members, or more sites, than the active one.
    outcounted_since: Option<Instant>,
    dial_at: Instant,
    /// Without a link by then, the site is unreachable.
    give_up_at: Instant,
}

struct Attempt {
    task: AbortHandle,
    link: Option<Arc<Link>>,
}

struct Failure {
    reason: String,
    pause: Duration,
    retry_at: Instant,
}

/// An attempt has a link, or has ended.
type Report = (Candidate, io::Result<Arc<Link>>);

impl Route {
    pub(super) fn new(dialer: Dialer) -> Arc<Route> {
        let (usage, singles) = Default::default();
        Arc::new(Route { dialer, phase: Shown::new(Phase::Connecting), usage, singles })
    }

    pub(super) fn lease(self: &Arc<Route>) -> Lease {
        let was_running = {
            let mut usage = locked(&self.usage);
            usage.leases += 1;
            std::mem::replace(&mut usage.is_running, true)
        };
        if !was_running {
            self.dialer.tasks.spawn(Keeper::run(Arc::clone(self)));
        }
        Lease { route: Arc::clone(self), linger: LINGER }
    }

    /// A route to each of its live gateways by itself, apart from this node.
    pub(super) fn to_each_other(&self) -> Vec<Arc<Route>> {
        let Dialer { streams, tasks, compresses, me, candidates } = &self.dialer;
        let mut others = candidates();
        others.retain(|(it, status)| it.name != *me && *status == Status::Alive);
        let mut known = locked(&self.singles);
        known.retain(|to, _| others.iter().any(|(it, _)| it == to));
        for only in others {
            known.entry(only.0.clone()).or_insert_with(|| {
                let (streams, tasks, me) = (Arc::clone(streams), Arc::clone(tasks), me.clone());
                Route::new(Dialer {
                    streams,
                    tasks,
                    compresses: *compresses,
                    me,
                    candidates: Box::new(move || vec![only.clone()]),
                })
            });
        }
        known.values().cloned().collect()
    }

    /// Why no gateway answers, if the route is in use.
    pub(super) fn fault(&self) -> Option<String> {
        self.phase.read(|phase| match phase {
            Phase::Down(reason) => Some(reason.clone()),
            _ => None,
        })
    }

    /// That of the last link that was opened.
    pub(super) fn round_trip(&self) -> Option<Duration> {
        locked(&self.usage).round_trip
    }

    /// Decides whether the task ends. A new lease then starts another one.
    fn ends(&self) -> bool {
        let mut usage = locked(&self.usage);
        let ends =
            usage.leases == 0 && usage.open_until.is_some_and(|until| until <= Instant::now());
        if ends {
            usage.is_running = false;
            self.phase.change(|phase| *phase = Phase::Connecting);
        }
        ends
    }

    /// Opens a link, reports it, and runs it until it fails.
    async fn attempt(&self, to: &Candidate, opened: impl FnOnce(Arc<Link>)) -> io::Error {
        let dial = async {
            let (mut sender, mut receiver) =
                self.dialer.streams.connect((&to.name, to.addr), PROTOCOL, 0).await?;
            let (from, began) = (self.dialer.me.clone(), Instant::now());
            let hello = Hello { from, site: to.site.clone(), identity: to.identity.clone() };
            sender.send(&[hello.encode()]).await?;
            let Welcome(verdict) =
                Welcome::decode(&receiver.receive().await?).map_err(unreadable)?;
            let counts = verdict.map_err(io::Error::other)?;
            locked(&self.usage).round_trip = Some(began.elapsed());
            Ok(((sender, receiver), counts))
        };
        let (stream, counts) = match timeout(DIAL_MAX, dial).await {
            Ok(Ok(dialled)) => dialled,
            Ok(Err(error)) => return error,
            Err(_) => return io::Error::new(io::ErrorKind::TimedOut, SILENT),
        };
        let (link, pump) = Link::new(vec![Arc::new(Semaphore::new(UNREAD_BYTES_MAX))], counts);
        opened(link);
        let (counts, accept) = (&Counts::default, &mut Err);
        let end = End {
            beat_period: BEAT_PERIOD,
            silence_max: SILENCE_MAX,
            compresses: self.dialer.compresses,
            counts,
            accept,
        };
        pump.run(stream, end).await
    }
}

impl Lease {
    pub(super) fn without_lingering(mut self) -> Lease {
        self.linger = Duration::ZERO;
        self
    }

    pub(super) fn is_up(&self) -> bool {
        self.route.phase.read(|phase| matches!(phase, Phase::Up(_)))
    }

    /// The link to use now, or why no gateway answers. This takes less than three seconds.
    pub(super) async fn link(&self) -> Result<Arc<Link>, String> {
        let decided = |phase: &Phase| match phase {
            Phase::Up(link) if !link.has_ended() => Some(Ok(Arc::clone(link))),
            Phase::Down(reason) => Some(Err(reason.clone())),
            _ => None,
        };
        self.route.phase.wait(decided).await
    }

    /// Waits until another gateway has taken over, or none answers.
    pub(super) async fn replaced(&self, link: &Arc<Link>) {
        self.route.phase.until(|it| !matches!(it, Phase::Up(now) if Arc::ptr_eq(now, link))).await;
    }

    /// Waits until the route is no longer down for this reason.
    pub(super) async fn changed_from(&self, reason: &str) {
        self.route.phase.until(|it| !matches!(it, Phase::Down(now) if now == reason)).await;
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        let mut usage = locked(&self.route.usage);
        usage.leases -= 1;
        usage.open_until = usage.open_until.max(Some(Instant::now() + self.linger));
    }
}

impl Keeper {
    async fn run(route: Arc<Route>) {
        let ((reports, mut reported), now) = (mpsc::unbounded_channel(), Instant::now());
        let mut keeper = Keeper {
            route,
            attempts: BTreeMap::new(),
            failures: BTreeMap::new(),
            tasks: JoinSet::new(),
            reports,
            active: None,
            outcounted_since: None,
            dial_at: now,
            give_up_at: now + FIRST_PATIENCE,
        };
        while !keeper.route.ends() {
            let ranked = keeper.ranked();
            keeper.prune(&ranked);
            keeper.choose();
            keeper.dial(&ranked);
            keeper.show(&ranked);
            tokio::select! {
                biased;
                Some((candidate, report)) = reported.recv() => keeper.note(candidate, report),
                () = sleep_until(keeper.due(&ranked)) => {}
            }
        }
    }

    /// Live gateways first, by rendezvous hashing, so that the nodes spread evenly over them.
    fn ranked(&self) -> Vec<Candidate> {
        let mut all = (self.route.dialer.candidates)();
        all.sort_by_cached_key(|(it, status)| {
            let pair = format!("{}\0{}", self.route.dialer.me, it.name);
            (
                *status != Status::Alive,
                *status == Status::Left,
                *blake3::hash(pair.as_bytes()).as_bytes(),
            )
        });
        all.into_iter().map(|(candidate, _)| candidate).take(CANDIDATES_MAX).collect()
    }

    fn links(&self) -> impl Iterator<Item = &Arc<Link>> {
        self.attempts.values().filter_map(|it| it.link.as_ref()).filter(|it| !it.has_ended())
    }

    /// Ends the links to those that are no candidates any more, and spare ones that nobody uses.
    fn prune(&mut self, ranked: &[Candidate]) {
        let mut spare = self.links().count().saturating_sub(LINKS);
        let active = &self.active;
        self.attempts.retain(|candidate, attempt| {
            let is_idle = |it: &Arc<Link>| it.is_unused() && !is_same(active.as_ref(), it);
            let is_spare = spare > 0 && attempt.link.as_ref().is_some_and(is_idle);
            spare -= usize::from(is_spare);
            let stays = !is_spare && ranked.contains(candidate);
            if !stays {
                attempt.task.abort();
            }
            stays
        });
        self.failures.retain(|candidate, _| ranked.contains(candidate));
        reap(&mut self.tasks);
    }

    /// Stays with its gateway, unless that is gone, or is cut off from members or from other sites.
    fn choose(&mut self) {
        let now = Instant::now();
        let alive = |link: &Arc<Link>| u64::from(link.counts().alive);
        let most = self.links().map(alive).max().unwrap_or(0);
        let flaws = |it: &Arc<Link>| {
            (most > alive(it) && most * 10 >= alive(it) * 11, it.counts().lost_sites)
        };
        let best = self.links().min_by_key(|link| (flaws(link), Reverse(alive(link)))).cloned();
        let active = self.links().find(|link| is_same(self.active.as_ref(), link)).cloned();
        let is_outcounted = active
            .as_ref()
            .zip(best.as_ref())
            .is_some_and(|(active, best)| flaws(best) < flaws(active));
        self.outcounted_since = is_outcounted.then(|| self.outcounted_since.unwrap_or(now));
        let is_isolated = is_outcounted && active.as_ref().is_some_and(|link| alive(link) == 1);
        let is_patient = self.outcounted_since.is_none_or(|since| now - since < OUTCOUNTED_MAX);
        let stays = is_patient && !is_isolated;
        if self.active.is_some() && best.is_none() {
            self.give_up_at = now + LAST_PATIENCE;
        }
        self.active = active.filter(|_| stays).or(best);
    }

    /// Tries one gateway after another, without waiting for the end of a silent one's time.
    fn dial(&mut self, ranked: &[Candidate]) {
        let now = Instant::now();
        if self.links().count() >= LINKS || now < self.dial_at {
            return;
        }
        let Some(next) = ranked.iter().find(|it| self.is_due(it, now)).cloned() else { return };
        let (route, reports, to) = (Arc::clone(&self.route), self.reports.clone(), next.clone());
        let dialling = route.dialer.tasks.host.clone().gated(async move {
            // The keeper ends this task when it ends itself, so it gets every report.
            let report = |result| drop(reports.send((to.clone(), result)));
            report(Err(route.attempt(&to, |link| report(Ok(link))).await));
        });
        let task = self.tasks.spawn(dialling.in_current_span());
        self.attempts.insert(next, Attempt { task, link: None });
        self.dial_at = now + DIAL_PAUSE;
    }

    /// When there is something to do without a report.
    fn due(&self, ranked: &[Candidate]) -> Instant {
        let now = Instant::now();
        let lacks_link = self.links().count() < LINKS;
        let untried = ranked.iter().filter(|it| lacks_link && !self.attempts.contains_key(it));
        let dials = untried.map(|it| self.failures.get(it).map_or(now, |it| it.retry_at));
        let giving_up = Some(self.give_up_at).filter(|at| *at > now);
        dials.map(|at| at.max(self.dial_at)).chain(giving_up).fold(now + LOOK_PERIOD, Instant::min)
    }

    fn is_due(&self, candidate: &Candidate, now: Instant) -> bool {
        !self.attempts.contains_key(candidate)
            && self.failures.get(candidate).is_none_or(|failure| failure.retry_at <= now)
    }

    fn note(&mut self, candidate: Candidate, report: io::Result<Arc<Link>>) {
        let Some(attempt) = self.attempts.get_mut(&candidate) else { return };
        self.dial_at = Instant::now();
        match report {
            Ok(link) => {
                attempt.link = Some(link);
                self.failures.remove(&candidate);
            }
            Err(error) => {
                self.attempts.remove(&candidate);
                let before = self.failures.get(&candidate).map(|failure| failure.pause * 2);
                let pause = before.unwrap_or(RETRY_MIN).min(RETRY_MAX);
                let reason = match error.kind() {
                    io::ErrorKind::UnexpectedEof => "it has closed the stream".to_owned(),
                    _ => error.to_string(),
                };
                let retry_at = Instant::now() + pause;
                self.failures.insert(candidate, Failure { reason, pause, retry_at });
            }
        }
    }

    fn show(&mut self, ranked: &[Candidate]) {
        let now = Instant::now();
        if self.attempts.is_empty() && !ranked.iter().any(|it| self.is_due(it, now)) {
            self.give_up_at = self.give_up_at.min(now);
        }
        let phase = match &self.active {
            Some(link) => Phase::Up(Arc::clone(link)),
            None if now < self.give_up_at => Phase::Connecting,
            None => Phase::Down(self.reason(ranked)),
        };
        self.route.phase.set(phase);
    }

    fn reason(&self, ranked: &[Candidate]) -> String {
        let each = ranked.iter().take(REASONS_MAX).map(|it| {
            let reason = self.failures.get(it).map_or(SILENT, |failure| &failure.reason);
            format!("{} at {}: {reason}", it.name, it.addr)
        });
        match ranked.is_empty() {
            true => format!("{} knows no address of a gateway", self.route.dialer.me),
            false => {
                let each = each.collect::<Vec<_>>().join("; ");
                format!("no gateway answers {} ({each})", self.route.dialer.me)
            }
        }
    }
}

impl PartialEq for Phase {
    fn eq(&self, other: &Phase) -> bool {
        match (self, other) {
            (Phase::Connecting, Phase::Connecting) => true,
            (Phase::Up(a), Phase::Up(b)) => Arc::ptr_eq(a, b),
            (Phase::Down(a), Phase::Down(b)) => a == b,
            _ => false,
        }
    }
}

fn is_same(a: Option<&Arc<Link>>, b: &Arc<Link>) -> bool {
    a.is_some_and(|a| Arc::ptr_eq(a, b))
}

/// The one in use, and one that is ready to take over.
const LINKS: usize = 2;
/// Further gateways are not tried.
const CANDIDATES_MAX: usize = 16;
const REASONS_MAX: usize = 3;
const SILENT: &str = "it does not answer";
/// Replies that nobody has read yet. A channel whose reply exceeds this is closed.
const UNREAD_BYTES_MAX: usize = 64 << 20;
/// A gateway sends a heartbeat each second, so this is three missed ones.
const SILENCE_MAX: Duration = Duration::from_secs(3);
/// The gateway only needs these to free the links of nodes that are gone.
pub(super) const BEAT_PERIOD: Duration = Duration::from_secs(5);
/// How long the first request waits for a link.
const FIRST_PATIENCE: Duration = Duration::from_millis(2700);
/// How long requests wait after the last link is lost. With the silence, that is under 4 s.
const LAST_PATIENCE: Duration = Duration::from_millis(500);
const DIAL_MAX: Duration = Duration::from_secs(5);
const DIAL_PAUSE: Duration = Duration::from_millis(250);
const RETRY_MIN: Duration = Duration::from_secs(1);
const RETRY_MAX: Duration = Duration::from_secs(5);
/// Two gateways learn of a failure at different moments, which is no reason to change.
const OUTCOUNTED_MAX: Duration = Duration::from_secs(2);
/// How often a route looks for new gateways, and at the counts of its links.
const LOOK_PERIOD: Duration = Duration::from_secs(1);
const LINGER: Duration = Duration::from_secs(60);
