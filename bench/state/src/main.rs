//! Runs the comparison with chitchat and merkle-search-tree.

mod cluster_state;
mod joins;
mod measure;
mod ours;
mod own_keys;
mod rewrites;
mod rows;
mod running;
mod scuttlebutt;
mod search_tree;

use std::process::ExitCode;

use tidings_bench_report::{Comparison, Statistic};

const COMPARISON: Comparison = Comparison {
    command: "bench/state/run",
    parts: &rows::PARTS,
    measure: rows::measure,
    statistic: Statistic::Least,
    head: include_str!("head.txt"),
};

fn main() -> ExitCode {
    COMPARISON.run()
}
