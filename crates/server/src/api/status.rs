//! The answer of `/v1/tidings/status`.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};

use super::keyspace::KeyspaceUsage;
use super::overview::Zone;
use super::signatures::Signatures;
use super::verdict::Verdict;

/// Whether the agent may speak for its cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Connection {
    Joining,
    Connected,
    Isolated,
}

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Status {
    pub verdict: Option<Verdict>,
    pub name: String,
    pub id: String,
    pub addr: String,
    pub status: String,
    pub incarnation: u64,
    pub tags: BTreeMap<String, String>,
    pub cluster: String,
    pub profile: String,
    pub http: String,
    /// The address for DNS, or `off`.
    #[serde(default)]
    pub dns: Option<String>,
    /// A hash of each file with secrets or certificates that is in use, by its setting. Only a
    /// management token sees them.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub files: BTreeMap<String, String>,
    pub data_dir: Option<String>,
    /// The id of the key in use, or `plain`.
    pub encryption: Option<String>,
    /// Missing before 0.9.
    pub acl: Option<Acls>,
    /// Missing if signatures are off.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub signatures: Option<Signatures>,
    pub version: String,
    pub protocol: Option<Protocol>,
    /// Missing if this agent knows no Raft log, and has neither `voter` nor `strong`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub consensus: Option<Consensus>,
    /// Missing if this agent knows no ring, and offers no store.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub store: Option<Store>,
    pub pid: u32,
    pub uptime_ms: u64,
    pub resident_bytes: u64,
    /// Missing if the system reports no limit.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub memory: Option<MemoryLimits>,
    /// By keyspace, including the reserved ones.
    pub usage: BTreeMap<String, KeyspaceUsage>,
    pub members: MemberCounts,
    /// As in the overview.
    pub zones: Vec<Zone>,
    pub entries: EntryCounts,
    pub tombstones: Tombstones,
    pub keyspaces: Vec<String>,
    pub fingerprints: Fingerprints,
    /// The normal time for gossip to reach all members. The tree is faster.
    pub spread_ms: f64,
    pub broadcast: Option<Broadcast>,
    pub timers: Option<Timers>,
    /// `null`: the rate of gossip is as configured.
    pub pace: Option<Pace>,
    pub rtt: RoundTrips,
    pub owning: String,
    pub local_health: u32,
    pub updates_pending: usize,
    pub seeds: Vec<String>,
    pub state_groups: StateGroups,
    pub quiet: Quiet,
    /// By topic.
    pub delays: BTreeMap<String, Delays>,
    pub synced: bool,
    /// Missing before 0.10.
    pub connection: Option<Connection>,
    /// The reason; `null` if the agent is ready.
    pub not_ready: Option<String>,
    pub left: bool,
    pub writes_refused: bool,
    /// The counters of dropped things that are above zero.
    pub drops: BTreeMap<String, u64>,
    pub datagrams_per_s: Rates,
    /// Of datagrams and all streams.
    pub bytes_per_s: Option<Rates>,
    pub log_lines_dropped: u64,
    pub alarms: Vec<Alarm>,
    /// What service files and registrations say that the agent does not use as it is written.
    pub warnings: Vec<String>,
}

#[derive(Serialize, Deserialize)]
pub struct MemoryLimits {
    /// What the process may use, and how much of that it does.
    pub limit_bytes: usize,
    pub used_bytes: usize,
    /// Once all entries take this much, clients can add no keys.
    pub entries_limit_bytes: usize,
}

/// The version of the protocol that all members understand, and how many run an older release.
#[derive(Serialize, Deserialize)]
pub struct Protocol {
    pub cluster: u8,
    pub own: u8,
    pub older_members: usize,
}

/// What this agent knows about the Raft log without asking a voter.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Consensus {
    /// The id of the log; `null` before it is founded.
    pub log: Option<String>,
    /// `leader`, `follower`, `spare`, or `client` for an agent that only forwards requests.
    pub role: String,
    /// Only a voter knows this.
    pub has_leader: Option<bool>,
    pub voters: Vec<String>,
    /// The voters that gossip does not list as alive.
    pub absent: Vec<String>,
}

impl Consensus {
    /// An agent that is no voter goes by which voters are alive.
    pub fn has_quorum(&self) -> bool {
        self.has_leader.unwrap_or(2 * self.absent.len() < self.voters.len())
    }
}

/// What this agent knows about the partitioned store without asking its members.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Store {
    /// The epoch of the ring; `null` before the first layout.
    pub epoch: Option<u64>,
    /// Whether this agent has the setting `store`.
    pub offers: bool,
    /// Whether the ring names this agent.
    pub member: bool,
    pub members: usize,
    /// The step of a change that is under way.
    pub step: Option<String>,
    /// The members that gossip does not list as alive.
    pub absent: Vec<String>,
    /// The size of this agent's store on disk, and what is left beside it.
    pub disk_bytes: Option<u64>,
    pub free_bytes: Option<u64>,
    /// Why this member does not serve in full, such as "is damaged".
    pub trouble: Option<String>,
}

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub struct MemberCounts {
    pub alive: usize,
    pub failed: usize,
    pub left: usize,
    pub suppressed: usize,
}

