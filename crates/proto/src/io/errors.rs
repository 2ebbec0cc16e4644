//! Errors that a user sees when a command is refused. Each names the problem, its value and what
//! was expected.

use std::borrow::Cow;
use std::fmt;
use std::net::SocketAddr;
use std::time::Duration;

use super::Receipted;
use super::one_line;
use crate::base::clocks::Dot;
use crate::base::flag::FlagRefused;
use crate::base::limited;
use crate::base::operation::OperationError;
use crate::base::token::Token;
use crate::config::ConfigError;
use crate::limits::*;

/// Why a command was refused.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum CommandError {
    /// The key is empty or longer than 512 bytes.
    KeyLength {
        /// Its length in bytes.
        bytes: usize,
    },
    /// The value is longer than 512 KiB.
    ValueLength {
        /// Its length in bytes.
        bytes: usize,
    },
    /// The name of the keyspace is invalid.
    Keyspace {
        /// The name that was given.
        name: String,
    },
    /// An atomic group needs 1 to 64 writes.
    TooManyWrites {
        /// The number of writes that were given.
        writes: usize,
    },
    /// The lifetime of a key is not between 1 ms and 366 days.
    Lifetime {
        /// The lifetime that was given.
        lifetime: Duration,
    },
    /// The record of this node, with its name and tags, is longer than 768 bytes.
    FactsLength {
        /// Its length in bytes.
        bytes: usize,
    },
    /// A tag is invalid.
    Tag {
        /// The name of the tag.
        key: String,
        /// What would have been valid.
        expected: Cow<'static, str>,
    },
    /// The name or the payload of an event has an invalid length.
    EventLength {
        /// Which of the two.
        what: &'static str,
        /// Its length in bytes.
        bytes: usize,
        /// The limit.
        max: usize,
    },
    /// No member has this name.
    UnknownMember {
        /// The name that was given.
        name: String,
    },
    /// The member is alive, so only the node itself can leave.
    MemberAlive {
        /// The name of the member.
        name: String,
    },
    /// No address answered. The reason is that of the last one.
    JoinFailed {
        /// The last address that was tried.
        addr: Option<SocketAddr>,
        /// Why it failed.
        reason: JoinFailure,
    },
    /// The key holds a value of another kind, or held one until recently.
    Kind {
        /// The kind of value that it holds.
        holds: &'static str,
    },
    /// The name of an aggregate, or a contribution to it, is invalid.
    Aggregate {
        /// The name of the aggregate.
        name: String,
        /// What would have been valid.
        expected: &'static str,
    },
    /// A change of a flag was refused.
    Flag {
        /// The name of the flag.
        name: String,
        /// Why it was refused.
        refused: FlagRefused,
    },
    /// The keyspace belongs to a part of the system, which has its own commands for it.
    Reserved {
        /// The name of the keyspace.
        keyspace: String,
    },
    /// The operation does not fit the value.
    Operation(OperationError),
    /// As far as this node knows, the keyspace was never declared or written to.
    UnknownKeyspace {
        /// The name of the keyspace.
        name: String,
    },
    /// The keyspace is declared for values of another kind.
    Policy {
        /// The name of the keyspace.
        keyspace: String,
        /// The kind of value that it holds.
        holds: &'static str,
    },
    /// This node has not applied all writes that the session has seen, and did not receive them in
    /// time. Names the last one of each writer.
    Stale {
        /// The writes that this node lacks.
        missing: Vec<Dot>,
    },
    /// The session was not used for so long that the cluster may no longer know its writers.
    SessionExpired,
    /// The session has reached its limit of writers.
    SessionFull,
    /// The data directory does not accept writes.
    DiskFailed,
    /// The node has joined the cluster but has not completed its first sync.
    NotSynced,
    /// No seed answers. Contains the first one and the reason.
    NoSeed {
        /// The first seed; `None` if its name does not resolve.
        addr: Option<SocketAddr>,
        /// Why it failed.
        reason: JoinFailure,
    },
    /// The cluster refuses this node. It is not a member until it is accepted.
    NotAdmitted(JoinFailure),
    /// This node has stored data, and no seed leads to the cluster of that data or to an empty one.
    OtherCluster {
        /// Its data directory.
        directory: String,
        /// A seed; `None` if its name does not resolve.
        addr: Option<SocketAddr>,
        /// Why this node has not joined there.
        reason: JoinFailure,
    },
    /// This node is isolated, so it cannot know what the other members have.
    Isolated,
    /// Too many writes wait for the disk, or too many session reads wait for writes.
    Busy,
    /// Updates arrive faster than they reach other members: `waiting` of them are pending. Try again
    /// after `retry_after`.
    Overloaded {
        /// The number of updates in the backlog.
        waiting: usize,
        /// When there will probably be room again.
        retry_after: Duration,
    },
    /// A limit of the replicated state is reached.
    Full {
        /// What is limited, such as `flags`.
        what: &'static str,
        /// The limit.
        max: usize,
    },
    /// The key's present write has a timestamp so far ahead of this node's clock that other nodes
    /// would refuse a write that replaces it. The same holds for the version of a protected keyspace.
    TimestampAhead {
        /// How far it is ahead.
        by: Duration,
    },
    /// This node has left or is leaving.
    Left,
    /// This node has left, but no live member received all of its entries and events in time.
    NotHandedOver {
        /// The number of entries and events that may be lost.
        entries: usize,
    },
    /// No other live member has confirmed all entries of this node in time.
    OnlyCopy {
        /// The number of entries that may exist nowhere else.
        entries: usize,
    },
    /// The deadline passed before enough members met the condition.
    NotEnough(Box<Receipted>),
    /// A share or count that no cluster can meet.
    NoReceipt {
        /// The share or count that was given.
        value: String,
    },
    /// This node does not have the key that it should trace.
    UnknownKey {
        /// The name of the keyspace.
        keyspace: String,
    },
    /// A setting that is out of bounds, or that cannot change while the node runs.
    Setting(ConfigError),
    /// The disk failed while it stored the write. The write is undone when the disk recovers, but it
    /// may take effect if the node restarts before that.
    OutcomeUnknown,
    /// The key is under a strong prefix, so only the Raft log holds it.
    StrongKey {
        /// The key.
        key: Vec<u8>,
    },
    /// The certificate of this node lacks a role.
    Role {
        /// The role.
        role: &'static str,
        /// What needs it.
        to: &'static str,
    },
    /// This node cannot use its certificate.
    Certificate {
        /// The cause and the remedy.
        reason: String,
    },
    /// The keyspace is protected, so only a publisher can change it, and only as a whole.
    Protected {
        /// The keyspace.
        keyspace: String,
    },
    /// Only a protected keyspace can be published.
    NotProtected {
        /// The keyspace.
        keyspace: String,
    },
    /// The name, the tags and the certificate of a node that signs are too long together.
    SignedFactsLength {
        /// Their length.
        bytes: usize,
    },
}

