//! The loop that runs the core. It checks the sockets, the disk, the users and the clock in turn,
//! and limits the work for each, so that none delays the timers. It never blocks.

pub(crate) mod addresses;
mod alarms;
mod connections;
pub(crate) mod departure;
pub(crate) mod keys;
pub(crate) mod mirror;
mod networks;
mod renewal;
pub(crate) mod seeds;
mod senders;
pub(crate) mod signing;
mod streams;
mod weak;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tidings_proto::base::policy::Policy;
use tidings_proto::io::{
    Alarm, Command, CommandError, CommandId, Event, Input, Outbox, Output, Persist, Reply,
    RequestId, Stats,
};
use tidings_proto::limits::SEEDS_MAX;
use tidings_proto::membership::facts::FactStore;
use tidings_proto::node::renewal::Renewal;
use tidings_proto::trust::Trust;
use tidings_proto::{Config, Identity, NodeId, Now, Snapshot, Tuner, View};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::JoinSet;
use tokio::time::Instant;

use self::addresses::OwnAddress;
use self::connections::Connections;
use self::keys::{KeyRequest, KeyWatch};
use self::senders::Senders;
use self::signing::SigningRequest;
use self::streams::Lasting;
pub(crate) use self::weak::WeakHandle;
use crate::driver::alarms::AlarmLog;
use crate::driver::mirror::{Mirror, MirrorWriter};
use crate::driver::seeds::Seeds;
use crate::errors::DataDirFault;
use crate::host::clock::Clock;
use crate::host::disk::{Disk, DiskEvent, LastKey, Remember};
use crate::host::timer::Timer;
use crate::host::udp::DATAGRAM_BYTES_MAX;
use crate::host::{Bound, Datagrams, Host, Listener};
use crate::members::hide_reserved_tags;
use crate::questions::Question;
use crate::services::{Follower, Offers};
use crate::transport::Losses;
use crate::transport::allowed::AllowList;
use crate::transport::lasting::Streams;
use crate::transport::secure::Security;
use crate::transport::secure::curve::ExchangeKey;
use crate::transport::secure::keyring::Keyring;
use crate::transport::stream::{self, Incoming, Received, Unanswered};
use crate::watch::{Indexes, Subscribers};

/// Requests of handles to the loop.
pub(crate) enum DriverRequest {
    Command {
        command: Command,
        reply: oneshot::Sender<Result<Reply, CommandError>>,
    },
    /// A command that runs only if the condition holds at that moment. If it does not, the reply is
    /// [`Reply::Done`].
    CommandIf {
        condition: Box<dyn for<'a> FnOnce(&View<'a>) -> bool + Send>,
        command: Command,
        reply: oneshot::Sender<Result<Reply, CommandError>>,
    },
    Query(Box<dyn for<'a> FnOnce(&View<'a>, &Stats) + Send>),
    /// Reports an alarm from outside the core.
    Report(Alarm),
    Keys(KeyRequest),
    Signing(SigningRequest),
    #[cfg_attr(not(feature = "consensus"), allow(dead_code))]
    Remember(Remember),
    /// Replaces the allow list of networks.
    Allow {
        list: AllowList,
        reply: oneshot::Sender<()>,
    },
    /// Replaces the seeds.
    Seeds(Box<Seeds>),
    /// Asks the program on another node. Without an answer, `reply` is dropped.
    Ask {
        to: (String, SocketAddr),
        text: Vec<u8>,
        limit: Duration,
        reply: oneshot::Sender<Vec<u8>>,
    },
    Stop,
}

/// How a node ended, with a reason if nobody requested it.
#[derive(Clone, Debug, Default)]
pub(crate) struct Ended {
    pub(crate) reason: Option<String>,
    /// Another member has the name of this node.
    pub(crate) name_taken: bool,
}

