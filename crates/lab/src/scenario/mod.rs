//! Scenario files: reads TOML, runs the scenario, and returns rows and a summary.
//!
//! | module | contains |
//! |---|---|
//! | [`document`] | TOML with line numbers for errors |
//! | [`keys`] | the keys that a file may have, and their meaning |
//! | [`value`] | the values that keys accept |
//! | [`nodes`] | the nodes: groups, profiles, settings, versions |
//! | `signatures` | whether they sign |
//! | [`selection`] | the nodes that an action selects |
//! | [`network`] | the network: delays, regions, loss |
//! | `keyspaces` | the kinds of values, and how they spread |
//! | [`action`] | the actions in `[[at]]` |
//! | [`expect`] | expected results |
//! | [`remedy`] | the changes for a second run |
//! | [`built_in`] | the scenarios that are part of the program |
//! | [`play`] | the timeline |
//! | `execute`, `clients`, `fleet`, `liar` | the effects of the actions |
//! | `sampler`, [`tracker`], `catalog` | observations: samples, updates, detections, services |
//! | `history`, [`timeline`] | observations: lost writes, stale reads, and the state of each node |
//! | [`hints`] | settings that have no effect |
//! | [`sweep`] | a scenario with many combinations of values |
//! | [`outcome`] | the results as numbers |

pub mod action;
pub mod built_in;
mod catalog;
mod clients;
pub mod document;
mod execute;
pub mod expect;
mod fleet;
pub mod hints;
mod history;
pub mod keys;
mod keyspaces;
mod liar;
mod lookups;
pub mod network;
pub mod nodes;
pub mod outcome;
pub mod play;
pub mod remedy;
mod sampler;
pub mod selection;
mod signatures;
pub mod sweep;
pub mod timeline;
pub mod tracker;
pub mod value;

use std::collections::BTreeMap;
use std::time::Duration;

use tidings_proto::base::policy::Policy;
use tidings_sim::network::Conditions;
use tidings_sim::region::Regions;

use action::{Action, ActionContext};
use document::{Document, ScenarioError, Section, Value};
use expect::Expectation;
use network::RegionMap;
use nodes::{Loader, NodeSpecs};

pub use play::run;

/// Tells the results of a scenario from those of a model.
pub const WHAT_RUNS: &str = "The protocol's code, on a virtual network.";

/// A valid scenario.
#[derive(Clone, Debug)]
pub struct Scenario {
    pub file: String,
    /// What the scenario is for, with a line for each paragraph.
    pub purpose: String,
    pub seed: u64,
    pub node_specs: NodeSpecs,
    /// Whether all nodes require signatures.
    pub signs: bool,
    pub keyspaces: BTreeMap<String, Policy>,
    pub start: Start,
    /// The nodes that others use to join, at the start and after a restart.
    pub join_through: Vec<usize>,
    pub duration: Duration,
    /// The interval between two rows.
    pub sample: Duration,
    /// Whether every event of every node is a line of the output.
    pub record_events: bool,
    /// Whether the rules in `crates/sim/src/check` are checked.
    pub checks: bool,
    pub conditions: Conditions,
    pub map: Option<RegionMap>,
    /// Whether a datagram to a host without a process returns as unreachable.
    pub unreachable: bool,
    pub disk_latency: Duration,
    pub actions: Vec<Action>,
    pub expectations: Vec<Expectation>,
}

/// How the cluster starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Start {
    /// All nodes know each other.
    Converged,
    /// Nodes join one after another, or all at once if `every` is zero.
    Join { every: Duration },
}

pub const TOP_KEYS: [&str; keys::TOP.len()] = keys::names(&keys::TOP);
const NETWORK_KEYS: [&str; keys::NETWORK.len()] = keys::names(&keys::NETWORK);
const REGION_KEYS: [&str; keys::REGION.len()] = keys::names(&keys::REGION);
const SWEEP_KEYS: [&str; keys::SWEEP.len()] = keys::names(&keys::SWEEP);

const DAY: Duration = Duration::from_secs(86_400);

/// Reads a scenario. `file` is its name in errors, and `load` reads an agent's file.
pub fn read(file: &str, text: &str, load: &Loader<'_>) -> Result<Scenario, ScenarioError> {
    Scenario::of(&Document::parse(file, text)?, load)
}

impl Scenario {
    pub fn of(document: &Document, load: &Loader<'_>) -> Result<Scenario, ScenarioError> {
        let top = document.section(&TOP_KEYS)?;
        let seed = top.optional("seed", "a whole number, 0 or more", value::whole(0, u64::MAX))?;
        let duration =
            top.required("duration", "a duration of 1ms to 24h such as \"60s\"", |v| {
                value::duration(v).filter(|d| (Duration::from_millis(1)..=DAY).contains(d))
            })?;
        let network = top.table("network", "network.", &NETWORK_KEYS)?;
        let mut conditions = Conditions::lan();
        let (mut map, mut unreachable, mut disk) = (None, true, Duration::from_millis(2));
        if let Some(network) = &network {
            conditions = network::conditions(network, conditions)?;
            map = network::map(network)?;
            let flag = network.optional("unreachable", "true or false", value::flag)?;
            unreachable = flag.unwrap_or(true);
            let latency = network.optional("disk_latency", value::DURATION, value::duration)?;
            disk = latency.unwrap_or(disk);
        }
        let node_specs = nodes::node_specs(&top, map.as_ref(), load)?;
        let actions = actions(&top, &node_specs, duration, conditions)?;
        let signs = signatures::read(&top, &node_specs)?;
        action::check_needs(&top, &actions, signs)?;
        let scenario = Scenario {
            file: document.file.clone(),
            purpose: document.purpose.clone(),
            seed: seed.unwrap_or(1),
            signs,
            keyspaces: keyspaces::read(&top)?,
            start: start(&top, &node_specs, duration)?,
            join_through: join_through(&top, &node_specs)?,
            duration,
            sample: sample(&top, duration)?,
            record_events: record(&top)?,
            checks: top.optional("checks", "true or false", value::flag)?.unwrap_or(true),
            conditions,
            map,
            unreachable,
            disk_latency: disk,
            actions,
            expectations: expect::read(&top)?,
            node_specs,
        };
        scenario.check_calm(&top)?;
        Ok(scenario)
    }

