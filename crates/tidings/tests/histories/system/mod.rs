//! Histories of the whole system: gossip, Raft, the store and signatures, under faults that destroy
//! data too. `tests/results/system.md` has the rules and their excuses.
//!
//! | module | contains |
//! |---|---|
//! | `world` | the cluster, and the record of requests and faults |
//! | `copies`, `proofs` | what the disks hold of a key, and of its deletes |
//! | `clients`, `disasters`, `operator` | those who act |
//! | `certificates`, `replacements` | two faults with several steps |
//! | `ordered`, `linear` | ordered commands, and their check |
//! | `rounds` | the course of a history |
//! | `rules`, `strong`, `ownership` | the checks of the store, of the log, and of split clusters |

mod certificates;
mod clients;
mod copies;
mod disasters;
#[path = "../../../../store/tests/scenarios/linear.rs"]
mod linear;
mod operator;
mod ordered;
mod ownership;
mod proofs;
mod replacements;
mod rounds;
mod rules;
mod strong;
mod world;

use tidings_store::Fault;
use tidings_sweep::{assert_excused_as_usual, sized};

use self::disasters::{Disaster, Victims};
use self::rounds::{Plot, run};
use self::rules::Excuse;
pub(crate) use self::rules::Rule;
use crate::history::{Failure, Tally};
use crate::{assert_happened, seeds, sweep};

/// Each of these must happen, or the histories prove less than they claim.
const EXPECTED: &[&str] = &[
    "signatures off",
    "signatures warn",
    "signatures required",
    "seeds that assume restores",
    "acquisitions",
    "ordered commands",
    "store reads",
    "store writes",
    "store deletes",
    "store expiries",
    "tombstones collected",
    "rollbacks",
    "rollbacks past a collection",
    "rollbacks of all stores",
    "lost hosts",
    "wipes",
    "damaged stores",
    "wrong clocks",
    "one-way links",
    "ring changes",
    "recoveries",
    "expired certificates",
];

/// The full count must have these too.
const RARE: &[&str] = &[
    "store without quorum",
    "partitions",
    "crashes",
    "pauses",
    "stalled disks",
    "full disks",
    "store with unknown outcome",
    "forced commits",
    "ring changes after a recovery",
    "recoveries from a backup",
    "tokens after a recovery",
    "rollbacks past a ring",
    "crashes of all voters",
    "voter changes",
    "stops",
    "lossy periods",
    "voters that gave way to a spare",
    "takeovers",
];

/// The measured shares of seeds, with room for their error. No seed may need an excuse that is not
/// listed.
const USUAL_EXCUSES: [(Excuse, f64); 9] = [
    (Excuse::ClockPastLease, 0.007),
    (Excuse::VotersDestroyed, 0.051),
    (Excuse::NotYetRepaired, 0.006),
    (Excuse::VoterRolledBack, 0.164),
    (Excuse::Conflict, 0.0002),
    (Excuse::CopiesDestroyed, 0.222),
    (Excuse::BlindVote, 0.007),
    (Excuse::VotesDestroyed, 0.166),
    (Excuse::RingRolledBack, 0.0013),
];

#[test]
fn the_whole_system_keeps_its_promises() {
    // Whether a rollback goes past a collection depends on timing, so that needs further seeds.
    let total =
        sweep(seeds(disasters::KINDS + 5), "whole_system", |seed| run(seed, Plot::default()));
    assert_happened(&total, EXPECTED, RARE);
    limit_excuses(&total);
}

#[test]
fn scripts_that_reserve_their_keys_break_no_promise() {
    let seeds = world::FIRST_WITH_SCRIPTS..world::FIRST_WITH_SCRIPTS + sized(2, 3, 5000);
    limit_excuses(&sweep(seeds, "whole_system", |seed| run(seed, Plot::default())));
}

#[test]
fn one_seed_gives_one_history_with_signatures_too() {
    let outcome = || run(2, Plot::default()).ok().map(|history| (history.events, history.tally));
    let first = outcome();
    assert!(first.as_ref().is_some_and(|(_, tally)| tally.contains_key("signatures required")));
    assert!(first == outcome());
}

