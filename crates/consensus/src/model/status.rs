//! What operators see of the log.

use std::time::Duration;

use super::{LogId, Prefix, Voter};
use tidings_proto::wire::record::{record, variants};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Status {
    pub log: LogId,
    pub predecessors: Vec<LogId>,
    /// The voter that a majority has just confirmed as leader; `None` without a quorum.
    pub leader: Option<String>,
    /// Voters, learners and spares, in the order of their names.
    pub voters: Vec<VoterStatus>,
    pub prefixes: Vec<Prefix>,
    /// The rest is that of the leader, or else of the most advanced voter that answers.
    pub term: u64,
    pub index: u64,
    pub keys: u64,
    pub sessions: u64,
    pub bytes: u64,
    /// No lock is granted, because the log was recovered a short time ago.
    pub withholds_locks: bool,
    /// What an operator has to do, if the log has no quorum or was rolled back.
    pub remedy: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VoterStatus {
    pub voter: Voter,
    pub role: Role,
    /// The position of the last entry in its log, and of the last one that it has applied.
    pub last: u64,
    pub applied: u64,
    /// Why it takes no part, such as "does not answer"; `None` if it works.
    pub trouble: Option<String>,
}

impl VoterStatus {
    /// The trouble of a voter that cannot be reached.
    pub const SILENT: &str = "does not answer";
    pub(crate) const LOST: &str = "has lost its Raft log";
    pub(crate) const COPIED: &str = "has lost its Raft log: it was a copy";

    /// Whether it has answered that its files are gone or corrupt. Copied ones can be taken back.
    pub fn is_wiped(&self) -> bool {
        let trouble = self.trouble.as_deref().unwrap_or_default();
        trouble.starts_with(Self::LOST) && !trouble.starts_with(Self::COPIED)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    Leader,
    Follower,
    /// Catches up before it becomes a voter.
    Learner,
    /// Was started as a voter, and is not needed now.
    Spare,
}

/// Why a voter has set its files aside and taken a new id.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Loss {
    /// The reason names the file.
    Damaged { reason: String },
    /// The files are whole, but were copied from elsewhere.
    Copied,
}

/// The report of a recovery.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Recovered {
    pub status: Status,
    /// Writes after this strong index of the old log are lost, if there were any.
    pub kept_until: u64,
    pub sessions_ended: u64,
    pub locks_withheld: Duration,
}

record!(Status {
    log,
    predecessors,
    leader,
    voters,
    prefixes,
    term,
    index,
    keys,
    sessions,
    bytes,
    withholds_locks,
    remedy
});
record!(VoterStatus { voter, role, last, applied, trouble });
variants!(Role { 1 Leader, 2 Follower, 3 Learner, 4 Spare });
variants!(Loss { 1 Damaged { reason }, 2 Copied });
