//! A write that lost against a concurrent one, as lists and watchers show it.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use serde::Serialize;

#[derive(Serialize)]
pub(crate) struct ConflictRecord<'a> {
    keyspace: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    key: Option<&'a str>,
    #[serde(rename = "KeyB64", skip_serializing_if = "Option::is_none")]
    key_b64: Option<String>,
    /// `null`: unknown, for example a delete that was garbage-collected.
    kept: Option<WriteRecord>,
    discarded: WriteRecord,
    /// The value that was lost, up to 4,096 bytes; `null`: a delete.
    value: Option<String>,
    value_bytes: usize,
}

#[derive(Serialize)]
struct WriteRecord {
    node: String,
    seq: u64,
    stamp: u64,
}

/// The write that lost, and the one that won.
pub(crate) fn conflict_record(lost: &tidings::kv::Conflict) -> ConflictRecord<'_> {
    let write = |(dot, stamp): (tidings::kv::Dot, tidings::kv::Hlc)| WriteRecord {
        node: dot.origin.to_string(),
        seq: dot.seq,
        stamp: stamp.0,
    };
    let text = std::str::from_utf8(&lost.key).ok();
    ConflictRecord {
        keyspace: &lost.keyspace,
        key: text,
        key_b64: text.is_none().then(|| BASE64_STANDARD.encode(&lost.key)),
        kept: lost.kept.map(write),
        discarded: write(lost.discarded),
        value: lost.value.as_ref().map(|value| BASE64_STANDARD.encode(value)),
        value_bytes: lost.value_len,
    }
}
