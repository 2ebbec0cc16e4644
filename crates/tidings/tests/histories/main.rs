//! Seeded histories of strong requests under faults, checked for linearizability. Those in `system`
//! add the store, signatures, and faults that destroy data.
//!
//! `SOAK=1` runs 10,000 seeds, and `SEEDS=17..18` runs that range. With `FAULTS=1`, a history prints
//! each fault and the state of the voters.

mod client;
mod cluster;
mod examples;
mod faults;
mod history;
mod model;
mod restores;
mod system;

use std::collections::BTreeMap;
use std::ops::Range;
use std::panic::{AssertUnwindSafe, catch_unwind};

use cluster::Planted;
use faults::Fault;
use history::{Failure, History, Tally, take_panic};
use model::Violation;
use tidings_sweep::{chosen_seeds, is_quick, sized, soak};

/// Each of these must happen, or the histories prove less than they claim.
const EXPECTED: [&str; 21] = [
    "reads",
    "writes",
    "compare-and-sets",
    "transactions",
    "acquisitions",
    "refusals",
    "no quorum",
    "unknown outcomes",
    "elections",
    "snapshots installed",
    "voter changes",
    "voters replaced",
    "wipes",
    "crashes",
    "crashes of all voters",
    "stops",
    "partitions",
    "pauses",
    "lossy periods",
    "stalled disks",
    "full disks",
];

/// A quick run has a fifth of the `thorough` number.
fn seeds(thorough: u64) -> Range<u64> {
    tidings_sweep::seeds(sized(thorough.div_ceil(5), thorough, 10_000))
}

/// Fails unless all seeds pass. `filter` selects the calling test.
fn sweep(seeds: Range<u64>, filter: &str, run: impl Fn(u64) -> Result<History, Failure>) -> Tally {
    let (mut total, mut failed) = (Tally::new(), BTreeMap::new());
    for seed in seeds.clone() {
        // One seed must not end a long sweep.
        let outcome = catch_unwind(AssertUnwindSafe(|| run(seed)));
        match outcome.unwrap_or_else(|_| Err(Failure::Panic(take_panic().unwrap_or_default()))) {
            Ok(history) => {
                history.tally.iter().for_each(|(what, n)| *total.entry(what).or_default() += n);
            }
            Err(failure) => {
                eprintln!("seed {seed}: {failure}");
                let replay = "cargo test -p tidings --test histories";
                let range = format!("{seed}..{}", seed + 1);
                failed.insert(seed, format!("FAULTS=1 SEEDS={range} {replay} {filter}"));
            }
        }
        if seed % 250 == 249 {
            eprintln!("up to seed {seed}: {} have failed", failed.len());
        }
    }
    eprintln!("seeds {seeds:?}: {total:#?}");
    assert!(failed.is_empty(), "these commands replay the failures: {failed:#?}");
    total
}

/// `rare` is expected only of the full count, and nothing of a few or of chosen seeds.
fn assert_happened(total: &Tally, expected: &[&str], rare: &[&str]) {
    if chosen_seeds().is_none() && !is_quick() {
        let rare = rare.iter().filter(|_| soak());
        let expected = expected.iter().chain(rare);
        let missing: Vec<_> = expected.filter(|what| !total.contains_key(**what)).collect();
        assert!(missing.is_empty(), "no history has any {missing:?}");
    }
}

#[test]
fn histories_are_linearizable_and_tokens_only_rise() {
    let total = sweep(seeds(28), "linearizable", |seed| history::run(seed, Planted::Nothing));
    assert_happened(&total, &EXPECTED, &["expired sessions"]);
}

#[test]
fn one_seed_gives_one_history() {
    let events = |seed| history::run(seed, Planted::Nothing).ok().map(|history| history.events);
    let first = events(1);
    assert!(first.is_some() && first == events(1));
}

#[test]
fn a_planted_stale_read_is_found() {
    assert!(is_found(Planted::StaleReads, Fault::Partition));
}

#[test]
#[ignore = "costly"]
fn a_planted_missing_flush_is_found() {
    assert!(is_found(Planted::MissingFlush, Fault::CrashOfAllVoters));
}

/// Only the checker counts, not a panic or a cluster that stays down.
fn is_found(planted: Planted, revealing: Fault) -> bool {
    let seeds = (0..).filter(|&seed| faults::last_of(seed) == revealing);
    seeds.take(200).any(|seed| match history::run(seed, planted) {
        Err(Failure::Violation(Violation::NotLinearizable(_) | Violation::Token(_))) => {
            eprintln!("seed {seed} shows the planted fault {planted:?}");
            true
        }
        _ => false,
    })
}