/// Everything that a node needs to run.
pub(crate) struct Parts {
    pub(crate) config: Config,
    pub(crate) identity: Identity,
    pub(crate) pairs: Vec<(Vec<u8>, Vec<u8>)>,
    pub(crate) seed: [u8; 32],
    pub(crate) keyring: Keyring,
    pub(crate) allowed: AllowList,
    /// `None` if signatures are off.
    pub(crate) trust: Option<(Trust, ExchangeKey)>,
    /// The key that encrypted before a restart.
    pub(crate) last_key: Option<LastKey>,
    pub(crate) host: Host,
    pub(crate) bound: Bound,
    pub(crate) address: OwnAddress,
    pub(crate) seeds: Seeds,
    pub(crate) disk: Option<Box<dyn Disk>>,
    /// Signalled when the first reserved numbers are on disk, or with the error.
    pub(crate) ready: Option<oneshot::Sender<Result<(), DataDirFault>>>,
    pub(crate) driver_requests: mpsc::Receiver<DriverRequest>,
    pub(crate) subscribers: Subscribers,
    pub(crate) wakeup: mpsc::Receiver<()>,
    pub(crate) losses: Arc<Losses>,
    pub(crate) indexes: watch::Sender<Indexes>,
    pub(crate) synced: watch::Sender<bool>,
    pub(crate) id: watch::Sender<NodeId>,
    pub(crate) services: Follower,
    pub(crate) questions: mpsc::Sender<Question>,
}

pub(crate) struct Driver {
    host: Host,
    core: tidings_proto::Node,
    tuner: Tuner,
    clock: Clock,
    outbox: Outbox,
    identity: Identity,

    security: Security,
    /// `None` if signatures are off.
    senders: Option<Box<Senders>>,
    key_watch: KeyWatch,
    datagrams: Datagrams,
    buffer: Vec<u8>,
    listener: Listener,
    accept_after: Option<Instant>,
    connections: Connections,
    lasting: Lasting,
    incoming: mpsc::Receiver<Incoming>,
    incoming_tx: mpsc::Sender<Incoming>,
    answers: BTreeMap<RequestId, oneshot::Sender<Vec<u8>>>,
    requests: JoinSet<(RequestId, Result<Received, Unanswered>)>,
    /// Questions to the programs on other nodes. They end with this node.
    asking: JoinSet<()>,
    losses: Arc<Losses>,

    disk: Option<Box<dyn Disk>>,
    ready: Option<oneshot::Sender<Result<(), DataDirFault>>>,
    /// Without a disk, a transaction counts as stored at once.
    forgotten: Option<u64>,
    renewal: Renewal,

    driver_requests: mpsc::Receiver<DriverRequest>,
    /// The users have used up their time, so the sockets come first.
    overran: bool,
    replies: BTreeMap<CommandId, Waiting>,
    next_number: u64,
    seeds: Seeds,
    address: OwnAddress,
    /// Requests that were not sent, because they would give a loopback address to another host, or
    /// because the allow list lacks their address.
    withheld: Vec<(RequestId, SocketAddr)>,
    /// The last user event of each sender that watchers got before the node took a new identity.
    delivered_before: BTreeMap<NodeId, u64>,
    /// Declarations of keyspaces, which a core with a new identity needs too.
    expected: Vec<Command>,
    /// The result of leaving. A node that has left sends nothing.
    left: Option<Result<Reply, CommandError>>,

    alarms: AlarmLog,
    subscribers: Subscribers,
    wakeup: mpsc::Receiver<()>,
    mirror: MirrorWriter,
    events_seen: u64,
    indexes: watch::Sender<Indexes>,
    synced: watch::Sender<bool>,
    id: watch::Sender<NodeId>,
    services: Follower,
    questions: mpsc::Sender<Question>,
    #[cfg(feature = "consensus")]
    pub(crate) consensus: crate::consensus::Attachment,
    #[cfg(feature = "store")]
    pub(crate) store: crate::store::Attachment,

    timer: Timer,
    ending: Option<Ended>,
}

struct Waiting {
    leaving: bool,
    reply: oneshot::Sender<Result<Reply, CommandError>>,
}

