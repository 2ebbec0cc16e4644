//! The interface of the core: its inputs, outputs, commands, events, alarms and counters.
//!
//! The caller passes one [`Input`] to `Node::handle`, drains the [`Outbox`], and calls again at
//! `Node::next_deadline`. Nothing happens between two calls.

mod alarm;
mod errors;
mod one_line;
#[cfg(feature = "serde")]
mod serialize;
mod stats;

use std::collections::BTreeMap;
use std::fmt;
use std::net::SocketAddr;
use std::ops::Range;
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use crate::base::clocks::{Dot, Hlc, Run};
use crate::base::flag::{FlagChange, ValueType};
use crate::base::id::NodeId;
use crate::base::operation::{Kind, Operation};
use crate::base::policy::Policy;
use crate::base::session::Session;
use crate::config::Config;

pub(crate) use errors::DELETED_KIND;
pub use errors::{CommandError, JoinFailure};
#[doc(hidden)] // for the errors of the library
pub use one_line::one_line;
pub use stats::Stats;

#[doc(hidden)] // their names in 0.1
pub use self::{MissingReason as Lack, Ownership as Owning, Partition as Cut};

/// Matches a command with its [`Output::Reply`]. The caller chooses it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct CommandId(pub u64);

/// Matches a request with its response. The core chooses it for requests that this node sends, the
/// driver for requests that it receives.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RequestId(pub u64);

