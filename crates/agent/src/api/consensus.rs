//! The requests and answers of `/v1/tidings/consensus`.

use serde::{Deserialize, Serialize};

/// Names the voter whose copy a salvaged backup is, percent-encoded.
pub(crate) const SALVAGED_FROM: &str = "x-tidings-voter";
/// The longest file that a recovery takes: the largest state, and room for its encoding.
pub(crate) const BACKUP_BYTES_MAX: usize = 2 * tidings_consensus::limits::STATE_BYTES_MAX as usize;

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Status {
    pub(crate) log: String,
    /// The logs that this one has replaced in recoveries.
    pub(crate) predecessors: Vec<String>,
    /// `null` without a quorum.
    pub(crate) leader: Option<String>,
    /// With learners and spares.
    pub(crate) voters: Vec<Voter>,
    pub(crate) prefixes: Vec<Prefix>,
    pub(crate) term: u64,
    pub(crate) index: u64,
    pub(crate) keys: u64,
    pub(crate) sessions: u64,
    pub(crate) bytes: u64,
    pub(crate) withholds_locks: bool,
    /// What to do without a quorum or after a rollback; otherwise `null`.
    pub(crate) remedy: Option<String>,
}

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Voter {
    pub(crate) name: String,
    pub(crate) id: String,
    /// `leader`, `follower`, `learner` or `spare`.
    pub(crate) role: String,
    pub(crate) last: u64,
    pub(crate) applied: u64,
    /// Why it takes no part; `null` if it works.
    pub(crate) trouble: Option<String>,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Prefix {
    /// `/` for all keys.
    pub(crate) prefix: String,
    pub(crate) open: bool,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Init {
    pub(crate) voters: Vec<String>,
    #[serde(default)]
    pub(crate) import: bool,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Voters {
    pub(crate) voters: Vec<String>,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Added {
    pub(crate) prefix: String,
    /// Keys that were moved from gossip to the log.
    pub(crate) imported: u64,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Recovered {
    pub(crate) status: Status,
    /// Writes of the old log after this index are lost.
    pub(crate) kept_until: u64,
    pub(crate) sessions_ended: u64,
    pub(crate) locks_withheld_ms: u64,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Locks {
    pub(crate) sessions: Vec<Session>,
    /// The matches before the limit was applied.
    pub(crate) sessions_total: u64,
    pub(crate) locks: Vec<Lock>,
    pub(crate) locks_total: u64,
    /// No quorum has answered in time, so this is the copy of any voter.
    pub(crate) stale: bool,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Session {
    pub(crate) id: String,
    pub(crate) name: String,
    pub(crate) node: String,
    pub(crate) ttl_ms: Option<u64>,
    pub(crate) lock_delay_ms: u64,
    /// `release` or `delete`.
    pub(crate) behavior: String,
    pub(crate) checks: Vec<String>,
    /// How many keys it holds.
    pub(crate) keys: u64,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Lock {
    pub(crate) key: String,
    /// The bytes of a key that is not UTF-8.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) key_b64: Option<String>,
    pub(crate) session: String,
    pub(crate) session_name: String,
    pub(crate) node: String,
    /// The fencing token.
    pub(crate) token: u64,
}