/// Why a node could not join through an address.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum JoinFailure {
    /// The list of addresses is empty.
    NoAddress,
    /// The name of a seed has no address.
    Unresolved,
    /// Nothing listens on the port.
    Refused,
    /// No answer arrived in time.
    Timeout,
    /// The connection ended before the answer was complete.
    Broken,
    /// The other end holds none of this node's keys.
    NoSharedKey,
    /// A live member at another address has this name.
    NameTaken,
    /// The peer belongs to another cluster or is not a Tidings node.
    Foreign,
    /// This identity was retired or is in use elsewhere. The driver has to draw a new one.
    IdentityTaken,
    /// One end requires signatures, and does not accept the certificate of the other.
    Certificate,
    /// The peer is still looking for its own cluster, which may be another than this node's.
    Undecided,
}

impl fmt::Display for JoinFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            JoinFailure::NoAddress => "no address given",
            JoinFailure::Unresolved => "its name does not resolve",
            JoinFailure::Refused => "connection refused",
            JoinFailure::Timeout => "no answer in time",
            JoinFailure::Broken => "the host is unreachable, or the connection broke: expected a member's gossip address",
            JoinFailure::NoSharedKey => {
                "no key in common: use the same `keyring` and `cluster` as the other members"
            }
            JoinFailure::NameTaken => "a live member at another address has this name",
            JoinFailure::Certificate => {
                "one of the two nodes lacks a certificate that the other accepts: the node's \
                 log names it"
            }
            JoinFailure::Foreign => "the peer belongs to another cluster",
            JoinFailure::Undecided => "the peer has not found its own cluster yet",
            JoinFailure::IdentityTaken => "this identity was retired or is in use elsewhere",
        })
    }
}

const OUTCOME_UNKNOWN: &str = "outcome unknown: the data directory does not accept writes, but this \
    one may be stored and take effect after a restart";

