//! The answers of `/v1/tidings/services`.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

/// A service in one line.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct ServiceSummary {
    pub(crate) name: String,
    pub(crate) tags: BTreeSet<String>,
    /// Instances by health.
    pub(crate) passing: usize,
    pub(crate) warning: usize,
    pub(crate) critical: usize,
}

/// An instance of a service with its checks.
#[derive(Serialize, Deserialize)]
pub(crate) struct Instance {
    pub(crate) node: String,
    pub(crate) alive: bool,
    pub(crate) id: String,
    /// `HOST:PORT`
    pub(crate) address: String,
    #[serde(default)]
    pub(crate) tags: Vec<String>,
    pub(crate) status: String,
    pub(crate) checks: Vec<Check>,
    /// Why the output of its checks is missing.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) error: Option<String>,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Check {
    pub(crate) id: String,
    pub(crate) name: String,
    pub(crate) status: String,
    pub(crate) output: String,
    /// Its last results, oldest first, if they were asked for.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) history: Option<Vec<CheckResult>>,
}

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct CheckResult {
    /// By the clock of the agent that runs the check.
    pub(crate) at_ms: u64,
    pub(crate) status: String,
    /// Empty if the result before had the same status.
    pub(crate) output: String,
}
