//! What operators see of the log.

use std::time::Duration;

use super::{LogId, Prefix, Voter, VoterId};
use tidings_proto::wire::record::variants;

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
    /// `None` if it works.
    pub trouble: Option<VoterTrouble>,
}

/// Why a voter takes no part.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum VoterTrouble {
    #[error("does not answer")]
    Silent,
    /// Its files are gone, or were corrupt for this reason.
    #[error("has lost its Raft log{}", .0.as_ref().map_or_default(|why| format!(": {why}")))]
    Wiped(Option<String>),
    /// Its files can be taken back. They are named after its new id.
    #[error("has lost its Raft log: it was a copy, and is kept as *.old-{0}")]
    Copied(VoterId),
    #[error("{0}")]
    Other(String),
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

variants!(Loss { 1 Damaged { reason }, 2 Copied });
