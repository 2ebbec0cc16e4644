//! The results of a run as plain numbers, for JSON lines, the summary on the terminal and the HTML
//! report. Times are seconds since the start of the run.

use std::collections::BTreeMap;

use serde::Serialize;

use super::expect::ExpectationResult;
use super::timeline::Timeline;

/// All results of a run.
#[derive(Clone, Debug, Default)]
pub struct Outcome {
    pub file: String,
    pub actions: Vec<Done>,
    pub samples: Vec<Sample>,
    pub spreads: Vec<UpdateSpread>,
    pub departures: Vec<Departure>,
    pub lost_writes: Vec<LostWrite>,
    pub contested_keys: Vec<ContestedKey>,
    pub timeline: Timeline,
    pub summary: Summary,
}

/// An event of the run.
#[derive(Clone, Debug, Serialize)]
#[serde(tag = "type", rename_all = "snake_case")]
pub enum Line {
    Action(Done),
    Sample(Sample),
    Reached(UpdateSpread),
    Detected(Departure),
    FalseDeath(FalseDeath),
    LostWrite(LostWrite),
    Violation {
        at: f64,
        rule: String,
    },
    /// An event of a node, if the scenario records them.
    Event {
        at: f64,
        node: String,
        event: String,
    },
}

impl Line {
    pub fn json(&self) -> String {
        serde_json::to_string(self).expect("plain data becomes JSON")
    }
}

/// An action or its end, with the selected nodes.
#[derive(Clone, Debug, Serialize)]
pub struct Done {
    pub at: f64,
    /// The line in the file.
    pub line: usize,
    pub what: String,
}

/// The cluster at one moment, and its traffic since the previous sample.
#[derive(Clone, Debug, Serialize)]
pub struct Sample {
    pub at: f64,
    /// Processes that run and have not left.
    pub running: usize,
    /// Live members, on the node that lists fewest and on the one that lists most.
    pub alive: (usize, usize),
    /// Failed members, on the node that lists most.
    pub failed: usize,
    /// Groups of running nodes with equal fingerprints of members and state.
    pub groups: usize,
    /// Updates that have not reached all nodes yet, and the mean share of nodes that have them.
    pub updates_open: usize,
    pub informed: Option<f64>,
    pub datagrams: u64,
    /// Bytes sent, by cause.
    pub bytes: BTreeMap<&'static str, u64>,
}

/// The spread of one update.
#[derive(Clone, Debug, Serialize)]
pub struct UpdateSpread {
    pub kind: &'static str,
    pub what: String,
    pub by: String,
    pub at: f64,
    /// Nodes that were running when it was made and stayed, and how many of them have it.
    pub audience: usize,
    pub reached: usize,
    /// Seconds until the last of them had it; `None` if some never received it.
    pub seconds: Option<f64>,
    pub p50: Option<f64>,
    pub p99: Option<f64>,
    /// The number of nodes by the hops that the update took to them, if known.
    pub hops: Vec<u64>,
    /// The share of nodes that had the update, over the seconds since it was made.
    pub curve: Vec<(f64, f64)>,
}

/// The detection of a death.
#[derive(Clone, Debug, Serialize)]
pub struct Departure {
    pub who: String,
    pub how: &'static str,
    pub at: f64,
    pub audience: usize,
    pub noticed: usize,
    /// Seconds until the first and the last node detected it.
    pub first: Option<f64>,
    pub all: Option<f64>,
    pub by: Option<String>,
}

/// A member that a node declared failed although it could have reached it.
#[derive(Clone, Debug, Serialize)]
pub struct FalseDeath {
    pub at: f64,
    pub who: String,
    pub by: String,
    /// Whether other members confirmed the verdict.
    pub confirmed: bool,
}

/// Members that were declared failed although their processes had not ended.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct DeclaredFailed {
    pub members: usize,
    /// Each node that declares a member failed counts once, as in `false_deaths`.
    pub times: u64,
}

/// An acknowledged value that no running node holds at the end, although no writer that had seen it
/// has replaced or deleted it.
#[derive(Clone, Debug, Serialize)]
pub struct LostWrite {
    pub key: String,
    #[serde(flatten)]
    pub write: Written,
    /// The concurrent write or delete that has won, if there is one.
    pub winner: Option<Written>,
}

/// An acknowledged write.
#[derive(Clone, Debug, Serialize)]
pub struct Written {
    /// A short text in quotes, or else the size of the value. `None` for a delete.
    pub value: Option<String>,
    pub by: String,
    #[serde(skip)]
    pub host: usize,
    pub at: f64,
    /// How far the wall clock of its node was ahead.
    pub clock_offset_seconds: f64,
}

/// A key that several nodes have written, with its values at the end.
#[derive(Clone, Debug)]
pub struct ContestedKey {
    pub key: String,
    pub values: Vec<String>,
    /// Those of another running node, if the nodes disagree.
    pub other_values: Option<Vec<String>>,
}

#[derive(Clone, Copy, Debug, Default, Serialize)]
pub struct Reads {
    pub made: u64,
    /// Reads that missed the last acknowledged write of their key.
    pub stale: u64,
}

