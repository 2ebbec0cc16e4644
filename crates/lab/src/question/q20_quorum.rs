//! Question 20: quorums, hints and Merkle repair, each with the others turned off.

use tidings_proto::base::rng::Rng;
use tidings_sim::work::Work;

use super::model::replicas::{Quorum, Store};
use super::{Question, calculated, exactly, near, row, shown, table};
use crate::report::table::{Row, Table};

pub(super) const QUESTION: Question = Question { number: 20, run };

const NODES: usize = 6;
const READS: usize = 20_000;
const DEPTH: u32 = 10;
/// Keys whose replicas are nodes 0, 1 and 2.
const KEYS: usize = 170;

fn run(work: &Work<'_>) -> Table {
    let mut rng = Rng::from_u64(work.seed);
    let mut stale = |n, r, w| stale_share(Quorum { n, r, w, sloppy: false }, &mut rng);
    let mut rows = vec![
        calculated(
            "N 3, R 1, W 1: share of reads that are stale",
            stale(3, 1, 1),
            near(2.0 / 3.0, 0.015),
        ),
        calculated("N 3, R 2, W 2: share of reads that are stale", stale(3, 2, 2), exactly(0.0)),
        calculated("N 3, R 1, W 3: share of reads that are stale", stale(3, 1, 3), exactly(0.0)),
        calculated(
            "N 5, R 1, W 4: share of reads that are stale",
            stale(5, 1, 4),
            near(0.2, 0.015),
        ),
    ];
    rows.extend(split(&mut rng));
    rows.extend(outage(&mut rng));
    table(
        "Overlap, hints and repair",
        &[
            "A model of 6 nodes, with 3 replicas per key unless noted. A write is acknowledged by \
             any W of its replicas, and then read at once from any R, while the rest is still on \
             its way. Expected share of stale reads: C(N-W, R)/C(N, R).",
            "Partition: the writer reaches only the last of three replicas and three other nodes, \
             and the reader only the first two. Outage: one replica is down while all its keys \
             are written, and another node keeps hints for it. None of this is linearizable, \
             because of concurrent writers, failed writes that reached one replica, or two \
             clients that read one after another.",
        ],
        rows,
    )
}

fn stale_share(quorum: Quorum, rng: &mut Rng) -> f64 {
    let all: &dyn Fn(usize) -> bool = &|_| true;
    let mut stale = 0;
    for key in 0..READS {
        let mut store = Store::new(NODES, quorum);
        let written = store.write(key % NODES, all, rng);
        stale += usize::from(store.read(key % NODES, all, rng) != written);
    }
    stale as f64 / READS as f64
}

fn split(rng: &mut Rng) -> Vec<Row> {
    let mut rows = Vec::new();
    let writer: &dyn Fn(usize) -> bool = &|node| node >= 2;
    let reader: &dyn Fn(usize) -> bool = &|node| node < 2;
    for sloppy in [true, false] {
        let quorum = Quorum { n: 3, r: 2, w: 2, sloppy };
        let mut store = Store::new(NODES, quorum);
        let (mut acknowledged, mut stale) = (0, 0);
        for key in (0..KEYS).map(|k| k * NODES) {
            if let Some(written) = store.write(key, writer, rng) {
                acknowledged += 1;
                stale += usize::from(store.read(key, reader, rng) != Some(written));
            }
        }
        let name = if sloppy { "sloppy" } else { "strict" };
        let expected = if sloppy { KEYS as f64 } else { 0.0 };
        rows.push(row(
            format!("{name}, R 2, W 2, partition: writes acknowledged, of 170"),
            acknowledged as f64,
            exactly(expected),
        ));
        rows.push(row(
            format!("{name}, R 2, W 2, partition: stale reads of these"),
            stale as f64,
            exactly(expected),
        ));
    }
    rows
}

/// Replica 0 is down while all its keys are written, and then returns.
fn outage(rng: &mut Rng) -> Vec<Row> {
    let up: &dyn Fn(usize) -> bool = &|node| node != 0;
    let mut store = Store::new(NODES, Quorum { n: 3, r: 1, w: 3, sloppy: true });
    for key in (0..KEYS).map(|k| k * NODES) {
        store.write(key, up, rng);
    }
    let differ = |store: &Store| store.different(0, 1, DEPTH) as f64;
    let (mut hinted, mut lost, mut repaired) = (store.clone(), store.clone(), store.clone());
    hinted.hand_off(&|_| true);
    lost.hand_off(&|holder| holder != 3);
    let hashes = repaired.repair(0, 1, DEPTH) as f64;
    let what = |how: &str| format!("after an outage, {how}: keys that differ");
    vec![
        row(what("only membership gossip"), differ(&store), exactly(KEYS as f64)),
        row(what("hints"), differ(&hinted), exactly(0.0)),
        row(what("hints, but the node with the hints dies"), differ(&lost), exactly(KEYS as f64)),
        row(what("Merkle repair"), differ(&repaired), exactly(0.0)),
        shown("hashes sent by that repair", hashes),
    ]
}
