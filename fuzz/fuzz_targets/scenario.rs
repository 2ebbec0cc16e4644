//! Fuzzes the reader of scenario files: what it accepts is within the limits, and a refusal names a
//! line of the file.
#![no_main]

use std::cell::Cell;
use std::time::Duration;

use tidings_lab::scenario::Scenario;
use tidings_lab::scenario::document::{Document, ScenarioError};
use tidings_lab::scenario::nodes::NODES_MAX;
use tidings_lab::scenario::sweep::SweepPlan;
use tidings_proto::Config;

libfuzzer_sys::fuzz_target!(|text: &str| {
    if let Err(error) = read(text) {
        assert!((1..=text.split('\n').count()).contains(&error.line), "{error}");
    }
});

fn read(text: &str) -> Result<(), ScenarioError> {
    let document = Document::parse("fuzz.toml", text)?;
    scenario(&document)?;
    // A valid sweep can be too large to read within the time for one input.
    let points = Cell::new(0);
    let few = |document: &Document| match points.replace(points.get() + 1) {
        ..8 => scenario(document),
        _ => Err(document.refuse(1, "enough points".to_owned())),
    };
    SweepPlan::read(&document, text, &few).map(drop)
}

fn scenario(document: &Document) -> Result<Scenario, ScenarioError> {
    let scenario = Scenario::of(document, &|_| Ok(Config::lan()))?;
    let nodes = scenario.node_specs.members.len();
    assert!((1..=NODES_MAX).contains(&(nodes as u64)));
    assert!(!scenario.join_through.is_empty() && scenario.join_through.iter().all(|n| *n < nodes));
    assert!(scenario.duration <= Duration::from_secs(86_400));
    assert!(scenario.sample >= scenario.duration / 100_000);
    assert!(scenario.actions.is_sorted_by_key(|action| action.at));
    assert!(scenario.actions_end_at() <= scenario.duration);
    Ok(scenario)
}
