//! Finds the settings of a scenario that have no effect on its run.
//!
//! Some settings apply only in a mode that the scenario does not use, which the hint then names.
//! For any other setting, a short run is repeated without it, and the traces are compared.

use tidings_proto::Config;
use tidings_proto::base::policy::{Mode, Policy};
use tidings_proto::config::{Broadcast, Damping, Detector, PeerChoice, SplitPolicy};
use tidings_sim::work::Work;

use super::action::ActionKind;
use super::document::{Document, Entry, Item, Value};
use super::nodes::Loader;
use super::outcome::Summary;
use super::{Scenario, play};

/// The most inputs of all repeated runs together, which take a few seconds.
const REPEATED_INPUTS_MAX: u64 = 200_000;

/// Settings that apply only under a condition.
struct Prerequisite {
    settings: &'static [&'static str],
    is_met: fn(&Scenario) -> bool,
    advice: &'static str,
}

const PREREQUISITES: [Prerequisite; 9] = [
    Prerequisite {
        settings: &["fanout", "transmit_factor", "damping", "damping_threshold", "spread_target"],
        is_met: gossips_keys,
        advice: ONLY_GOSSIP,
    },
    Prerequisite {
        settings: &["peer_choice", "pull_interval"],
        is_met: gossips_keys,
        advice: ONLY_GOSSIP,
    },
    Prerequisite {
        settings: &["damping_threshold"],
        is_met: |scenario| any_node(scenario, |config| config.damping != Damping::Sends),
        advice: "has no effect with damping = \"sends\"",
    },
    Prerequisite {
        settings: &["zone_crossing"],
        is_met: |scenario| any_node(scenario, |config| config.peer_choice == PeerChoice::Zoned),
        advice: "has no effect without peer_choice = \"zoned\"",
    },
    Prerequisite {
        settings: &["heartbeat_fanout", "heartbeat_rounds"],
        is_met: |scenario| any_node(scenario, |config| config.detector != Detector::Swim),
        advice: "has no effect with detector = \"swim\"",
    },
    Prerequisite {
        settings: &["phi_threshold", "phi_window", "phi_min_deviation", "phi_pause"],
        is_met: |scenario| any_node(scenario, |config| matches!(config.detector, Detector::Phi(_))),
        advice: "has no effect without detector = \"phi\"",
    },
    Prerequisite {
        settings: &["pull_interval"],
        is_met: |scenario| any_keyspace(scenario, pulls),
        advice: "has no effect without a keyspace whose mode is \"pull\" or \"push-pull\"",
    },
    Prerequisite {
        settings: &["hot_threshold", "hot_window", "hot_bias", "hot_shed"],
        is_met: |scenario| any_keyspace(scenario, |policy| policy.hot),
        advice: "has no effect without a keyspace with hot = true",
    },
    Prerequisite {
        settings: &["split_quorum"],
        is_met: |scenario| {
            any_node(scenario, |config| config.split_policy == SplitPolicy::StaticQuorum)
        },
        advice: "has no effect without split_policy = \"static-quorum\"",
    },
];

const ONLY_GOSSIP: &str = "governs only gossip, but keys, services and events take the broadcast \
                           tree; to apply it to them, add broadcast = \"gossip\" to the settings";

/// A hint for each setting in `document` that has had no effect on the run with this summary.
pub fn unused_settings(
    document: &Document,
    scenario: &Scenario,
    summary: &Summary,
    load: &Loader<'_>,
    work: &Work<'_>,
) -> Vec<String> {
    let settings = settings_in(&document.root);
    let repeated_inputs = summary.inputs.saturating_mul(settings.len() as u64);
    let may_repeat = repeated_inputs <= REPEATED_INPUTS_MAX && !summary.stopped;

    let mut hints = Vec::new();
    for setting in settings {
        let advice = match missing_prerequisite(&setting.key, scenario) {
            Some(advice) => advice,
            None if may_repeat => match without(setting, document, scenario, load) {
                Some(other) if has_same_trace(&other, summary, work) => {
                    "has had no effect: the run is the same without it"
                }
                _ => continue,
            },
            None => continue,
        };
        hints.push(format!("line {}: {} {advice}", setting.line, setting.key));
    }
    hints.extend(unused_keyspaces(document, scenario));
    hints
}

/// The name of such a keyspace is probably misspelt.
fn unused_keyspaces(document: &Document, scenario: &Scenario) -> Vec<String> {
    let Value::Table(top) = &document.root.value else { return Vec::new() };
    let declared = top.iter().find(|entry| entry.key == "keyspaces");
    let Some(Value::Table(declared)) = declared.map(|entry| &entry.item.value) else {
        return Vec::new();
    };

    let is_written = |name: &str| {
        let mut actions = scenario.actions.iter();
        actions.any(
            |action| matches!(&action.what, ActionKind::Write { keyspace, .. } if keyspace == name),
        )
    };
    let unused = declared.iter().filter(|entry| !is_written(&entry.key));
    unused
        .map(|Entry { line, key, .. }| {
            format!("line {line}: no action writes to the keyspace {key:?}")
        })
        .collect()
}

fn missing_prerequisite(setting: &str, scenario: &Scenario) -> Option<&'static str> {
    let mut prerequisites = PREREQUISITES.iter();
    let missing = prerequisites.find(|prerequisite| {
        prerequisite.settings.contains(&setting) && !(prerequisite.is_met)(scenario)
    })?;
    Some(missing.advice)
}

/// The scenario without a setting. It is `None` if the setting only restates a default, or if the
/// other settings are invalid without it.
fn without(
    setting: &Entry,
    document: &Document,
    scenario: &Scenario,
    load: &Loader<'_>,
) -> Option<Scenario> {
    let mut document = document.clone();
    remove(&mut document.root, setting);

    let other = Scenario::of(&document, load).ok()?;
    (other.node_specs.members != scenario.node_specs.members).then_some(other)
}

fn has_same_trace(scenario: &Scenario, summary: &Summary, work: &Work<'_>) -> bool {
    let repeated = play::run(scenario, summary.seed, work, &mut |_| {}).summary;
    !repeated.stopped && repeated.trace_hash == summary.trace_hash
}

/// The entries of `settings` at the top level, and in each group of nodes.
fn settings_in(item: &Item) -> Vec<&Entry> {
    match &item.value {
        Value::List(groups) => groups.iter().flat_map(settings_in).collect(),
        Value::Table(entries) => entries
            .iter()
            .flat_map(|entry| match (entry.key.as_str(), &entry.item.value) {
                ("settings", Value::Table(settings)) => settings.iter().collect(),
                ("nodes", _) => settings_in(&entry.item),
                _ => Vec::new(),
            })
            .collect(),
        _ => Vec::new(),
    }
}

fn remove(item: &mut Item, setting: &Entry) {
    match &mut item.value {
        Value::List(items) => items.iter_mut().for_each(|item| remove(item, setting)),
        Value::Table(entries) => {
            entries.retain(|entry| entry != setting);
            entries.iter_mut().for_each(|entry| remove(&mut entry.item, setting));
        }
        _ => {}
    }
}

fn gossips_keys(scenario: &Scenario) -> bool {
    any_node(scenario, |config| config.broadcast == Broadcast::Gossip)
}

fn any_node(scenario: &Scenario, holds: fn(&Config) -> bool) -> bool {
    scenario.node_specs.members.iter().any(|member| holds(&member.config))
}

fn any_keyspace(scenario: &Scenario, holds: fn(&Policy) -> bool) -> bool {
    scenario.keyspaces.values().any(holds)
}

fn pulls(policy: &Policy) -> bool {
    policy.mode != Mode::Push
}
