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
