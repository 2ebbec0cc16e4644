//! The answer of `/v1/tidings/leave`.

use serde::{Deserialize, Serialize};

#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Left {
    /// What the cluster lacks now, each with its remedy.
    pub warnings: Vec<String>,
}
