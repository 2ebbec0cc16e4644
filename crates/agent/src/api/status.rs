//! The answer of `/v1/tidings/status`.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::overview::Zone;
use super::signatures::Signatures;

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Status {
    pub(crate) name: String,
    pub(crate) id: String,
    pub(crate) addr: String,
    pub(crate) status: String,
    pub(crate) incarnation: u64,
    pub(crate) tags: BTreeMap<String, String>,
    pub(crate) cluster: String,
    pub(crate) profile: String,
    pub(crate) http: String,
    pub(crate) data_dir: Option<String>,
    /// The id of the key in use, or `plain`.
    pub(crate) encryption: Option<String>,
    /// Missing if signatures are off.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) signatures: Option<Signatures>,
    pub(crate) version: String,
    /// An agent of the first release reports none.
    pub(crate) protocol: Option<Protocol>,
    /// Missing if this agent knows no Raft log, and has neither `voter` nor `strong`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) consensus: Option<Consensus>,
    /// Missing if this agent knows no ring, and offers no store.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) store: Option<Store>,
    pub(crate) pid: u32,
    pub(crate) uptime_ms: u64,
    pub(crate) resident_bytes: u64,
    pub(crate) members: MemberCounts,
    /// As in the overview.
    pub(crate) zones: Vec<Zone>,
    pub(crate) entries: EntryCounts,
    pub(crate) tombstones: Tombstones,
    pub(crate) keyspaces: Vec<String>,
    pub(crate) fingerprints: Fingerprints,
    /// The normal time for gossip to reach all members. The tree is faster.
    pub(crate) spread_ms: f64,
    /// An agent of 0.2 or older reports none, and gossips.
    pub(crate) broadcast: Option<Broadcast>,
    pub(crate) timers: Option<Timers>,
    /// `null`: the rate of gossip is as configured.
    pub(crate) pace: Option<Pace>,
    pub(crate) rtt: RoundTrips,
    pub(crate) owning: String,
    pub(crate) local_health: u32,
    pub(crate) updates_pending: usize,
    /// The former name of `updates_pending`.
    pub(crate) rumours_waiting: usize,
    pub(crate) seeds: Vec<String>,
    pub(crate) state_groups: StateGroups,
    pub(crate) quiet: Quiet,
    /// By topic.
    pub(crate) delays: BTreeMap<String, Delays>,
    pub(crate) synced: bool,
    /// The reason; `null` if the agent is ready.
    pub(crate) not_ready: Option<String>,
    pub(crate) left: bool,
    pub(crate) writes_refused: bool,
    /// The counters of dropped things that are above zero.
    pub(crate) drops: BTreeMap<String, u64>,
    pub(crate) datagrams_per_s: Rates,
    pub(crate) log_lines_dropped: u64,
    pub(crate) alarms: Vec<Alarm>,
    /// What service files and registrations say that the agent does not use as it is written.
    pub(crate) warnings: Vec<String>,
}

/// The version of the protocol that all members understand, and how many run an older release.
#[derive(Serialize, Deserialize)]
pub(crate) struct Protocol {
    pub(crate) cluster: u8,
    pub(crate) own: u8,
    pub(crate) older_members: usize,
}

/// What this agent knows about the Raft log without asking a voter.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Consensus {
    /// The id of the log; `null` before it is founded.
    pub(crate) log: Option<String>,
    /// `leader`, `follower`, `spare`, or `client` for an agent that only forwards requests.
    pub(crate) role: String,
    /// Only a voter knows this.
    pub(crate) has_leader: Option<bool>,
    pub(crate) voters: Vec<String>,
    /// The voters that gossip does not list as alive.
    pub(crate) absent: Vec<String>,
}

impl Consensus {
    /// An agent that is no voter goes by which voters are alive.
    pub(crate) fn has_quorum(&self) -> bool {
        self.has_leader.unwrap_or(2 * self.absent.len() < self.voters.len())
    }
}