/// Something that happened outside the core.
#[derive(Debug)]
pub enum Input<'a> {
    /// The deadline passed.
    Tick,
    /// A datagram, already decrypted. `sender` is the member that has proven to have sent it. A key
    /// that all members share does not prove that: then it is `None`, and the id in the header is
    /// believed.
    Datagram { from: SocketAddr, sender: Option<NodeId>, bytes: &'a [u8] },
    /// A request on a stream. The answer is an [`Output::Response`] with the same id.
    Request { from: SocketAddr, sender: Option<NodeId>, id: RequestId, bytes: &'a [u8] },
    /// The response to a request of this node, or the reason why there is none.
    Response { id: RequestId, result: Result<&'a [u8], RequestError> },
    /// All [`Output::Persist`] up to this number are durable.
    Persisted { upto: u64 },
    /// The transaction `seq` and all later ones did not reach the disk.
    PersistFailed { seq: u64 },
    /// A datagram to this address was refused (ICMP port unreachable). This is only a hint: it
    /// never makes a member fail.
    Unreachable { to: SocketAddr },
    /// A command of a user.
    Command { id: CommandId, command: Command },
}

/// Why a request got no response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RequestError {
    /// The host answers, but the port is closed (TCP reset or ICMP unreachable).
    Refused,
    /// No answer in time.
    Timeout,
    /// The connection broke, or could not be opened for another reason.
    Broken,
    /// The other end answers, but holds none of this node's keys.
    NoSharedKey,
}

/// Something that the caller has to do. Byte ranges refer to the buffer of the [`Outbox`].
#[derive(Debug, PartialEq)]
pub enum Output {
    Datagram {
        to: SocketAddr,
        bytes: Range<usize>,
    },
    /// Send this over a stream, and return the response, or an error after `timeout`.
    Request {
        to: SocketAddr,
        id: RequestId,
        bytes: Range<usize>,
        timeout: Duration,
    },
    Response {
        id: RequestId,
        bytes: Range<usize>,
    },
    /// Write all changes in one transaction, then answer with `Persisted { upto: seq }`.
    Persist(Persist),
    Reply {
        command: CommandId,
        result: Result<Reply, CommandError>,
    },
    Event(Event),
}

/// One transaction. Each change sets a key, or removes it if the value is `None`.
#[derive(Clone, Debug, PartialEq)]
pub struct Persist {
    pub seq: u64,
    pub changes: Vec<(Vec<u8>, Option<Vec<u8>>)>,
}

/// Everything that one call produced. The caller drains it and reuses it for the next call.
#[derive(Debug, Default)]
pub struct Outbox {
    pub items: Vec<Output>,
    pub bytes: Vec<u8>,
}

impl Outbox {
    pub fn clear(&mut self) {
        self.items.clear();
        self.bytes.clear();
    }

    pub(crate) fn event(&mut self, event: Event) {
        self.items.push(Output::Event(event));
    }
}

/// A command of a user.
#[derive(Clone, Debug, PartialEq)]
pub enum Command {
    /// Exchange members with these addresses. The command succeeds after a complete exchange with
    /// one of them. With `retry` the node never gives up; otherwise an error comes within four
    /// seconds.
    Join { addrs: Vec<SocketAddr>, retry: bool },
    /// Announce that this node leaves. The reply comes when enough peers have received the
    /// announcement.
    Leave,
    /// Turn a failed member into one that has left. With `prune` its identity can also never join
    /// again.
    ForceLeave { name: String, prune: bool },
    /// Probe this member now, because the program could not reach it.
    Probe { member: NodeId },
    /// Change the tags of this node.
    SetTags { set: Vec<(String, String)>, unset: Vec<String> },
    /// Write keys of one keyspace as one atomic group; `None` deletes a key.
    Write { keyspace: String, writes: Vec<(Vec<u8>, Option<Vec<u8>>)> },
    /// Write keys with additional properties: a lifetime after which they expire, which each
    /// replica counts from the time when it received the write, and 64 bits that have a meaning
    /// only for clients.
    WriteWith {
        keyspace: String,
        writes: Vec<(Vec<u8>, Option<Vec<u8>>)>,
        lifetime: Option<Duration>,
        client_flags: u64,
    },
    /// Apply an operation to a mergeable value. `kind` is the kind of the value, fixed by the key's
    /// first write.
    Update { keyspace: String, key: Vec<u8>, kind: Kind, operation: Operation },
    /// Change a feature flag of the whole cluster.
    Flag { name: String, change: FlagChange },
    /// Write keys in the keyspace of services, where each key begins with the identity of its owner.
    /// A node may write only its own keys, and delete those of members that are not alive.
    Offer { writes: Vec<(Vec<u8>, Option<Vec<u8>>)> },
    /// Wait until this node has applied all writes that a session has seen, so that reads and
    /// writes on this node are consistent with the session. `wait` is the longest wait.
    CatchUp { keyspace: String, session: Session, wait: Duration },
    /// Declare the properties of a keyspace for the whole cluster.
    Declare { keyspace: String, policy: Policy },
    /// Declare the properties of a keyspace once this node is in sync, unless it is declared
    /// already. An existing declaration stays, and a difference is reported.
    Expect { keyspace: String, policy: Policy },
    /// Send all new updates to these members (by name) at once, for as long as `lasting` says. A
    /// sharding layer can use it for the new owners of ranges that move. It replaces the previous
    /// list.
    Prefer { members: Vec<String>, lasting: Duration },
    /// Record a read of a key. In keyspaces declared `hot`, members that read a key often receive
    /// its updates first.
    Read { keyspace: String, key: Vec<u8> },
    /// Contribute a value to an aggregate, from its next epoch on; `None` withdraws it.
    Contribute { name: String, own: Option<Contribution> },
    /// Send a user event to all members.
    Emit { name: String, payload: Vec<u8> },
    /// Use these settings from now on. If one of them is invalid, none is changed.
    Configure { config: Box<Config> },
    /// Replace the list of seeds.
    SetSeeds { addrs: Vec<SocketAddr> },
    /// Some seeds are names without an address yet. This node is not ready until it has found a
    /// member. Send this before `Join`.
    AwaitSeeds,
    /// Wait until enough members have applied something. `timeout` defaults to three times the
    /// expected time for an update to reach all members.
    Await { what: Awaited, need: Receipt, durable: bool, timeout: Option<Duration> },
    /// Ask all members how they received the latest write of a key. The reply has the answers that
    /// arrived in time.
    Trace { keyspace: String, key: Vec<u8>, timeout: Option<Duration> },
}

/// The condition that members have to meet for a receipt.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Awaited {
    /// They have applied these writes, or writes that replaced them.
    Writes(Run),
    /// They have applied a write of this key with at least this timestamp. This node has to apply
    /// it first.
    Version { keyspace: String, key: Vec<u8>, timestamp: Hlc },
    /// They have the same members and the same state as this node.
    Agreement,
}

/// The number of members that a receipt needs, including this node. The text form is `all`,
/// `certified`, `quorum`, a share with a decimal point such as `0.9`, or a count.
#[derive(Clone, Copy, Debug, PartialEq)]
#[cfg_attr(not(feature = "_exhaustive"), non_exhaustive)]
pub enum Receipt {
    /// All live members that this node knows.
    All,
    /// All live members, and all of them know the same members: see [`Certificate`].
    Certified,
    /// More than half of the live members that this node knows.
    Quorum,
    /// This share of the live members: above 0 and at most 1.
    Fraction(f64),
    /// This number of members.
    Count(usize),
}

