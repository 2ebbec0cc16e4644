//! Random scenarios of nodes that sign: honest ones, and ones in which a member with a valid
//! certificate and no role lies. `SOAK=1` runs thousands.
//!
//! `SEEDS=a..b` runs these seeds instead, and a single one prints all that happens in it.
//! `LIES=Replay,NotMe` gives the liar these lies in each of them.

mod answers;
mod busy;
mod changes;
mod checks;
mod cluster;
mod forgery;
mod forgetting;
mod history;
mod liar;
mod member_keys;
mod mirroring;
mod scenario;
mod scheme;
mod slow_links;
mod steps;
mod storing;
mod streams;

use std::panic::catch_unwind;

use tidings_sim::work::Work;
use tidings_sweep::{assert_excused_as_usual, seeds, sized};

use liar::Lie;
use scenario::{Cast, Plan, Scenario};

/// Runs the scenarios of one test, and fails with the command that repeats each failure.
fn sweep(test: &str, cast: Cast, count: u64) {
    let seeds = Vec::from_iter(seeds(count));
    let outcomes = Work::quiet(0).map(test, &seeds, |&seed| {
        let plan = Plan { is_printed: seeds.len() == 1, ..Plan::random(seed, cast) };
        let outcome = catch_unwind(|| Ok(Scenario::run(&plan)?.history.excused_share()));
        outcome.unwrap_or_else(|_| Err("a panic, see above".to_owned())).map_err(|failure| {
            let replay = format!("SEEDS={seed}..{} cargo test -p tidings-sim {test}", seed + 1);
            format!("{failure} {:?}\n    replay: {replay} -- --nocapture", plan.lies)
        })
    });

    let mut excused = 0.0;
    let mut failures = Vec::new();
    for outcome in outcomes {
        match outcome.expect("nothing stops the work") {
            Ok(share) => excused += share / seeds.len() as f64,
            Err(failure) => failures.push(failure),
        }
    }
    assert!(failures.is_empty(), "{} failed:\n{}", failures.len(), failures.join("\n"));

    assert_excused_as_usual("an author was revoked or lost", excused, 0.22, seeds.len() as u64);
}

#[test]
fn honest_members_in_require_agree() {
    sweep("honest_members_in_require", Cast::Requiring, sized(10, 100, 3000));
}

#[test]
fn honest_members_in_mixed_modes_agree() {
    sweep("honest_members_in_mixed_modes", Cast::Mixed, sized(6, 60, 3000));
}

#[test]
fn a_liar_is_contained() {
    sweep("a_liar_is_contained", Cast::WithLiar, sized(12, 120, 3000));
}

#[test]
fn each_forgery_is_reported_with_the_name_of_the_liar() {
    for lie in Lie::REPORTED {
        // Some lies need a node that lacks what they are about.
        let is_reported = |seed| {
            let plan = Plan { lies: vec![lie], steps: 25, ..Plan::random(seed, Cast::WithLiar) };
            let ended =
                Scenario::run(&plan).unwrap_or_else(|flaw| panic!("{lie:?}, {seed}: {flaw}"));
            ended.watch.rejections > 0
        };
        assert!((0..20).any(is_reported), "{lie:?} raised no alarm");
    }
}

/// The planted faults that need no change of the core: one kind of signature is not checked.
#[test]
fn the_checks_find_a_scheme_that_accepts_wrong_signatures() {
    for (purpose, lie, check) in [
        ("member record", Lie::AlteredRecord, "authorship"),
        ("certificate", Lie::OwnAuthority, "authorship"),
        ("accusation", Lie::ForgedAccusers, "accusers"),
        ("root", Lie::AlteredRoot, "authorship"),
        ("revocation", Lie::Revocation, "membership"),
    ] {
        let finds = |seed| {
            let (lies, unchecked) = (vec![lie], Some(purpose));
            let plan = Plan { lies, unchecked, ..Plan::random(seed, Cast::WithLiar) };
            Scenario::run(&plan).is_err_and(|failure| failure.contains(check))
        };
        assert!((0..10).any(finds), "no check of {check} finds an unchecked {purpose}");
    }
}
