//! Runs many scenarios and summarizes the results.

use std::collections::BTreeMap;
use std::ops::Range;

use super::{NO_RULE, Passed, Scenario, ScenarioExcuse, Violation, Workload, run_scenario};
use crate::check::same_trace;
use crate::trace::Text;
use crate::work::Work;

/// One seed out of this many runs twice, to check rule 9.
const REPLAY_EVERY: u64 = 50;

const CLOSEST_MAX: usize = 20;

/// The results of many scenarios.
#[derive(Debug, Default)]
pub struct BatchResults {
    pub run: u64,
    pub violations: Vec<Violation>,
    /// The number of inputs that all nodes handled.
    pub inputs: u64,
    /// Client operations that succeeded, and those that were refused as stale.
    pub served: u64,
    pub stale: u64,
    /// How many runs have passed with each excuse.
    pub excuses: BTreeMap<ScenarioExcuse, u64>,
    /// The share of its time limit that each run needed to converge.
    pub shares: Vec<f64>,
    /// The time in seconds that each run needed to converge.
    pub seconds: Vec<f64>,
    /// The runs that came closest to the limit, as (share, seed), closest first.
    pub closest: Vec<(f64, u64)>,
}

impl BatchResults {
    /// The number of failures per rule.
    pub fn by_rule(&self) -> BTreeMap<&str, usize> {
        let mut rules = BTreeMap::new();
        for violation in &self.violations {
            *rules.entry(violation.rule_name()).or_default() += 1;
        }
        rules
    }
}

/// Runs all seeds until the work is stopped. Calls `found` for each failure at once.
pub fn run_seeds(
    work: &Work<'_>,
    workload: Workload,
    seeds: Range<u64>,
    text: Text,
    found: &(dyn Fn(&Violation) + Sync),
) -> BatchResults {
    let seeds: Vec<u64> = seeds.collect();
    let outcomes = work.map("scenarios", &seeds, |&seed| {
        let result = run_seed(workload, seed, text);
        if let Err(violation) = &result {
            found(violation);
        }
        result
    });
    let mut results = BatchResults::default();
    for (&seed, result) in seeds.iter().zip(outcomes) {
        let Some(result) = result else { continue };
        results.run += 1;
        match result {
            Ok(passed) => {
                results.closest.extend(passed.healed.map(|h| (h.share(), seed)));
                results.inputs += passed.inputs;
                results.served += passed.served;
                results.stale += passed.stale;
                results.shares.extend(passed.healed.map(|h| h.share()));
                results.seconds.extend(passed.healed.map(|h| h.took.as_secs_f64()));
                for excuse in passed.excuses {
                    *results.excuses.entry(excuse).or_default() += 1;
                }
            }
            Err(violation) => results.violations.push(*violation),
        }
    }
    results.closest.sort_by(|a, b| b.0.total_cmp(&a.0));
    results.closest.truncate(CLOSEST_MAX);
    results
}

fn run_seed(workload: Workload, seed: u64, text: Text) -> Result<Passed, Box<Violation>> {
    let scenario = Scenario::from_seed(workload, seed);
    let passed = run_scenario(&scenario, text, NO_RULE)?;
    if seed.is_multiple_of(REPLAY_EVERY) {
        let again = run_scenario(&scenario, text, NO_RULE)?;
        if let Err(rule) = same_trace(passed.trace, again.trace) {
            return Err(Box::new(Violation { scenario, rule, lines: Vec::new() }));
        }
    }
    Ok(passed)
}