const ISOLATED: &str = "this node is isolated from at least half of the members: ask another \
    agent, or if they are gone for good, run `tidings force-leave --failed`";

const SESSION_FULL: &str = "a session can follow at most 32 writers: send its writes to fewer \
    nodes, and read what many nodes have written without a session; a new session helps only if \
    earlier requests have filled this one";

impl fmt::Display for CommandError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&one_line(fmt::from_fn(|f| self.describe(f))))
    }
}

impl CommandError {
    fn describe(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            CommandError::KeyLength { bytes } => {
                write!(f, "key of {bytes} bytes: expected 1 to {KEY_BYTES_MAX}")
            }
            CommandError::ValueLength { bytes } => {
                write!(f, "value of {bytes} bytes: expected at most {VALUE_BYTES_MAX}")
            }
            CommandError::Keyspace { name } => write!(
                f,
                "keyspace {name:?}: expected 1 to {KEYSPACE_BYTES_MAX} bytes, at most {KEYSPACES_MAX} of them"
            ),
            CommandError::TooManyWrites { writes } => {
                write!(f, "{writes} writes in one group: expected 1 to {WRITES_PER_COMMAND_MAX}")
            }
            CommandError::Lifetime { lifetime } => put_lifetime(f, *lifetime),
            CommandError::FactsLength { bytes } => write!(
                f,
                "name and tags of {bytes} bytes together: expected at most {FACTS_BYTES_MAX}"
            ),
            CommandError::Tag { key, expected } => write!(f, "tag {key:?}: expected {expected}"),
            CommandError::EventLength { what, bytes, max } => {
                write!(f, "event {what} of {bytes} bytes: expected at most {max}")
            }
            CommandError::UnknownMember { name } => write!(f, "no member is named {name:?}"),
            CommandError::MemberAlive { name } => {
                write!(f, "{name:?} is alive: run `tidings leave` on that node instead")
            }
            CommandError::JoinFailed { addr, reason } => put_join_failed(f, (*addr, *reason)),
            CommandError::Kind { holds } => {
                write!(f, "the key holds a {holds}: to change its kind, delete the key first")
            }
            CommandError::Aggregate { name, expected } => {
                write!(f, "aggregate {name:?}: expected {expected}")
            }
            CommandError::Flag { name, refused } => write!(f, "flag {name:?}: {refused}"),
            CommandError::StrongKey { key } => put_strong_key(f, key),
            CommandError::Reserved { keyspace } => put_reserved(f, keyspace),
            CommandError::Operation(refused) => write!(f, "{refused}"),
            CommandError::UnknownKeyspace { name } => {
                write!(f, "unknown keyspace {name:?}: it was never declared or written to")
            }
            CommandError::Policy { keyspace, holds } => {
                write!(f, "keyspace {keyspace:?} is declared for {holds}")
            }
            CommandError::Stale { missing } => put_missing(f, missing),
            CommandError::SessionExpired => f.write_str("session expired: start a new one"),
            CommandError::SessionFull => f.write_str(SESSION_FULL),
            CommandError::OutcomeUnknown => f.write_str(OUTCOME_UNKNOWN),
            CommandError::DiskFailed => f.write_str("the data directory does not accept writes"),
            CommandError::Busy => f.write_str("too many requests are waiting at this node"),
            CommandError::Overloaded { waiting, retry_after } => {
                put_overloaded(f, *waiting, *retry_after)
            }
            CommandError::Full { what, max } => put_full(f, what, *max),
            CommandError::TimestampAhead { by } => put_ahead(f, *by),
            CommandError::Left => f.write_str("this node has left the cluster"),
            CommandError::NotHandedOver { entries } => put_not_handed_over(f, *entries),
            CommandError::OnlyCopy { entries } => put_only_copy(f, *entries),
            CommandError::NotEnough(receipt) => receipt.fmt_short(f),
            CommandError::NoReceipt { value } => put_receipts(f, value),
            CommandError::Setting(error) => write!(f, "{error}"),
            CommandError::UnknownKey { keyspace } => write!(f, "no such key in {keyspace:?}"),
            _ => self.describe_connection(f),
        }
    }

    fn describe_connection(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            CommandError::NotSynced => f.write_str("not yet synchronised with the cluster"),
            CommandError::NoSeed { addr, reason } => put_no_seed(f, (*addr, *reason)),
            CommandError::NotAdmitted(reason) => put_not_admitted(f, *reason),
            CommandError::OtherCluster { directory, addr, reason } => {
                put_other_cluster(f, directory, (*addr, *reason))
            }
            CommandError::Isolated => f.write_str(ISOLATED),
            _ => self.describe_signatures(f),
        }
    }

    fn describe_signatures(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            CommandError::Role { role, to } => {
                write!(f, "only a node whose certificate has the role {role} may {to}: ")?;
                write!(f, "use such a node, or issue a certificate with --role {role}")
            }
            CommandError::Certificate { reason } => write!(f, "this node cannot sign: {reason}"),
            CommandError::Protected { keyspace } => {
                write!(f, "keyspace {keyspace:?} is protected: ")?;
                f.write_str("replace all its keys with `tidings publish` at a publisher")
            }
            CommandError::NotProtected { keyspace } => {
                write!(f, "keyspace {keyspace:?} is not protected at this node: ")?;
                f.write_str(
                    "check its name in `tidings certificates`, or add it to protected_keyspaces",
                )
            }
            CommandError::SignedFactsLength { bytes } => write!(
                f,
                "name, tags and certificate of {bytes} bytes together: expected at most \
                 {FACTS_BYTES_MAX}, so shorten the tags or the certificate's list of services"
            ),
            other => write!(f, "{other:?}"),
        }
    }
}

