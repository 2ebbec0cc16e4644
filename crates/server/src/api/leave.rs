//! The answers of `/v1/tidings/leave` and `/v1/tidings/force-leave-failed`.

use serde::{Deserialize, Serialize};

#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Left {
    /// What the cluster lacks now, each with its remedy.
    pub warnings: Vec<String>,
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Removed {
    /// The failed members that are now marked as having left.
    pub removed: Vec<String>,
    /// How many more there are, whose names the caller may not read.
    #[serde(default)]
    pub hidden: usize,
}
