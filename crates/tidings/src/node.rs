//! A running node as programs see it.

pub(crate) mod events;
mod leaving;
mod settings;
mod signatures;
mod subsystems;

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Once};
use std::time::Duration;

use tidings_proto::base::policy::Policy;
use tidings_proto::config::SplitPolicy;
use tidings_proto::detection::coordinates::RoundTrip;
use tidings_proto::io::{Command, CommandError, Conflict, Ownership, Reply, Stats, TakeOver};
use tidings_proto::{NodeId, View};
use tokio::sync::{oneshot, watch};

use crate::driver::{DriverRequest, Handle, Shared};
use crate::errors::{Error, JoinError, Stopped};
use crate::members::{ConnectionState, Members, is_reserved_tag};
use crate::watch::{EventWatch, Indexes, Selection, Watch};

/// A running node of a cluster: a handle that is cheap to clone. The node ends at [`Node::stop`] or
/// when the last handle is dropped; the other members then see a failure. Call [`Node::leave`]
/// first to leave the cluster properly.
///
/// Once the node has ended, calls that need it fail, and its watches end. If it has a thread of its
/// own, that thread ends when the calls in progress have returned.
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
    pub(crate) handle: Handle,
}

/// What the methods of a node need from its builder.
pub(crate) struct Options {
    pub(crate) watch_buffer: usize,
    /// The keys are derived from this name too.
    pub(crate) cluster: String,
    pub(crate) keys: KeysFrom,
    /// The time that a program's transport gets to send the last datagrams after a leave. Sockets
    /// need none, because the system has them at once.
    pub(crate) linger: Option<Duration>,
}

/// Where the keys came from at the start. It keeps no secret, which would outlive a rotation.
pub(crate) enum KeysFrom {
    Nowhere,
    File(PathBuf),
    Memory,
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
    /// The identity of this node's state. It changes only if another node has the same one.
    pub fn id(&self) -> NodeId {
        self.handle.id()
    }

    /// The name of this node.
    pub fn name(&self) -> &str {
        self.handle.name()
    }

    /// The address at which other nodes reach this one, with the real port if port 0 was bound.
    /// It follows the host's address if a wildcard was bound and no address is advertised.
    pub fn addr(&self) -> SocketAddr {
        self.handle.addr()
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
        self.handle.query(question).await
    }

    /// The members that this node knows now, itself included. This neither waits nor copies, so
    /// you can call it for every request. After the node has stopped, it returns the last list.
    pub fn members(&self) -> Members {
        self.handle.members()
    }

    /// Reads the members by their reserved tags. The node waits meanwhile, so `read` must be brief,
    /// and must not use the node.
    #[doc(hidden)]
    pub fn with_tag_groups<R>(&self, read: impl FnOnce(&crate::members::TagGroups) -> R) -> R {
        read(&crate::mutex::locked(&self.shared().mirror.tag_groups))
    }

    /// Whether this node may speak for its cluster. While it is isolated, its data may be old, and
    /// waits for other members fail. This does not wait either.
    pub fn connection(&self) -> ConnectionState {
        self.handle.connection()
    }

