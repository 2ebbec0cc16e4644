//! The answer to a restore through `/v1/tidings/snapshot`.

use serde::{Deserialize, Serialize};

#[derive(Default, Serialize, Deserialize)]
pub struct Outcome {
    /// Keys and flags that have the value of their record now.
    pub restored: u64,
    pub expired: u64,
    /// The name of each record that was not restored, with the reason. A reason that concerns a
    /// whole keyspace is repeated without a name.
    pub refused: Vec<String>,
}
