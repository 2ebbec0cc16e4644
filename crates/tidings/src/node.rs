//! The handle of a running node.

use std::net::SocketAddr;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::path::PathBuf;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tidings_proto::base::policy::Policy;
use tidings_proto::detection::coordinates::RoundTrip;
use tidings_proto::io::{Command, CommandError, Conflict, Ownership, Reply, Stats};
use tidings_proto::{Config, NodeId, View};
use tokio::sync::{mpsc, oneshot, watch};

use crate::aggregate::Aggregate;
use crate::builder::Builder;
use crate::driver::departure::{Departure, DepartureWatch};
use crate::driver::keys::KeyRequest;
use crate::driver::mirror::Mirror;
use crate::driver::{Driver, DriverRequest, Ended};
use crate::errors::{Error, JoinError, RekeyError, Stopped};
use crate::flags::Flags;
use crate::host::Host;
use crate::kv::Keyspace;
use crate::members::{Members, is_reserved_tag};
use crate::merge::Hooks;
use crate::questions::Question;
use crate::services::{Catalog, Discovery, Own, Services};
use crate::transport::Losses;
use crate::transport::lasting::Streams;
use crate::transport::secure::keyring::Keyring;
use crate::transport::secure::{KeyStatus, Rekeyed};
use crate::watch::{Indexes, Registry, Watch};

/// How long a leaving node waits until its leases are released.
const LEASES_WAIT: Duration = Duration::from_secs(2);
/// How long the last node with data looks for another one before it leaves.
const SUCCESSOR_WAIT: Duration = Duration::from_secs(1);
/// How long a node that has not joined in time may take to say why.
const CAUSE_WAIT: Duration = Duration::from_millis(100);

/// A running node of a cluster: a handle that is cheap to clone. The node ends at [`Node::stop`] or
/// when the last handle is dropped; the other members then see a failure. Call [`Node::leave`]
/// first to leave the cluster properly.
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// use tidings::Node;
///
/// let a = Node::builder("a").start().await?;
/// let b = Node::builder("b").join([a.addr()]).start().await?;
/// b.joined().await?;
/// assert_eq!(b.members().len(), 2);
///
/// b.leave().await?;
/// b.stop().await;
/// # Ok(()) }
/// ```
#[derive(Clone)]
#[must_use = "the node ends when its last handle is dropped"]
pub struct Node {
    shared: Arc<Shared>,
}

pub(crate) struct Shared {
    pub(crate) name: String,
    pub(crate) addr: watch::Receiver<SocketAddr>,
    pub(crate) host: Host,
    pub(crate) id: watch::Receiver<NodeId>,
    pub(crate) driver_requests: mpsc::Sender<DriverRequest>,
    pub(crate) mirror: Arc<Mirror>,
    pub(crate) registry: Arc<Registry>,
    pub(crate) watch_buffer: usize,
    pub(crate) indexes: watch::Receiver<Indexes>,
    /// Whether the node has found its cluster and has its data.
    pub(crate) synced: watch::Receiver<bool>,
    pub(crate) ended: watch::Receiver<Option<Ended>>,
    pub(crate) losses: Arc<Losses>,
    /// Becomes true when the node leaves. Leases wait for this.
    pub(crate) leaving: Departure,
    pub(crate) hooks: Hooks,
    /// The file of the keyring and the name of the cluster, from which the keys are derived.
    pub(crate) keyring: Option<(PathBuf, String)>,
    pub(crate) services: Own,
    pub(crate) questions: Mutex<Option<mpsc::Receiver<Question>>>,
    pub(crate) queries: crate::queries::State,
    pub(crate) streams: Arc<Streams>,
    #[cfg(feature = "consensus")]
    pub(crate) consensus: Arc<crate::consensus::Attached>,
    #[cfg(feature = "store")]
    pub(crate) store: Arc<crate::store::Attached>,
}

/// Packets that this node's sockets have lost since the start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct IoFaults {
    /// Datagrams dropped because the send buffer was full.
    pub sends_full: u64,
    /// Datagrams that the system refused to send: no route, filtered.
    pub sends_failed: u64,
    /// Connections closed because a message claimed to be larger than allowed.
    pub streams_oversized: u64,
}

impl Node {
    /// Describes a node; [`Builder::start`] starts it. The name is unique in the cluster.
    pub fn builder(name: impl Into<String>) -> Builder {
        Builder::new(name.into())
    }

    pub(crate) fn from_shared(shared: Shared) -> Node {
        Node { shared: Arc::new(shared) }
    }

