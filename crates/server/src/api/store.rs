//! The headers and requests of `/v1/tidings/store` and `/v1/tidings/store-backup`.

use serde::Deserialize;
use serde_json::Value;

/// The epoch of the ring that has served a request.
pub const EPOCH: &str = "x-tidings-epoch";
/// The owners that have answered a read, or have a write on disk.
pub const ACKS: &str = "x-tidings-acks";
/// The members that have stood in for owners.
pub const HINTS: &str = "x-tidings-hints";
/// Such as `strict; r=2; w=2; n=3`.
pub const QUORUM: &str = "x-tidings-quorum";
/// Why the quorums of a request promise less than the default.
pub const WARNING: &str = "x-tidings-warning";
/// `bytes`, `set` or `hash`.
pub const KIND: &str = "x-tidings-kind";
/// The time that a key has left.
pub const TTL_MS: &str = "x-tidings-ttl-ms";
/// Where the next part of a backup begins. The last part lacks it.
pub const NEXT: &str = "x-tidings-next";

/// The body of a PATCH.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Patch {
    pub r#do: String,
    pub with: Option<Value>,
    /// A field of a hash.
    pub field: Option<String>,
}
