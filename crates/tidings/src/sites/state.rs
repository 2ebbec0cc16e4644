//! What a node keeps for sites, and which way its requests take.
//!
//! Until a request names another site, an ordinary member has no task, no timer and no stream.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use tidings_proto::View;
use tidings_proto::base::policy::SITE;
use tidings_proto::io::{Alarm, Command, Event};
use tokio::task::AbortHandle;

use super::asking::ask;
use super::borrowing::keep_borrowing;
use super::content::Items;
use super::copies::{Copies, CopyReader, Limits};
use super::error::{Fault, SiteError};
use super::following::follow;
use super::gateway::{Gateway, is_site_name};
use super::hosting::{Hosting, Origin};
use super::kept::{self, Kept, Stored};
use super::listing::Site;
use super::message::{CALL_BYTES_MAX, Call, Reply, Request, TOPIC_BYTES_MAX, Topic};
use super::nearest::Nearest;
use super::pool::Pool;
use super::records::{Ledger, Records};
use super::roster::{Announced, Roster};
use super::route::{Candidate, Dialer, Lease, Route};
use super::shown::Shown;
use super::sources::Sources;
use super::tasks::Tasks;
use super::upkeep::Upkeep;
use crate::driver::{Attachment, DriverRequest, Handle, Launch, Shared};
use crate::host::Host;
use crate::host::disk::Closing;
use crate::members::{Member, NodeId, Status};
use crate::mutex::locked;
use crate::services::Catalog;

/// It does not keep its node running.
pub(crate) struct State {
    /// The name that the program has given. Without one, the node takes that of its gateways.
    site: Option<String>,
    pub(super) is_gateway: bool,
    pub(super) compresses: bool,
    pub(super) tasks: Arc<Tasks>,
    pub(super) roster: Arc<Roster>,
    /// To the gateways of this site.
    pub(super) home: Arc<Route>,
    pub(super) copies: Arc<Copies>,
    pub(super) sources: Arc<Sources>,
    /// What other sites follow here.
    pub(super) exports: Arc<Copies>,
    /// With the task that keeps it up. `None` before its start and after its end.
    pool: Mutex<Option<(Arc<Pool>, Option<AbortHandle>)>>,
    pub(super) kept: OnceLock<Arc<Kept>>,
    pub(super) nearest: Nearest,
    /// The sites that this cluster has known and that are not removed, itself included.
    remembered: Mutex<Vec<String>>,
    has_ended: Shown<bool>,
}

/// The loop's side.
struct Follower {
    state: Arc<State>,
    /// Whether the sites that the cluster remembers may have changed.
    is_behind: bool,
}

pub(crate) fn attach(
    launch: &mut Launch,
    catalog: &Arc<Catalog>,
    site: Option<&str>,
    gateway: Option<&Gateway>,
) {
    let state = Arc::new(State::new(launch.shared(), catalog, site, gateway));
    launch.attach(Follower { state: Arc::clone(&state), is_behind: false });
    launch.keep(state);
}

impl State {
    pub(crate) fn of(node: &Shared) -> &Arc<State> {
        node.state()
    }

    fn new(
        node: &Shared,
        catalog: &Arc<Catalog>,
        site: Option<&str>,
        gateway: Option<&Gateway>,
    ) -> State {
        let tasks = Arc::new(Tasks::new(node.host.clone(), node.runtime.clone()));
        let roster = Arc::<Roster>::default();
        let (known, own) = (Arc::clone(&roster), site.map(str::to_owned));
        let candidates = Box::new(move || {
            let is_own = |it: &Announced| own.as_ref().is_none_or(|own| is_same(own, &it.site));
            let candidate = |Announced { name, addr, site, status, .. }| {
                (Candidate { name, addr, site, identity: String::new() }, status)
            };
            known.all().into_iter().filter(is_own).map(candidate).collect()
        });
        let (streams, me) = (Arc::clone(&node.streams), node.name.clone());
        let limits = if gateway.is_some() { GATEWAY_LIMITS } else { MEMBER_LIMITS };
        State {
            site: site.map(str::to_owned),
            is_gateway: gateway.is_some(),
            compresses: node.compresses,
            home: Route::new(Dialer {
                streams,
                tasks: Arc::clone(&tasks),
                compresses: node.compresses,
                me,
                candidates,
            }),
            copies: Copies::new(limits, Arc::clone(&tasks)),
            exports: Copies::new(EXPORT_LIMITS, Arc::clone(&tasks)),
            sources: Arc::new(Sources {
                catalog: Arc::clone(catalog),
                members: Arc::clone(&node.mirror),
                knowledge: Shown::new(None),
                hosting: Hosting::new(gateway.is_some_and(|it| it.is_hosted)),
            }),
            tasks,
            roster,
            pool: Mutex::new(None),
            kept: OnceLock::new(),
            nearest: Nearest::default(),
            remembered: Mutex::default(),
            has_ended: Shown::new(false),
        }
    }