impl Driver {
    pub(crate) fn new(parts: Parts) -> Result<Driver, CommandError> {
        let (clock, host, bound) = (Clock::new(parts.host.clone()), parts.host, parts.bound);
        let snapshot = Snapshot { pairs: parts.pairs, members: None };
        let core = tidings_proto::Node::with_trust(
            parts.config,
            parts.identity.clone(),
            parts.seed,
            snapshot,
            FactStore::default(),
            clock.now(),
            parts.trust.as_ref().map(|(trust, _)| trust.clone()),
        )?;
        let (incoming_tx, incoming) = mpsc::channel(INCOMING_WAITING_MAX);
        let keys = (parts.keyring, parts.last_key, parts.trust.map(|(_, exchange)| exchange));
        let (security, senders, lasting) = secure(&host, &core.view(), keys, parts.allowed);
        let driver = Driver {
            #[cfg(feature = "consensus")]
            consensus: crate::consensus::Attachment::new(&host, &core.view(), &parts.seed),
            #[cfg(feature = "store")]
            store: crate::store::Attachment::new(&core.view(), &parts.seed),
            host,
            core,
            tuner: Tuner::default(),
            clock,
            outbox: Outbox::default(),
            identity: parts.identity,
            security,
            senders,
            key_watch: KeyWatch::new(parts.last_key),
            datagrams: bound.datagrams,
            buffer: vec![0; DATAGRAM_BYTES_MAX],
            listener: bound.listener,
            accept_after: None,
            connections: Connections::default(),
            lasting,
            incoming,
            incoming_tx,
            answers: BTreeMap::new(),
            requests: JoinSet::new(),
            asking: JoinSet::new(),
            losses: parts.losses,
            disk: parts.disk,
            ready: parts.ready,
            forgotten: None,
            renewal: Renewal::default(),
            driver_requests: parts.driver_requests,
            overran: false,
            replies: BTreeMap::new(),
            next_number: 0,
            seeds: parts.seeds,
            address: parts.address,
            withheld: Vec::new(),
            delivered_before: BTreeMap::new(),
            expected: Vec::new(),
            left: None,
            alarms: AlarmLog::default(),
            subscribers: parts.subscribers,
            wakeup: parts.wakeup,
            mirror: MirrorWriter::default(),
            events_seen: 0,
            indexes: parts.indexes,
            synced: parts.synced,
            id: parts.id,
            services: parts.services,
            questions: parts.questions,
            timer: bound.timer,
            ending: None,
        };
        Ok(driver.begin())
    }

    fn begin(mut self) -> Driver {
        self.mirror.restart(&self.core.view());
        self.feed(Input::Tick);
        self.services.restart(&self.core.view());
        self
    }

    pub(crate) fn mirror(&self) -> Arc<Mirror> {
        self.mirror.shared.clone()
    }

    /// The services that this node offered before it restarted, when it had the identity `before`.
    pub(crate) fn offers(&self, before: NodeId) -> Offers {
        Offers::recover(&self.core.view(), before)
    }

    /// Declares keyspaces once this node is synced, unless they are declared already.
    pub(crate) fn expect(&mut self, keyspaces: Vec<(String, Policy)>) -> &mut Driver {
        for (keyspace, policy) in keyspaces {
            self.submit(Command::Expect { keyspace, policy }, None);
        }
        self
    }

    /// Runs until the node is stopped or all handles are dropped, then frees all resources.
    pub(crate) async fn run(mut self, ended: watch::Sender<Option<Ended>>) {
        let mut turns = 0;
        while self.ending.is_none() {
            std::future::poll_fn(|cx| self.turn(cx)).await;
            turns += 1;
            if turns % TURNS_BEFORE_YIELD == 0 || std::mem::take(&mut self.overran) {
                tokio::task::yield_now().await;
            }
        }
        let outcome = self.ending.take().unwrap_or_default();
        self.release().await;
        ended.send_replace(Some(outcome));
    }

    async fn release(mut self) {
        self.subscribers.close();
        self.driver_requests.close();
        self.connections.shutdown().await;
        self.lasting.0.close().shutdown().await;
        self.requests.shutdown().await;
        self.asking.shutdown().await;
        let disk = self.disk.take();
        #[cfg(feature = "store")]
        let store = self.store.0.clone();
        drop(self); // the sockets close, and callers that wait for a reply get an error
        #[cfg(feature = "store")]
        store.released().await;
        if let Some(disk) = disk {
            disk.close().await;
        }
    }

