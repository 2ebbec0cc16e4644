//! The answers of receipts, agreements and traces.

use serde::{Deserialize, Serialize};

use super::writers::Author;

/// The answer after a wait for members. If they did not all answer in time, `error` names them.
#[derive(Serialize, Deserialize)]
pub(crate) struct Waited<T> {
    #[serde(flatten)]
    pub(crate) answer: T,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) error: Option<String>,
}

/// Which members applied a write, and why the others did not.
#[derive(Serialize, Deserialize)]
pub(crate) struct Receipt {
    pub(crate) writes: Option<Writes>,
    pub(crate) applied: usize,
    pub(crate) needed: usize,
    pub(crate) elapsed_ms: f64,
    pub(crate) have: Vec<Holder>,
    pub(crate) missing: Vec<Missing>,
    pub(crate) unreachable: Vec<String>,
    pub(crate) certificate: Option<Certificate>,
}

/// How a write reached each live member.
#[derive(Serialize, Deserialize)]
pub(crate) struct Trace {
    #[serde(flatten)]
    pub(crate) receipt: Receipt,
    /// The members that have failed, and so cannot answer.
    #[serde(default)]
    pub(crate) failed: Vec<String>,
}

/// Consecutive writes of one writer.
#[derive(Serialize, Deserialize)]
pub(crate) struct Writes {
    #[serde(flatten)]
    pub(crate) by: Author,
    pub(crate) from: u64,
    pub(crate) to: u64,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Holder {
    pub(crate) name: String,
    pub(crate) id: String,
    pub(crate) durable: bool,
    pub(crate) path: Option<String>,
    pub(crate) hops: Option<u8>,
    pub(crate) delay_ms: Option<f64>,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Missing {
    pub(crate) name: String,
    pub(crate) id: String,
    pub(crate) why: String,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Certificate {
    pub(crate) members: Vec<String>,
    pub(crate) fingerprint: String,
    pub(crate) at_ms: u64,
}