    /// Makes this node a gateway, whose second node runs already.
    pub(crate) async fn open_gateway(
        self: &Arc<State>,
        (home, pool): (&Handle, Handle),
        gateway: &Gateway,
        data_dir: &Path,
    ) {
        let site = self.site.as_deref().expect("the builder has checked it");
        let pool = Arc::new(Pool::new(pool, site, Arc::clone(&self.tasks)));
        let (roster, sources) = (Arc::clone(&self.roster), Arc::clone(&self.sources));
        let upkeep = Upkeep::new(Arc::clone(&pool), roster, sources, home.shared());
        // This comes first, or the request of another gateway could open a copy without the file.
        if !gateway.kept.is_empty() {
            self.start_keeping(&gateway.kept, &data_dir.join(kept::FILE)).await;
        }
        *locked(&self.pool) = Some((pool, self.tasks.spawn(upkeep.run())));
    }

    pub(crate) fn pool_node(&self) -> Option<Handle> {
        self.pool().map(|pool| pool.node.clone())
    }

    /// Ends the links first, so that the next gateways take over at once.
    pub(crate) async fn leave(&self) {
        let Some((pool, upkeep)) = locked(&self.pool).clone() else { return };
        upkeep.iter().for_each(AbortHandle::abort);
        pool.standing.change(|standing| standing.obstacle = Some("it is leaving".to_owned()));
        match tokio::time::timeout(LEAVE_WAIT, pool.node.command(Command::Leave)).await {
            Ok(Ok(_)) => {}
            Ok(Err(error)) => tracing::warn!("sites: cannot leave the pool: {error}"),
            Err(_) => tracing::info!("sites: the pool may not have heard that this gateway leaves"),
        }
    }

    pub(super) fn pool(&self) -> Option<Arc<Pool>> {
        locked(&self.pool).as_ref().map(|(pool, _)| Arc::clone(pool))
    }

    pub(super) fn name(&self) -> Option<String> {
        let first = || self.roster.all().into_iter().min_by_key(|it| it.status).map(|it| it.site);
        self.site.clone().or_else(first)
    }

    pub(super) fn is_used(&self) -> bool {
        self.is_gateway
            || !self.roster.is_empty()
            || self.remembers_others()
            || self.copies.size().0 > 0
    }

    pub(super) fn remembers_others(&self) -> bool {
        locked(&self.remembered).len() > 1
    }

    pub(super) fn remembered(&self) -> Vec<String> {
        locked(&self.remembered).clone()
    }

    pub(super) fn is_own(&self, site: &str) -> bool {
        self.name().is_some_and(|own| is_same(&own, site))
    }

    /// The gateways of this cluster that have not left, and give it another name than this node.
    pub(super) fn strangers(&self) -> Vec<Announced> {
        let mut gateways = self.roster.all();
        gateways.retain(|it| it.status != Status::Left && !self.is_own(&it.site));
        gateways
    }

    pub(super) fn copy(
        self: &Arc<State>,
        site: &str,
        topic: Topic,
    ) -> Result<CopyReader, SiteError> {
        self.open_copy(self.checked(site)?, topic, false, None)
    }

    pub(super) fn source(&self, site: &str, topic: Topic) -> Result<CopyReader, SiteError> {
        let key = (site.to_ascii_lowercase(), topic);
        self.exports.open(key, |feed| Arc::clone(&self.sources).feed(feed))
    }

