//! The answers of `/v1/tidings/members`, `why` and `rtt`.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::services::Check;

/// Names the node in the answer to a request that changes only that one.
pub const NODE_HEADER: &str = "x-tidings-node";

#[derive(Serialize, Deserialize)]
pub struct Member {
    pub name: String,
    pub status: String,
    pub id: String,
    pub addr: String,
    pub incarnation: u64,
    pub confirmed: bool,
    #[serde(default)]
    pub suppressed: bool,
    #[serde(default)]
    pub protocol: u8,
    /// Watches lack it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub release: Option<String>,
    pub tags: BTreeMap<String, String>,
}

impl Member {
    pub fn with_release(member: &tidings::Member, announced: Option<String>) -> Member {
        let release = announced.unwrap_or_else(|| UNKNOWN_RELEASE.to_owned());
        Member { release: Some(release), ..member.into() }
    }

    pub fn release(&self) -> &str {
        self.release.as_deref().unwrap_or(UNKNOWN_RELEASE)
    }
}

/// Programs on the library announce no release.
const UNKNOWN_RELEASE: &str = "unknown";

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
            release: None,
            tags: member.tags.clone(),
        }
    }
}

/// A member in a list with a limit.
#[derive(Serialize)]
pub struct ListedMember {
    #[serde(flatten)]
    pub member: Member,
    pub rtt_ms: Option<f64>,
    #[serde(flatten)]
    pub duties: Duties,
}

/// What a member does for the cluster, and how well.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Duties {
    /// `voter` for a voter of the Raft log, and `store` for a member of the ring.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub roles: Vec<String>,
    /// The worst result of its checks, unless all of them pass.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub health: Option<String>,
    /// As `health`, but `maintenance` where that is the only reason.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub condition: Option<String>,
}

/// A member with the evidence for its status, and its past.
#[derive(Serialize, Deserialize)]
pub struct Why {
    #[serde(flatten)]
    pub member: Member,
    pub rtt_ms: Option<f64>,
    pub suspicion: Option<Suspicion>,
    pub evidence: Option<Evidence>,
    #[serde(flatten)]
    pub details: Details,
}

/// Lists of the past are oldest first, and their times are those of the agent's wall clock.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Details {
    #[serde(flatten)]
    pub duties: Duties,
    pub round_trips: Vec<MeasuredRoundTrip>,
    /// The round trip according to the coordinates.
    pub estimate_ms: Option<f64>,
    #[serde(flatten)]
    pub hosted: Hosted,
    pub suspicions: Vec<PastSuspicion>,
    pub changes: Vec<Change>,
    /// Whether lookups leave it out although it has not failed.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub avoided: bool,
    /// It flaps and has only just returned, so lookups prefer other instances.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub held_back: bool,
    /// Why `signatures = require` refuses it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub uncertified: Option<String>,
}

/// The checks and services of a member or of an external node.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Hosted {
    /// Those that belong to no service.
    pub checks: Vec<Check>,
    /// Why their output is missing.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub checks_error: Option<String>,
    /// Those with trouble come first.
    pub services: Vec<Offer>,
    pub services_total: usize,
}

/// A node of the catalog that runs no agent.
#[derive(Serialize, Deserialize)]
pub struct ExternalNode {
    pub name: String,
    /// Always `external`.
    pub status: String,
    /// An IP address or a host name.
    pub addr: String,
    pub tags: BTreeMap<String, String>,
    /// As that of a member.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub condition: Option<String>,
    /// Lists lack it.
    #[serde(flatten)]
    pub hosted: Option<Hosted>,
}

#[derive(Serialize, Deserialize)]
pub struct MeasuredRoundTrip {
    pub at_ms: u64,
    pub ms: f64,
}

/// An instance of a service on the member.
#[derive(Serialize, Deserialize)]
pub struct Offer {
    pub name: String,
    pub id: String,
    pub status: String,
}

#[derive(Serialize, Deserialize)]
pub struct PastSuspicion {
    pub at_ms: u64,
    pub incarnation: u64,
    pub accusers: Vec<PastAccuser>,
    pub outcome: String,
    pub ended_ms: Option<u64>,
    pub refuted_incarnation: Option<u64>,
}

#[derive(Serialize, Deserialize)]
pub struct PastAccuser {
    pub name: String,
    pub how: String,
    /// When the agent learned of this accusation.
    pub at_ms: Option<u64>,
}

#[derive(Serialize, Deserialize)]
pub struct Change {
    pub at_ms: u64,
    /// `joined`, `failed`, `recovered` or `left`.
    pub change: String,
}

/// The level of a detector that has one.
#[derive(Serialize, Deserialize)]
pub struct Suspicion {
    pub detector: String,
    pub level: f64,
    pub threshold: f64,
    pub silent_ms: f64,
}

/// The last suspicion. Its times are differences on the monotonic clock.
#[derive(Serialize, Deserialize)]
pub struct Evidence {
    pub outcome: String,
    pub incarnation: u64,
    pub accusers: Vec<Accuser>,
    pub silent_before_ms: Option<f64>,
    pub decided_after_ms: Option<f64>,
}

#[derive(Serialize, Deserialize)]
pub struct Accuser {
    pub name: String,
    pub how: String,
}

/// The round trip between two members.
#[derive(Serialize, Deserialize)]
pub struct RoundTrip {
    pub from: String,
    pub to: String,
    pub estimate_ms: f64,
    /// Only if one of them is the agent's own node.
    pub measured_ms: Option<f64>,
    /// The relative error of the estimate.
    pub error: f64,
}
