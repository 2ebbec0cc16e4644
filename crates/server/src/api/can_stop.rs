//! The answer of `/v1/tidings/can-stop`.

use serde::{Deserialize, Serialize};

#[derive(Debug, Serialize, Deserialize)]
pub struct CanStop {
    pub name: String,
    pub can_stop: bool,
    /// Why it may not.
    pub reasons: Vec<String>,
    /// Waiting does not help, because there are too few voters, copies or gateways, or a file is wrong.
    pub lasting: bool,
    /// What a restart may change or break, although the agent could start.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}
