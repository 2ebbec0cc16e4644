//! Many random scenarios. `SOAK=1` runs 20,000, and `SEEDS=a..b` runs those; a single one is traced.

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};

use tidings_store::io::{Error, Trouble};
use tidings_sweep::{chosen_seeds, is_quick, sized, soak};

use crate::history::Call;
use crate::scenario::Scenario;

const OUTDATED: &str = "nodes that discard outdated records";
const CONFLICTS: &str = "keys that end with a conflict";

#[test]
fn random_scenarios_break_no_rule() {
    sweep(|seed| Scenario::new(seed, None), 23);
}

#[test]
fn random_scenarios_with_split_values_break_no_rule() {
    sweep(Scenario::splitting, 24);
}

/// `expected` is the number of paths that a thorough run takes.
fn sweep(new: fn(u64) -> Scenario, expected: usize) {
    let is_soak = soak();
    let seeds = tidings_sweep::seeds(sized(6, 60, 20_000));
    let (mut reached, mut failed) = (BTreeMap::<_, u64>::new(), Vec::new());
    for seed in seeds.clone() {
        let mut scenario = new(seed);
        scenario.world.is_traced = seeds.end - seeds.start == 1;
        let findings = catch_unwind(AssertUnwindSafe(|| scenario.run()));
        match findings.as_deref() {
            Ok([]) => {
                paths(&scenario).for_each(|(path, n)| *reached.entry(path).or_default() += n);
            }
            Ok([(rule, text), ..]) => println!("seed {seed} breaks {rule:?}: {text}"),
            Err(_) => println!("seed {seed} panics"),
        }
        failed.extend((!matches!(findings.as_deref(), Ok([]))).then_some(seed));
        if seed % 1000 == 999 {
            println!("up to seed {seed}, {} have failed", failed.len());
        }
    }
    reached.iter().for_each(|(path, count)| println!("{count:9} {path}"));
    if let Some(seed) = failed.first() {
        let replay = "cargo test -p tidings-store --test scenarios random:: -- --nocapture";
        panic!("{failed:?} fail. To replay one: SEEDS={seed}..{} {replay}", seed + 1);
    }
    if chosen_seeds().is_none() && !is_quick() {
        // Few seeds take these paths. Shorter runs have `restores` and `conflicts` for them.
        reached.retain(|path, _| is_soak || ![OUTDATED, CONFLICTS].contains(path));
        let taken = reached.values().filter(|&&count| count > 0).count();
        assert_eq!(taken, expected + 2 * usize::from(is_soak), "{reached:#?}");
    }
}

#[test]
fn a_seed_always_gives_the_same_history() {
    let run = || {
        let mut scenario = Scenario::new(7, None);
        scenario.run();
        let calls: Vec<_> = scenario.history.calls.values().map(Call::to_string).collect();
        (calls, scenario.world.bytes_sent)
    };
    assert_eq!(run(), run());
}

fn paths(
    Scenario { world, history, events, .. }: &Scenario,
) -> impl Iterator<Item = (&'static str, u64)> + use<> {
    let calls =
        |test: fn(&Call) -> bool| history.calls.values().filter(|it| test(it)).count() as u64;
    let troubles =
        |test: fn(&Trouble) -> bool| world.troubles.iter().filter(|it| test(it)).count() as u64;
    assert_eq!(world.count(|it| it.malformed_packets), 0);
    assert_eq!(troubles(|it| matches!(it, Trouble::Damaged { .. })), 0);
    let counts = [
        ("calls that succeed", calls(|it| it.done().is_some())),
        (
            "calls without a quorum",
            calls(|it| matches!(it.reply, Some((_, Err(Error::NoQuorum(_)))))),
        ),
        ("calls with an unknown outcome", world.count(|it| it.outcome_unknown)),
        ("calls with a stand-in", calls(|it| it.done().is_some_and(|it| it.1.copies.hints > 0))),
        ("ordered commands", world.count(|it| it.ordered)),
        ("ordered commands sent again", world.count(|it| it.ordered_resends)),
        ("ballots", world.count(|it| it.ballots)),
        ("values split", world.count(|it| it.splits)),
        ("second rounds", world.count(|it| it.second_rounds)),
        ("read repairs", world.count(|it| it.read_repairs)),
        ("reads in bundles", world.count(|it| it.confirmed_reads)),
        ("hints sent", world.count(|it| it.hints_sent)),
        ("records pulled", world.count(|it| it.records_pulled)),
        ("strays delivered", world.count(|it| it.strays_delivered)),
        ("tombstones removed", world.count(|it| it.tombstones_removed)),
        (OUTDATED, troubles(|it| matches!(it, Trouble::Outdated { .. }))),
        (CONFLICTS, history.conflicts.len() as u64),
        ("disks that recover", troubles(|it| *it == Trouble::DiskRecovered)),
    ];
    counts.into_iter().chain(events.clone())
}