/// What this agent knows about the partitioned store without asking its members.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Store {
    /// The epoch of the ring; `null` before the first layout.
    pub(crate) epoch: Option<u64>,
    /// Whether this agent has the setting `store`.
    pub(crate) offers: bool,
    /// Whether the ring names this agent.
    pub(crate) member: bool,
    pub(crate) members: usize,
    /// The step of a change that is under way.
    pub(crate) step: Option<String>,
    /// The members that gossip does not list as alive.
    pub(crate) absent: Vec<String>,
    /// The size of this agent's store on disk, and what is left beside it.
    pub(crate) disk_bytes: Option<u64>,
    pub(crate) free_bytes: Option<u64>,
    /// Why this member does not serve in full, such as "is damaged".
    pub(crate) trouble: Option<String>,
}

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct MemberCounts {
    pub(crate) alive: usize,
    pub(crate) failed: usize,
    pub(crate) left: usize,
    pub(crate) suppressed: usize,
}

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct EntryCounts {
    pub(crate) live: usize,
    pub(crate) deleted: usize,
}

/// Deletes that are not garbage-collected yet, and the failed members that delay this.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Tombstones {
    pub(crate) count: usize,
    /// Those with a timestamp in the future.
    pub(crate) ahead: usize,
    pub(crate) wait_for: Vec<String>,
}

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Fingerprints {
    pub(crate) members: String,
    pub(crate) state: String,
}

/// How this node sends its keys, services, events and tags now.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Broadcast {
    /// `tree`, `gossip` or `sync`, as in a trace.
    pub(crate) path: String,
    /// `setting`, `older_member`, `byte_budget` or `gossip_off`.
    pub(crate) why: String,
    /// The branches of the tree at each step, which no target for gossip changes.
    pub(crate) branches: usize,
}

/// The timers that `tidings plan --agent` needs.
#[derive(Serialize, Deserialize)]
pub(crate) struct Timers {
    pub(crate) tick_ms: f64,
    pub(crate) batch_ms: f64,
    pub(crate) fanout: usize,
    pub(crate) eager_fanout: usize,
    pub(crate) transmit_factor: f64,
    pub(crate) probe_period_ms: f64,
    pub(crate) probe_timeout_ms: f64,
    #[serde(default = "super::yes")]
    pub(crate) gossip: bool,
    /// The former name of `gossip`.
    #[serde(default = "super::yes")]
    pub(crate) rumours: bool,
    #[serde(default = "super::yes")]
    pub(crate) anti_entropy: bool,
    #[serde(default)]
    pub(crate) detector: String,
}

/// The adaptive rate of what is gossiped: the target, the chosen values, and the expected result.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Pace {
    pub(crate) spread_target_ms: f64,
    pub(crate) bytes_per_second: usize,
    pub(crate) interval_ms: f64,
    pub(crate) fanout: u32,
    pub(crate) sends: u32,
    pub(crate) changes_per_second: f64,
    pub(crate) change_bytes: f64,
    /// `null`: there are more changes than the budget allows to send.
    pub(crate) expected_p99_ms: Option<f64>,
    pub(crate) expected_bytes_per_second: f64,
    pub(crate) met: bool,
}

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct RoundTrips {
    /// How many members this agent has measured.
    pub(crate) members: usize,
    pub(crate) median_ms: Option<f64>,
}

/// How many live members have which state, according to their last reports.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct StateGroups {
    /// The largest first.
    pub(crate) groups: Vec<StateGroup>,
    /// How many groups are not listed.
    pub(crate) more: usize,
    pub(crate) unheard: usize,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct StateGroup {
    pub(crate) state: String,
    pub(crate) members: usize,
}

/// The probability that all nodes have all changes, because none arrived for a while.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Quiet {
    pub(crate) for_ms: f64,
    pub(crate) rounds: u32,
    pub(crate) rounds_needed: Option<u32>,
    pub(crate) probability: f64,
    pub(crate) likely_converged: bool,
}

/// How long the updates of one topic took to arrive here.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Delays {
    pub(crate) count: u64,
    pub(crate) by_sync: u64,
    /// The former name of `by_sync`.
    pub(crate) by_session: u64,
    pub(crate) mean_hops: f64,
    pub(crate) p50_ms: Option<f64>,
    pub(crate) p90_ms: Option<f64>,
    pub(crate) p99_ms: Option<f64>,
    #[serde(rename = "p99.9_ms")]
    pub(crate) p999_ms: Option<f64>,
}

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Rates {
    pub(crate) sent: f64,
    pub(crate) received: f64,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Alarm {
    pub(crate) at_ms: u64,
    pub(crate) alarm: String,
    pub(crate) text: String,
    /// What to do about it.
    #[serde(default)]
    pub(crate) remedy: String,
}