#[test]
#[ignore = "costly"]
fn a_restored_owner_that_discards_before_it_copies_is_found() {
    let script = &[Disaster::Rollback(Victims::AllServers)];
    find(Fault::DiscardsFirst, script, 4, |it| matches!(it, Failure::Store(Rule::Kept, _)));
}

#[test]
#[ignore = "costly"]
fn a_restored_owner_that_counts_before_it_has_caught_up_is_found() {
    let script = &[Disaster::Rollback(Victims::AllServers)];
    let shows = |it: &Failure| matches!(it, Failure::Store(Rule::Kept | Rule::Deleted, _));
    find(Fault::TrustsRestored, script, 102, shows);
}

#[test]
#[ignore = "costly"]
fn a_restored_owner_that_ignores_the_proof_of_a_delete_is_found() {
    let script = &[Disaster::Rollback(Victims::AllServers)];
    let shows = |failure: &Failure| matches!(failure, Failure::Store(Rule::Deleted, _));
    find(Fault::KeepsOutdated, script, 1, shows);
}

#[test]
#[ignore = "costly"]
fn a_lifetime_that_counts_from_an_owners_clock_is_found() {
    let shows = |it: &Failure| matches!(it, Failure::Store(Rule::Lifetime | Rule::Kept, _));
    find(Fault::TakesSlowestClock, &[Disaster::WrongClock; 2], 19, shows);
}

#[test]
#[ignore = "costly"]
fn a_change_that_no_command_can_finish_is_found() {
    let script = &[Disaster::Rollback(Victims::One), Disaster::LostHost];
    find(Fault::CountsLackingAsWhole, script, 2, |it| matches!(it, Failure::Stuck(_)));
}

#[test]
#[ignore = "costly"]
fn an_ordered_command_that_runs_twice_is_found() {
    let script = &[
        Disaster::RingChange,
        Disaster::Ordinary(crate::faults::Fault::Loss),
        Disaster::Ordinary(crate::faults::Fault::OneWayLinks),
    ];
    find(Fault::NoReceipt, script, 10, |it| matches!(it, Failure::Store(Rule::Linear, _)));
}

#[test]
#[ignore = "costly"]
fn a_policy_under_which_every_side_owns_is_found() {
    let script = Some(&[Disaster::Expiry { is_long: true }][..]);
    let plot = Plot { script, all_sides_own: true, planted: None };
    // These seeds require signatures.
    let mut seeds = (2..60).step_by(3);
    assert!(seeds.any(|seed| matches!(run(seed, plot), Err(Failure::TwoOwners(_)))));
}

fn limit_excuses(total: &Tally) {
    let count = |label: &str| total.get(label).copied().unwrap_or(0);
    let seeds = count("seeds excused") + count("seeds without excuse");
    let limit = |label: &str, usual| {
        assert_excused_as_usual(label, count(label) as f64 / seeds as f64, usual, seeds);
    };

    limit("seeds excused", 0.28);
    for &label in total.keys().filter(|label| label.starts_with("seeds excused:")) {
        let listed = USUAL_EXCUSES.iter().find(|(excuse, _)| excuse.label() == label);
        limit(label, listed.map_or(0.0, |&(_, usual)| usual));
    }

    // A wider excuse also exempts commands that do not need it, which the counts above miss.
    let all = count("ordered commands");
    let exempt = all.saturating_sub(count("ordered commands that no fault could excuse"));
    let share = exempt as f64 / all.max(1) as f64;
    assert_excused_as_usual("ordered commands that a fault could excuse", share, 0.23, seeds);
}

/// `first` is a seed that shows the fault. A change of the timing can move that to a later one, and
/// the script keeps the search short. `UNSCRIPTED=1` searches the ordinary histories.
fn find(planted: Fault, script: &'static [Disaster], first: u64, shows: impl Fn(&Failure) -> bool) {
    let script = std::env::var_os("UNSCRIPTED").is_none().then_some(script);
    let is_found = |&seed: &u64| {
        let plot = Plot { script, ..Plot::default() };
        run(seed, Plot { planted: Some(planted), ..plot }).is_err_and(|failure| shows(&failure))
            && run(seed, plot).is_ok()
    };
    let seed = (first..first + 1000).find(is_found).expect("no seed shows the planted fault");
    eprintln!("seed {seed} shows the planted fault {planted:?}");
}
