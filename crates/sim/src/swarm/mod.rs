//! Random scenarios. The seed selects the options of a scenario; each one leaves out some faults
//! and exaggerates others. In the first phase anything may fail but no rule may be violated. Then
//! the faults end, and all nodes must converge within a time limit.
//!
//! | file | what it does |
//! |---|---|
//! | `options` | the options of a scenario, and its file format |
//! | `settings` | draws node settings |
//! | `workload`, `network`, `restarts` | the workloads, and how their scenarios are drawn |
//! | `action`, `execute` | the actions, and how they are executed |
//! | `episodes` | faults that take many steps in a certain order |
//! | `features` | commands that are rare in practice |
//! | `clients` | clients with sessions, and their guarantees |
//! | `processes`, `final_checks` | starts, stops, copies and name conflicts; the final checks |
//! | `run` | runs the phases of a scenario |
//! | `excuses` | why a scenario may pass without meeting a rule |
//! | `shrink` | makes a failing scenario smaller |
//! | `batch` | runs many seeds and summarizes the results |
//! | `panics` | turns panics into failures |

mod action;
mod batch;
mod clients;
mod episodes;
mod excuses;
mod execute;
mod features;
mod final_checks;
mod network;
mod options;
mod panics;
mod processes;
mod restarts;
mod run;
mod settings;
mod shrink;
mod unround;
mod workload;

use std::fmt;

use crate::trace::Text;
use crate::world::World;

pub use action::{Action, FIRST_ADDED_NODE, FIRST_FOREIGN_NODE};
pub use batch::{BatchResults, run_seeds};
pub use excuses::ScenarioExcuse;
pub use options::{Delay, Disks, HostOptions, NetworkOptions, Options, Profile, Scenario, Step};
pub use run::Passed;
pub use shrink::{Shrunk, shrink};
pub use workload::Workload;

/// An additional rule that is checked after every step. Used by tests.
pub type Rule<'a> = &'a (dyn Fn(&World) -> Result<(), String> + Sync);

/// A rule that always holds.
pub const NO_RULE: Rule<'static> = &|_| Ok(());

/// A violated rule, and how to reproduce it.
#[derive(Clone, Debug)]
pub struct Violation {
    /// The options, with the steps up to the failure.
    pub scenario: Scenario,
    pub rule: String,
    /// The trace, if text was requested, and the final state of every node.
    pub lines: Vec<String>,
}

impl Violation {
    /// The name of the rule: `rule 6` for `rule 6: not equal within ...`, even if a time and a host
    /// come first.
    pub fn rule_name(&self) -> &str {
        let rule = &self.rule[self.rule.find("rule ").unwrap_or(0)..];
        rule.split(':').next().unwrap_or(rule)
    }
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (seed, workload) = (self.scenario.options.seed, self.scenario.options.workload);
        write!(
            f,
            "tidings sim fuzz --seeds {seed}..{} --workload {workload} --text # {}\n  or: \
             SEED={seed} WORKLOAD={workload} cargo test -p tidings-sim --test sim -- --exact \
             swarm::replay --nocapture",
            seed + 1,
            self.rule
        )
    }
}

/// Runs the scenario of a seed. A failure contains the command that replays it.
pub fn run(workload: Workload, seed: u64, text: Text) -> Result<Passed, Box<Violation>> {
    run_scenario(&Scenario::from_seed(workload, seed), text, NO_RULE)
}

/// Runs a scenario with an additional rule.
pub fn run_scenario(
    scenario: &Scenario,
    text: Text,
    rule: Rule<'_>,
) -> Result<Passed, Box<Violation>> {
    panics::capture(|| run::run_scenario(scenario, text, rule))
}
