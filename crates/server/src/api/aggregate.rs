//! The requests and answers of `/v1/tidings/aggregate`.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// The number that a node contributes.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Contribution {
    pub value: f64,
    #[serde(default)]
    pub quantiles: bool,
}

/// The current estimate. A number that is not finite is `null`.
#[derive(Serialize, Deserialize)]
pub struct Estimate {
    pub name: String,
    pub settled: bool,
    pub epoch: u64,
    pub age_ms: f64,
    pub population: usize,
    pub count: Option<f64>,
    pub sum: Option<f64>,
    pub avg: Option<f64>,
    pub variance: Option<f64>,
    pub min: Option<Extreme>,
    pub max: Option<Extreme>,
    /// By the quantile as text, such as `0.99`.
    pub quantiles: Option<BTreeMap<String, Option<f64>>>,
    /// Unknown until this node has exchanged values with three peers.
    pub error: Option<f64>,
}

#[derive(Serialize, Deserialize)]
pub struct Extreme {
    pub value: f64,
    pub id: String,
    /// The name of the member with this id.
    pub node: Option<String>,
}
