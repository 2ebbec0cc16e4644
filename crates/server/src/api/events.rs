//! The answer of `/v1/tidings/events`.

use serde::{Deserialize, Serialize};

#[derive(Serialize, Deserialize)]
pub struct UserEvent {
    pub name: String,
    /// Base64.
    pub payload: String,
    /// The name of the member that sent it.
    pub from: String,
    pub origin: String,
    pub seq: u64,
    pub at_ms: u64,
}