    /// Spawns the task of this node.
    pub(crate) fn run(&self, driver: Driver, ended: watch::Sender<Option<Ended>>) {
        let task = tokio::spawn(driver.run(ended)).abort_handle();
        let handles = self.shared.driver_requests.downgrade();
        self.shared.host.runs(task, move || handles.strong_count() == 0);
    }

    /// The identity of this node's state. It changes only if another node has the same one.
    pub fn id(&self) -> NodeId {
        *self.shared.id.borrow()
    }

    /// The name of this node.
    pub fn name(&self) -> &str {
        &self.shared.name
    }

    /// The address at which other nodes reach this one, with the real port if port 0 was bound.
    /// It follows the host's address if a wildcard was bound and no address is advertised.
    pub fn addr(&self) -> SocketAddr {
        *self.shared.addr.borrow()
    }

    /// Runs a function on the node's own task, so it sees a consistent state. Keep it short,
    /// because the node waits for it. If it panics, the panic continues in the caller.
    ///
    /// This exists for the agent. `View` shows the internals of the core, so any release may change
    /// it.
    #[doc(hidden)]
    pub async fn query<R: Send + 'static>(
        &self,
        question: impl FnOnce(&View<'_>, &Stats) -> R + Send + 'static,
    ) -> Result<R, Stopped> {
        let (answer, answered) = oneshot::channel();
        let boxed: Box<dyn for<'a> FnOnce(&View<'a>, &Stats) + Send> =
            Box::new(move |view, stats| {
                // Nothing of the node can be left half changed, because it is only read.
                let result = catch_unwind(AssertUnwindSafe(|| question(view, stats)));
                let _ = answer.send(result); // the caller gave up
            });
        self.shared.driver_requests.send(DriverRequest::Query(boxed)).await.map_err(|_| Stopped)?;
        let result = answered.await.map_err(|_| Stopped)?;
        Ok(result.unwrap_or_else(|panic| resume_unwind(panic)))
    }

    /// The members that this node knows now, itself included. This neither waits nor copies, so
    /// you can call it for every request. After the node has stopped, it returns the last list.
    pub fn members(&self) -> Members {
        self.shared.mirror.members()
    }

    /// Reports that the program could not reach a member, so that this node probes it now instead
    /// of in its turn. A healthy member answers and stays alive.
    ///
    /// You can call this for every request that fails. It is only a hint: reports start at most
    /// two probes per probe period, and the others are dropped.
    pub fn report_unreachable(&self, member: NodeId) {
        let (command, (reply, _)) = (Command::Probe { member }, oneshot::channel());
        let _ = self.shared.driver_requests.try_send(DriverRequest::Command { command, reply });
    }

    /// The counters of this node since its start.
    pub async fn stats(&self) -> Result<Stats, Stopped> {
        self.query(|_, stats| stats.clone()).await
    }

    /// The estimated round-trip time between two members, with its error, from their network
    /// coordinates; `None` if a coordinate is unknown.
    pub async fn rtt(&self, a: NodeId, b: NodeId) -> Result<Option<RoundTrip>, Stopped> {
        self.query(move |view, _| view.rtt(a, b)).await
    }

    /// A named group of replicated keys. The first write creates it.
    pub fn keyspace(&self, name: impl Into<String>) -> Keyspace {
        Keyspace::new(self.clone(), name.into())
    }

    /// The services that this node offers to the cluster.
    pub fn services(&self) -> Services {
        Services::new(self.clone())
    }

    /// Finds the instances of a service on all nodes.
    pub fn discover(&self, service: impl Into<String>) -> Discovery {
        Discovery::new(self.shared.services.catalog.clone(), service.into())
    }

    /// All services of the cluster.
    pub fn catalog(&self) -> Arc<Catalog> {
        self.shared.services.catalog.clone()
    }

    /// A number that is computed over all members.
    pub fn aggregate(&self, name: impl Into<String>) -> Aggregate {
        Aggregate::new(self.clone(), name.into())
    }

    /// Typed settings of the whole cluster.
    pub fn flags(&self) -> Flags {
        Flags::new(self.clone())
    }

    /// Sets one tag of this node. Names with a leading dot are reserved. A node has at most 64
    /// tags; together with its name, they have to fit into about 700 bytes.
    pub async fn set_tag(
        &self,
        name: impl Into<String>,
        value: impl ToString,
    ) -> Result<(), Error> {
        self.set_tags(vec![(name.into(), value.to_string())], Vec::new()).await
    }

    /// Removes one tag of this node.
    pub async fn remove_tag(&self, name: impl Into<String>) -> Result<(), Error> {
        self.set_tags(Vec::new(), vec![name.into()]).await
    }

    /// Sets and removes several tags. Other members see them change together.
    pub async fn set_tags(
        &self,
        set: Vec<(String, String)>,
        unset: Vec<String>,
    ) -> Result<(), Error> {
        let names = set.iter().map(|(name, _)| name).chain(&unset);
        names.into_iter().try_for_each(|name| check_tag_name(name)).map_err(Error::Refused)?;
        self.command(Command::SetTags { set, unset }).await.map(|_| ())
    }

    /// Sets a tag whose name has a leading dot, for the agent. Only `View::tag` shows it.
    #[doc(hidden)]
    pub async fn set_reserved_tag(&self, name: &str, value: String) -> Result<(), Error> {
        let set = vec![(name.to_owned(), value)];
        self.command(Command::SetTags { set, unset: Vec::new() }).await.map(|_| ())
    }

    /// During a partition, whether this side may own things that must have only one owner,
    /// according to the setting `split_policy`. [`Node::watch`] reports each change.
    pub async fn owning(&self) -> Result<Ownership, Stopped> {
        self.query(|view, _| view.owning()).await
    }

    /// Whether this node may own such things, and take over those of lost members.
    pub async fn may_own(&self) -> Result<bool, Stopped> {
        Ok(self.owning().await? == Ownership::Yes)
    }

    /// Sends an event to all members, which receive it exactly once; returns its number.
    pub async fn emit(
        &self,
        name: impl Into<String>,
        payload: impl Into<Vec<u8>>,
    ) -> Result<u64, Error> {
        let command = Command::Emit { name: name.into(), payload: payload.into() };
        match self.command(command).await? {
            Reply::Sent { seq } => Ok(seq),
            other => unreachable!("an event is answered by its number, not {other:?}"),
        }
    }

    /// Waits until this node has the data of its cluster, or has started a new cluster. Only then
    /// does it accept writes.
    ///
    /// Some node has to be the first. So a node starts a cluster if no member with data answers, and
    ///
    /// - it has no seeds, or is one of its own seeds, or
    /// - its data directory has been in a cluster before, or
    /// - it has met another new node among its seeds.
    ///
    /// It gives seeds that are silent up to 30 s first. They may only be behind a partition: then
    /// both sides merge later, and the later write of a key wins. So do not write a default just
    /// because a key is missing; apply the default when you read.
    ///
    /// Any other node tries its seeds forever. [`Node::joined_within`] gives up, and says why.
    ///
    /// # Errors
    ///
    /// If a live member has the same name, this node waits for 60 probe periods, because that member
    /// may be its own previous process. Then it ends with [`JoinError::NameTaken`].
    pub async fn joined(&self) -> Result<(), JoinError> {
        let mut synced = self.shared.synced.clone();
        // The channel closes when the node ends.
        if synced.wait_for(|synced| *synced).await.is_ok() && synced.has_changed().is_ok() {
            return Ok(());
        }
        let reason = self.stopped().await;
        let ended = self.shared.ended.borrow();
        match (ended.as_ref().is_some_and(|ended| ended.name_taken), reason) {
            (true, Some(reason)) => Err(JoinError::NameTaken { name: self.name().into(), reason }),
            _ => Err(JoinError::Stopped),
        }
    }

    /// As [`Node::joined`], but after `limit` it fails with [`JoinError::Timeout`], which names the
    /// cause: for example a wrong seed, a wrong key or a name that is taken. The node keeps trying.
    pub async fn joined_within(&self, limit: Duration) -> Result<(), JoinError> {
        if let Ok(joined) = tokio::time::timeout(limit, self.joined()).await {
            return joined;
        }
        let cause = tokio::time::timeout(CAUSE_WAIT, self.query(|view, _| view.why_not_synced()));
        match cause.await.unwrap_or(Ok(Some(CommandError::NotSynced))) {
            Ok(None) => Ok(()),
            Ok(Some(cause)) => Err(JoinError::Timeout { limit, cause }),
            Err(Stopped) => self.joined().await,
        }
    }

    /// Syncs the member list with these addresses. Returns how many answered, or an error after
    /// four seconds.
    pub async fn join(&self, addrs: impl IntoIterator<Item = SocketAddr>) -> Result<usize, Error> {
        let addrs = addrs.into_iter().collect();
        match self.command(Command::Join { addrs, retry: false }).await? {
            Reply::Joined { contacted } => Ok(contacted),
            other => unreachable!("a join is answered by a count, not {other:?}"),
        }
    }

    /// Announces that this node leaves, and stops gossiping. Releases the node's leases
    /// first. Call [`Node::stop`] afterwards. Further calls wait for the result of the first one.
    pub async fn leave(&self) -> Result<(), Error> {
        // The node leaves even if a lease cannot be released.
        let _ = tokio::time::timeout(LEASES_WAIT, self.shared.leaving.announce()).await;
        #[cfg(feature = "consensus")]
        {
            self.consensus().save_quorum().await;
            self.stop_consensus().await;
        }
        // It also leaves if no seed answers: then it is the last node of its cluster.
        let _ = tokio::time::timeout(SUCCESSOR_WAIT, self.find_successor()).await;
        self.command(Command::Leave).await.map(|_| ())
    }

    /// As [`Node::leave`], for a node that will not come back. If it is a voter and there is a spare,
    /// this first waits until the spare has caught up and taken its place. All its sessions end.
    ///
    /// The node leaves even if that costs a quorum. A member of the store stays in the ring.
    pub async fn retire(&self) -> Result<(), Error> {
        #[cfg(feature = "consensus")]
        if let Err(error) = self.consensus().retire().await {
            tracing::warn!("no spare has taken this voter's place: {error}");
        }
        self.leave().await
    }

    /// Gives the data to the seeds if this node has the last copy and no disk. That happens in a
    /// rolling restart: the first node comes back without seeds and without data, and the others
    /// join it one by one.
    async fn find_successor(&self) -> Result<(), Error> {
        let alone = self.members().healthy().count() == 1;
        let seeds = self.query(move |view, _| {
            let is_last = alone && view.synced() && !view.settings().durable;
            (is_last && view.entry_counts().0 > 0).then(|| view.seeds())
        });
        if let Some(seeds) = seeds.await? {
            self.join(seeds).await?;
            self.agreement().timeout(SUCCESSOR_WAIT).await?;
        }
        Ok(())
    }

    /// Declares a failed member as left; `prune` retires its identity forever. If it is a voter, a
    /// spare takes its place, and this waits up to 10 s for that.
    pub async fn force_leave(&self, name: impl Into<String>, prune: bool) -> Result<(), Error> {
        let name = name.into();
        self.command(Command::ForceLeave { name: name.clone(), prune }).await?;
        #[cfg(feature = "consensus")]
        self.consensus().replace_removed(name).await;
        Ok(())
    }

    /// Applies new settings without a restart: all of them, or none and an error. Settings that
    /// cannot change at runtime, such as the name of the cluster, must be the same.
    pub async fn reconfigure(&self, mut config: Config) -> Result<(), Error> {
        config.durable = self.query(|view, _| view.settings().durable).await?;
        self.command(Command::Configure { config: Box::new(config) }).await.map(|_| ())
    }

    /// Reads the keyring file again and announces its keys to the other members. Refuses a file that
    /// has no key in common with a live member, unless `force` is set.
    pub async fn reload_keyring(&self, force: bool) -> Result<Rekeyed, RekeyError> {
        let (path, cluster) = self.shared.keyring.clone().ok_or(RekeyError::NoKeyring)?;
        let keyring = match Keyring::read(&path, &cluster) {
            Ok(keyring) => keyring,
            Err(fault) => return Err(RekeyError::Keyring { path, fault }),
        };
        if keyring.plain && self.query(|view, _| view.trust().is_some()).await? {
            return Err(RekeyError::Plain { path });
        }
        let (reply, replied) = oneshot::channel();
        self.send_request(DriverRequest::Keys(KeyRequest::Replace { keyring, force, reply }))
            .await?;
        let replaced = replied.await.map_err(|_| Stopped)?;
        replaced.map_err(|member| RekeyError::CutsOff { path, member })
    }

    /// The keys of this node, the newest first. If it can reach no member because it has none of
    /// their keys, the last one is the newest key of a member.
    pub async fn keys(&self) -> Result<Vec<KeyStatus>, Stopped> {
        let (reply, replied) = oneshot::channel();
        self.send_request(DriverRequest::Keys(KeyRequest::Status(reply))).await?;
        replied.await.map_err(|_| Stopped)
    }

    /// Replaces the list of seeds.
    pub async fn set_seeds(&self, addrs: Vec<SocketAddr>) -> Result<(), Error> {
        self.command(Command::SetSeeds { addrs }).await.map(|_| ())
    }

    /// Writes that lost against concurrent ones on this node: the latest 1,024, oldest first.
    /// [`Node::watch`] also reports each as [`Event::Conflict`](crate::Event::Conflict).
    pub async fn conflicts(&self) -> Result<Vec<Arc<Conflict>>, Stopped> {
        self.query(|view, _| view.conflicts().collect()).await
    }

    pub(crate) fn leaving(&self) -> DepartureWatch {
        self.shared.leaving.subscribe()
    }

    /// Follows all changes that this node sees, beginning with a snapshot of the members.
    pub fn watch(&self) -> Watch {
        self.shared.registry.watch(false, self.shared.watch_buffer)
    }

    /// The first alarms of this node. This exists for the agent, so any release may change it.
    #[doc(hidden)]
    pub fn first_alarms(&self) -> Vec<crate::watch::Change> {
        crate::mutex::locked(&self.shared.registry.first_alarms).clone()
    }

    /// Follows all changes of members, beginning with a snapshot.
    pub fn watch_members(&self) -> Watch {
        self.shared.registry.watch(true, self.shared.watch_buffer)
    }

    /// Counters that rise with every change. Wait for them instead of polling.
    pub fn indexes(&self) -> watch::Receiver<Indexes> {
        self.shared.indexes.clone()
    }

    /// The packets that the sockets of this node have lost.
    pub fn io_faults(&self) -> IoFaults {
        let losses = &self.shared.losses;
        IoFaults {
            sends_full: losses.sends_full.load(Ordering::Relaxed),
            sends_failed: losses.sends_failed.load(Ordering::Relaxed),
            streams_oversized: losses.streams_oversized.load(Ordering::Relaxed),
        }
    }

    /// How often the program's own merge function failed: it panicked, or returned a value that is
    /// too large. Each failure is reported as [`Alarm::MergeHook`](crate::watch::Alarm::MergeHook).
    pub fn merges_failed(&self) -> u64 {
        self.shared.hooks.failed()
    }

    pub(crate) fn shared(&self) -> &Shared {
        &self.shared
    }

    pub(crate) fn hooks(&self) -> &Hooks {
        &self.shared.hooks
    }

    pub(crate) async fn send_request(&self, request: DriverRequest) -> Result<(), Stopped> {
        self.shared.driver_requests.send(request).await.map_err(|_| Stopped)
    }

    /// Stops the node without leaving the cluster. Afterwards, its sockets are closed, and its data
    /// directory is free and holds what the node had received.
    pub async fn stop(&self) {
        #[cfg(feature = "consensus")]
        self.stop_consensus().await;
        let _ = self.shared.driver_requests.send(DriverRequest::Stop).await; // refused: it has ended
        self.stopped().await;
    }

    /// Waits until the node has stopped. Returns the reason if nobody requested it.
    pub async fn stopped(&self) -> Option<String> {
        let mut ended = self.shared.ended.clone();
        match ended.wait_for(Option::is_some).await {
            Ok(ended) => ended.as_ref().and_then(|e| e.reason.clone()),
            Err(_) if !self.shared.host.is_real() => Some("the node crashed".to_owned()),
            Err(_) => Some("the node's task was cancelled or panicked".to_owned()),
        }
    }

    /// Sends new updates at once to these members (by name, at most 16), in addition to random
    /// peers, for this long. Use it for the new owners of data that moves. Replaces the previous
    /// list.
    pub async fn prefer(
        &self,
        members: impl IntoIterator<Item = impl Into<String>>,
        lasting: Duration,
    ) -> Result<(), Error> {
        let members = members.into_iter().map(Into::into).collect();
        self.command(Command::Prefer { members, lasting }).await.map(|_| ())
    }

    /// Declares the rules of a keyspace for all nodes, and replaces earlier declarations. Existing
    /// keys keep the kind of their first write.
    pub async fn declare(&self, keyspace: impl Into<String>, policy: Policy) -> Result<(), Error> {
        self.command(Command::Declare { keyspace: keyspace.into(), policy }).await.map(|_| ())
    }

    /// The keyspaces that this node knows, by name, with their declarations.
    pub async fn keyspaces(&self) -> Result<Vec<(String, Option<Policy>)>, Stopped> {
        self.query(|view, _| view.policies()).await
    }

    pub(crate) async fn command(&self, command: Command) -> Result<Reply, Error> {
        let (reply, replied) = oneshot::channel();
        let request = DriverRequest::Command { command, reply };
        self.shared.driver_requests.send(request).await.map_err(|_| Error::Stopped)?;
        replied.await.map_err(|_| Error::Stopped)?.map_err(Error::Refused)
    }
}

pub(crate) fn check_tag_name(name: &str) -> Result<(), CommandError> {
    if !is_reserved_tag(name) {
        return Ok(());
    }
    Err(CommandError::Tag { key: name.to_owned(), expected: "a name without a leading dot".into() })
}

impl std::fmt::Debug for Node {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Node").field("name", &self.name()).field("addr", &self.addr()).finish()
    }
}
