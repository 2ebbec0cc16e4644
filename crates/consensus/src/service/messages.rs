//! What nodes ask each other, and the frames that carry it on a stream.

use std::sync::Arc;
use std::time::Duration;

use super::buffer::Buffer;
use super::{SessionScope, Wait};
use crate::Error;
use crate::access::Secret;
use crate::model::{
    Age, Browsed, Command, Directory, Founding, Listing, LockSearch, Locks, LogId, Loss, Operation,
    Outcome, Pick, Pieces, Scope, Session, SessionId, Sessions, Voter, VoterId,
};
use crate::state::Digest;
use tidings_proto::wire::record::{
    Appended, Bytes, DecodeError, Decoded, Reader, Wire, record, variants,
};

/// The newest kinds of commands that this release applies. A release that adds one raises this, and
/// proposes the new kind only when the [`Hello`] of every voter has its version.
pub(super) const VERSION: u64 = 1;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Request {
    Hello,
    /// Stores the directory, and asks for a mark of the member's writes to gossip.
    Learn(Directory),
    /// Takes part in a log from now on.
    Accept {
        voter: VoterId,
        founding: Founding,
    },
    /// Leaves a log and takes a new id. Without `begun`, only if the log has never run.
    Discard {
        log: LogId,
        voter: VoterId,
        begun: bool,
    },
    Initialize {
        log: LogId,
        voter: VoterId,
    },
    Salvage {
        log: LogId,
        voter: VoterId,
    },
    Raft {
        log: LogId,
        voter: VoterId,
        message: Bytes,
    },
    Leader {
        log: LogId,
        task: Task,
        secret: Appended<Secret>,
    },
    /// Reads the copy of any voter. Without a read, it only asks whether there is one.
    Stale {
        log: LogId,
        read: Option<Read>,
        secret: Appended<Secret>,
    },
    /// Asks a follower to pass a task on to its leader.
    Relay {
        log: LogId,
        task: Task,
        secret: Appended<Secret>,
    },
    /// What that follower sends.
    Relayed {
        log: LogId,
        task: Task,
        origin: Origin,
    },
    /// Asks a voter for the [`Hello`] of another one.
    RelayHello {
        log: LogId,
        name: String,
    },
}

/// The rights of the node for which a voter relays a task.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Origin {
    /// The voter requires signatures, so it has taken the rights from a certificate.
    pub(super) is_checked: bool,
    pub(super) votes: bool,
    pub(super) operates: bool,
    pub(super) advances: bool,
}

