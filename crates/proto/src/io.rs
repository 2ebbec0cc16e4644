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
use crate::base::time::Time;
use crate::config::Config;

pub use alarm::Alarm;
pub use errors::{CommandError, JoinFailure};
#[doc(hidden)] // for the errors of the library
pub use one_line::one_line;
pub use stats::Stats;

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
    ///
    /// A long message may take longer on a slow link, so extend the time while its bytes move.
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

/// An entry as a backup has saved it.
#[derive(Clone, Debug, PartialEq)]
pub struct SavedEntry {
    pub keyspace: String,
    pub key: Vec<u8>,
    pub value: SavedValue,
    /// The last write to the key before the backup.
    pub dot: Dot,
    pub timestamp: Hlc,
}

/// The value of a [`SavedEntry`].
#[derive(Clone, Debug, PartialEq)]
pub enum SavedValue {
    Plain {
        value: Vec<u8>,
        lifetime: Option<Duration>,
        client_flags: u64,
    },
    /// The encoding of a value that merges, with the writes that made it.
    Merging(Vec<u8>),
}

impl SavedEntry {
    /// A copy is just older than the saved write, which replaces it wherever that has survived.
    pub fn timestamp_of_copy(&self) -> Hlc {
        Hlc(self.timestamp.0.saturating_sub(1))
    }
}

/// A command of a user.
#[derive(Clone, Debug, PartialEq)]
pub enum Command {
    /// Exchange members with these addresses. The command succeeds after a complete exchange with
    /// one of them. With `retry` the node never gives up; otherwise an error comes within four
    /// seconds, unless the members are still arriving over a slow link.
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
    /// Write an entry of a backup so that it loses to all later writes and deletes of its key. The
    /// reply is `Done`, and nothing is written, if this node has an entry for the key or has
    /// applied the saved write.
    Restore(Box<SavedEntry>),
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
    /// Wait until another live member has all entries that this node has now.
    AwaitCopies { timeout: Duration },
    /// Ask all members how they received the latest write of a key. The reply has the answers that
    /// arrived in time. With `only`, no other member is asked or listed, except this node.
    Trace { keyspace: String, key: Vec<u8>, timeout: Option<Duration>, only: Option<Vec<NodeId>> },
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
    /// More than half of the live members that this node knows. Members that have just failed still
    /// count, so that both sides of a partition cannot get it.
    Quorum,
    /// This share of the members, counted as for `Quorum`: above 0 and at most 1.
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
    /// Names of all failed members, sorted, also of those that had failed before the wait. They do
    /// not count, and may lack the data.
    pub failed: Vec<String>,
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
    /// Time from the write until the member applied it. For a sync it is the difference between
    /// the wall clocks of writer and receiver. For gossip it is an estimate without clocks, which
    /// misses the time that a packet has waited. A trace has it only if the clocks confirm it.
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
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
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

impl fmt::Display for MissingReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

/// How a member received a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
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
    /// What this node may hold or take over has changed.
    TakeOver(Arc<TakeOver>),
}

/// What this node may hold and take over of the things that need a single owner.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(not(feature = "_exhaustive"), non_exhaustive)]
pub struct TakeOver {
    /// The answer for all failed members together.
    pub owning: Ownership,
    /// Whether this node may hold anything. Unlike [`Ownership::Yes`], it does not wait for lost
    /// members.
    pub may_hold: bool,
    /// The members that have failed or left, and that certainly hold nothing now. Only
    /// `keep-majority` names any, and only at a node that may hold.
    pub free: Vec<FreeMember>,
}

/// A member whose things another one may take over.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(not(feature = "_exhaustive"), non_exhaustive)]
pub struct FreeMember {
    /// Its identity.
    pub id: NodeId,
    /// Its name.
    pub name: String,
}

/// Whether this side of a network split may own resources that need a single owner.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(not(feature = "_exhaustive"), non_exhaustive)]
pub enum Ownership {
    /// No member is missing, or this side continues. It may take over what the lost members owned.
    Yes,
    /// Members were lost a moment ago. Keep what you own, but take over nothing. Without a
    /// `split_policy`, this is the only answer.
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

impl fmt::Display for Ownership {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

/// Several losses reported as one. An [`Event::Member`] has already reported each of them.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(not(feature = "_exhaustive"), non_exhaustive)]
pub struct Partition {
    /// The lost members, sorted by identity, with their last known records.
    pub gone: Vec<Arc<Member>>,
    /// Live members now, including this node.
    pub alive: usize,
}

/// A write that lost to a concurrent one. Only the node where the two writes first met reports it.
/// The node that has accepted the losing write also lists it, without an event.
/// The keys of a published version that has lost are reported by each node that had that version.
#[derive(Clone, Debug, PartialEq, Eq)]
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
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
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
    /// It has restarted before this node noticed that it was gone. An `Update` follows. After a longer
    /// break, or without a data directory, it joins instead. [`Member::run`] changes in all cases.
    Restart,
}

impl MemberChange {
    /// The name in lower case, as the agent shows it.
    pub fn as_str(self) -> &'static str {
        match self {
            MemberChange::Join => "join",
            MemberChange::Update => "update",
            MemberChange::Restart => "restart",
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
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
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
    /// Whether the member is alive or suspect. A suspect counts until it is declared failed.
    pub fn is_live(self) -> bool {
        matches!(self, Status::Alive | Status::Suspect)
    }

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
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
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
    /// A random number that it draws at each start. With a data directory, `id` stays the same.
    pub run: u64,
}

impl Member {
    /// The value of one tag.
    pub fn tag(&self, name: &str) -> Option<&str> {
        self.tags.get(name).map(String::as_str)
    }
}

/// A user event. Each run of a node delivers it once, and in order for each sender.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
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
    /// The content, at most 8 KiB.
    pub payload: Vec<u8>,
    /// When it was sent, by the clock of the sender.
    pub timestamp: Hlc,
    /// When it was sent, on this node's monotonic clock. It follows from the age that travels with
    /// the event.
    #[doc(hidden)]
    pub born: Time,
}
