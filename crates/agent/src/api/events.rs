//! The answer of `/v1/tidings/events`.

use serde::{Deserialize, Serialize};

#[derive(Serialize, Deserialize)]
pub(crate) struct UserEvent {
    pub(crate) name: String,
    /// Base64.
    pub(crate) payload: String,
    /// The name of the member that sent it.
    pub(crate) from: String,
    pub(crate) origin: String,
    pub(crate) seq: u64,
    pub(crate) at_ms: u64,
}
