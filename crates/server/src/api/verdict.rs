//! The answer of `/v1/tidings/verdict`.

use serde::{Deserialize, Serialize};

#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Verdict {
    /// That of the worst problem.
    pub level: Level,
    pub summary: String,
    /// The worst first. No name appears twice.
    pub problems: Vec<Problem>,
}

/// The texts are whole sentences, with commands in backticks.
#[derive(Debug, Serialize, Deserialize)]
pub struct Problem {
    pub name: String,
    pub level: Level,
    pub what: String,
    /// What it costs clients.
    pub cost: String,
    /// What the operator should do.
    pub next: String,
}

/// The number is the value of the gauge, and the exit code of `tidings status --check`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Level {
    #[default]
    Ok = 0,
    Warning = 1,
    Critical = 2,
}

impl Level {
    pub fn as_str(self) -> &'static str {
        match self {
            Level::Ok => "ok",
            Level::Warning => "warning",
            Level::Critical => "critical",
        }
    }
}