/// An address, if there is one, and why it cannot be joined.
type Attempt = (Option<SocketAddr>, JoinFailure);

fn put_reserved(f: &mut fmt::Formatter<'_>, keyspace: &str) -> fmt::Result {
    write!(f, "keyspace {keyspace:?} is reserved: its own commands write there")
}

fn put_strong_key(f: &mut fmt::Formatter<'_>, key: &[u8]) -> fmt::Result {
    write!(f, "the key {:?} is under a strong prefix: ", String::from_utf8_lossy(key))?;
    f.write_str("gossip does not hold it; use /v1/kv, or `Node::strong` of the feature `consensus`")
}

pub(super) fn put_attempt(
    f: &mut fmt::Formatter<'_>,
    before: &str,
    (addr, reason): Attempt,
) -> fmt::Result {
    match addr {
        Some(addr) => write!(f, "{before}{addr}: {reason}"),
        None => write!(f, "{before}{reason}"),
    }
}

fn put_overloaded(f: &mut fmt::Formatter<'_>, waiting: usize, pause: Duration) -> fmt::Result {
    write!(
        f,
        "overloaded: {waiting} updates have reached no other member, try again after {pause:?}; if \
         this lasts, the status says why"
    )
}

fn put_no_seed(f: &mut fmt::Formatter<'_>, seed: Attempt) -> fmt::Result {
    put_attempt(f, "no seed or known member answers (", seed)?;
    f.write_str("); still retrying")
}

fn put_other_cluster(f: &mut fmt::Formatter<'_>, directory: &str, seed: Attempt) -> fmt::Result {
    write!(f, "the data in {directory} is not known to belong to the cluster of the seeds")?;
    put_attempt(f, " (", seed)?;
    f.write_str("). ")?;
    if seed.1 != JoinFailure::Foreign {
        f.write_str("If the seeds are new and empty, start them and wait. ")?;
    }

    let addr = seed.0.map_or_else(|| "ADDRESS".to_owned(), |addr| addr.to_string());
    f.write_str("To join without that data, stop this node and empty the directory. ")?;
    write!(f, "To merge the data into that cluster, run `tidings join {addr}` here")
}

fn put_join_failed(f: &mut fmt::Formatter<'_>, attempt: Attempt) -> fmt::Result {
    put_attempt(f, if attempt.0.is_some() { "cannot join " } else { "cannot join: " }, attempt)
}

fn put_not_admitted(f: &mut fmt::Formatter<'_>, reason: JoinFailure) -> fmt::Result {
    write!(
        f,
        "cannot join the cluster: {reason}. Stop that member, and this node joins; or start this one \
         under another name. It ends after 60 probe periods"
    )
}

fn put_only_copy(f: &mut fmt::Formatter<'_>, entries: usize) -> fmt::Result {
    write!(f, "no other live member has confirmed {entries} of its keys")
}