impl Receipt {
    /// Whether a cluster can meet it: a share above 0 and at most 1, or a possible number of
    /// members.
    pub fn is_possible(self) -> bool {
        match self {
            Receipt::Fraction(p) => p > 0.0 && p <= 1.0,
            Receipt::Count(n) => (1..=crate::limits::MEMBERS_MAX).contains(&n),
            Receipt::All | Receipt::Certified | Receipt::Quorum => true,
        }
    }
}

impl FromStr for Receipt {
    type Err = CommandError;

    fn from_str(text: &str) -> Result<Receipt, CommandError> {
        let receipt = match text {
            "all" => Some(Receipt::All),
            "certified" => Some(Receipt::Certified),
            "quorum" => Some(Receipt::Quorum),
            share if share.contains('.') => share.parse().ok().map(Receipt::Fraction),
            count => count.parse().ok().map(Receipt::Count),
        };
        let possible = receipt.filter(|receipt| receipt.is_possible());
        possible.ok_or_else(|| CommandError::NoReceipt { value: format!("{text:?}") })
    }
}

/// The value that a node contributes to an aggregate.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Contribution {
    pub value: f64,
    /// Whether the value also counts in the distribution from which quantiles are computed. That
    /// costs up to 512 bytes more per exchange for each 128 buckets in use.
    pub quantiles: bool,
}

#[derive(Clone, Debug, PartialEq)]
pub enum Reply {
    Done,
    /// The number of addresses that answered.
    Joined {
        contacted: usize,
    },
    /// The dots of the writes, in the order of the command.
    Written {
        dots: Vec<Dot>,
        timestamp: Hlc,
    },
    Sent {
        seq: u64,
    },
    /// The receipt: enough members have met the condition. For a trace, the answers that arrived.
    Receipted(Box<Receipted>),
}

/// Which members meet the condition of a receipt, and which do not.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[cfg_attr(not(feature = "_exhaustive"), non_exhaustive)]
pub struct Receipted {
    /// The writes; `None` if the condition was agreement.
    pub writes: Option<Run>,
    /// Members that meet the condition, including this node, sorted by name.
    pub have: Vec<Holder>,
    /// The number of members that were needed.
    pub needed: usize,
    /// Live members that have not confirmed it, sorted by name.
    pub missing: Vec<Missing>,
    /// Names of members that failed or left in the meantime. They no longer count.
    pub unreachable: Vec<String>,
    /// How long the wait took.
    pub elapsed: Duration,
    /// Present if every live member meets the condition and all of them know the same members.
    pub certificate: Option<Certificate>,
}

/// A member that meets the condition.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(not(feature = "_exhaustive"), non_exhaustive)]
pub struct Holder {
    /// The identity of the member.
    pub id: NodeId,
    /// The name of the member.
    pub name: String,
    /// Whether the writes are on its disk.
    pub durable: bool,
    /// How the member received the last of the writes, if it remembers.
    pub path: Option<Path>,
    /// The number of members that forwarded the write on its way, including the last one. `None` if
    /// it did not come by gossip.
    pub hops: Option<u8>,
    /// Time from the write until the member applied it. For gossip it is the sum of the delays on
    /// the way, without wall clocks. For a sync it is the difference between the wall clocks of
    /// writer and receiver.
    pub delay: Option<Duration>,
}

/// A live member that has not confirmed the condition.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(not(feature = "_exhaustive"), non_exhaustive)]
pub struct Missing {
    /// The identity of the member.
    pub id: NodeId,
    /// The name of the member.
    pub name: String,
    /// Why it does not count.
    pub why: MissingReason,
}

/// Why a member does not count for a receipt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(not(feature = "_exhaustive"), non_exhaustive)]
pub enum MissingReason {
    /// It has not answered yet.
    NoAnswer,
    /// It has not applied the writes yet.
    NotApplied,
    /// It has applied the writes but has no data directory.
    NoDisk,
    /// It knows other members than this node.
    OtherMembers,
    /// It has another state than this node.
    OtherState,
}