/// What only the leader can do.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Task {
    /// The only task that must not be sent twice.
    Propose(Arc<Command>),
    Evaluate(Vec<Operation>),
    Read(Read),
    Renew(SessionId),
    /// The node lives. With `patient`, a follower waits a little in case that it is elected.
    Contact {
        node: String,
        patient: bool,
    },
    Directory,
    SetVoters(Vec<String>),
    Backup,
    /// Gives the place of this voter to a spare. Succeeds if the member is no voter.
    Replace(String),
    /// Ends the time after a recovery in which no lock is granted.
    AllowLocks,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Read {
    pub(super) of: Subject,
    pub(super) wait: Option<Wait>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Subject {
    /// The read fails unless each of `needs` is under an open prefix.
    Keys {
        scope: Scope,
        needs: Vec<Bytes>,
    },
    Sessions(SessionScope),
    Browse {
        prefix: Bytes,
        pick: Pick,
        needs: Vec<Bytes>,
    },
    Locks(LockSearch),
}

pub(super) type Reply = Result<Answer, Refusal>;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Answer {
    Done,
    Bytes(Buffer),
    Hello(Arc<Hello>),
    Outcome(Outcome),
    /// `changed` is false if a blocking read has only run out of time.
    Found {
        found: Found,
        changed: bool,
    },
    Session(Arc<Session>),
    Contact {
        term: u64,
        has_sessions: bool,
        silent: Vec<String>,
    },
    Directory(Directory),
    /// A backup, with the term and the position of its last entry.
    Salvaged {
        last: (u64, u64),
        backup: Buffer,
    },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Found {
    Keys(Listing),
    Sessions(Sessions),
    Browsed(Browsed),
    Locks(Locks),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Refusal {
    /// The node is not this voter, or does not keep this log. Nothing happened.
    NotVoter,
    /// Nothing happened.
    NotLeader,
    /// The command is in the log, and may still commit.
    Unknown,
    Error(Error),
}

/// What a member knows and is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Hello {
    pub(super) version: u64,
    pub(super) directory: Option<Directory>,
    pub(super) configured: Vec<Bytes>,
    /// The id of its file, or why it cannot use the file; `None` if it was not started as a voter.
    pub(super) voter: Option<Result<VoterId, String>>,
    pub(super) copy: Option<Copy>,
    pub(super) loss: Appended<Loss>,
}

/// A voter's copy of a log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Copy {
    pub(super) founding: Founding,
    /// The log has run, so the founding is more than a proposal.
    pub(super) begun: bool,
    /// A majority has just confirmed that.
    pub(super) leads: bool,
    pub(super) learners: Vec<Voter>,
    pub(super) term: u64,
    pub(super) last: u64,
    pub(super) applied: u64,
    pub(super) keys: u64,
    pub(super) sessions: u64,
    pub(super) bytes: u64,
    pub(super) withholds_locks: bool,
    /// The directory as this copy has it, whatever gossip says.
    pub(super) directory: Appended<Directory>,
    /// How long its entries have waited for the disk without a flush.
    pub(super) stalled_for: Appended<Duration>,
    pub(super) digests: Appended<Vec<Digest>>,
    /// A change of the voters is half done, so a quorum needs a majority of the old and of the new.
    pub(super) is_joint: Appended<bool>,
}

/// Whether a call is served before others.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Urgency {
    First,
    /// Its cost grows with the state, or one write can wake thousands like it.
    InTurn,
}

/// The reply to a read without its long list: all that differs between the readers of that list.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Envelope {
    pub(super) kind: ListKind,
    pub(super) index: u64,
    pub(super) changed: bool,
    pub(super) age: Option<Age>,
}

/// With the numbers that [`Found`] has on the wire.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ListKind {
    Keys = 1,
    Sessions = 2,
}

/// A message on a stream is one byte for its kind, the number of its call, and its content.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Call = 1,
    Cancel = 2,
    /// Asks for a sign of life, which is a frame of the same kind.
    /// With the number [`ARRIVING`], it comes unasked.
    Ping = 3,
    /// A part of a reply. Parts of several replies may alternate.
    Part = 4,
    LastPart = 5,
    /// A part of a long list, with the number of that list in place of a call's.
    ListPart = 6,
    /// A whole reply: the number of a list that has arrived, and an [`Envelope`].
    Envelope = 7,
    /// No further reply will name the list with this number.
    Forget = 8,
}

/// The number of a ping which says that a slow call is arriving.
pub(super) const ARRIVING: u64 = 1;

impl Kind {
    /// The content follows this.
    pub(super) fn head(self, call: u64) -> Vec<u8> {
        let mut frame = vec![self as u8];
        call.put(&mut frame);
        frame
    }

    pub(super) fn frame(self, number: u64, content: &[u8]) -> Vec<u8> {
        [&self.head(number), content].concat()
    }

    pub(super) fn split(frame: &[u8]) -> Decoded<(Kind, u64, &[u8])> {
        let mut from = Reader::new(frame);
        let number = from.u8("the kind of a frame")?;
        let kinds = [
            Kind::Call,
            Kind::Cancel,
            Kind::Ping,
            Kind::Part,
            Kind::LastPart,
            Kind::ListPart,
            Kind::Envelope,
            Kind::Forget,
        ];
        let kind = kinds.into_iter().find(|kind| *kind as u8 == number);
        let kind = kind.ok_or(DecodeError::Invalid("the kind of a frame"))?;
        Ok((kind, u64::read(&mut from)?, from.rest()))
    }
}

