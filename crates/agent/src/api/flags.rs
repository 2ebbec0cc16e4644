//! The requests and answers of `/v1/tidings/flags`. A value has the JSON type of its flag; in a
//! request it may also be a string.

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::writers::Dot;

#[derive(Serialize, Deserialize)]
pub(crate) struct Flag {
    pub(crate) name: String,
    pub(crate) r#type: String,
    /// The value on this node.
    pub(crate) value: Value,
    pub(crate) base: Value,
    pub(crate) stage: Option<Stage>,
    pub(crate) concurrent: usize,
    pub(crate) revision: u64,
    #[serde(flatten)]
    pub(crate) dot: Dot,
    pub(crate) at_ms: u64,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Stage {
    pub(crate) value: Value,
    pub(crate) percent: f64,
    pub(crate) zone: Option<String>,
    pub(crate) here: bool,
    /// The live members that the stage selects, and all live members. Older agents omit them.
    pub(crate) members: Option<usize>,
    pub(crate) members_total: Option<usize>,
    /// The reasons why it was stopped.
    pub(crate) stopped: Option<Vec<String>>,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct SetRequest {
    /// If omitted: the flag's type, or the type of the JSON value.
    pub(crate) r#type: Option<String>,
    pub(crate) value: Value,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct StageRequest {
    pub(crate) value: Value,
    pub(crate) percent: f64,
    pub(crate) zone: Option<String>,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct AlarmRequest {
    pub(crate) reason: String,
}