impl MissingReason {
    /// The reason in a few words.
    pub fn as_str(self) -> &'static str {
        match self {
            MissingReason::NoAnswer => "no answer",
            MissingReason::NotApplied => "not applied",
            MissingReason::NoDisk => "has no disk",
            MissingReason::OtherMembers => "knows other members",
            MissingReason::OtherState => "holds another state",
        }
    }
}

/// How a member received a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(not(feature = "_exhaustive"), non_exhaustive)]
pub enum Path {
    /// The write was made there.
    Own,
    /// By gossip.
    Gossip,
    /// By a sync that compared two states.
    Sync,
    /// Along the broadcast tree.
    Tree,
}

impl Path {
    const ALL: [Path; 4] = [Path::Own, Path::Gossip, Path::Sync, Path::Tree];

    /// The name in lower case, as the agent shows it.
    pub fn as_str(self) -> &'static str {
        match self {
            Path::Own => "own",
            Path::Gossip => "gossip",
            Path::Sync => "sync",
            Path::Tree => "tree",
        }
    }

    #[doc(hidden)]
    pub fn code(self) -> u8 {
        Path::ALL.iter().position(|&p| p == self).expect("all paths are listed") as u8
    }

    #[doc(hidden)]
    pub fn from_code(code: u8) -> Option<Path> {
        Path::ALL.get(usize::from(code)).copied()
    }
}

/// Proof that each of `members` has applied `writes`, and that each of them knew exactly these
/// members as alive when it answered. A node that restarts without its disk has a new identity, so
/// the certificate says nothing about it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(not(feature = "_exhaustive"), non_exhaustive)]
pub struct Certificate {
    /// The writes that all members have applied.
    pub writes: Vec<Run>,
    /// Sorted by identity, including this node.
    pub members: Vec<NodeId>,
    /// Fingerprint of the membership for which the certificate holds.
    pub fingerprint: u64,
    /// Wall clock of this node, in milliseconds since 1970.
    pub at_ms: u64,
}

/// A change that a user may want to see at once. Events come in order, and the core never merges
/// them.
#[derive(Clone, Debug, PartialEq)]
#[cfg_attr(not(feature = "_exhaustive"), non_exhaustive)]
pub enum Event {
    /// A member has changed.
    Member {
        /// What has happened.
        change: MemberChange,
        /// The member after the change.
        member: Arc<Member>,
    },
    /// Members that failed or left within a short time, as one event. The loss of a rack, for
    /// example, is a single event.
    Cut(Arc<Partition>),
    /// After a network split, the right of this side to own resources changed.
    Ownership(Ownership),
    /// A member has sent a user event.
    User(Arc<UserEvent>),
    /// A key was written, was deleted or has expired.
    Key {
        /// The name of the keyspace.
        keyspace: Arc<str>,
        /// The key.
        key: Arc<[u8]>,
        /// The new value; `None` if the key is gone.
        value: Option<Arc<[u8]>>,
        /// Set if the value is mergeable; `value` is then its encoded form.
        kind: Option<Kind>,
        /// The identity of the write.
        dot: Dot,
        /// The time of the write.
        timestamp: Hlc,
    },
    /// The value of a flag that applies to this node; `None` if the flag was deleted.
    Flag {
        /// The name of the flag.
        name: Arc<str>,
        /// The type of its value.
        kind: Option<ValueType>,
        /// The new value, as text.
        value: Option<Arc<str>>,
    },
    /// Last-writer-wins discarded a write that was concurrent with the kept one.
    Conflict(Arc<Conflict>),
    /// Something needs the attention of an operator.
    Alarm(Alarm),
}

/// Whether this side of a network split may own resources that need a single owner.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(not(feature = "_exhaustive"), non_exhaustive)]
pub enum Ownership {
    /// No member is missing, or this side continues. It may take over what the lost members owned.
    Yes,
    /// Members were lost a moment ago. Keep what you own, but take over nothing.
    Undecided,
    /// The other side continues, or no side does. Give up what you own.
    No,
}

impl Ownership {
    /// The name in lower case, as the agent shows it.
    pub fn as_str(self) -> &'static str {
        match self {
            Ownership::Yes => "yes",
            Ownership::Undecided => "undecided",
            Ownership::No => "no",
        }
    }
}