    pub(super) async fn call(&self, call: Call) -> Result<Vec<u8>, SiteError> {
        let site = self.checked(&call.site)?;
        if call.bytes.len() > CALL_BYTES_MAX {
            let reason = format!("the request has more than {} MiB", CALL_BYTES_MAX >> 20);
            return Err(SiteError::new(&site, Fault::TooLarge, reason));
        }
        let key = call.kept_key.as_ref().filter(|_| !call.is_write);
        if let Some(copy) = key.and_then(|key| self.kept.get()?.covering(&site, key)) {
            return self.sources.hosting.call(&site, Origin::Kept(copy), call.bytes).await;
        }
        match self.ask(&site, Request::Call(call)).await? {
            Reply::Answer(bytes) => Ok(bytes),
            _ => {
                Err(SiteError::new(&site, Fault::OutcomeUnknown, "outcome unknown: a wrong reply"))
            }
        }
    }

    pub(super) async fn list(&self, asks_each: bool) -> Result<Vec<Site>, SiteError> {
        let site = self.name().unwrap_or_default();
        if let Some(pool) = self.pool() {
            // A gateway that has not seen the pool would say that there is no other site.
            if pool.standing.read(|standing| standing.records.bound.is_empty()) {
                pool.lease(&site)?;
            }
            return Ok(pool.list(asks_each).await);
        }
        match self.ask(&site, Request::List { asks_each }).await? {
            Reply::Sites(sites) => Ok(sites),
            _ => Err(SiteError::unreachable(&site, "a gateway has sent a wrong reply")),
        }
    }

    async fn ask(&self, site: &str, request: Request) -> Result<Reply, SiteError> {
        let lease = self.lease(site)?;
        tokio::select! {
            biased;
            reply = ask(&lease, site, &request) => reply,
            () = self.has_ended.until(|has_ended| *has_ended) => Err(match request {
                Request::Call(call) if call.is_write => {
                    SiteError::new(site, Fault::OutcomeUnknown, "outcome unknown: a node has stopped")
                }
                _ => SiteError::stopped(site),
            }),
        }
    }

    /// A gateway reaches the site itself, and any other node through a gateway.
    fn lease(&self, site: &str) -> Result<Lease, SiteError> {
        if self.has_ended.get() {
            return Err(SiteError::stopped(site));
        }
        if self.is_gateway {
            let starting = || SiteError::unreachable(site, "this gateway is starting");
            return self.pool().ok_or_else(starting)?.lease(site);
        }
        let gateways = self.roster.all();
        match gateways.first() {
            None if locked(&self.remembered).iter().any(|it| is_same(it, site)) => {
                Err(SiteError::unreachable(site, NO_GATEWAY))
            }
            None => Err(SiteError::new(site, Fault::Unknown, NO_GATEWAY)),
            Some(_) if gateways.iter().any(|it| self.is_own(&it.site)) => Ok(self.home.lease()),
            Some(other) => {
                let own = self.name().unwrap_or_default();
                let reason =
                    format!("this node is in {own}, but its gateways are in {}", other.site);
                Err(SiteError::new(site, Fault::Conflict, reason))
            }
        }
    }

    /// The name of another site in lower case.
    fn checked(&self, site: &str) -> Result<String, SiteError> {
        match (is_site_name(site), self.is_own(site)) {
            (false, _) => Err(SiteError::new(site, Fault::Unknown, "no site can have this name")),
            (true, true) => Err(SiteError::new(site, Fault::Refused, "it is this node's own site")),
            (true, false) => Ok(site.to_ascii_lowercase()),
        }
    }