/// The results of the run as numbers.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Summary {
    /// Whether the protocol's code or a model has produced these results.
    pub what_runs: &'static str,
    pub nodes: usize,
    pub seed: u64,
    pub virtual_seconds: f64,
    /// Whether the run was stopped early.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub stopped: bool,
    /// Inputs of all nodes.
    pub inputs: u64,
    /// Seconds to start all nodes and for the run, if they were measured.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub set_up_seconds: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub wall_seconds: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub inputs_per_second: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub peak_mib: Option<u64>,
    pub updates: Updates,
    /// Seconds from an update to the last node.
    pub convergence: Quantiles,
    /// Seconds from an update to each node.
    pub delivery: Quantiles,
    /// The mean and maximum number of hops from an update to a node, if known.
    pub hops_mean: Option<f64>,
    pub hops_max: usize,
    /// Seconds from the start of a process to the last node that learnt of it.
    pub joins: Updates,
    pub join_seconds: Quantiles,
    pub detection: Detection,
    pub false_deaths: u64,
    pub false_deaths_confirmed: u64,
    pub paused_declared_failed: DeclaredFailed,
    pub partitioned_declared_failed: DeclaredFailed,
    pub lost_writes: usize,
    /// How often a node has raised the alarm `flood`.
    pub flood_alarms: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reads: Option<Reads>,
    /// Seconds until all nodes were in sync after the last action; `None` if they are not.
    pub equal_seconds: Option<f64>,
    pub groups_at_end: usize,
    /// On the node that lists fewest, and on the one that lists most.
    pub alive_at_end: (usize, usize),
    pub traffic: Traffic,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub services: Option<ServiceFigures>,
    pub commands_refused: u64,
    /// Commands for which none of the selected nodes was running.
    pub commands_skipped: u64,
    /// Paused nodes are left out of all results about the end.
    pub paused_at_end: usize,
    pub violations: Vec<String>,
    pub expectations: Vec<ExpectationResult>,
    /// The settings that have had no effect, if the caller has looked for them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub hints: Vec<String>,
    pub trace_hash: String,
}

impl Summary {
    /// The last line of JSON output.
    pub fn json(&self) -> String {
        serde_json::json!({ "summary": self }).to_string()
    }

    pub fn passed(&self) -> bool {
        !self.stopped && self.expectations.iter().all(|e| e.pass)
    }
}

#[derive(Clone, Debug, Default, Serialize)]
pub struct Updates {
    pub made: u64,
    /// How many of these reached all nodes. The others did not, or were not followed.
    pub reached: u64,
    pub unreached: u64,
    /// Of those that count as reached, the writes of which some node only got a later one.
    pub overwritten: u64,
}

#[derive(Clone, Copy, Debug, Default, Serialize)]
pub struct Quantiles {
    pub mean: Option<f64>,
    pub p50: Option<f64>,
    pub p99: Option<f64>,
    pub max: Option<f64>,
}

#[derive(Clone, Debug, Default, Serialize)]
pub struct Detection {
    pub departures: usize,
    pub undetected: usize,
    /// Seconds until the first node and until all nodes detected it.
    pub first_p50: Option<f64>,
    pub first_max: Option<f64>,
    pub all_p50: Option<f64>,
    pub all_max: Option<f64>,
    /// Seconds until no node used it for lookups, if the scenario has that expectation.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub out_of_lookups_max: Option<f64>,
}

/// The results of a scenario whose nodes offer services.
#[derive(Clone, Debug, Default, Serialize)]
pub struct ServiceFigures {
    /// The deployments, and the registrations after the first of them.
    pub changes: u64,
    /// These two count all traffic since the first change, with probes and joins.
    pub bytes_per_change_and_node: Option<f64>,
    pub bytes_per_change_between_regions: Option<f64>,
    /// The pairs of running nodes of which one lacks a change of the other at the end.
    pub outdated: usize,
    /// The longest time for which a node has held the services of an ended process.
    pub dead_held_seconds: f64,
    /// The instances of ended processes, on the node that holds most.
    pub dead_instances_at_end: usize,
    pub frames_withheld: u64,
}

/// Payload bytes of datagrams and streams, without IP headers.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Traffic {
    pub datagrams: u64,
    pub bytes: u64,
    pub bytes_between_regions: u64,
    /// Requests over streams.
    pub requests: u64,
    /// The most requests that one node has answered, and the most bytes of one node's responses.
    pub requests_served_max: u64,
    pub bytes_served_max: u64,
    pub datagrams_per_node_second: f64,
    pub bytes_per_node_second: f64,
    /// Bytes per node and second, by cause.
    pub by_cause: BTreeMap<&'static str, f64>,
    /// The share of all bytes whose cause is known.
    pub accounted: f64,
    pub updates_sent: u64,
    /// Updates that the receiver already had, and their bytes.
    pub duplicates: u64,
    pub duplicate_bytes: u64,
    /// Datagrams received by the busiest node, divided by the mean of the nodes that ran all the
    /// time.
    pub inbound_max_over_mean: Option<f64>,
    /// Datagrams in the busiest tenth of a second, divided by the mean.
    pub burst_max_over_mean: Option<f64>,
    /// Datagrams that malicious members forged.
    pub forged: u64,
}

impl Quantiles {
    pub fn of(sample: &[f64]) -> Quantiles {
        if sample.is_empty() {
            return Quantiles::default();
        }
        let s = tidings_sim::statistics::Summary::of(&mut sample.to_vec());
        Quantiles { mean: Some(s.mean), p50: Some(s.p50), p99: Some(s.p99), max: Some(s.max) }
    }
}
