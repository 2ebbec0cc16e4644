//! The answers of `/v1/tidings/members`, `why` and `rtt`.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

#[derive(Serialize, Deserialize)]
pub(crate) struct Member {
    pub(crate) name: String,
    pub(crate) status: String,
    pub(crate) id: String,
    pub(crate) addr: String,
    pub(crate) incarnation: u64,
    pub(crate) confirmed: bool,
    #[serde(default)]
    pub(crate) suppressed: bool,
    #[serde(default)]
    pub(crate) protocol: u8,
    pub(crate) tags: BTreeMap<String, String>,
}

impl From<&tidings::Member> for Member {
    fn from(member: &tidings::Member) -> Member {
        Member {
            name: member.name.clone(),
            status: member.status.to_string(),
            id: member.id.to_string(),
            addr: member.addr.to_string(),
            incarnation: member.incarnation,
            confirmed: member.confirmed,
            suppressed: member.suppressed,
            protocol: member.protocol,
            tags: member.tags.clone(),
        }
    }
}

/// A member in a list with a limit.
#[derive(Serialize)]
pub(crate) struct ListedMember {
    #[serde(flatten)]
    pub(crate) member: Member,
    pub(crate) rtt_ms: Option<f64>,
}

/// A member with the evidence for its status, and its past.
#[derive(Serialize, Deserialize)]
pub(crate) struct Why {
    #[serde(flatten)]
    pub(crate) member: Member,
    pub(crate) rtt_ms: Option<f64>,
    pub(crate) suspicion: Option<Suspicion>,
    pub(crate) evidence: Option<Evidence>,
    #[serde(flatten)]
    pub(crate) details: Details,
}

/// Lists of the past are oldest first, and their times are those of the agent's wall clock.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Details {
    pub(crate) round_trips: Vec<MeasuredRoundTrip>,
    /// The round trip according to the coordinates.
    pub(crate) estimate_ms: Option<f64>,
    /// Those with trouble come first.
    pub(crate) services: Vec<Offer>,
    pub(crate) services_total: usize,
    pub(crate) suspicions: Vec<PastSuspicion>,
    pub(crate) changes: Vec<Change>,
    /// Why `signatures = require` refuses it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) uncertified: Option<String>,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct MeasuredRoundTrip {
    pub(crate) at_ms: u64,
    pub(crate) ms: f64,
}

/// An instance of a service on the member.
#[derive(Serialize, Deserialize)]
pub(crate) struct Offer {
    pub(crate) name: String,
    pub(crate) id: String,
    pub(crate) status: String,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct PastSuspicion {
    pub(crate) at_ms: u64,
    pub(crate) incarnation: u64,
    pub(crate) accusers: Vec<PastAccuser>,
    pub(crate) outcome: String,
    pub(crate) ended_ms: Option<u64>,
    pub(crate) refuted_incarnation: Option<u64>,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct PastAccuser {
    pub(crate) name: String,
    pub(crate) how: String,
    /// When the agent learned of this accusation.
    pub(crate) at_ms: Option<u64>,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Change {
    pub(crate) at_ms: u64,
    /// `joined`, `failed`, `recovered` or `left`.
    pub(crate) change: String,
}

/// The level of a detector that has one.
#[derive(Serialize, Deserialize)]
pub(crate) struct Suspicion {
    pub(crate) detector: String,
    pub(crate) level: f64,
    pub(crate) threshold: f64,
    pub(crate) silent_ms: f64,
}

/// The last suspicion. Its times are differences on the monotonic clock.
#[derive(Serialize, Deserialize)]
pub(crate) struct Evidence {
    pub(crate) outcome: String,
    pub(crate) incarnation: u64,
    pub(crate) accusers: Vec<Accuser>,
    pub(crate) silent_before_ms: Option<f64>,
    pub(crate) decided_after_ms: Option<f64>,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Accuser {
    pub(crate) name: String,
    pub(crate) how: String,
}

/// The round trip between two members.
#[derive(Serialize, Deserialize)]
pub(crate) struct RoundTrip {
    pub(crate) from: String,
    pub(crate) to: String,
    pub(crate) estimate_ms: f64,
    /// Only if one of them is the agent's own node.
    pub(crate) measured_ms: Option<f64>,
    /// The relative error of the estimate.
    pub(crate) error: f64,
}
