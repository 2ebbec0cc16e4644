//! Question 6: preferred peers for a hot key.

use tidings_proto::base::rng::Rng;
use tidings_sim::statistics::mean;
use tidings_sim::work::Work;

use super::model::hot_key::{KeySpread, PeerBias, spread};
use super::{Question, near, row, shown, simulated, table};
use crate::report::table::{Table, Tolerance};

pub(super) const QUESTION: Question = Question { number: 6, run };

const NODES: usize = 1000;
const READERS: usize = 50;
const FANOUT: usize = 3;
const BIAS: f64 = 0.7;
/// About log4 of the number of readers, plus two.
const BIASED_ROUNDS: u32 = 5;
const RUNS: usize = 100;
/// Reads by each reader between two changes of the key, one per round.
const ROUNDS_PER_CHANGE: f64 = 20.0;

fn run(work: &Work<'_>) -> Table {
    let readers: Vec<usize> = (1..=READERS).collect();
    let uniform =
        PeerBias { nodes: NODES, fanout: FANOUT, favoured: &readers, bias: 0.0, biased_rounds: 0 };
    let ending = PeerBias { bias: BIAS, biased_rounds: BIASED_ROUNDS, ..uniform };
    let endless = PeerBias { bias: BIAS, biased_rounds: u32::MAX, ..uniform };
    let runs = |choice: &PeerBias<'_>| -> Vec<KeySpread> {
        let mut rng = Rng::from_u64(work.seed);
        (0..RUNS).map(|_| spread(choice, &mut rng)).collect()
    };
    let (uniform, ending, endless) = (runs(&uniform), runs(&ending), runs(&endless));
    let of = |runs: &[KeySpread], pick: fn(&KeySpread) -> f64| {
        mean(&runs.iter().map(pick).collect::<Vec<_>>())
    };
    let (readers, all) = (|s: &KeySpread| s.favoured, |s: &KeySpread| s.all);
    let ratio =
        |runs: &[KeySpread], pick: fn(&KeySpread) -> f64| of(runs, pick) / of(&uniform, pick);
    // A reader asks the owner until it has received the update.
    let asks = |runs: &[KeySpread]| of(runs, |s| s.favoured_mean) / ROUNDS_PER_CHANGE;
    let rows = vec![
        shown("rounds until all 50 readers know, uniform", of(&uniform, readers)),
        shown("rounds until all 50 readers know, biased while new", of(&ending, readers)),
        row("the same, relative to uniform", ratio(&ending, readers), Tolerance::AtMost(0.75)),
        simulated("rounds until all 1,000 know, uniform", of(&uniform, all), near(8.3, 0.3)),
        row("biased while new, relative to uniform", ratio(&ending, all), Tolerance::AtMost(1.2)),
        row("always biased, relative to uniform", ratio(&endless, all), Tolerance::AtLeast(1.5)),
        shown("share of reads that ask the owner, uniform", asks(&uniform)),
        shown("share of reads that ask the owner, biased", asks(&ending)),
        row(
            "the same, relative to uniform",
            asks(&ending) / asks(&uniform),
            Tolerance::AtMost(0.67),
        ),
        row(
            "most messages to one reader in one round, biased while new",
            ending.iter().map(|s| s.busiest).fold(0.0, f64::max),
            Tolerance::AtMost(60.0),
        ),
    ];
    table("Preferred peers for a hot key", NOTES, rows)
}

const NOTES: &[&str] = &[
    "The owner pushes an update, and each informed node sends to 3 peers per round. For the first \
     5 rounds, a peer is one of the 50 readers with probability 0.7. Each reader reads once per \
     round, and asks the owner until it has the update; the key changes every 20 rounds. 100 \
     runs.",
    "Cassandra: Gossiper.sendGossip chooses a random live endpoint. No code in 4.1, 5.0 or trunk \
     prefers owners of adjacent ranges.",
];
