//! The answers of `/v1/tidings/query/NAME`.

use serde::{Deserialize, Serialize};

/// What a query has found.
#[derive(Serialize, Deserialize)]
pub struct Results {
    pub name: String,
    /// The number of chosen members.
    pub asked: usize,
    pub answered: usize,
    pub elapsed_ms: f64,
    /// The most frequent answer first.
    pub answers: Vec<Group>,
    pub missing: Vec<Missing>,
}

/// The members that gave the same answer.
#[derive(Serialize, Deserialize)]
pub struct Group {
    pub members: Vec<String>,
    #[serde(flatten)]
    pub answer: Answer,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Answer {
    Text(String),
    /// An answer that is not UTF-8.
    Base64(String),
}

/// A chosen member that has not answered.
#[derive(Serialize, Deserialize)]
pub struct Missing {
    pub member: String,
    /// For programs, such as `no_handler`.
    pub reason: String,
    /// For people.
    pub message: String,
}

/// The lines before the results, with `?progress`.
#[derive(Serialize, Deserialize)]
pub struct Progress {
    pub asked: usize,
    pub answered: usize,
    /// The number of members that may still answer.
    pub waiting: usize,
    /// The first few of them.
    pub waiting_for: Vec<String>,
}
