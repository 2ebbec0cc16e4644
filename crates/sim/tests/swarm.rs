//! Runs random scenarios.
//!
//! A failure prints a command that replays it: `SEED=n WORKLOAD=w cargo test -p tidings-sim
//! --test sim -- --exact swarm::replay --nocapture` shows the run with its options and events.
//! `TEXT=1` adds every input and output. `SHRINK=300` shows the smallest failing scenario found in 300
//! attempts instead. `SEEDS=n` sets the number of random scenarios, and `FROM=n` the first seed.

use tidings_sim::setup::soak;
use tidings_sim::swarm::{BatchResults, NO_RULE, Options, Workload, run, run_seeds, shrink};
use tidings_sim::trace::Text;
use tidings_sim::work::Work;

fn asked(name: &str) -> Option<u64> {
    std::env::var(name).ok().and_then(|s| s.parse().ok())
}

fn run_and_check(workload: Workload, seeds: std::ops::Range<u64>) -> BatchResults {
    let work = Work::quiet(0);
    let results =
        run_seeds(&work, workload, seeds, Text::Off, &|violation| eprintln!("{violation}"));
    let rules = results.by_rule();
    assert!(rules.is_empty(), "broken in {} scenarios: {rules:?}, see above", results.run);
    results
}

#[test]
fn random_scenarios_break_no_rule_and_become_equal_within_the_bound() {
    let from = asked("FROM").unwrap_or(0);
    let seeds = asked("SEEDS").unwrap_or(if soak() { 20_000 } else { 500 });
    let results = run_and_check(Workload::Network, from..from + seeds);
    let (served, stale) = (results.served, results.stale);
    println!("{served} acts of clients with sessions served, {stale} refused as stale");
    assert!(served > seeds && stale > seeds / 10, "{served} served, {stale} stale");
}

/// In this scenario, a node that is cut off drops a sender of events whose writes it has yet to get.
#[test]
fn a_dropped_sender_returns_with_its_writes() {
    assert!(run(Workload::Network, 3036, Text::Off).is_ok());
}

/// In this scenario, a verdict crosses a cut as it heals, and the member's answer is delayed.
#[test]
fn a_verdict_of_silence_does_not_hurry_a_node_that_has_just_heard_the_member() {
    assert!(run(Workload::Network, 11_799, Text::Off).is_ok());
}

#[test]
fn processes_start_and_stop_without_harm() {
    let from = asked("FROM").unwrap_or(0);
    run_and_check(
        Workload::Restarts,
        from..from + asked("SEEDS").unwrap_or(if soak() { 20_000 } else { 400 }),
    );
}

#[test]
fn nodes_throttle_each_other_without_harm() {
    run_and_check(Workload::Overload, 0..if soak() { 3000 } else { 10 });
}

#[test]
fn replay() {
    let Some(seed) = asked("SEED") else { return };
    let named = std::env::var("WORKLOAD").map(|name| name.parse().expect("WORKLOAD"));
    let workload: Workload = named.unwrap_or_default();
    let text = if std::env::var_os("TEXT").is_some() { Text::All } else { Text::Events };
    println!("{:#?}", Options::draw(workload, seed));
    match run(workload, seed, text) {
        Ok(passed) => println!("seed {seed} breaks no rule: {passed:?}"),
        Err(violation) => {
            if let Some(tries) = asked("SHRINK") {
                let smaller = shrink(&violation, tries as usize, NO_RULE, &|| false);
                println!("{}# {}", smaller.scenario.to_text(), smaller.rule);
            } else {
                println!("{}", violation.lines.join("\n"));
            }
            panic!("{violation}");
        }
    }
}

/// Rule 9 for scenarios with all kinds of faults and any number of threads.
#[test]
fn a_scenario_has_one_trace_on_any_number_of_threads() {
    let seeds: Vec<u64> = (0..12).collect();
    let traces = |jobs| {
        let work = Work { jobs, ..Work::quiet(0) };
        work.map("traces", &seeds, |&seed| {
            run(Workload::Network, seed, Text::Off).map(|p| p.trace).ok()
        })
    };
    assert_eq!(traces(1), traces(5));
}
