//! Question 16: does a ring stabilise sooner if the owners of adjacent ranges are preferred?

use std::collections::BTreeSet;

use tidings_proto::base::rng::Rng;
use tidings_sim::statistics::mean;
use tidings_sim::work::Work;

use super::model::hot_key::{PeerBias, spread};
use super::{Question, row, shown, table};
use crate::report::table::{Table, Tolerance};

pub(super) const QUESTION: Question = Question { number: 16, run };

const NODES: usize = 1000;
const REPLICAS: usize = 3;
const RUNS: usize = 40;

fn run(work: &Work<'_>) -> Table {
    let mut rows = Vec::new();
    let tokens = [4, 16, 256];
    let found = work.map("question 16", &tokens, |&tokens| measure(tokens, work.seed));
    for (tokens, found) in tokens.iter().zip(found) {
        let Some((affected, ratio)) = found else { continue };
        let owners = format!("{tokens} tokens per node: owners whose ranges change");
        let rounds =
            format!("{tokens} tokens per node: rounds until they know, biased relative to uniform");

        rows.extend(match tokens {
            4 => [
                row(owners, affected, Tolerance::AtMost(13.0)),
                row(rounds, ratio, Tolerance::AtMost(0.65)),
            ],
            256 => [
                row(owners, affected, Tolerance::AtLeast(500.0)),
                row(rounds, ratio, Tolerance::AtLeast(0.9)),
            ],
            _ => [shown(owners, affected), shown(rounds, ratio)],
        });
    }
    table(
        "A node joins a ring of vnodes",
        &[
            "1,000 nodes with random tokens and 3 replicas. A new node takes over the ranges \
             before each of its tokens, which affects the next 3 different owners after each. \
             Push to 3 peers per round; a peer is an affected owner with probability 0.7, \
             compared with uniform choice. Mean of 40 runs.",
            "In Cassandra, a new node announces its tokens, waits for ring_delay (30 s), and \
             streams its ranges while writes go to both owners. Then it owns them. So the time \
             depends on this wait, not on the choice of peers.",
        ],
        rows,
    )
}

/// (affected owners, rounds until they know with the bias relative to without)
fn measure(tokens: usize, seed: u64) -> (f64, f64) {
    let mut rng = Rng::from_u64(seed);
    let (mut affected_counts, mut biased, mut uniform) = (Vec::new(), Vec::new(), Vec::new());
    let mut ring: Vec<(u64, usize)> =
        (0..NODES * tokens).map(|i| (rng.u64(), 1 + i % (NODES - 1))).collect();
    ring.sort_unstable();
    for _ in 0..RUNS {
        let affected = affected_owners(&ring, tokens, &mut rng);
        let plain = PeerBias {
            nodes: NODES,
            fanout: 3,
            favoured: &affected,
            bias: 0.0,
            biased_rounds: u32::MAX,
        };
        affected_counts.push(affected.len() as f64);
        uniform.push(spread(&plain, &mut rng).favoured);
        biased.push(spread(&PeerBias { bias: 0.7, ..plain }, &mut rng).favoured);
    }
    (mean(&affected_counts), mean(&biased) / mean(&uniform))
}

/// Node 0 joins the ring. Returns the nodes with a replica of a range that it takes over.
fn affected_owners(ring: &[(u64, usize)], tokens: usize, rng: &mut Rng) -> Vec<usize> {
    let mut affected = BTreeSet::new();
    for _ in 0..tokens {
        let taken = rng.u64();
        let at = ring.partition_point(|&(token, _)| token < taken);
        let mut next = BTreeSet::new();
        for i in 0..ring.len() {
            next.insert(ring[(at + i) % ring.len()].1);
            if next.len() == REPLICAS {
                break;
            }
        }
        affected.extend(next);
    }
    affected.into_iter().collect()
}