impl Request {
    pub(super) fn urgency(&self) -> Urgency {
        let is_tree = |operation: &Operation| matches!(operation, Operation::GetTree { .. });
        match self {
            Request::Leader { task, .. }
            | Request::Relay { task, .. }
            | Request::Relayed { task, .. } => match task {
                Task::Read(read) => read.urgency(),
                Task::Evaluate(operations) if operations.iter().any(is_tree) => Urgency::InTurn,
                _ => Urgency::First,
            },
            Request::Stale { read: Some(read), .. } => read.urgency(),
            _ => Urgency::First,
        }
    }

    pub(super) fn read_mut(&mut self) -> Option<&mut Read> {
        match self {
            Request::Leader { task: Task::Read(read), .. }
            | Request::Relay { task: Task::Read(read), .. }
            | Request::Relayed { task: Task::Read(read), .. }
            | Request::Stale { read: Some(read), .. } => Some(read),
            _ => None,
        }
    }
}

impl Read {
    fn urgency(&self) -> Urgency {
        match (&self.of, self.wait) {
            (Subject::Keys { scope, .. }, None) if !scope.is_prefix => Urgency::First,
            (Subject::Sessions(SessionScope::One(_)), None) => Urgency::First,
            _ => Urgency::InTurn,
        }
    }
}

impl Envelope {
    /// `None` unless the reply has a long list.
    pub(super) fn open(reply: &Reply) -> Option<(Envelope, Arc<dyn Pieces>)> {
        let Ok(Answer::Found { found, changed }) = reply else { return None };
        let envelope = |kind, index, age| Envelope { kind, index, changed: *changed, age };
        match found {
            Found::Keys(Listing { index, entries, age }) if entries.is_long() => {
                Some((envelope(ListKind::Keys, *index, age.0), entries.pieces()))
            }
            Found::Sessions(Sessions { index, sessions, age }) if sessions.is_long() => {
                Some((envelope(ListKind::Sessions, *index, age.0), sessions.pieces()))
            }
            _ => None,
        }
    }
}

impl Answer {
    /// The error for an answer that does not fit its request.
    pub(super) fn unexpected(self) -> Error {
        Error::Blocked { reason: "a member has answered another question than ours".to_owned() }
    }
}

impl From<Error> for Refusal {
    fn from(error: Error) -> Refusal {
        Refusal::Error(error)
    }
}

variants!(Request {
    1 Hello,
    2 Learn(directory),
    3 Accept { voter, founding },
    4 Discard { log, voter, begun },
    5 Initialize { log, voter },
    6 Salvage { log, voter },
    7 Raft { log, voter, message },
    8 Leader { log, task, secret },
    9 Stale { log, read, secret },
    10 Relay { log, task, secret },
    11 Relayed { log, task, origin },
    12 RelayHello { log, name },
});
record!(Origin { is_checked, votes, operates, advances });
variants!(Task {
    1 Propose(command),
    2 Evaluate(operations),
    3 Read(read),
    4 Renew(session),
    5 Contact { node, patient },
    6 Directory,
    7 SetVoters(names),
    8 Backup,
    9 Replace(name),
    10 AllowLocks,
});
record!(Read { of, wait });
variants!(Subject {
    1 Keys { scope, needs },
    2 Sessions(scope),
    3 Browse { prefix, pick, needs },
    4 Locks(search),
});
variants!(Answer {
    1 Done,
    2 Bytes(bytes),
    3 Hello(hello),
    4 Outcome(outcome),
    5 Found { found, changed },
    6 Session(session),
    7 Contact { term, has_sessions, silent },
    8 Directory(directory),
    9 Salvaged { last, backup },
});
variants!(Found { 1 Keys(listing), 2 Sessions(sessions), 3 Browsed(browsed), 4 Locks(locks) });
record!(Envelope { kind, index, changed, age });
variants!(ListKind { 1 Keys, 2 Sessions });
variants!(Refusal { 1 NotVoter, 2 NotLeader, 3 Unknown, 4 Error(error) });
record!(Hello { version, directory, configured, voter, copy, loss });
record!(Copy {
    founding,
    begun,
    leads,
    learners,
    term,
    last,
    applied,
    keys,
    sessions,
    bytes,
    withholds_locks,
    directory,
    stalled_for,
    digests,
    is_joint
});
