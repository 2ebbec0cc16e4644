//! The answers of `/v1/tidings/keys` and `/v1/tidings/anomalies`.

use serde::{Deserialize, Serialize};

/// An encryption key, by its id.
#[derive(Serialize, Deserialize)]
pub struct KeyStatus {
    pub key: String,
    pub in_use: bool,
    pub held_by: usize,
    pub missing: Vec<String>,
    pub in_keyring: bool,
}

/// One kind of misbehaviour, with the time and the source of the latest case.
#[derive(Serialize, Deserialize)]
pub struct Anomaly {
    pub kind: String,
    pub count: u64,
    pub last_ms: Option<u64>,
    pub source: Option<String>,
}