    /// Checks every source once. Returns `Ready` if there was work, so that the loop continues.
    fn turn(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        ready!(self.host.poll_running(cx));
        self.clock.catch_up(self.host.time_suspended());
        self.remember_key();
        let mut busy = self.poll_disk(cx);
        if !self.renewal.is_storing() {
            busy |= self.poll_datagrams(cx);
            busy |= self.poll_refused(cx);
            busy |= self.tick();
            busy |= self.poll_responses(cx);
            busy |= self.poll_incoming(cx);
            busy |= self.poll_accept(cx);
            busy |= self.poll_notices(cx);
            busy |= self.poll_seeds(cx);
            busy |= self.choose_key();
        }
        busy |= self.poll_driver_requests(cx);
        busy |= self.poll_wakeup(cx);
        #[cfg(feature = "consensus")]
        if let Some(alarm) = self.consensus.look(&self.core.view()) {
            self.publish(Event::Alarm(alarm), self.clock.now());
        }
        if self.services.is_behind() {
            self.services.refresh(&self.core.view(), self.clock.now().wall_ms);
        }
        if busy || self.ending.is_some() {
            return Poll::Ready(());
        }
        self.publish_indexes();
        let due = self.due();
        self.timer.poll_until(cx, due)
    }

    // ---- sources ----

    fn poll_datagrams(&mut self, cx: &mut Context<'_>) -> bool {
        let mut buffer = std::mem::take(&mut self.buffer);
        let mut busy = false;
        for _ in 0..DATAGRAMS_PER_TURN {
            match self.datagrams.poll_receive(cx, &mut buffer) {
                Poll::Pending => break,
                Poll::Ready(Ok((_, from))) if !self.admits_address(from) => {}
                Poll::Ready(Ok((len, from))) => self.on_datagram(from, &mut buffer[..len]),
                Poll::Ready(Err(e)) => tracing::trace!("a datagram came back: {e}"),
            }
            busy = true;
        }
        self.buffer = buffer;
        busy
    }

    fn poll_refused(&mut self, cx: &mut Context<'_>) -> bool {
        let mut busy = false;
        for _ in 0..DATAGRAMS_PER_TURN {
            let Poll::Ready(refused) = self.datagrams.poll_refused(cx) else { break };
            busy = true;
            if let Some(to) = refused {
                self.feed(Input::Unreachable { to });
            }
        }
        busy
    }

    fn tick(&mut self) -> bool {
        if self.renewal.begin(self.clock.mono()) {
            self.renew();
            return true;
        }
        if self.core.next_deadline() > self.clock.mono() {
            return false;
        }
        self.feed(Input::Tick);
        self.check_address_if_due();
        true
    }

    fn poll_disk(&mut self, cx: &mut Context<'_>) -> bool {
        if let Some(upto) = self.forgotten.take() {
            self.feed(Input::Persisted { upto });
            return true;
        }
        let Some(disk) = &mut self.disk else { return false };
        let Poll::Ready(event) = disk.poll_event(cx) else { return false };
        match event {
            Some(DiskEvent::Renewed(new)) => self.restart(new.id, Some(new.pairs)),
            // Results for the old identity do not matter to the new one.
            Some(_) if self.renewal.is_storing() => {}
            Some(DiskEvent::Persisted { upto }) => {
                self.feed(Input::Persisted { upto });
                self.report_ready(Ok(()));
            }
            Some(DiskEvent::Failed { seq, fault }) => {
                self.feed(Input::PersistFailed { seq });
                self.report_ready(Err(fault));
            }
            None => self.end(Some("the disk writer ended unexpectedly".to_owned())),
        }
        true
    }

    fn report_ready(&mut self, outcome: Result<(), DataDirFault>) {
        if let Some(ready) = self.ready.take() {
            let _ = ready.send(outcome); // the start was given up
        }
    }

