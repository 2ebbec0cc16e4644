//! Question 7: rounds and seconds for 1,000 nodes with three peers per round and 500 ms.

use tidings_proto::Config;
use tidings_proto::config::Broadcast;
use tidings_sim::work::Work;
use tidings_sim::world::WorldConfig;

use super::cluster::{idle_cluster, secs, spread};
use super::q01_epidemic::{article_rounds, rounds_row};
use super::{Question, near, row, shown, simulated, table, with_usual_answer};
use crate::epidemic::{Mode, Setting, chain, stream};
use crate::report::table::{Table, Tolerance};

pub(super) const QUESTION: Question = Question { number: 7, run };

const NODES: u64 = 1000;
const INTERVAL_SECONDS: f64 = 0.5;

fn run(work: &Work<'_>) -> Table {
    let runs = if work.quick { 3000 } else { 20_000 };
    let mut rows = Vec::new();
    // P(T <= 9) of push is 0.990, so its p99 is 9 or 10.
    for (mode, mean, p99) in [(Mode::Push, 8.17, 9.5), (Mode::PushPull, 5.06, 6.0)] {
        let setting = Setting { mode, nodes: NODES, fanout: 3, loss: 0.0 };
        let Some(found) = chain::sample(&setting, runs, work) else { continue };
        let name = mode.as_str();
        let what = format!("{name}: mean rounds until all 1,000 know");
        rows.push(with_usual_answer(article_rounds(NODES), rounds_row(what, &found, mean)));
        rows.push(simulated(
            format!("{name}: p99 of the rounds"),
            found.rounds.p99,
            near(p99, 0.5),
        ));
        let seconds = INTERVAL_SECONDS * found.rounds.p99;
        let what = format!("{name}: p99 in seconds at 500 ms");
        rows.push(with_usual_answer(3.5, shown(what, seconds)));
    }
    let push = Setting { mode: Mode::Push, nodes: NODES, fanout: 3, loss: 0.0 };
    let in_seven =
        |run: &usize| chain::run(&push, &mut stream(work.seed, *run), &mut |_| ()).rounds <= 7.0;
    let share = (0..runs).filter(in_seven).count() as f64 / runs as f64;
    rows.push(row("push: share of runs complete within 7 rounds", share, Tolerance::AtMost(0.05)));
    for (broadcast, limit) in [(Broadcast::Gossip, 1.0), (Broadcast::Tree, 0.01)] {
        let config = Config { broadcast, ..Config::lan() };
        let mut world = idle_cluster(work.seed, WorldConfig::default(), NODES as usize, &config);
        let took = spread(&mut world, 0, "news", secs(10));
        let what = format!("the core, broadcast = {broadcast}: seconds until all 1,000 know");
        rows.push(row(what, took[took.len() - 1], Tolerance::AtMost(limit)));
    }
    table(
        "A thousand nodes",
        &["Synchronous rounds, calculated by a Markov chain; and the unmodified core on a LAN of \
           0.2 to 0.8 ms. With gossip, every node that receives the update sends it to six peers \
           at once, then to three per 200 ms until it was sent often enough. Along the tree, \
           which is the default, each relay sends it once to at most six members."],
        rows,
    )
}
