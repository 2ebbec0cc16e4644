//! The answer of `/v1/tidings/reload`.

use serde::{Deserialize, Serialize};

/// The result of a reload.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Reloaded {
    /// Settings that changed.
    pub changed: Vec<String>,
    /// Settings that need a restart.
    #[serde(rename = "needs_restart")]
    pub restart: Vec<String>,
    /// Live members that have no key in common with this node any more.
    pub cut_off: Vec<String>,
    /// What the agent does not use as the service files say it, and handlers without a program.
    pub warnings: Vec<String>,
}
