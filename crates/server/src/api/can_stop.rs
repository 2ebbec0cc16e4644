//! The answer of `/v1/tidings/can-stop`.

use serde::{Deserialize, Serialize};

#[derive(Debug, Serialize, Deserialize)]
pub struct CanStop {
    pub name: String,
    pub can_stop: bool,
    /// Why it may not.
    pub reasons: Vec<String>,
    /// Waiting does not help, because there are too few voters or copies.
    pub lasting: bool,
}
