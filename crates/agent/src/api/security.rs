//! The answers of `/v1/tidings/keys` and `/v1/tidings/anomalies`.

use serde::{Deserialize, Serialize};

/// An encryption key, by its id.
#[derive(Serialize, Deserialize)]
pub(crate) struct KeyStatus {
    pub(crate) key: String,
    pub(crate) in_use: bool,
    pub(crate) held_by: usize,
    pub(crate) missing: Vec<String>,
    /// An agent of release 0.1 omits this, because it lists only its own keys.
    #[serde(default = "super::yes")]
    pub(crate) in_keyring: bool,
}

/// One kind of misbehaviour, with the time and the source of the latest case.
#[derive(Serialize, Deserialize)]
pub(crate) struct Anomaly {
    pub(crate) kind: String,
    pub(crate) count: u64,
    pub(crate) last_ms: Option<u64>,
    pub(crate) source: Option<String>,
}