/// Several losses reported as one. An [`Event::Member`] has already reported each of them.
#[derive(Clone, Debug, PartialEq)]
#[cfg_attr(not(feature = "_exhaustive"), non_exhaustive)]
pub struct Partition {
    /// The lost members, sorted by identity, with their last known records.
    pub gone: Vec<Arc<Member>>,
    /// Live members now, including this node.
    pub alive: usize,
}

/// A write that lost to a concurrent one. Only the node where the two writes first met reports it.
#[derive(Clone, Debug, PartialEq)]
#[cfg_attr(not(feature = "_exhaustive"), non_exhaustive)]
pub struct Conflict {
    /// The name of the keyspace.
    pub keyspace: Arc<str>,
    /// The key.
    pub key: Arc<[u8]>,
    /// The write that was kept; `None` if it may be a delete that has been garbage-collected.
    pub kept: Option<(Dot, Hlc)>,
    /// The write that lost.
    pub discarded: (Dot, Hlc),
    /// The discarded value, up to
    /// [`CONFLICT_VALUE_BYTES_MAX`](crate::limits::CONFLICT_VALUE_BYTES_MAX) bytes; `None` if it
    /// was a delete. A value that merges is given as text, such as `42` or `a, b`.
    pub value: Option<Arc<[u8]>>,
    /// Length of the complete value in bytes.
    pub value_len: usize,
}

/// What has happened to a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[cfg_attr(not(feature = "_exhaustive"), non_exhaustive)]
pub enum MemberChange {
    /// It has joined, or has returned.
    Join,
    /// Its record has changed, for example its tags.
    Update,
    /// It is suspected of having failed.
    Suspect,
    /// It has refuted a suspicion.
    Refute,
    /// It was declared failed.
    Failed,
    /// It leaves, or has left.
    Leave,
    /// It was removed from the member list.
    Reap,
}

impl MemberChange {
    /// The name in lower case, as the agent shows it.
    pub fn as_str(self) -> &'static str {
        match self {
            MemberChange::Join => "join",
            MemberChange::Update => "update",
            MemberChange::Suspect => "suspect",
            MemberChange::Refute => "refute",
            MemberChange::Failed => "failed",
            MemberChange::Leave => "leave",
            MemberChange::Reap => "reap",
        }
    }
}

impl fmt::Display for MemberChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

/// The status of a member as users see it. If [`Member::confirmed`] is false, `Failed` is only the
/// opinion of this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[cfg_attr(not(feature = "_exhaustive"), non_exhaustive)]
pub enum Status {
    /// It answers probes.
    Alive,
    /// It has missed a probe, and fails unless it refutes the suspicion in time.
    Suspect,
    /// It was declared dead. It may return.
    Failed,
    /// It has announced that it leaves, and is handing over its writes.
    Leaving,
    /// It has left the cluster.
    Left,
}

impl Status {
    /// The name in lower case, as the agent shows it.
    pub fn as_str(self) -> &'static str {
        match self {
            Status::Alive => "alive",
            Status::Suspect => "suspect",
            Status::Failed => "failed",
            Status::Leaving => "leaving",
            Status::Left => "left",
        }
    }
}

