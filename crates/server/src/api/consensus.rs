//! The requests and answers of `/v1/tidings/consensus`.

use serde::{Deserialize, Serialize};
pub use tidings_consensus::limits::PREFIXES_MAX;

/// Names the voter whose copy a salvaged backup is, percent-encoded.
pub const SALVAGED_FROM: &str = "x-tidings-voter";
/// The longest file that a recovery takes: the largest state, and room for its encoding.
pub const BACKUP_BYTES_MAX: usize = 2 * tidings_consensus::limits::STATE_BYTES_MAX as usize;

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Status {
    pub log: String,
    /// The logs that this one has replaced in recoveries.
    pub predecessors: Vec<String>,
    /// `null` without a quorum.
    pub leader: Option<String>,
    /// With learners and spares.
    pub voters: Vec<Voter>,
    pub prefixes: Vec<Prefix>,
    pub term: u64,
    pub index: u64,
    pub keys: u64,
    pub sessions: u64,
    pub bytes: u64,
    pub withholds_locks: bool,
    /// What to do without a quorum or after a rollback; otherwise `null`.
    pub remedy: Option<String>,
    /// A recovery has created this log, but not opened all of its prefixes.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub unfinished: bool,
    /// `tidings restore` has begun to replace a lost log, and has not reached its end. The number
    /// is the time at which its backup was taken, in milliseconds since 1970.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub restoring: Option<u64>,
}

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Voter {
    pub name: String,
    pub id: String,
    /// `leader`, `follower`, `learner` or `spare`.
    pub role: String,
    pub last: u64,
    pub applied: u64,
    /// Why it takes no part; `null` if it works.
    pub trouble: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub absence: Option<Absence>,
}

/// What has become of a voter, or of a member of the store, whose data is out of reach.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Absence {
    /// It has answered that it has nothing.
    Wiped,
    /// `force-leave` has removed it.
    Removed,
    /// It does not answer, and gossip no longer lists it, so `force-leave` cannot remove it.
    Forgotten,
    /// It does not answer. It may have failed, or have been stopped.
    #[serde(other)]
    Silent,
}

#[derive(Serialize, Deserialize)]
pub struct Prefix {
    /// `/` for all keys.
    pub prefix: String,
    pub open: bool,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Init {
    pub voters: Vec<String>,
    #[serde(default)]
    pub import: bool,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Voters {
    pub voters: Vec<String>,
}

#[derive(Serialize, Deserialize)]
pub struct Added {
    pub prefix: String,
    /// Keys that were moved from gossip to the log.
    pub imported: u64,
}

#[derive(Serialize, Deserialize)]
pub struct Recovered {
    pub status: Status,
    /// Writes of the old log after this index are lost.
    pub kept_until: u64,
    pub sessions_ended: u64,
    pub locks_withheld_ms: u64,
}

#[derive(Serialize, Deserialize)]
pub struct Locks {
    pub sessions: Vec<Session>,
    /// The matches before the limit was applied.
    pub sessions_total: u64,
    pub locks: Vec<Lock>,
    pub locks_total: u64,
    /// No quorum has answered in time, so this is the copy of any voter.
    pub stale: bool,
}

#[derive(Serialize, Deserialize)]
pub struct Session {
    pub id: String,
    pub name: String,
    pub node: String,
    pub ttl_ms: Option<u64>,
    pub lock_delay_ms: u64,
    /// `release` or `delete`.
    pub behavior: String,
    pub checks: Vec<String>,
    /// How many keys it holds.
    pub keys: u64,
}

#[derive(Serialize, Deserialize)]
pub struct Lock {
    pub key: String,
    /// The bytes of a key that is not UTF-8.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key_b64: Option<String>,
    pub session: String,
    pub session_name: String,
    pub node: String,
    /// The fencing token.
    pub token: u64,
}
