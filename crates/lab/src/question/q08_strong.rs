//! Question 8: histories that show what gossip cannot guarantee, and the same with consensus.

use tidings_proto::Config;
use tidings_proto::io::Reply;
use tidings_sim::work::Work;
use tidings_sim::world::{World, WorldConfig};

use super::cluster::{idle_cluster, ms, secs, until};
use super::model::consensus::Log;
use super::model::history::{ClientAction, Operation, is_linearizable};
use super::{Question, exactly, row, table};
use crate::report::table::{Row, Table, Tolerance};

pub(super) const QUESTION: Question = Question { number: 8, run };

const NODES: usize = 5;
const MINORITY: [usize; 2] = [0, 1];
const BALANCE: u64 = 100;

fn run(work: &Work<'_>) -> Table {
    let gossip = gossip_register(work.seed);
    let (consensus, refused) = consensus_register();
    let mut rows = vec![
        row("gossip: stale reads after the acknowledgement", stale(&gossip), exactly(1.0)),
        row("gossip: history linearizable (1: yes)", linearizable(&gossip), exactly(0.0)),
        row("consensus: history linearizable (1: yes)", linearizable(&consensus), exactly(1.0)),
        row("consensus: operations refused on the minority side", refused, exactly(2.0)),
    ];
    rows.push(row(
        "gossip: paid out of a balance of 100, both sides of a partition",
        gossip_withdrawals(work.seed),
        exactly(200.0),
    ));
    rows.push(row(
        "consensus: paid out of a balance of 100, both sides of a partition",
        consensus_withdrawals(),
        exactly(100.0),
    ));
    rows.push(known_to_one_side(work.seed));
    rows.extend(known_to_all(work.seed));
    table("A register and an account during a partition", &notes(&gossip), rows)
}

fn notes(gossip: &[Operation]) -> [&'static str; 2] {
    // The history always consists of three operations.
    assert_eq!(gossip.len(), 3);
    [
        "Gossip: the core with 5 members, partitioned 2 to 3. The history: write(1) is \
         acknowledged by a member of the smaller side. Later a member there reads 1, and still \
         later a member of the larger side reads nothing. No order of the three operations \
         respects real time and explains this.",
        "Consensus: a model of a log of Paxos decrees among the same 5 members with the same \
         partition. Transactions across shards and leader election need consensus too. A group of \
         keys in gossip is atomic on each member, but not between members.",
    ]
}

/// Writes on the smaller side, reads there, and then reads on the other side.
fn gossip_register(seed: u64) -> Vec<Operation> {
    let mut world = split(seed);
    let write = world.set(MINORITY[0], "x", "1");
    world.run_for(ms(1));
    let acknowledged = matches!(world.reply_to(write), Some(Ok(Reply::Written { .. })));
    assert!(acknowledged, "an eventual write is acknowledged on any side");
    world.run_for(secs(1));
    let read = |host: usize| ClientAction::Read(u64::from(world.get(host, "x").is_some()));
    let operation = |called, action| Operation { called, returned: called + 1, action };
    vec![
        operation(0, ClientAction::Write(1)),
        operation(2, read(MINORITY[1])),
        operation(4, read(NODES - 1)),
    ]
}

/// The same operations with consensus. Those of the minority are refused, so they are not in the
/// history.
fn consensus_register() -> (Vec<Operation>, f64) {
    let mut log = Log::new(NODES);
    log.split(&MINORITY);
    let mut history = Vec::new();
    let mut refused = 0;
    // (member, value to write, or `None` for a read)
    for (turn, (member, write)) in
        [(0, Some(1)), (1, None), (4, Some(2)), (3, None)].into_iter().enumerate()
    {
        // Operations in the log: a write is its value, and a read has a unique number.
        let Ok(before) = log.execute(member, write.unwrap_or(1000 + turn as u64)) else {
            refused += 1;
            continue;
        };
        let last = before.iter().rev().find(|&&v| v < 1000).copied().unwrap_or(0);
        let action = write.map_or(ClientAction::Read(last), ClientAction::Write);
        let called = 2 * turn as u64;
        history.push(Operation { called, returned: called + 1, action });
    }
    (history, f64::from(refused))
}

fn split(seed: u64) -> World {
    let mut world = idle_cluster(seed, WorldConfig::default(), NODES, &Config::lan());
    world.split_off(MINORITY);
    world
}

fn stale(history: &[Operation]) -> f64 {
    history.iter().filter(|o| o.action == ClientAction::Read(0)).count() as f64
}

fn linearizable(history: &[Operation]) -> f64 {
    f64::from(u8::from(is_linearizable(history)))
}

/// Each side reads the balance and, if it is sufficient, writes the rest.
fn gossip_withdrawals(seed: u64) -> f64 {
    let mut world = idle_cluster(seed, WorldConfig::default(), NODES, &Config::lan());
    world.set(0, "balance", BALANCE.to_string());
    world.run_for(secs(3));
    world.split_off(MINORITY);
    let mut paid = 0;
    for host in [0, NODES - 1] {
        let read = world.get(host, "balance").unwrap_or_default();
        if read == BALANCE.to_string().into_bytes() {
            let write = world.set(host, "balance", "0");
            world.run_for(ms(1));
            let done = matches!(world.reply_to(write), Some(Ok(Reply::Written { .. })));
            paid += if done { BALANCE } else { 0 };
        }
    }
    paid as f64
}

/// A withdrawal is valid if the log contains none before it.
fn consensus_withdrawals() -> f64 {
    let mut log = Log::new(NODES);
    log.split(&MINORITY);
    let first = |before: Result<Vec<u64>, _>| before.is_ok_and(|b: Vec<u64>| b.is_empty());
    let mut paid = 0;
    paid += if first(log.execute(0, 1)) { BALANCE } else { 0 };
    paid += if first(log.execute(4, 2)) { BALANCE } else { 0 };
    log.heal();
    paid += if first(log.execute(0, 3)) { BALANCE } else { 0 };
    paid as f64
}

/// Version vectors do not claim a write that a partition has kept from their member.
fn known_to_one_side(seed: u64) -> Row {
    let mut world = split(seed);
    let write = world.set(MINORITY[0], "y", "1");
    world.run_for(secs(3));

    let Some(Ok(Reply::Written { dots, .. })) = world.reply_to(write) else {
        panic!("an eventual write is acknowledged on any side");
    };
    let covered = world.up().filter(|&host| world.view(host).covers(dots[0])).count();
    let what = "gossip: members whose vector covers a write of the smaller side";
    row(what, covered as f64, exactly(MINORITY.len() as f64))
}

/// Version vectors show when all members have a write.
fn known_to_all(seed: u64) -> Vec<Row> {
    let mut world = idle_cluster(seed, WorldConfig::default(), NODES, &Config::lan());
    let write = world.set(2, "y", "1");
    world.run_for(ms(1));
    let Some(Ok(Reply::Written { dots, .. })) = world.reply_to(write).cloned() else {
        return Vec::new();
    };
    let covered = |w: &World| w.up().filter(|&h| w.view(h).covers(dots[0])).count();
    let seconds = until(&mut world, secs(10), |w| covered(w) == NODES);
    vec![
        row(
            "gossip: members whose vector covers a write",
            covered(&world) as f64,
            exactly(NODES as f64),
        ),
        row("gossip: seconds until all vectors cover it", seconds, Tolerance::AtMost(2.0)),
    ]
}
