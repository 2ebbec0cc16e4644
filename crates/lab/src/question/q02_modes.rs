//! Question 2: push, pull and push-pull compared by rounds, messages and late joiners.

use tidings_proto::Config;
use tidings_proto::config::Broadcast;
use tidings_sim::statistics::mean;
use tidings_sim::work::Work;
use tidings_sim::world::WorldConfig;

use super::cluster::{idle_cluster, secs};
use super::q01_epidemic::rounds_row;
use super::{Question, calculated, exactly, near, row, shown, simulated, table, with_usual_answer};
use crate::epidemic::{Mode, Setting, Spread, chain, stream};
use crate::report::table::{Table, Tolerance};

pub(super) const QUESTION: Question = Question { number: 2, run };

const NODES: u64 = 1000;
const KEYS: usize = 20;

fn run(work: &Work<'_>) -> Table {
    let runs = if work.quick { 3000 } else { 20_000 };
    let sample = |mode: Mode| {
        chain::sample(&Setting { mode, nodes: NODES, fanout: 1, loss: 0.0 }, runs, work)
    };
    let found: Vec<Spread> = Mode::ALL.into_iter().filter_map(sample).collect();
    let [push, _, both] = &found[..] else {
        return table("Push, pull and push-pull", &[], Vec::new());
    };
    let mut rows = Vec::new();
    for ((mode, spread), (rounds, messages)) in
        Mode::ALL.iter().zip(&found).zip([(18.04, 8.0), (13.76, 11.1), (9.15, 9.8)])
    {
        let name = mode.as_str();
        rows.push(rounds_row(format!("{name}: mean rounds until all 1,000 know"), spread, rounds));
        let what = format!("{name}: messages per node until all know");
        rows.push(simulated(what, spread.messages.mean, near(messages, 0.15)));
    }
    let ratio = both.messages.mean / push.messages.mean;
    rows.extend([
        with_usual_answer(2.0, shown("messages of push-pull relative to push", ratio)),
        calculated(
            "push: share of the last 10 % still missing after a round",
            last_tenth(Mode::Push, work.seed),
            near((-1.0f64).exp(), 0.05),
        ),
        row(
            "pull: share of the last 10 % still missing after a round",
            last_tenth(Mode::Pull, work.seed),
            Tolerance::AtMost(0.1),
        ),
        row(
            "late joiner, core with push only: old keys it has, of 20",
            late(work.seed, false),
            exactly(0.0),
        ),
        row(
            "late joiner, core with push and pull: old keys it has, of 20",
            late(work.seed, true),
            exactly(KEYS as f64),
        ),
    ]);
    table(
        "Push, pull and push-pull",
        &[
            "1,000 nodes, each with one peer per round, no loss. Messages: push counts contacts \
             of informed nodes, pull those of uninformed nodes and the replies, push-pull those \
             of all nodes and the replies.",
            "Late joiner: the core with broadcast = gossip, 20 members and 20 keys. One member is \
             cut off before the keys are written and returns long afterwards.",
        ],
        rows,
    )
}

/// The share of uninformed nodes that remains one round after at most 10 % are left.
fn last_tenth(mode: Mode, seed: u64) -> f64 {
    let setting = Setting { mode, nodes: NODES, fanout: 1, loss: 0.0 };
    let share = |run| {
        let mut missing = Vec::new();
        chain::run(&setting, &mut stream(seed, run), &mut |left| missing.push(left as f64));
        let at = missing.iter().position(|&left| left <= NODES as f64 / 10.0);
        let at = at.expect("all know in the end");
        missing.get(at + 1).map_or(0.0, |next| next / missing[at])
    };
    mean(&(0..500).map(share).collect::<Vec<_>>())
}

/// How many old keys a member has that joins after gossip about them has ended.
fn late(seed: u64, pulls: bool) -> f64 {
    let config = Config { broadcast: Broadcast::Gossip, anti_entropy: pulls, ..Config::lan() };
    let mut world = idle_cluster(seed, WorldConfig::default(), 20, &config);
    let late = 13;
    world.split_off([late]);
    for i in 0..KEYS {
        world.set(i % 10, format!("k{i}"), "v");
    }
    world.run_for(secs(4));
    world.net.heal();
    world.run_for(secs(10));
    (0..KEYS).filter(|i| world.get(late, format!("k{i}")).is_some()).count() as f64
}
