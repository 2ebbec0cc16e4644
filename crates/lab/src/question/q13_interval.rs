//! Question 13: the benefit and the cost of a shorter gossip interval.

use tidings_proto::Config;
use tidings_proto::config::Broadcast;
use tidings_sim::setup::load;
use tidings_sim::statistics::mean;
use tidings_sim::work::Work;
use tidings_sim::world::WorldConfig;

use super::cluster::{idle_cluster, secs, spread};
use super::{Question, row, shown, simulated, table};
use crate::epidemic::{Mode, Setting, chain};
use crate::report::table::{Table, Tolerance};

pub(super) const QUESTION: Question = Question { number: 13, run };

const NODES: usize = 60;
const UPDATES: usize = 12;

fn run(work: &Work<'_>) -> Table {
    // (members, gossip interval in ms, probe period in ms)
    let cells = [
        (NODES, 100, 1000),
        (NODES, 400, 1000),
        (NODES, 400, 4000),
        (30, 400, 1000),
        (300, 400, 1000),
    ];
    let found =
        work.map("question 13", &cells, |&(n, tick, probe)| measure(work.seed, n, tick, probe));
    let found: Vec<IntervalResult> = found.into_iter().flatten().collect();
    let [short, long, rare, small, large] = found[..] else {
        return table("The gossip interval", &[], Vec::new());
    };
    let ratio = |a: f64, b: f64| a / b;
    let model = Setting { mode: Mode::PushPull, nodes: 1000, fanout: 3, loss: 0.0 };
    let Some(p99) = chain::sample(&model, 2000, work).map(|s| s.rounds.p99) else {
        return table("The gossip interval", &[], Vec::new());
    };
    let rows = vec![
        simulated("p99 of the rounds, 1,000 members, push-pull, 3 peers", p99, super::exactly(6.0)),
        shown("seconds of these at 500 ms", 0.5 * p99),
        shown("seconds of these at 2 s", 2.0 * p99),
        shown("seconds until all 60 know, gossip every 100 ms", short.seconds),
        shown("seconds until all 60 know, gossip every 400 ms", long.seconds),
        row("ratio of the two", ratio(long.seconds, short.seconds), Tolerance::AtMost(3.5)),
        row(
            "datagrams per member and second while idle, gossip every 100 ms",
            short.at_rest,
            super::near(4.0, 0.4),
        ),
        row(
            "every 400 ms, relative to that",
            ratio(long.at_rest, short.at_rest),
            super::near(1.0, 0.05),
        ),
        row(
            "with probes every 4 s, relative to that",
            ratio(rare.at_rest, long.at_rest),
            super::near(0.25, 0.03),
        ),
        row(
            "300 members relative to 30: datagrams while idle",
            ratio(large.at_rest, small.at_rest),
            super::near(1.0, 0.05),
        ),
        row(
            "300 members relative to 30: seconds until all know",
            ratio(large.seconds, small.seconds),
            Tolerance::AtMost(2.0),
        ),
    ];
    table(
        "The gossip interval",
        &["The core on a LAN with broadcast = gossip, which sends to one peer at once and to one \
           per gossip interval. (By default it sends along a tree, and waits for no interval.) \
           Seconds are the mean of 12 updates."],
        rows,
    )
}

#[derive(Clone, Copy)]
struct IntervalResult {
    seconds: f64,
    at_rest: f64,
}

fn measure(seed: u64, n: usize, tick: u64, probe: u64) -> IntervalResult {
    let config = Config {
        tick: super::cluster::ms(tick),
        probe_period: super::cluster::ms(probe),
        broadcast: Broadcast::Gossip,
        fanout: 1,
        eager_fanout: 1,
        ..Config::lan()
    };
    let mut world = idle_cluster(seed, WorldConfig::default(), n, &config);
    let took: Vec<f64> =
        (0..UPDATES).map(|i| spread(&mut world, i, &format!("k{i}"), secs(60))[n - 1]).collect();
    world.run_for(secs(10));
    IntervalResult { seconds: mean(&took), at_rest: load(&mut world, secs(20)).0 }
}