fn put_not_handed_over(f: &mut fmt::Formatter<'_>, entries: usize) -> fmt::Result {
    write!(
        f,
        "this node has left, but no member has confirmed {entries} of its entries and events: those \
         that no other member has are lost, but the entries return if it has a data directory and \
         you start it again"
    )
}

fn put_receipts(f: &mut fmt::Formatter<'_>, value: &str) -> fmt::Result {
    write!(
        f,
        "receipt {value}: expected all, certified, quorum, a share such as 0.9 (at most 1.0), or a \
         count of 1 to {MEMBERS_MAX}"
    )
}

/// Missing members that the error names.
const MISSING_SHOWN: usize = 10;

impl Receipted {
    fn fmt_short(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (have, needed, elapsed) = (self.have.len(), self.needed, self.elapsed);
        write!(f, "{have} of {needed} members have it after {elapsed:.1?}; missing: ")?;
        for (at, missing) in self.missing.iter().take(MISSING_SHOWN).enumerate() {
            let comma = if at > 0 { ", " } else { "" };
            write!(f, "{comma}{} ({})", missing.name, missing.why.as_str())?;
        }
        match self.missing.len().saturating_sub(MISSING_SHOWN) {
            0 if self.missing.is_empty() => f.write_str("none, but the cluster is too small"),
            0 => Ok(()),
            more => write!(f, " and {more} more"),
        }
    }
}

fn put_lifetime(f: &mut fmt::Formatter<'_>, lifetime: Duration) -> fmt::Result {
    let days = LIFETIME_MS_MAX / 86_400_000;
    write!(f, "TTL {lifetime:?}: expected 1ms to {days} days")
}

fn put_ahead(f: &mut fmt::Formatter<'_>, by: Duration) -> fmt::Result {
    let years = by.as_secs() / (365 * 86_400);
    if years == 0 {
        let minutes = by.as_secs() / 60;
        write!(f, "the last version is {minutes} minutes ahead of this node's clock: ")?;
        return f.write_str("correct the clocks of the members");
    }
    write!(f, "the key has a timestamp {years} years ahead of this node's clock: ")?;
    f.write_str("correct the clock or use another key")
}

fn put_missing(f: &mut fmt::Formatter<'_>, missing: &[Dot]) -> fmt::Result {
    f.write_str("stale: this node has not applied these writes of the session:")?;
    missing.iter().try_for_each(|&dot| write!(f, " {}", Token(dot)))
}

impl fmt::Display for OperationError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            OperationError::Kind { holds } => {
                write!(f, "the key holds a {}: expected one of its operations", holds.as_str())
            }
            OperationError::Overflow => f.write_str("the counter would exceed 64 bits"),
            OperationError::Length => {
                write!(f, "value too long: expected at most {VALUE_BYTES_MAX} bytes")
            }
            OperationError::Nested => {
                f.write_str("a map within a map: expected a field of another kind")
            }
        }
    }
}

impl fmt::Display for FlagRefused {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            FlagRefused::Unknown => f.write_str("not set"),
            FlagRefused::NoStage => f.write_str("no stage is under way"),
            FlagRefused::Stopped => f.write_str("its stage was stopped: roll it back first"),
            FlagRefused::Value { expected } => write!(f, "value: expected {expected}"),
            FlagRefused::Name => write!(f, "name: expected 1 to {FLAG_NAME_BYTES_MAX} bytes"),
            FlagRefused::Share => {
                f.write_str("share: expected 0.01 to 100 %, a zone of 1 to 128 bytes")
            }
            FlagRefused::Tolerance => f.write_str("tolerated failures: expected 0 to 50 %"),
            FlagRefused::Reason => {
                write!(f, "reason: expected 1 to {FLAG_REASON_BYTES_MAX} bytes")
            }
        }
    }
}

impl std::error::Error for CommandError {}

/// A limit of the state comes with its remedy.
fn put_full(f: &mut fmt::Formatter<'_>, what: &str, max: usize) -> fmt::Result {
    let remedy = match what {
        limited::STATE_BYTES => {
            ": delete what you do not need, or raise `state_bytes_max` on all members"
        }
        limited::KEYSPACE_BYTES => {
            ": delete what you do not need, or raise `keyspace_bytes_max` on all members"
        }
        limited::MEMORY => ": delete what you do not need, or give the agent more memory",
        limited::ENTRIES => {
            ": delete what you do not need, and wait until the deletes are collected"
        }
        _ => "",
    };
    write!(f, "limit of {max} {what} reached{remedy}")
}
