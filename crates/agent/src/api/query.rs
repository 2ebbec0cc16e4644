//! The answers of `/v1/tidings/query/NAME`.

use serde::{Deserialize, Serialize};

/// What a query has found.
#[derive(Serialize, Deserialize)]
pub(crate) struct Results {
    pub(crate) name: String,
    /// The number of chosen members.
    pub(crate) asked: usize,
    pub(crate) answered: usize,
    pub(crate) elapsed_ms: f64,
    /// The most frequent answer first.
    pub(crate) answers: Vec<Group>,
    pub(crate) missing: Vec<Missing>,
}

/// The members that gave the same answer.
#[derive(Serialize, Deserialize)]
pub(crate) struct Group {
    pub(crate) members: Vec<String>,
    #[serde(flatten)]
    pub(crate) answer: Answer,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Answer {
    Text(String),
    /// An answer that is not UTF-8.
    Base64(String),
}

/// A chosen member that has not answered.
#[derive(Serialize, Deserialize)]
pub(crate) struct Missing {
    pub(crate) member: String,
    /// For programs, such as `no_handler`.
    pub(crate) reason: String,
    /// For people.
    pub(crate) message: String,
}

/// The lines before the results, with `?progress`.
#[derive(Serialize, Deserialize)]
pub(crate) struct Progress {
    pub(crate) asked: usize,
    pub(crate) answered: usize,
    /// The number of members that may still answer.
    pub(crate) waiting: usize,
    /// The first few of them.
    pub(crate) waiting_for: Vec<String>,
}
