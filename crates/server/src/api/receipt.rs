//! The answers of receipts, agreements and traces.

use serde::{Deserialize, Serialize};

use super::writers::{Author, Dot};

/// The answer after a wait for members. If they did not all answer in time, `error` names them.
#[derive(Serialize, Deserialize)]
pub struct Waited<T> {
    #[serde(flatten)]
    pub answer: T,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}

/// Which members applied a write, and why the others did not.
#[derive(Default, Serialize, Deserialize)]
pub struct Receipt {
    pub writes: Option<Writes>,
    pub applied: usize,
    pub needed: usize,
    pub elapsed_ms: f64,
    pub have: Vec<Holder>,
    pub missing: Vec<Missing>,
    pub unreachable: Vec<String>,
    /// The members that have failed or are missing since this agent started, and so cannot answer.
    #[serde(default)]
    pub failed: Vec<String>,
    /// Their number, with those that the caller may not see.
    #[serde(default)]
    pub failed_total: usize,
    pub certificate: Option<Certificate>,
}

/// How a write reached each live member.
#[derive(Default, Serialize, Deserialize)]
pub struct Trace {
    #[serde(flatten)]
    pub receipt: Receipt,
    /// The number of live and failed members, also of those that the caller may not see.
    #[serde(default)]
    pub members: usize,
    /// The deletes of the key that this agent remembers, newest first.
    #[serde(default)]
    pub deletes: Vec<TracedDelete>,
}

/// Who deleted a key, and when.
#[derive(Serialize, Deserialize)]
pub struct TracedDelete {
    /// The name of the member, unless it is unknown or hidden from the caller.
    pub name: Option<String>,
    #[serde(flatten)]
    pub dot: Dot,
    pub at_ms: u64,
}

/// Consecutive writes of one writer.
#[derive(Serialize, Deserialize)]
pub struct Writes {
    #[serde(flatten)]
    pub by: Author,
    pub from: u64,
    pub to: u64,
}

#[derive(Serialize, Deserialize)]
pub struct Holder {
    pub name: String,
    pub id: String,
    pub durable: bool,
    pub path: Option<String>,
    pub hops: Option<u8>,
    pub delay_ms: Option<f64>,
}

#[derive(Serialize, Deserialize)]
pub struct Missing {
    pub name: String,
    pub id: String,
    pub why: String,
}

#[derive(Serialize, Deserialize)]
pub struct Certificate {
    pub members: Vec<String>,
    pub fingerprint: String,
    pub at_ms: u64,
}
