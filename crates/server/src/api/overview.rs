//! The answers of `/v1/tidings/overview` and `history`.

use serde::{Deserialize, Serialize};

use super::status::{Alarm, Consensus};
use super::verdict::Verdict;

/// The cluster at a glance. Its size does not grow with the members, services or keys.
#[derive(Default, Serialize)]
pub struct Overview {
    pub verdict: Verdict,
    pub name: String,
    pub addr: String,
    pub cluster: String,
    pub version: &'static str,
    pub now_ms: u64,
    pub not_ready: Option<String>,
    pub owning: &'static str,
    pub spread_ms: f64,
    pub members: States,
    /// How many of the failed members are in no zone and in no list of this agent.
    pub unlisted: usize,
    pub zones: Vec<Zone>,
    pub zones_total: usize,
    pub services: ServiceCounts,
    pub failing_checks: FailingChecks,
    /// Live entries, without those of reserved keyspaces.
    pub keys: usize,
    pub keyspaces: Vec<String>,
    pub consensus: Option<Consensus>,
    pub strong_prefixes: Vec<String>,
    /// Whether this agent knows a ring of the partitioned store.
    pub ring: bool,
    /// Whether this cluster has gateways to other sites.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub sites: bool,
    /// Whether ACLs are on.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub acl: bool,
    /// Whether the caller may change tokens, roles and policies.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub manages: bool,
    /// Whether this agent has a certificate and signs with it.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub signatures: bool,
    /// The newest first.
    pub alarms: Vec<Alarm>,
    pub warnings: Vec<String>,
}

/// Members by state. Each counts once, and one that is leaving counts as alive.
#[derive(Default, Serialize, Deserialize)]
pub struct States {
    pub alive: usize,
    pub suspect: usize,
    pub failed: usize,
    pub left: usize,
}

#[derive(Serialize, Deserialize)]
pub struct Zone {
    /// Empty for the members without a zone.
    pub zone: String,
    #[serde(flatten)]
    pub members: States,
}

#[derive(Default, Serialize)]
pub struct ServiceCounts {
    pub total: usize,
    /// Services with an instance that does not pass.
    pub unhealthy: usize,
}

/// How many have a check that does not pass, without maintenance and failed members.
#[derive(Clone, Copy, Default, Serialize)]
pub struct FailingChecks {
    pub instances: usize,
    /// Members and external nodes, by the checks that belong to no service.
    pub nodes: usize,
}

/// Columns with one value for each step, oldest first.
#[derive(Default, Serialize, Deserialize)]
pub struct History {
    pub step_ms: u64,
    /// The end of each step.
    pub at_ms: Vec<u64>,
    pub sent_bytes_per_s: Vec<u64>,
    pub received_bytes_per_s: Vec<u64>,
    /// Those that arrived by gossip or along the tree.
    pub updates: Vec<u64>,
    pub spread_p50_ms: Vec<Option<f64>>,
    pub spread_p99_ms: Vec<Option<f64>>,
}