    fn poll_driver_requests(&mut self, cx: &mut Context<'_>) -> bool {
        let (mut busy, mut began) = (false, None);
        for _ in 0..REQUESTS_PER_TURN {
            if began.is_some_and(|began: Instant| began.elapsed() > REQUEST_TIME_PER_TURN) {
                self.overran = true;
                break;
            }
            let Poll::Ready(request) = self.driver_requests.poll_recv(cx) else { break };
            began.get_or_insert_with(Instant::now);
            busy = true;
            match request {
                Some(
                    DriverRequest::Command { reply, .. } | DriverRequest::CommandIf { reply, .. },
                ) if self.renewal.is_storing() => {
                    let _ = reply.send(Err(CommandError::NotSynced));
                }
                Some(DriverRequest::Command { command, reply }) => {
                    self.submit(command, Some(reply));
                }
                Some(DriverRequest::CommandIf { condition, command, reply }) => {
                    match condition(&self.core.view()) {
                        true => self.submit(command, Some(reply)),
                        false => drop(reply.send(Ok(Reply::Done))),
                    }
                }
                Some(DriverRequest::Query(question)) => self.answer(question),
                Some(DriverRequest::Report(alarm)) => {
                    let now = self.clock.now();
                    self.publish(Event::Alarm(alarm), now);
                }
                Some(DriverRequest::Keys(request)) => self.answer_keys(request),
                Some(DriverRequest::Signing(request)) => self.answer_signing(request),
                Some(DriverRequest::Allow { list, reply }) => {
                    self.allow(list);
                    let _ = reply.send(()); // nobody waits
                }
                Some(DriverRequest::Remember(remember)) => match &mut self.disk {
                    Some(disk) => disk.remember(remember),
                    None => remember.store(|_| Ok(())),
                },
                Some(DriverRequest::Seeds(seeds)) => {
                    let before = std::mem::replace(&mut self.seeds, *seeds);
                    // Otherwise the next core gets them.
                    if !self.renewal.is_storing() {
                        self.on_seeds_resolved(&before.found);
                    }
                }
                Some(DriverRequest::Ask { to, text, limit, reply }) => {
                    self.ask(to, &text, limit, reply);
                }
                Some(DriverRequest::Stop) | None => {
                    self.commit();
                    self.end(None);
                    break;
                }
            }
        }
        busy
    }

    fn poll_wakeup(&mut self, cx: &mut Context<'_>) -> bool {
        if !matches!(self.wakeup.poll_recv(cx), Poll::Ready(Some(()))) {
            return false;
        }
        self.send_member_snapshots();
        true
    }

    fn due(&self) -> Option<Instant> {
        let core = self.clock.instant(self.renewal.next_deadline(&self.core));
        // A turn skips these while a new identity is stored, so they would stay due without pause.
        let others = [self.key_watch.due(), self.accept_after];
        let due = others.into_iter().filter(|_| !self.renewal.is_storing()).chain([core]);
        #[cfg(feature = "consensus")]
        let due = due.chain([self.consensus.due()]);
        due.flatten().min()
    }

    // ---- the core ----

    /// Gives one input to the core and dispatches its output.
    fn feed(&mut self, input: Input<'_>) {
        let now = self.clock.now();
        self.core.handle(now, input, &mut self.outbox);
        self.tuner.run(&mut self.core, now.mono);
        self.dispatch_outbox(now);
    }

    /// Stores what the core has received since its last transaction.
    fn commit(&mut self) {
        self.core.commit(&mut self.outbox);
        self.dispatch_outbox(self.clock.now());
    }

    fn dispatch_outbox(&mut self, now: Now) {
        let mut outbox = std::mem::take(&mut self.outbox);
        self.mirror.update(&self.core.view(), &outbox.items, self.identity.id);
        self.security.next_outbox();
        self.follow_trust(now);
        for output in outbox.items.drain(..) {
            self.dispatch_output(output, &outbox.bytes, now);
        }
        outbox.clear();
        if outbox.bytes.capacity() > OUTBOX_BYTES_KEPT {
            outbox.bytes.shrink_to(OUTBOX_BYTES_KEPT);
        }
        self.outbox = outbox;
    }

    fn dispatch_output(&mut self, output: Output, bytes: &[u8], now: Now) {
        match output {
            Output::Datagram { to, bytes: range } => self.send(to, bytes, range, now),
            Output::Request { to, id, bytes: range, timeout } => {
                self.request(to, id, bytes, range, timeout);
            }
            Output::Response { id, bytes: range } => {
                if let Some(answer) = self.answers.remove(&id) {
                    let _ = answer.send(bytes[range].to_vec()); // gone: it timed out
                }
            }
            Output::Persist(persist) => self.persist(persist),
            Output::Reply { command, result } => self.reply(command, result),
            Output::Event(event) => self.publish(event, now),
        }
    }