#[derive(Default, Serialize, Deserialize)]
pub struct EntryCounts {
    pub live: usize,
    pub deleted: usize,
}

/// Deletes that are not garbage-collected yet, and the failed members that delay this.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Tombstones {
    pub count: usize,
    /// Those with a timestamp in the future.
    pub ahead: usize,
    pub wait_for: Vec<String>,
    /// Whether the cluster has ever collected one.
    pub has_collected: bool,
}

#[derive(Default, Serialize, Deserialize)]
pub struct Fingerprints {
    pub members: String,
    pub state: String,
}

/// How this node sends its keys, services, events and tags now.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Broadcast {
    /// `tree`, `gossip` or `sync`, as in a trace.
    pub path: String,
    /// `setting`, `byte_budget` or `gossip_off`.
    pub why: String,
    /// The branches of the tree at each step, which no target for gossip changes.
    pub branches: usize,
}

/// The timers that `tidings plan --agent` needs.
#[derive(Serialize, Deserialize)]
pub struct Timers {
    pub tick_ms: f64,
    pub batch_ms: f64,
    pub fanout: usize,
    pub eager_fanout: usize,
    pub transmit_factor: f64,
    pub probe_period_ms: f64,
    pub probe_timeout_ms: f64,
    pub gossip: bool,
    pub anti_entropy: bool,
    #[serde(default)]
    pub detector: String,
}

/// The adaptive rate of what is gossiped: the target, the chosen values, and the expected result.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Pace {
    pub spread_target_ms: f64,
    pub bytes_per_second: usize,
    pub interval_ms: f64,
    pub fanout: u32,
    pub sends: u32,
    pub changes_per_second: f64,
    pub change_bytes: f64,
    /// `null`: there are more changes than the budget allows to send.
    pub expected_p99_ms: Option<f64>,
    pub expected_bytes_per_second: f64,
    pub met: bool,
}

#[derive(Default, Serialize, Deserialize)]
pub struct RoundTrips {
    /// How many members this agent has measured.
    pub members: usize,
    pub median_ms: Option<f64>,
}

/// How many live members have which state, according to their last reports.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub struct StateGroups {
    /// The largest first.
    pub groups: Vec<StateGroup>,
    /// How many groups are not listed.
    pub more: usize,
    pub unheard: usize,
}

#[derive(Serialize, Deserialize)]
pub struct StateGroup {
    pub state: String,
    pub members: usize,
}

/// The probability that all nodes have all changes, because none arrived for a while.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Quiet {
    pub for_ms: f64,
    pub rounds: u32,
    pub rounds_needed: Option<u32>,
    pub probability: f64,
    pub likely_converged: bool,
}

/// How long the updates of one topic took to arrive here.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Delays {
    pub count: u64,
    pub by_sync: u64,
    pub mean_hops: f64,
    pub p50_ms: Option<f64>,
    pub p90_ms: Option<f64>,
    pub p99_ms: Option<f64>,
    #[serde(rename = "p99.9_ms")]
    pub p999_ms: Option<f64>,
}

#[derive(Default, Serialize, Deserialize)]
pub struct Rates {
    pub sent: f64,
    pub received: f64,
}

#[derive(Serialize, Deserialize)]
pub struct Alarm {
    /// When it was last raised.
    pub at_ms: u64,
    pub began_ms: Option<u64>,
    /// `null` while it is open.
    pub ended_ms: Option<u64>,
    pub open: bool,
    pub alarm: String,
    pub text: String,
    /// What to do about it.
    #[serde(default)]
    pub remedy: String,
}

/// Which default policy the agent applies, and why.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Acls {
    pub default_policy: AclPolicy,
    pub source: AclSource,
    /// Some of the members that announce it, or did.
    pub by: Vec<String>,
    /// Why the agent cannot save it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub fault: Option<String>,
}

/// From the laxest to the strictest.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum AclPolicy {
    #[default]
    Off,
    Allow,
    Deny,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum AclSource {
    /// The cluster has no ACLs.
    #[default]
    None,
    Setting,
    Announced,
    Remembered,
    /// The cluster has ACLs, and the agent has never heard their default policy.
    Unannounced,
}

impl fmt::Display for Acls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        const REMEDY: &str = "to change that, set acl_default_policy";
        let by = self.by.join(", ");
        f.write_str(match self.default_policy {
            AclPolicy::Off => "off",
            AclPolicy::Allow => "allow",
            AclPolicy::Deny => "deny",
        })?;
        match self.source {
            AclSource::None => write!(f, ", because the cluster has no ACLs"),
            AclSource::Setting => write!(f, ", as acl_default_policy says"),
            AclSource::Announced => write!(f, ", as announced by {by}"),
            AclSource::Remembered => {
                write!(f, ", as last announced by {by}; {REMEDY} there or here")
            }
            AclSource::Unannounced => write!(
                f,
                ", because the cluster has ACLs and no administrator announces a policy; {REMEDY}"
            ),
        }?;
        let Some(fault) = &self.fault else { return Ok(()) };
        write!(f, "; NOT SAVED until you repair the data directory: {fault}")
    }
}
