//! Runs random scenarios.
//!
//! A failure prints a command that replays it: `SEED=n WORKLOAD=w cargo test -p tidings-sim
//! --test sim -- --exact swarm::replay --nocapture` shows the run with its options and events.
//! `TEXT=1` adds every input and output. `SHRINK=300` shows the smallest failing scenario found in 300
//! attempts instead. `SEEDS=17..200` chooses the random scenarios.

use tidings_sim::swarm::{
    BatchResults, NO_RULE, Options, ScenarioExcuse, Workload, run, run_seeds, shrink,
};
use tidings_sim::trace::Text;
use tidings_sim::work::Work;
use tidings_sweep::{assert_excused_as_usual, is_quick, seeds, sized};

fn asked(name: &str) -> Option<u64> {
    std::env::var(name).ok().and_then(|s| s.parse().ok())
}

fn run_and_check(workload: Workload, count: u64) -> BatchResults {
    let work = Work::quiet(0);
    let results =
        run_seeds(&work, workload, seeds(count), Text::Off, &|violation| eprintln!("{violation}"));
    let rules = results.by_rule();
    assert!(rules.is_empty(), "broken in {} scenarios: {rules:?}, see above", results.run);

    for (&excuse, &runs) in &results.excuses {
        let share = runs as f64 / results.run as f64;
        assert_excused_as_usual(excuse, share, usual_share(workload, excuse), results.run);
    }
    results
}

/// The measured shares of scenarios, with room for their error.
fn usual_share(workload: Workload, excuse: ScenarioExcuse) -> f64 {
    match (workload, excuse) {
        (Workload::Network, ScenarioExcuse::Liar) => 0.055,
        (Workload::Network, ScenarioExcuse::NoBound) => 0.09,
        (Workload::Network, ScenarioExcuse::FalseAlarms) => 0.001,
        (_, ScenarioExcuse::StoppedClock) => 0.001,
        (_, ScenarioExcuse::Strangers) => 0.004,
        (Workload::Restarts | Workload::Overload, ScenarioExcuse::Full) => 0.015,
        (Workload::Restarts | Workload::Overload, ScenarioExcuse::LastCopyLost) => 0.135,
        (Workload::Restarts | Workload::Overload, ScenarioExcuse::UnseenValue) => 0.016,
        _ => 0.0,
    }
}

#[test]
fn random_scenarios_break_no_rule_and_become_equal_within_the_bound() {
    let results = run_and_check(Workload::Network, sized(30, 500, 20_000));
    let seeds = results.run;
    let (served, stale) = (results.served, results.stale);
    println!("{served} acts of clients with sessions served, {stale} refused as stale");
    if !is_quick() {
        assert!(served > seeds && stale > seeds / 10, "{served} served, {stale} stale");
    }
}

#[test]
fn processes_start_and_stop_without_harm() {
    run_and_check(Workload::Restarts, sized(25, 400, 20_000));
}

#[test]
fn nodes_throttle_each_other_without_harm() {
    run_and_check(Workload::Overload, sized(2, 10, 3000));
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