impl fmt::Display for Status {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

/// A member as users see it: an immutable snapshot of its record.
#[derive(Clone, Debug, PartialEq)]
#[cfg_attr(not(feature = "_exhaustive"), non_exhaustive)]
pub struct Member {
    /// The identity of the member.
    pub id: NodeId,
    /// Its name, which no other live member has.
    pub name: String,
    /// Its address for gossip.
    pub addr: SocketAddr,
    /// What it says about itself, such as its zone or its load.
    pub tags: BTreeMap<String, String>,
    /// Whether this node considers it alive.
    pub status: Status,
    /// Rises when the member restarts, changes its tags or refutes a suspicion.
    pub incarnation: u64,
    /// Whether other members agree with the status. Only `Failed` can be unconfirmed.
    pub confirmed: bool,
    /// Whether it left and came back so often that its updates are suppressed.
    pub suppressed: bool,
    /// The newest version of the protocol that it understands.
    pub protocol: u8,
}

impl Member {
    /// The value of one tag.
    pub fn tag(&self, name: &str) -> Option<&str> {
        self.tags.get(name).map(String::as_str)
    }
}

/// A user event. Each node delivers it exactly once, and in order for each sender.
#[derive(Clone, Debug, PartialEq)]
#[cfg_attr(not(feature = "_exhaustive"), non_exhaustive)]
pub struct UserEvent {
    /// The identity of the sender.
    pub origin: NodeId,
    /// Name of the sender, or its identity if this node does not know the name.
    pub from: String,
    /// The number of the event at its sender.
    pub seq: u64,
    /// The name that the sender chose, at most 128 bytes.
    pub name: String,
    /// The content, at most 700 bytes.
    pub payload: Vec<u8>,
    /// When it was sent.
    pub timestamp: Hlc,
}

/// A problem that an operator should look at.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub enum Alarm {
    /// Two live members have the same name, and `loser` cannot stay in the cluster. If this node is
    /// the loser, it raises the alarm once more when it has left, and stops.
    NameConflict {
        /// The name that both claim.
        name: String,
        /// The member that keeps it.
        holder: NodeId,
        /// The member that has to stop.
        loser: NodeId,
    },
    /// Another process uses, or may use, the identity of this node, or peers have seen more writes
    /// of it than it has itself. The driver draws a new identity and puts this one into `replaces`.
    IdentityTaken {
        /// The identity that this node gives up.
        id: NodeId,
    },
    /// None of the members that this node remembers answered when it started, so it continues
    /// alone with the data of its disk.
    Alone {
        /// The identity of this node.
        id: NodeId,
    },
    /// No seed answers, so this node is not ready. Contains the first seed and the reason; without an
    /// address, the name of a seed does not resolve.
    NoSeed {
        /// The first seed.
        addr: Option<SocketAddr>,
        /// Why it failed.
        reason: JoinFailure,
    },
    /// A write of this node has a timestamp that is ahead of the local wall clock by more than the
    /// bound.
    ClockAhead {
        /// How far it is ahead.
        by: Duration,
        /// The node that made the write.
        writer: NodeId,
    },
    /// A received incarnation was refused because it rose faster than a correct node raises it.
    IncarnationJump {
        /// The identity of the member.
        id: NodeId,
        /// The incarnation that this node knows.
        from: u64,
        /// The incarnation that it refused.
        to: u64,
    },
    /// A packet from this address says that this node accused a member, which it did not.
    ForgedAccusation {
        /// The name of the accused member.
        name: String,
        /// The address of the sender.
        from: SocketAddr,
    },
    /// Two copies of one write have different values.
    TwoValues {
        /// The name of the keyspace.
        keyspace: Arc<str>,
        /// The key.
        key: Arc<[u8]>,
        /// The node that made the write.
        writer: NodeId,
    },
    /// More packets or requests arrive from this address than one sender may send.
    Flood {
        /// The address of the sender.
        from: SocketAddr,
    },
    /// This member answers over streams but not over datagrams.
    DatagramsBlocked {
        /// The name of the member.
        name: String,
    },
    /// This member answers over datagrams but not over streams, so large values and syncs fail.
    StreamsBlocked {
        /// The name of the member.
        name: String,
    },
    /// This member answers over streams again.
    StreamsRestored {
        /// The name of the member.
        name: String,
    },
    /// A member leaves and comes back so often that its updates are suppressed from now on.
    Flapping {
        /// The name of the member.
        name: String,
    },
    /// This process did not run for some time.
    Paused {
        /// The length of the pause.
        lasted: Duration,
    },
    /// This node and a peer have equal version vectors but different entries. They compare all
    /// entries.
    StateFault {
        /// The identity of the peer.
        peer: NodeId,
    },
    /// The data directory refused a write. The node refuses writes until it works again.
    DiskFailed,
    /// The data directory accepts writes again.
    DiskRecovered,
    /// Packets of another cluster arrive.
    ForeignCluster {
        /// The address of the sender.
        from: SocketAddr,
    },
    /// A keyspace was declared in two ways; `stands` is the declaration that applies.
    PolicyConflict {
        /// The name of the keyspace.
        keyspace: String,
        /// The declaration that applies.
        stands: Policy,
    },
    /// An entry in memory is corrupt. The node fetches it again.
    BitRot {
        /// The name of the keyspace.
        keyspace: Arc<str>,
        /// The key.
        key: Arc<[u8]>,
    },
    /// The corrupt entry was replaced by a peer's copy.
    BitRotMended {
        /// The name of the keyspace.
        keyspace: Arc<str>,
        /// The key.
        key: Arc<[u8]>,
    },
    /// Packets or requests arrive that are encrypted with a key that this node does not hold, or in
    /// plaintext (`key` is `plain`). `packets`: how many came from this address since the last
    /// alarm about it.
    UnknownKey {
        /// The address of the sender.
        from: SocketAddr,
        /// The id of the key, or `plain`.
        key: String,
        /// The number of packets since the last alarm about this address.
        packets: u64,
    },
    /// Packets from this address cannot be decrypted although they name a key of this node, or
    /// another program sent them. `packets`: as in `UnknownKey`.
    BrokenPacket {
        /// The address of the sender.
        from: SocketAddr,
        /// The number of packets since the last alarm about this address.
        packets: u64,
    },
    /// This address opens connections, but does not prove that it has a key. Without encryption: it
    /// sends no whole request.
    UnprovenConnection {
        /// The address of the sender.
        from: SocketAddr,
        /// The number of connections since the last alarm about this address.
        connections: u64,
    },
    /// An entry from a peer was refused because this limit is reached. Replicas differ until there
    /// is capacity again.
    Full {
        /// What is limited.
        what: &'static str,
        /// The limit.
        max: usize,
    },
    /// The application's merge function for this keyspace failed on this key. The value was not
    /// changed.
    MergeHook {
        /// The name of the keyspace.
        keyspace: Arc<str>,
        /// The key.
        key: Arc<[u8]>,
        /// Why it failed.
        reason: Arc<str>,
    },
    /// A node was not admitted, because its release cannot read some entries of this cluster.
    OlderRelease {
        /// The address of the node.
        from: SocketAddr,
    },
    /// Some records in the data directory could not be read at the start.
    Unreadable {
        /// Their number.
        records: usize,
    },
    /// This node had no data and has started a cluster without a majority of its seeds. If the
    /// others run, there are two clusters until they meet. [`Config::seed_majority`] prevents this.
    StartedAlone {
        /// The seeds that have answered, including this node if it is one.
        answered: usize,
        /// The number of seeds.
        seeds: usize,
    },
    /// This node has no data and is not ready, because of [`Config::seed_majority`].
    TooFewSeeds {
        /// The seeds that have answered, including this node if it is one.
        answered: usize,
        /// The number of seeds.
        seeds: usize,
    },
    /// This member is heard, but never answers at the address that it advertises.
    UnreachableAddress {
        /// The name of the member.
        name: String,
        /// The address in its record.
        addr: SocketAddr,
    },
    /// A node of another cluster runs at the address of a lost member. The clusters stay apart.
    Stranger {
        /// The name of that node.
        name: String,
        /// The address.
        addr: SocketAddr,
    },
    /// This voter has known no leader with a majority for some seconds.
    ConsensusNoQuorum {
        /// The names of the voters that do not answer.
        silent: Vec<String>,
    },
    /// The leader has a majority, but has not heard from this voter for some seconds.
    ConsensusVoterSilent {
        /// The name of the voter.
        name: String,
    },
    /// The leader has put another voter in the place of one that was dead or wiped.
    ConsensusVoterReplaced {
        /// The name of the voter that was removed.
        old: String,
        /// The name of the voter that took its place.
        new: String,
    },
    /// A voter has lost entries that it had acknowledged, so its disk was rolled back.
    ConsensusVoterRolledBack {
        /// The name of the voter.
        name: String,
    },
    /// The cluster has a second Raft log, which this node refuses.
    ConsensusForeignLog {
        /// The id of that log.
        log: String,
    },
    /// The file of this voter cannot be read or written. Only consensus stops.
    ConsensusStorage {
        /// The file, and what failed.
        reason: String,
    },
    /// Strong keys and sessions use nine tenths of their limit.
    ConsensusNearlyFull {
        /// Their size.
        bytes: u64,
    },
    /// Gossip has a key under a strong prefix. Reads of strong keys do not show it.
    ConsensusHiddenKey {
        /// The first such key.
        key: Arc<[u8]>,
    },
    /// The files of the store cannot be read or written. Other owners serve the keys meanwhile.
    StoreDisk {
        /// What has failed.
        reason: String,
    },
    /// Records of the store differ on disk from what was written. Repair restores them.
    StoreDamaged {
        /// Their slot.
        slot: u16,
    },
    /// The store has missed a removal of tombstones, and has discarded what those may have covered.
    StoreOutdated {
        /// The number of records that have lost something.
        records: u64,
    },
    /// The cluster has a second ring, which the store of this node refuses.
    StoreForeignRing {
        /// The id of that ring.
        ring: String,
    },
    /// A peer has no valid certificate.
    Uncertified {
        /// The name that it states, if any.
        name: Option<String>,
        /// Its address.
        from: SocketAddr,
        /// The cause and the remedy.
        reason: String,
        /// Whether this node refuses it. With `signatures = warn` it does not.
        is_refused: bool,
    },
    /// A peer does not accept the certificate of this node, or this node has none.
    CertificateRefused {
        /// The address of the peer.
        by: SocketAddr,
        /// The cause and the remedy.
        reason: String,
    },
    /// The certificate of this node is in the last part of its life.
    CertificateExpires {
        /// The time that is left; zero if it has expired.
        left: Duration,
    },
    /// An authority has revoked the certificates of a name. That host still has the keyring.
    Revoked {
        /// The name.
        name: String,
    },
    /// A peer has sent something that its author has not signed, or that it may not do.
    Rejected {
        /// What it was, such as "a member record".
        what: &'static str,
        /// What was wrong with it.
        reason: String,
        /// The name of the peer, if it is a member.
        sender: Option<String>,
        /// Its address.
        from: SocketAddr,
    },
    /// Packets or connections come from an address outside the allowed networks, or a member has one.
    NetworkRefused {
        /// The address.
        from: SocketAddr,
    },
}

