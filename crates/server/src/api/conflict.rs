//! A write that lost against a concurrent one, as lists and watchers show it.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use serde::{Deserialize, Serialize};

use super::kv::Key;
use super::writers::{Dot, Writers};

#[derive(Serialize, Deserialize)]
pub struct Conflict {
    pub keyspace: String,
    #[serde(flatten)]
    pub key: Key,
    /// `null`: unknown, for example a delete that was garbage-collected.
    pub kept: Option<Write>,
    /// Only in lists, and only while the agent has that write or remembers that delete.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub kept_is_delete: Option<bool>,
    pub discarded: Write,
    /// The value that was lost, up to 4,096 bytes, in Base64; `null`: a delete.
    pub value: Option<String>,
    pub(crate) value_bytes: usize,
}

#[derive(Serialize, Deserialize)]
pub struct Write {
    #[serde(flatten)]
    pub dot: Dot,
    /// Of the member, if this agent knows it.
    pub name: Option<String>,
    pub(crate) stamp: u64,
    #[serde(default)]
    pub(crate) at_ms: u64,
}

impl Conflict {
    pub fn of(lost: &tidings::kv::Conflict, writers: &mut Writers) -> Conflict {
        let mut write = |(dot, stamp): (tidings::kv::Dot, tidings::kv::Hlc)| Write {
            dot: writers.dot(dot),
            name: writers.name(dot.origin),
            stamp: stamp.0,
            at_ms: stamp.wall_ms(),
        };
        Conflict {
            keyspace: lost.keyspace.to_string(),
            key: Key::of(&lost.key),
            kept: lost.kept.map(&mut write),
            kept_is_delete: None,
            discarded: write(lost.discarded),
            value: lost.value.as_ref().map(|value| BASE64_STANDARD.encode(value)),
            value_bytes: lost.value_len,
        }
    }
}