    /// A copy that was `stored` answers from the start.
    fn open_copy(
        self: &Arc<State>,
        site: String,
        topic: Topic,
        is_kept: bool,
        stored: Option<Stored>,
    ) -> Result<CopyReader, SiteError> {
        if !self.is_used() {
            return Err(SiteError::new(&site, Fault::Unknown, NO_GATEWAY));
        }
        if matches!(&topic, Topic::Service(it) | Topic::Node(it) if it.len() > TOPIC_BYTES_MAX) {
            let reason = format!("the name has more than {TOPIC_BYTES_MAX} bytes");
            return Err(SiteError::new(&site, Fault::TooLarge, reason));
        }
        self.copies.open((site, topic), |feed| {
            if let Some(Stored { fresh_ms, version, pairs }) = stored {
                // A time in the future shows a wrong clock, and must not make the copy look new.
                let age = Duration::from_millis(self.tasks.host.wall_ms().abs_diff(fresh_ms));
                let fault = SiteError::unreachable(feed.site(), "this gateway is starting");
                feed.publish(Items::plain(pairs), version, Some((fault, age)));
            }
            let state = Arc::clone(self);
            async move {
                let following = follow(&feed, |site| state.lease(site));
                if is_kept {
                    tokio::join!(following, Box::pin(keep_borrowing(&feed, &state.home)));
                } else {
                    following.await;
                }
            }
        })
    }

    /// A file that cannot be read costs only the old copies, so the gateway starts without them.
    async fn start_keeping(self: &Arc<State>, prefixes: &[kept::Prefix], path: &Path) {
        let read = self.tasks.host.read_file(path).await.map_err(|error| error.to_string());
        let decode = |bytes: Vec<u8>| kept::decode(&bytes).map_err(|error| error.to_string());
        let stored = read.and_then(|bytes| bytes.map(decode).transpose()).unwrap_or_else(|error| {
            tracing::error!("{}: {error}: fetching the kept prefixes again", path.display());
            None
        });
        let (mut stored, mut copies) = (stored.unwrap_or_default(), BTreeMap::new());
        for prefix in prefixes {
            let topic = Topic::Keys(prefix.1.clone());
            match self.open_copy(prefix.0.clone(), topic, true, stored.remove(prefix)) {
                Ok(copy) => drop(copies.insert(prefix.clone(), copy)),
                Err(error) => tracing::error!("sites: cannot keep a prefix: {error}"),
            }
        }
        let kept = Arc::clone(self.kept.get_or_init(|| Arc::new(Kept::new(copies))));
        self.tasks.spawn(kept.keep_storing(self.tasks.host.clone(), path.to_owned()));
    }
}

impl Attachment for Follower {
    fn note_slot(&mut self, view: &View<'_>, old: Option<&Member>, new: Option<&Member>) {
        self.state.roster.copy(view, old, new);
    }

    fn note(&mut self, event: &Event, _: NodeId) {
        self.is_behind |= matches!(event, Event::Key { keyspace, .. } if **keyspace == *SITE);
    }

    fn restart(&mut self, view: &View<'_>) {
        let records = Records::of(&Ledger::read(view, SITE), &Ledger::default());
        *locked(&self.state.remembered) = records.bound.into_keys().collect();
    }

    fn look(&mut self, view: &View<'_>, _: &Host) -> Option<Alarm> {
        if std::mem::take(&mut self.is_behind) {
            self.restart(view);
        }
        None
    }

    fn released(&self) -> Option<Closing> {
        let pool = self.state.pool_node()?;
        Some(Box::pin(async move {
            // It refuses this if it has ended already.
            let _ = pool.send_request(DriverRequest::Stop).await;
            pool.stopped().await;
        }))
    }
}

impl Drop for Follower {
    fn drop(&mut self) {
        let state = &self.state;
        state.tasks.close();
        state.copies.close();
        state.exports.close();
        state.has_ended.set(true);
        let pool = locked(&state.pool).take();
        if let Some((pool, _)) = pool {
            pool.standing.change(|standing| standing.obstacle = Some("it has stopped".to_owned()));
        }
    }
}

fn is_same(a: &str, b: &str) -> bool {
    a.eq_ignore_ascii_case(b)
}

const NO_GATEWAY: &str = "this cluster has no gateway to other sites";
const HOUR: Duration = Duration::from_secs(3600);
const MEMBER_LIMITS: Limits = Limits { count: 8192, bytes: 64 << 20, unread: HOUR };
const GATEWAY_LIMITS: Limits = Limits { count: 65_536, bytes: 1 << 30, unread: HOUR };
/// The source of a copy is cheap to start again.
const EXPORT_LIMITS: Limits =
    Limits { count: 16_384, bytes: 256 << 20, unread: Duration::from_secs(30) };
const LEAVE_WAIT: Duration = Duration::from_secs(2);
