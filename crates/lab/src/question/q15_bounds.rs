//! Question 15: what a random and a fixed schedule can guarantee.

use tidings_proto::base::rng::Rng;
use tidings_sim::statistics::{Summary, mean};
use tidings_sim::work::Work;

use super::{Question, calculated, exactly, row, shown, simulated, table};
use crate::epidemic::{Mode, Setting, chain, stream};
use crate::report::table::{Row, Table, Tolerance};

pub(super) const QUESTION: Question = Question { number: 15, run };

/// The dimensions of a hypercube with 1,024 corners.
const DIMENSIONS: u32 = 10;
const RUNS: usize = 500;

fn run(work: &Work<'_>) -> Table {
    let runs = if work.quick { 4000 } else { 40_000 };
    let setting = Setting { mode: Mode::Push, nodes: 1000, fanout: 3, loss: 0.0 };
    let rounds = |from: usize| -> Vec<f64> {
        let one = |run| chain::run(&setting, &mut stream(work.seed, run), &mut |_| ()).rounds;
        (from..from + runs).map(one).collect()
    };
    let planned = Summary::of(&mut rounds(0));
    let fresh = rounds(runs);
    let within = |t: f64| fresh.iter().filter(|&&r| r <= t).count() as f64 / runs as f64;
    let mut rows =
        vec![simulated("push, 1,000 nodes: p99 of the rounds", planned.p99, super::near(9.5, 0.5))];
    for t in 7..=11 {
        rows.push(shown(
            format!("share of fresh runs done within {t} rounds"),
            within(f64::from(t)),
        ));
    }
    rows.push(row(
        "share of fresh runs that took longer than p99",
        1.0 - within(planned.p99),
        Tolerance::AtMost(0.015),
    ));
    rows.extend(fixed_schedule(work.seed));
    table(
        "Random and fixed schedules",
        &[
            "Random: calculated by a Markov chain. Fixed: in round r, each of 1,024 nodes \
             exchanges updates with the node whose number differs in bit r. So the number of \
             informed nodes doubles in each round, but every node depends on single exchanges.",
            "Neither is suitable for hard real time. One or two more rounds reduce the \
             probability of a delay by a factor of ten.",
        ],
        rows,
    )
}

fn fixed_schedule(seed: u64) -> Vec<Row> {
    let mut rng = Rng::from_u64(seed);
    let nodes = 1 << DIMENSIONS;
    let whole = missed(None, 0.0, &mut rng);
    // The source is node 0. Each other node is down once.
    let down: Vec<f64> = (1..nodes).map(|down| missed(Some(down), 0.0, &mut rng)).collect();
    let lossy: Vec<f64> = (0..RUNS).map(|_| missed(None, 0.01, &mut rng)).collect();
    let push = Setting { mode: Mode::Push, nodes: nodes as u64, fanout: 3, loss: 0.01 };
    let unfinished = |run: usize| {
        let took = chain::run(&push, &mut stream(seed, run), &mut |_| ()).rounds;
        u32::from(took > 30.0)
    };
    let unfinished: u32 = (0..RUNS).map(unfinished).sum();
    let most = down.iter().copied().fold(0.0, f64::max);
    vec![
        row("fixed schedule, 10 rounds: nodes that miss the update, of 1,024", whole, exactly(0.0)),
        row(
            "the same with 1 node down: other nodes that miss it, mean",
            mean(&down),
            super::near(4.0, 1.0),
        ),
        calculated(
            "the same with 1 node down: other nodes that miss it, max",
            most,
            exactly(511.0),
        ),
        row(
            "the same with 1 % loss: nodes that miss it, mean",
            mean(&lossy),
            super::near(49.0, 6.0),
        ),
        row(
            "random push with 1 % loss, 30 rounds: runs that miss anybody, of 500",
            f64::from(unfinished),
            exactly(0.0),
        ),
    ]
}

/// Live nodes that miss the update after one pass over all dimensions. It starts at node 0.
fn missed(down: Option<usize>, loss: f64, rng: &mut Rng) -> f64 {
    let nodes = 1usize << DIMENSIONS;
    let mut knows = vec![false; nodes];
    knows[0] = true;
    for bit in 0..DIMENSIONS {
        for low in (0..nodes).filter(|node| node & (1 << bit) == 0) {
            let high = low | (1 << bit);
            let works = ![Some(low), Some(high)].contains(&down);
            if works && knows[low] != knows[high] && !rng.chance(loss) {
                (knows[low], knows[high]) = (true, true);
            }
        }
    }
    (0..nodes).filter(|&node| !knows[node] && Some(node) != down).count() as f64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hypercube_reaches_all_and_loses_what_depends_on_the_first_exchange() {
        let rng = &mut Rng::from_u64(1);
        assert_eq!(missed(None, 0.0, rng), 0.0);
        assert_eq!(missed(Some(1), 0.0, rng), 511.0);
        assert_eq!(
            missed(Some(512), 0.0, rng),
            0.0,
            "it is the last to receive the update, so it forwards it to nobody"
        );
    }
}
