//! The answer of `/v1/tidings/reload`.

use serde::{Deserialize, Serialize};

/// The result of a reload.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Reloaded {
    /// Settings that changed.
    pub(crate) changed: Vec<String>,
    /// Settings that need a restart.
    #[serde(rename = "needs_restart")]
    pub(crate) restart: Vec<String>,
    /// Live members that have no key in common with this node any more.
    pub(crate) cut_off: Vec<String>,
    /// What the agent does not use as the service files say it, and handlers without a program.
    pub(crate) warnings: Vec<String>,
}
