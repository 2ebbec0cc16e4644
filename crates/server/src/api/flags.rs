//! The requests and answers of `/v1/tidings/flags`. A value has the JSON type of its flag; in a
//! request it may also be a string.

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::writers::Dot;

#[derive(Serialize, Deserialize)]
pub struct Flag {
    pub name: String,
    pub r#type: String,
    /// The value on this node.
    pub value: Value,
    pub base: Value,
    pub stage: Option<Stage>,
    pub concurrent: usize,
    pub revision: u64,
    #[serde(flatten)]
    pub dot: Dot,
    pub at_ms: u64,
}

#[derive(Serialize, Deserialize)]
pub struct Stage {
    pub value: Value,
    pub percent: f64,
    pub zone: Option<String>,
    /// The percentage of its members that may fail, if any may.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tolerate: Option<f64>,
    /// The service whose failure stops it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub service: Option<String>,
    /// How many of its members this agent has seen fail, while it runs and tolerates failures.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failed: Option<usize>,
    pub here: bool,
    /// The live members that the stage selects, and all live members.
    pub members: Option<usize>,
    pub members_total: Option<usize>,
    /// The reasons why it was stopped.
    pub stopped: Option<Vec<String>>,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SetRequest {
    /// If omitted: the flag's type, or the type of the JSON value.
    pub r#type: Option<String>,
    pub value: Value,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct StageRequest {
    pub value: Value,
    pub percent: f64,
    pub zone: Option<String>,
    /// Omitted unless it is set.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tolerate: Option<f64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub service: Option<String>,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct AlarmRequest {
    pub reason: String,
}