    /// Reports that the program could not reach a member, so that this node probes it now instead
    /// of in its turn. A healthy member answers and stays alive.
    ///
    /// You can call this for every request that fails. It is only a hint: reports start at most
    /// two probes per probe period, and the others are dropped.
    pub fn report_unreachable(&self, member: NodeId) {
        let (command, (reply, _)) = (Command::Probe { member }, oneshot::channel());
        let _ = self.shared().driver_requests.try_send(DriverRequest::Command { command, reply });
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

    /// Sets one tag of this node. Names with a leading dot are reserved. A node has at most 64
    /// tags; together with its name, they have to fit into about 700 bytes.
    ///
    /// # Errors
    ///
    /// Fails as [`Node::set_tags`] does.
    pub async fn set_tag(
        &self,
        name: impl Into<String>,
        value: impl ToString,
    ) -> Result<(), Error> {
        self.set_tags(vec![(name.into(), value.to_string())], Vec::new()).await
    }

    /// Removes one tag of this node.
    ///
    /// # Errors
    ///
    /// Fails as [`Node::set_tags`] does.
    pub async fn remove_tag(&self, name: impl Into<String>) -> Result<(), Error> {
        self.set_tags(Vec::new(), vec![name.into()]).await
    }

    /// Sets and removes several tags. Other members see them change together.
    ///
    /// # Errors
    ///
    /// Fails with [`Error::Refused`] if a name is invalid, the tags would exceed
    /// [their limits](Node::set_tag), or the node has left. No tag has changed then. Fails with
    /// [`Error::Stopped`] if the node has ended.
    pub async fn set_tags(
        &self,
        set: Vec<(String, String)>,
        unset: Vec<String>,
    ) -> Result<(), Error> {
        let names = set.iter().map(|(name, _)| name).chain(&unset);
        names.into_iter().try_for_each(|name| check_tag_name(name)).map_err(Error::Refused)?;
        self.handle.command(Command::SetTags { set, unset }).await.map(|_| ())
    }

    /// Sets a tag whose name has a leading dot, for the agent. Only `View::tag` shows it.
    #[doc(hidden)]
    pub async fn set_reserved_tag(&self, name: &str, value: String) -> Result<(), Error> {
        let set = vec![(name.to_owned(), value)];
        self.handle.command(Command::SetTags { set, unset: Vec::new() }).await.map(|_| ())
    }

    /// As [`Node::set_reserved_tag`], but while the node stores a new identity, this returns at
    /// once and a task keeps trying. If that fails, it calls `failed`. This exists for the agent.
    #[doc(hidden)]
    pub async fn announce(
        &self,
        name: &str,
        value: String,
        failed: impl FnOnce(Error) + Send + 'static,
    ) -> Result<(), Error> {
        self.handle.announce(name, value, failed).await
    }

    /// Removes a reserved tag. This exists for the agent.
    #[doc(hidden)]
    pub async fn unset_reserved_tag(&self, name: &str) -> Result<(), Error> {
        let unset = vec![name.to_owned()];
        self.handle.command(Command::SetTags { set: Vec::new(), unset }).await.map(drop)
    }

    /// During a partition, whether this side may own things that must have only one owner,
    /// according to the setting `split_policy`. [`Node::watch`] reports each change. Without that
    /// setting, the answer is always [`Ownership::Undecided`].
    pub async fn owning(&self) -> Result<Ownership, Stopped> {
        self.ask_ownership(|told| told.owning).await
    }

    /// Whether this node may own such things, and take over those of lost members. Without a
    /// `split_policy`, it never may.
    pub async fn may_own(&self) -> Result<bool, Stopped> {
        Ok(self.owning().await? == Ownership::Yes)
    }

    /// Whether this node may hold such things, and under `keep-majority` the members whose things
    /// are free. Each lost member has its own wait, so use this where [`Node::may_own`] would wait
    /// for one loss after the other. [`Node::watch`] reports each change. Without a `split_policy`,
    /// the node may hold nothing.
    ///
    /// This covers partitions and crashes. To move a shard between live members as well, use
    /// [the example `handover`](crate::owners#one-owner-for-each-shard).
    pub async fn take_over(&self) -> Result<TakeOver, Stopped> {
        self.ask_ownership(TakeOver::clone).await
    }

    async fn ask_ownership<T: Send + 'static>(
        &self,
        read: fn(&TakeOver) -> T,
    ) -> Result<T, Stopped> {
        static WARNING: Once = Once::new();
        let (policy, answer) =
            self.query(move |view, _| (view.config().split_policy, read(view.take_over()))).await?;

        if policy == SplitPolicy::None {
            WARNING.call_once(|| {
                tracing::warn!(
                    "a program asks what this node may own, which is nothing without a \
                     `split_policy`: set it to \"keep-majority\" on all members"
                );
            });
        }
        Ok(answer)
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
    /// Stored data enters only its own cluster or an empty one. So a node with data starts none if it
    /// finds only another cluster, or if it has only ever run alone and now has seeds.
    ///
    /// Any other node tries its seeds forever. [`Node::joined_within`] gives up, and says why.
    ///
    /// # Errors
    ///
    /// If a live member has the same name, this node waits for 60 probe periods, because that member
    /// may be its own previous process. Then it ends with [`JoinError::NameTaken`].
    pub async fn joined(&self) -> Result<(), JoinError> {
        self.handle.joined().await
    }

    /// As [`Node::joined`], but after `limit` it fails with [`JoinError::Timeout`], which names the
    /// cause: for example a wrong seed, a wrong key or a name that is taken. The node keeps trying.
    pub async fn joined_within(&self, limit: Duration) -> Result<(), JoinError> {
        self.handle.joined_within(limit).await
    }

    /// Syncs the member list with these addresses. Returns how many answered. Unlike a seed, this
    /// merges two clusters with all their data.
    ///
    /// # Errors
    ///
    /// Fails with [`CommandError::JoinFailed`] if none has accepted this node within four seconds, and
    /// with [`Error::Stopped`] if the node has ended.
    pub async fn join(&self, addrs: impl IntoIterator<Item = SocketAddr>) -> Result<usize, Error> {
        let addrs = addrs.into_iter().collect();
        match self.handle.command(Command::Join { addrs, retry: false }).await? {
            Reply::Joined { contacted } => Ok(contacted),
            other => unreachable!("a join is answered by a count, not {other:?}"),
        }
    }

    /// Writes that lost against concurrent ones on this node: the latest 1,024, oldest first.
    /// [`Node::watch`] also reports each as [`Event::Conflict`](crate::Event::Conflict).
    pub async fn conflicts(&self) -> Result<Vec<Arc<Conflict>>, Stopped> {
        self.query(|view, _| view.conflicts().collect()).await
    }

    /// Follows all changes that this node sees, beginning with a snapshot of the members.
    pub fn watch(&self) -> Watch {
        self.shared().registry.watch(Selection::All, self.shared().state::<Options>().watch_buffer)
    }

    /// The same without the keys that store services, which change with each health check in the
    /// cluster. This exists for the agent, so any release may change it.
    #[doc(hidden)]
    pub fn watch_without_services(&self) -> Watch {
        let capacity = self.shared().state::<Options>().watch_buffer;
        self.shared().registry.watch(Selection::WithoutServices, capacity)
    }

    /// The first alarms of this node. This exists for the agent, so any release may change it.
    #[doc(hidden)]
    pub fn first_alarms(&self) -> Vec<crate::watch::Change> {
        crate::mutex::locked(&self.shared().registry.first_alarms).clone()
    }

    /// Logs an alarm and gives it to the watchers. This exists for the agent.
    #[doc(hidden)]
    pub async fn raise_alarm(&self, alarm: crate::watch::Alarm) {
        // A node that has stopped has no watchers left.
        let _ = self.handle.send_request(DriverRequest::Report(alarm)).await;
    }

    /// Logs the end of an alarm. This exists for the agent too.
    #[doc(hidden)]
    pub async fn end_alarm(&self, alarm: crate::watch::Alarm) {
        let _ = self.handle.send_request(DriverRequest::ReportEnd(alarm)).await; // as above
    }

    /// Follows all changes of members, beginning with a snapshot.
    pub fn watch_members(&self) -> Watch {
        self.shared()
            .registry
            .watch(Selection::Members, self.shared().state::<Options>().watch_buffer)
    }

    /// The events with this name that arrive from now on, those of this node included.
    ///
    /// A node that joins gets the events of the last five minutes, even those that it had before a
    /// restart. A watch that begins after [`Node::joined`] sees none of them.
    pub fn watch_events(&self, name: impl Into<String>) -> EventWatch {
        let selection = Selection::UserEvents { name: name.into() };
        let capacity = self.shared().state::<Options>().watch_buffer;
        EventWatch(self.shared().registry.watch(selection, capacity))
    }

    /// Counters that rise with every change. Wait for them instead of polling.
    pub fn indexes(&self) -> watch::Receiver<Indexes> {
        self.shared().indexes.clone()
    }

    /// The packets that the sockets of this node have lost.
    pub fn io_faults(&self) -> IoFaults {
        let losses = &self.shared().losses;
        IoFaults {
            sends_full: losses.sends_full.load(Ordering::Relaxed),
            sends_failed: losses.sends_failed.load(Ordering::Relaxed),
            streams_oversized: losses.streams_oversized.load(Ordering::Relaxed),
        }
    }

    pub(crate) fn shared(&self) -> &Shared {
        self.handle.shared()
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
        self.handle.command(Command::Prefer { members, lasting }).await.map(|_| ())
    }

    /// Declares the rules of a keyspace for all nodes, and replaces earlier declarations. Existing
    /// keys keep the kind of their first write.
    pub async fn declare(&self, keyspace: impl Into<String>, policy: Policy) -> Result<(), Error> {
        self.handle
            .command(Command::Declare { keyspace: keyspace.into(), policy })
            .await
            .map(|_| ())
    }

    /// The keyspaces that this node knows, by name, with their declarations.
    pub async fn keyspaces(&self) -> Result<Vec<(String, Option<Policy>)>, Stopped> {
        self.query(|view, _| view.policies()).await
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
        self.handle.fmt(f)
    }
}
