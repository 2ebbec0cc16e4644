//! The requests and answers of `/v1/tidings/aggregate`.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// The number that a node contributes.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Contribution {
    pub(crate) value: f64,
    #[serde(default)]
    pub(crate) quantiles: bool,
}

/// The current estimate. A number that is not finite is `null`.
#[derive(Serialize, Deserialize)]
pub(crate) struct Estimate {
    pub(crate) name: String,
    pub(crate) settled: bool,
    pub(crate) epoch: u64,
    pub(crate) age_ms: f64,
    pub(crate) population: usize,
    pub(crate) count: Option<f64>,
    pub(crate) sum: Option<f64>,
    pub(crate) avg: Option<f64>,
    pub(crate) variance: Option<f64>,
    pub(crate) min: Option<Extreme>,
    pub(crate) max: Option<Extreme>,
    /// By the quantile as text, such as `0.99`.
    pub(crate) quantiles: Option<BTreeMap<String, Option<f64>>>,
    /// Unknown until this node has exchanged values with three peers.
    pub(crate) error: Option<f64>,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Extreme {
    pub(crate) value: f64,
    pub(crate) id: String,
    /// The name of the member with this id.
    pub(crate) node: Option<String>,
}