impl Alarm {
    #[doc(hidden)]
    pub const KINDS: usize = 50;

    /// A small number for each kind of alarm, so that each kind has its own rate limit.
    #[doc(hidden)]
    pub fn kind(&self) -> usize {
        match self {
            Alarm::NameConflict { .. } => 0,
            Alarm::IdentityTaken { .. } => 1,
            Alarm::ClockAhead { .. } => 2,
            Alarm::IncarnationJump { .. } => 3,
            Alarm::DatagramsBlocked { .. } => 4,
            Alarm::Paused { .. } => 5,
            Alarm::StateFault { .. } => 6,
            Alarm::DiskFailed => 7,
            Alarm::DiskRecovered => 8,
            Alarm::ForeignCluster { .. } => 9,
            Alarm::PolicyConflict { .. } => 10,
            Alarm::BitRot { .. } => 11,
            Alarm::BitRotMended { .. } => 12,
            Alarm::MergeHook { .. } => 13,
            Alarm::Flapping { .. } => 14,
            Alarm::ForgedAccusation { .. } => 15,
            Alarm::Full { .. } => 16,
            Alarm::StreamsBlocked { .. } => 17,
            Alarm::StreamsRestored { .. } => 18,
            Alarm::Alone { .. } => 19,
            Alarm::UnknownKey { .. } => 20,
            Alarm::TwoValues { .. } => 21,
            Alarm::Flood { .. } => 22,
            Alarm::NoSeed { .. } => 23,
            Alarm::BrokenPacket { .. } => 24,
            Alarm::UnprovenConnection { .. } => 25,
            Alarm::OlderRelease { .. } => 26,
            Alarm::Unreadable { .. } => 27,
            Alarm::StartedAlone { .. } => 28,
            Alarm::TooFewSeeds { .. } => 29,
            Alarm::UnreachableAddress { .. } => 30,
            Alarm::Stranger { .. } => 31,
            Alarm::ConsensusNoQuorum { .. } => 32,
            Alarm::ConsensusVoterSilent { .. } => 33,
            Alarm::ConsensusVoterReplaced { .. } => 34,
            Alarm::ConsensusVoterRolledBack { .. } => 35,
            Alarm::ConsensusForeignLog { .. } => 36,
            Alarm::ConsensusStorage { .. } => 37,
            Alarm::ConsensusNearlyFull { .. } => 38,
            Alarm::ConsensusHiddenKey { .. } => 39,
            Alarm::StoreDisk { .. } => 40,
            Alarm::StoreDamaged { .. } => 41,
            Alarm::StoreOutdated { .. } => 42,
            Alarm::StoreForeignRing { .. } => 43,
            Alarm::Uncertified { .. } => 44,
            Alarm::CertificateRefused { .. } => 45,
            Alarm::CertificateExpires { .. } => 46,
            Alarm::Revoked { .. } => 47,
            Alarm::Rejected { .. } => 48,
            Alarm::NetworkRefused { .. } => 49,
        }
    }
}
