//! Runs the comparison with foca, or with `--spin` one operation whose instructions are counted.

mod heap;
mod join;
mod measure;
mod ours;
mod peer;
mod rows;

use std::process::ExitCode;

use measure::What;
use tidings_bench_report::{Comparison, Statistic};

const COMPARISON: Comparison = Comparison {
    command: "bench/core/run",
    parts: &rows::PARTS,
    measure: rows::measure,
    statistic: Statistic::Median,
    head: include_str!("head.txt"),
};

fn main() -> ExitCode {
    let mut args = std::env::args().skip(1);
    if args.next().as_deref() != Some("--spin") {
        return COMPARISON.run();
    }
    let what = args.next().and_then(|a| What::ALL.into_iter().find(|w| w.name() == a));
    let mut number = || args.next().and_then(|a| a.parse().ok());
    let (Some(what), Some(members), Some(runs)) = (what, number(), number()) else {
        return COMPARISON.misuse("--spin: expected known, fresh, fill or ping, members, runs");
    };
    println!("{}", rows::spin(what, members, runs));
    ExitCode::SUCCESS
}