    /// The time when the last action is over.
    pub fn actions_end_at(&self) -> Duration {
        self.actions.iter().map(Action::over).max().unwrap_or_default()
    }

    fn has_services(&self) -> bool {
        action::first_offer(&self.actions).is_some()
    }

    pub(crate) fn regions(&self) -> Option<Regions> {
        let map = self.map.as_ref()?;
        let of = self.node_specs.roster.region_of.iter().map(|&region| region as u16).collect();
        Some(Regions::new(map.names.len(), of, |from, to| map.delay_between(from, to)))
    }

    /// Checks that there is enough time after the last action for the expected results.
    fn check_calm(&self, top: &Section<'_>) -> Result<(), ScenarioError> {
        let within = self.expectations.iter().find_map(|e| match (e.key, e.bound) {
            ("equal_within", expect::Threshold::Within(within)) => Some((e.line, within)),
            _ => None,
        });
        let Some((line, within)) = within else { return Ok(()) };
        let left = self.duration.saturating_sub(self.actions_end_at());
        if within <= left {
            return Ok(());
        }
        let show = tidings_settings::duration::show;
        let (within, left, actions_end) = (show(within), show(left), show(self.actions_end_at()));
        let what = format!(
            "expect.equal_within = \"{within}\": expected at most the {left} after the last action \
             at {actions_end}"
        );
        Err(top.document.refuse(line, what))
    }
}

fn actions(
    top: &Section<'_>,
    node_specs: &NodeSpecs,
    duration: Duration,
    conditions: Conditions,
) -> Result<Vec<Action>, ScenarioError> {
    let context = ActionContext { roster: &node_specs.roster, duration, conditions };
    let mut actions = match top.item("at").map(|item| (item, &item.value)) {
        None => Vec::new(),
        Some((_, Value::List(items))) => {
            let actions: Result<Vec<Action>, ScenarioError> =
                items.iter().map(|item| action::read(top, item, &context)).collect();
            actions?
        }
        Some((item, _)) => return Err(top.refuse_value("at", item, "[[at]] tables")),
    };
    actions.sort_by_key(|a| a.at);
    action::check_deaths(top, &actions, node_specs.members.len())?;
    Ok(actions)
}

fn start(
    top: &Section<'_>,
    node_specs: &NodeSpecs,
    duration: Duration,
) -> Result<Start, ScenarioError> {
    const START: &str = "\"converged\" or \"join\"";
    let join = |v: &Value| match value::text(v)?.as_str() {
        "converged" => Some(false),
        "join" => Some(true),
        _ => None,
    };
    let joins = top.optional("start", START, join)?.unwrap_or(false);
    let every = top.optional("join_every", value::DURATION, value::duration)?;
    let line = |key: &str| top.item(key).map_or(top.line, |item| item.line);
    if !joins {
        return match every {
            None => Ok(Start::Converged),
            Some(_) => {
                let what = "join_every without start = \"join\": expected both".to_owned();
                Err(top.document.refuse(line("join_every"), what))
            }
        };
    }
    let every = every.unwrap_or(Duration::from_millis(20));
    let last = every * node_specs.members.len() as u32;
    if last > duration {
        let what = format!(
            "join_every: the last node starts at {}: expected at most the duration of {}",
            tidings_settings::duration::show(last),
            tidings_settings::duration::show(duration)
        );
        return Err(top.document.refuse(line("join_every"), what));
    }
    Ok(Start::Join { every })
}

/// The first two nodes, if the scenario names none.
fn join_through(top: &Section<'_>, node_specs: &NodeSpecs) -> Result<Vec<usize>, ScenarioError> {
    const EXPECTED: &str = "names of nodes that are there from the start";
    let Some(item) = top.item("join_through") else {
        let there = (0..node_specs.members.len()).filter(|&n| !node_specs.members[n].later);
        return Ok(there.take(2).collect());
    };
    let selection = selection::Selection::of_item(item, &node_specs.roster).map_err(|why| {
        top.document.refuse(item.line, format!("join_through = {}: {why}", item.value))
    })?;
    let mut rng = tidings_proto::base::rng::Rng::from_u64(0);
    let nodes = selection.draw(&mut rng, |n| !node_specs.members[n].later);
    if nodes.is_empty() {
        return Err(top.refuse_value("join_through", item, EXPECTED));
    }
    Ok(nodes)
}

fn sample(top: &Section<'_>, duration: Duration) -> Result<Duration, ScenarioError> {
    let least = Duration::from_millis(10).max(duration / 100_000);
    let expected = format!("a duration of at least {}", tidings_settings::duration::show(least));
    let sample =
        top.optional("sample", &expected, |v| value::duration(v).filter(|d| *d >= least))?;
    Ok(sample.unwrap_or(Duration::from_secs(1).max(least)))
}

fn record(top: &Section<'_>) -> Result<bool, ScenarioError> {
    let read = |v: &Value| match value::text(v)?.as_str() {
        "summary" => Some(false),
        "events" => Some(true),
        _ => None,
    };
    Ok(top.optional("record", "\"summary\" or \"events\"", read)?.unwrap_or(false))
}
