//! The lines of `/v1/tidings/watch`, and what its clients can select.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::conflict::Conflict;
use super::kv::Key;
use super::members::Member;
use super::take_over::TakeOver;
use super::writers::Author;

/// An idle stream gets a comment this often. Commands of other releases rely on that.
pub const HEARTBEAT_PERIOD: Duration = Duration::from_secs(15);

/// The types of events that a watcher can select.
pub const TYPES: [&str; 9] =
    ["member", "cut", "owning", "take_over", "event", "key", "flag", "conflict", "alarm"];

/// One line of the stream, with the type first.
#[derive(Serialize, Deserialize)]
pub struct Line {
    #[serde(flatten)]
    pub record: Record,
    /// By the clock of the agent that reports it.
    pub at_ms: u64,
    pub seq: u64,
}

#[derive(Serialize, Deserialize)]
#[serde(tag = "type", rename_all = "snake_case")]
pub enum Record {
    Snapshot {
        members: Vec<Member>,
    },
    Member {
        change: String,
        #[serde(flatten)]
        member: Member,
    },
    Cut {
        gone: Vec<String>,
        alive: usize,
    },
    Owning {
        owning: String,
    },
    TakeOver(TakeOver),
    Event {
        name: String,
        /// Base64.
        payload: String,
        from: String,
        origin: String,
        event_seq: u64,
        /// It was sent before the reader connected, which may have had it already.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        replayed: bool,
        /// Only if it is replayed.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        age_ms: Option<u64>,
    },
    Key {
        keyspace: String,
        #[serde(flatten)]
        key: Key,
        /// Base64; `null` if the key was deleted.
        value: Option<String>,
        #[serde(flatten)]
        by: Author,
        dot_seq: u64,
    },
    Flag {
        name: String,
        /// The flag's value on this node as text; `null` if the flag was deleted.
        value: Option<String>,
        value_type: Option<String>,
        /// The value as JSON of its type.
        #[serde(default)]
        typed: serde_json::Value,
    },
    Conflict(Conflict),
    Alarm {
        alarm: String,
        text: String,
    },
    Lagged {
        missed: u64,
    },
    /// Ends the lines that follow a snapshot, for readers that have asked for it.
    Synced,
    /// A type of a later release.
    #[serde(other)]
    Unknown,
}
