//! Runs every built-in scenario with its controls. A scenario must meet its expectations, and must
//! miss one of them without each mechanism that it credits.

use tidings_lab::scenario::document::{Document, Value};
use tidings_lab::scenario::outcome::Summary;
use tidings_lab::scenario::remedy::Remedy;
use tidings_lab::scenario::{Scenario, built_in};
use tidings_sweep::{seeds, sized};

use super::{no_files, play};
use Control::{CreditsNothing, WithoutMechanism, WithoutRemedy};

/// Lines such as `settings.fanout = 1`. A number in a key selects an element of a list.
type Changes = &'static [&'static str];

enum Control {
    /// Without its `[remedy]`, the scenario misses this expectation.
    WithoutRemedy(&'static str),
    /// Each of these changes removes a mechanism, and the scenario then misses that expectation.
    WithoutMechanism(&'static [(Changes, &'static str)]),
    /// No setting turns off what makes it pass, so its text only says what happens.
    CreditsNothing,
}

const BYTES: &str = "bytes_per_node_second";
const BYTES_PER_CHANGE: &str = "bytes_per_change_and_node";
const DETECTED: &str = "detected_by_all_within";

const NO_TREE: Changes = &["settings.broadcast = 'gossip'"];
const NO_SWIM: Changes = &["settings.detector = 'heartbeat'", "duration = '10s'"];
const NO_ZONES: Changes = &["nodes.0.tags = {}", "nodes.1.tags = {}", "nodes.2.tags = {}"];
const NO_FORGETTING: Changes = &["settings.member_retention = '72h'"];

const CONTROLS: &[(&str, Control)] = &[
    ("amplification", WithoutRemedy(BYTES)),
    ("clock-skew", WithoutRemedy("lost_writes")),
    ("compression", WithoutRemedy(BYTES)),
    ("cpu-shortage", CreditsNothing),
    ("flapping", CreditsNothing),
    (
        "fleet",
        WithoutMechanism(&[(NO_TREE, BYTES_PER_CHANGE), (NO_FORGETTING, "dead_services_within")]),
    ),
    ("gc-pauses", WithoutRemedy("paused_declared_failed")),
    ("hot-key", WithoutRemedy("stale_reads")),
    ("idle", WithoutMechanism(&[(NO_SWIM, BYTES)])),
    ("idle-10000", WithoutMechanism(&[(NO_SWIM, BYTES)])),
    ("liars", WithoutRemedy("false_deaths")),
    ("long-partition", WithoutRemedy("lost_writes")),
    ("lossy-wifi", CreditsNothing),
    ("message-size", WithoutRemedy("convergence_max")),
    ("mixed-versions", WithoutMechanism(&[(&["nodes.1.version = 2"], "members_at_end")])),
    ("one-way-cut", WithoutRemedy("partitioned_declared_failed")),
    ("peer-selection", WithoutRemedy("inbound_max_over_mean")),
    ("phi-accrual", WithoutMechanism(&[(&["settings.phi_threshold = 100"], DETECTED)])),
    ("power-cut", CreditsNothing),
    ("quickstart", WithoutMechanism(&[(&["settings.stream_probe = false"], DETECTED)])),
    ("rate-limits", WithoutRemedy(BYTES)),
    ("rolling-restart", CreditsNothing),
    ("seed-nodes", WithoutRemedy("members_at_end")),
    ("signed-10000", WithoutMechanism(&[(NO_TREE, BYTES_PER_CHANGE)])),
    ("split-and-heal", WithoutRemedy("unreached")),
    ("three-regions", WithoutMechanism(&[(NO_ZONES, "convergence_max")])),
    ("update-10000", WithoutMechanism(&[(NO_TREE, BYTES)])),
    ("withholding", CreditsNothing),
];

/// The large scenarios run with fewer nodes, and the same expectations.
const SMALLER: &[(&str, Changes)] = &[
    ("fleet", &["nodes.0.count = 12", "nodes.1.count = 3"]),
    ("idle-10000", &["nodes = 100"]),
    ("signed-10000", &["nodes.0.count = 60"]),
    ("update-10000", &["nodes = 100"]),
];

#[test]
fn each_scenario_passes_and_fails_without_the_mechanism_that_it_credits() {
    for scenario in built_in::all() {
        let name = scenario.name;
        let control = row(CONTROLS, name).unwrap_or_else(|| panic!("add {name} to CONTROLS"));

        let whole = Document::parse(name, scenario.text).unwrap();
        assert!(!Scenario::of(&whole, &no_files).unwrap().expectations.is_empty(), "{name}");

        let document = changed(&whole, row(SMALLER, name).copied().unwrap_or_default());
        for seed in seeds(sized(1, 6, 6)) {
            check(&document, control, seed + 1);
        }
    }
    assert_eq!(CONTROLS.len(), built_in::all().count(), "a control has no scenario");
}

fn check(document: &Document, control: &Control, seed: u64) {
    let name = &document.file;
    let remedy = Remedy::of(document).unwrap();
    assert_eq!(remedy.is_some(), matches!(control, WithoutRemedy(_)), "{name}");

    let with = run(remedy.as_ref().map_or(document, |remedy| &remedy.document), seed);
    assert!(with.passed(), "{name}, seed {seed}: {:?}", with.expectations);

    match control {
        WithoutRemedy(expectation) => assert_misses(document, expectation, seed),
        WithoutMechanism(controls) => {
            for (changes, expectation) in *controls {
                assert_misses(&changed(document, changes), expectation, seed);
            }
        }
        CreditsNothing => {}
    }
}

fn assert_misses(document: &Document, expectation: &str, seed: u64) {
    let name = &document.file;
    let without = run(document, seed);
    assert!(without.violations.is_empty(), "{name}, seed {seed}: {:?}", without.violations);

    let mut missed = without.expectations.iter().filter(|result| !result.pass);
    assert!(
        missed.any(|result| result.expected.starts_with(expectation)),
        "{name}, seed {seed}: the control does not miss {expectation}: {:?}",
        without.expectations
    );
}

fn run(document: &Document, seed: u64) -> Summary {
    let scenario = Scenario::of(document, &no_files).unwrap_or_else(|why| panic!("{why}"));
    play(&scenario, seed).summary
}

fn changed(document: &Document, changes: Changes) -> Document {
    let mut document = document.clone();
    for change in changes {
        let (path, value) = change.split_once(" = ").expect("a key and its value");
        let parsed = Document::parse("change", &format!("value = {value}")).unwrap();
        let Value::Table(mut entries) = parsed.root.value else { panic!("a file is a table") };
        document.set(path, entries.remove(0).item).unwrap();
    }
    document
}

fn row<'a, T>(table: &'a [(&str, T)], scenario: &str) -> Option<&'a T> {
    table.iter().find(|(name, _)| *name == scenario).map(|(_, value)| value)
}
