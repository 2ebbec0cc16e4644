//! Question 4: the cost of comparing and maintaining a Merkle tree.

use tidings_proto::base::rng::Rng;
use tidings_sim::work::Work;

use super::model::merkle::{Tree, compare};
use super::{Question, calculated, exactly, row, shown, table, with_usual_answer};
use crate::report::table::{Table, Tolerance};

pub(super) const QUESTION: Question = Question { number: 4, run };

const DEPTH: u32 = 17;

fn run(work: &Work<'_>) -> Table {
    let mut rng = Rng::from_u64(work.seed);
    let mut tree = Tree::build(DEPTH);
    let build = tree.computed;
    let original = tree.clone();
    let log_n = f64::from(DEPTH);
    let equal = compare(&original, &tree);
    let mut rows =
        vec![calculated("hashes sent when nothing differs", equal.hashes as f64, exactly(1.0))];
    let mut written = Vec::new();
    for d in [1, 10, 100, 1000] {
        while written.len() < d {
            let key = rng.index(tree.keys());
            if !written.contains(&key) {
                tree.write(key, 1);
                written.push(key);
            }
        }
        let found = compare(&original, &tree);
        written.sort_unstable();
        assert_eq!(found.different, written, "what was written is what is found");
        let what = format!("hashes sent for {d} random differences");
        // Both children of each differing inner node. Above level log2 d, nearly all nodes differ.
        let most = 1.0 + 2.0 * d as f64 * (log_n - (d as f64).log2() + 2.0);
        rows.push(with_usual_answer(
            log_n,
            calculated(what, found.hashes as f64, Tolerance::AtMost(most)),
        ));
        if d == 1000 {
            let times = found.hashes as f64 / log_n;
            rows.push(row("the same, relative to log2 N", times, Tolerance::AtLeast(800.0)));
            let share = found.hashes as f64 / tree.keys() as f64;
            rows.push(shown("the same, relative to sending every key's hash", share));
        }
        let trips = found.round_trips as f64;
        rows.push(calculated(format!("round trips for {d}"), trips, exactly(log_n + 1.0)));
    }
    rows.extend(upkeep(&tree, &written, build));
    table(
        "The cost of a Merkle tree",
        &["A binary tree with one leaf per key, for 131,072 (2^17) keys, with 128-bit keyed \
           hashes and different domains for leaf and inner nodes. Only the hashes of one \
           direction are counted, without keys and values."],
        rows,
    )
}

/// Compares a tree that was updated by single writes with one built from scratch.
fn upkeep(kept: &Tree, written: &[usize], build: u64) -> Vec<crate::report::table::Row> {
    let per_write = (kept.computed - build) as f64 / written.len() as f64;
    let mut anew = Tree::build(DEPTH);
    written.iter().rev().for_each(|&key| anew.write(key, 1));
    let equal = f64::from(u8::from(anew.root() == kept.root()));
    vec![
        calculated(
            "hashes computed to build the tree",
            build as f64,
            exactly((2u64 << DEPTH) as f64 - 1.0),
        ),
        calculated(
            "hashes computed per write to update it",
            per_write,
            exactly(f64::from(DEPTH) + 1.0),
        ),
        row("updated tree equals one built from scratch (1: yes)", equal, exactly(1.0)),
    ]
}
