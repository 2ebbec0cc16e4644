//! The answers of `/v1/tidings/overview` and `history`.

use serde::{Deserialize, Serialize};

use super::status::{Alarm, Consensus};

/// The cluster at a glance. Its size does not grow with the members, services or keys.
#[derive(Default, Serialize)]
pub(crate) struct Overview {
    pub(crate) name: String,
    pub(crate) addr: String,
    pub(crate) cluster: String,
    pub(crate) version: &'static str,
    pub(crate) now_ms: u64,
    pub(crate) not_ready: Option<String>,
    pub(crate) owning: &'static str,
    pub(crate) spread_ms: f64,
    pub(crate) members: States,
    pub(crate) zones: Vec<Zone>,
    pub(crate) zones_total: usize,
    pub(crate) services: ServiceCounts,
    /// Live entries, without those of reserved keyspaces.
    pub(crate) keys: usize,
    pub(crate) keyspaces: Vec<String>,
    pub(crate) consensus: Option<Consensus>,
    pub(crate) strong_prefixes: Vec<String>,
    /// Whether this agent knows a ring of the partitioned store.
    pub(crate) ring: bool,
    /// The newest first.
    pub(crate) alarms: Vec<Alarm>,
    pub(crate) warnings: Vec<String>,
}

/// Members by state. Each counts once, and one that is leaving counts as alive.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct States {
    pub(crate) alive: usize,
    pub(crate) suspect: usize,
    pub(crate) failed: usize,
    pub(crate) left: usize,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Zone {
    /// Empty for the members without a zone.
    pub(crate) zone: String,
    #[serde(flatten)]
    pub(crate) members: States,
}

#[derive(Default, Serialize)]
pub(crate) struct ServiceCounts {
    pub(crate) total: usize,
    /// Services with an instance that does not pass.
    pub(crate) unhealthy: usize,
}

/// Columns with one value for each step, oldest first.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct History {
    pub(crate) step_ms: u64,
    /// The end of each step.
    pub(crate) at_ms: Vec<u64>,
    pub(crate) sent_bytes_per_s: Vec<u64>,
    pub(crate) received_bytes_per_s: Vec<u64>,
    /// Those that arrived by gossip or along the tree.
    pub(crate) updates: Vec<u64>,
    pub(crate) spread_p50_ms: Vec<Option<f64>>,
    pub(crate) spread_p99_ms: Vec<Option<f64>>,
}