    fn send(&mut self, to: SocketAddr, bytes: &[u8], range: Range<usize>, now: Now) {
        if self.left.is_some() || !self.admits_address(to) {
            return;
        }
        let send = |packet: &[u8]| {
            let Err(e) = self.datagrams.send(packet, to) else { return };
            let full = e.kind() == std::io::ErrorKind::WouldBlock;
            let counter = if full { &self.losses.sends_full } else { &self.losses.sends_failed };
            counter.fetch_add(1, Ordering::Relaxed);
            tracing::debug!(%to, "datagram not sent: {e}");
        };
        match &mut self.senders {
            None => send(self.security.protect(bytes, range)),
            Some(it) => {
                it.datagrams.protect(&self.security, (&bytes[range], to), now.wall_ms, send);
            }
        }
    }

    fn request(
        &mut self,
        to: SocketAddr,
        id: RequestId,
        bytes: &[u8],
        range: Range<usize>,
        timeout: Duration,
    ) {
        if self.left.is_some() {
            return;
        }
        if !self.admits_address(to) || self.address.would_mislead(to) {
            return self.withheld.push((id, to));
        }
        let (message, host) = (bytes[range].to_vec(), self.host.clone());
        let keys = self.security.streams.clone();
        self.requests.spawn(async move {
            (id, stream::exchange(&host, (None, to), message, keys, timeout).await)
        });
    }

    fn persist(&mut self, persist: Persist) {
        match &mut self.disk {
            Some(_) if self.renewal.is_storing() => {}
            Some(disk) => disk.persist(persist),
            None => self.forgotten = Some(persist.seq),
        }
    }

    fn publish(&mut self, mut event: Event, now: Now) {
        self.services.note(&event, self.identity.id);
        #[cfg(feature = "consensus")]
        self.consensus.note(&event);
        #[cfg(feature = "store")]
        self.store.note(&event);
        match &mut event {
            Event::Member { change, member } => {
                tracing::info!(name = member.name, addr = %member.addr, "{}", change.as_str());
                self.key_watch.member_changed();
                hide_reserved_tags(Arc::make_mut(member));
            }
            Event::User(event) => {
                self.events_seen += 1;
                if self.delivered_before.get(&event.origin).is_some_and(|&last| event.seq <= last) {
                    return;
                }
            }
            Event::Conflict(lost) if self.core.view().is_signed(&lost.keyspace) => {
                let (keyspace, version) = (&lost.keyspace, lost.discarded.0.seq);
                let key = String::from_utf8_lossy(&lost.key);
                tracing::warn!(%keyspace, version, ?key, "a publication has lost against another");
            }
            Event::Cut(cut) => {
                let gone = Arc::make_mut(cut).gone.iter_mut();
                gone.for_each(|member| hide_reserved_tags(Arc::make_mut(member)));
            }
            Event::Alarm(alarm) => {
                if let Some(line) = self.alarms.line(alarm, Instant::now()) {
                    tracing::warn!("alarm: {line}");
                }
                self.react_to(alarm);
            }
            _ => {}
        }
        self.subscribers.publish(event, now.wall_ms);
    }

    /// Handles alarms that need an action outside the core.
    fn react_to(&mut self, alarm: &Alarm) {
        let me = self.identity.id;
        self.renewal.on_alarm(alarm, &self.core, self.clock.mono());
        match alarm {
            Alarm::NameConflict { name, holder, loser } if *loser == me => {
                let view = self.core.view();
                if view.left() {
                    let other = view.member_by_id(*holder).filter(|_| *holder != me);
                    let other = match other {
                        Some(member) => {
                            format!("another live member at {} ({holder})", member.addr)
                        }
                        None if *holder == me => "a live member with the same identity".to_owned(),
                        None => format!("another live member ({holder})"),
                    };
                    self.end(Some(format!(
                        "the name {name:?} belongs to {other}: start this node under another \
                         name, or stop that one first"
                    )));
                    self.ending.iter_mut().for_each(|ended| ended.name_taken = true);
                }
            }
            _ => {}
        }
    }

    // ---- users ----

    fn submit(
        &mut self,
        command: Command,
        reply: Option<oneshot::Sender<Result<Reply, CommandError>>>,
    ) {
        let allowed =
            if self.replies.len() < REPLIES_MAX { Ok(()) } else { Err(CommandError::Busy) };
        #[cfg(feature = "consensus")]
        let allowed = allowed.and_then(|()| self.consensus.check(&command));
        if let Err(refused) = allowed {
            if let Some(reply) = reply {
                let _ = reply.send(Err(refused));
            }
            return;
        }
        match &command {
            Command::SetSeeds { addrs } if addrs.len() <= SEEDS_MAX => {
                self.seeds = Seeds::fixed(addrs.clone());
                self.core.set_unresolved_seeds(0);
            }
            Command::Join { addrs, retry: false } => {
                addrs.iter().take(SEEDS_MAX).for_each(|&to| self.find_address_for(to));
            }
            Command::Expect { .. } => self.expected.push(command.clone()),
            _ => {}
        }
        let (id, leaving) = (CommandId(self.number()), command == Command::Leave);
        if let Some(reply) = reply {
            self.replies.insert(id, Waiting { leaving, reply });
        }
        // All calls to leave get the result of the first one.
        match &self.left {
            Some(result) if leaving => self.reply(id, result.clone()),
            None if leaving && self.core.view().is_leaving() => {}
            _ => self.feed(Input::Command { id, command }),
        }
    }

    fn reply(&mut self, command: CommandId, result: Result<Reply, CommandError>) {
        let Some(waiting) = self.replies.remove(&command) else { return };
        if waiting.leaving && self.core.view().left() {
            self.left = Some(result.clone());
            for (_, other) in self.replies.extract_if(.., |_, other| other.leaving) {
                let _ = other.reply.send(result.clone()); // nobody waits: the caller gave up
            }
        }
        let _ = waiting.reply.send(result); // nobody waits: the caller gave up
    }

    fn answer(&self, question: Box<dyn for<'a> FnOnce(&View<'a>, &Stats) + Send>) {
        let mut stats = self.core.stats().clone();
        self.losses.add_to(&mut stats);
        question(&self.core.view(), &stats);
    }

    fn number(&mut self) -> u64 {
        self.next_number += 1;
        self.next_number
    }

    fn end(&mut self, reason: Option<String>) {
        if let Some(reason) = &reason {
            tracing::error!("{reason}");
        }
        self.ending = Some(Ended { reason, name_taken: false });
    }

    // ---- readers ----

    /// Gives a snapshot to the readers that wait for one.
    fn send_member_snapshots(&mut self) {
        if self.subscribers.attend() {
            self.subscribers.synchronise(&self.mirror.shared.members(), self.host.wall_ms());
        }
    }

    fn publish_indexes(&self) {
        let view = self.core.view();
        let indexes = Indexes {
            members: view.member_index(),
            entries: view.apply_index(),
            events: self.events_seen + 1,
        };
        self.indexes.send_if_modified(|shown| std::mem::replace(shown, indexes) != indexes);
        let synced = view.synced();
        self.synced.send_if_modified(|shown| std::mem::replace(shown, synced) != synced);
    }
}

/// The parts of the loop that hold keys.
fn secure(
    host: &Host,
    view: &View<'_>,
    (keyring, last_key, exchange): (Keyring, Option<LastKey>, Option<ExchangeKey>),
    allowed: AllowList,
) -> (Security, Option<Box<Senders>>, Lasting) {
    let (cluster, me) = (&view.settings().cluster, view.me());
    let mut security = Security::new(keyring, cluster, me.id, me.incarnation, last_key);
    let senders = exchange.and_then(|exchange| Senders::new(exchange, view));
    security.streams.gate = senders.as_ref().map(|senders| senders.gate.clone());
    security.streams.allowed = allowed;
    let lasting = Streams::new(host.clone(), &me.name, cluster, security.streams.clone());
    (security, senders, Lasting(Arc::new(lasting)))
}

const DATAGRAMS_PER_TURN: usize = 64;
const REQUESTS_PER_TURN: usize = 32;
/// Time for work of users in one turn, however many of them wait.
const REQUEST_TIME_PER_TURN: Duration = Duration::from_millis(5);
const TURNS_BEFORE_YIELD: u32 = 32;
/// Requests that were read and wait for the loop.
const INCOMING_WAITING_MAX: usize = 32;
/// Commands without a reply. If there are more, new ones are refused as busy.
const REPLIES_MAX: usize = 8192;
const OUTBOX_BYTES_KEPT: usize = 64 * 1024;
