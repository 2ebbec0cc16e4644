//! Question 11: gossip and consensus compared: messages, busiest member, minority, locks.

use tidings_proto::Config;
use tidings_proto::config::Broadcast;
use tidings_proto::io::Reply;
use tidings_sim::work::Work;
use tidings_sim::world::WorldConfig;

use super::cluster::{idle_cluster, ms, secs};
use super::model::consensus::Log;
use super::{Question, calculated, exactly, row, table};
use crate::report::table::{Row, Table, Tolerance};

pub(super) const QUESTION: Question = Question { number: 11, run };

const NODES: usize = 500;
const FIVE: usize = 5;

fn run(work: &Work<'_>) -> Table {
    let mut log = Log::new(NODES);
    let leader = 0;
    let appended = log.append(0, leader, 1).is_ok();
    assert!(appended, "nobody is cut off");
    let all = 2.0 * (NODES - 1) as f64;
    let mut rows = vec![
        calculated(
            "consensus, 500 members: messages at the leader per update",
            log.load[0] as f64,
            exactly(all),
        ),
        row(
            "gossip, 500 members: messages at the busiest member per update",
            busiest(work.seed, Broadcast::Gossip),
            Tolerance::AtMost(all / 4.0),
        ),
        row(
            "the same along the broadcast tree, which is the default",
            busiest(work.seed, Broadcast::Tree),
            Tolerance::AtMost(all / 20.0),
        ),
    ];
    rows.extend(writes_under_a_split(work.seed));
    rows.extend(tolerance());
    rows.push(row(
        "gossip: grants of one lock on two sides of a partition",
        gossip_lock(work.seed),
        exactly(2.0),
    ));
    rows.push(row(
        "consensus: grants of one lock on two sides of a partition",
        consensus_lock(),
        exactly(1.0),
    ));
    table(
        "Gossip and consensus compared",
        &[
            "Consensus: a model of Paxos. A stable leader sends each update to all members and \
             receives an answer from each; a majority has answered after two message delays. \
             Gossip: the core on a LAN with broadcast = gossip; messages for one update, without \
             those of an idle cluster.",
            "A lock needs one winner among all candidates, which only a majority can decide. So \
             the core refuses compare-and-set and locks.",
        ],
        rows,
    )
}

/// Datagrams that the busiest member sends and receives for one update, minus those while idle.
fn busiest(seed: u64, broadcast: Broadcast) -> f64 {
    let config = Config { broadcast, ..Config::lan() };
    let mut world = idle_cluster(seed, WorldConfig::default(), NODES, &config);
    let span = secs(2);
    let mut measure = |update: bool| -> Vec<u64> {
        let before: Vec<_> = (0..NODES).map(|h| world.traffic(h)).collect();
        if update {
            world.set(0, "k", "v");
        }
        world.run_for(span);
        let since = |h: usize| {
            let t = world.traffic(h) - before[h];
            t.datagrams_sent + t.datagrams_received
        };
        (0..NODES).map(since).collect()
    };
    let rest = measure(false);
    let busy = measure(true);
    let mean_at_rest = rest.iter().sum::<u64>() as f64 / NODES as f64;
    busy.into_iter().max().unwrap_or(0) as f64 - mean_at_rest
}

fn writes_under_a_split(seed: u64) -> Vec<Row> {
    let mut world = idle_cluster(seed, WorldConfig::default(), FIVE, &Config::lan());
    world.split_off([0, 1]);
    let writes: Vec<_> = (0..FIVE).map(|h| world.set(h, format!("k{h}"), "v")).collect();
    world.run_for(ms(10));
    let taken = |w: &&tidings_proto::io::CommandId| {
        matches!(world.reply_to(**w), Some(Ok(Reply::Written { .. })))
    };
    let gossip = writes.iter().filter(taken).count();
    let mut log = Log::new(FIVE);
    log.split(&[0, 1]);
    let consensus = (0..FIVE).filter(|&m| log.execute(m, 10 + m as u64).is_ok()).count();
    vec![
        row(
            "gossip: members that accept a write, of 5 (partition of 2 and 3)",
            gossip as f64,
            exactly(5.0),
        ),
        row(
            "consensus: members that accept a write, of 5 (partition of 2 and 3)",
            consensus as f64,
            exactly(3.0),
        ),
    ]
}

/// How many of five members may fail before nothing can be decided.
fn tolerance() -> Vec<Row> {
    let works = |gone: usize| {
        let mut log = Log::new(FIVE);
        log.split(&(0..gone).collect::<Vec<_>>());
        log.decide(0, FIVE - 1, 1).is_ok()
    };
    let most = (0..FIVE).filter(|&gone| works(gone)).max().unwrap_or(0);
    vec![calculated("consensus: members that may fail, of 5", most as f64, exactly(2.0))]
}

/// Every member that reads the lock as free takes it.
fn gossip_lock(seed: u64) -> f64 {
    let mut world = idle_cluster(seed, WorldConfig::default(), FIVE, &Config::lan());
    world.split_off([0, 1]);
    let mut grants = 0;
    for host in [0, 4] {
        if world.get(host, "lock").is_none() {
            let write = world.set(host, "lock", format!("n{host}"));
            world.run_for(ms(500));
            grants += u32::from(matches!(world.reply_to(write), Some(Ok(_))));
        }
    }
    f64::from(grants)
}

/// The lock is the first operation in the log.
fn consensus_lock() -> f64 {
    let mut log = Log::new(FIVE);
    log.split(&[0, 1]);
    let mut grants = 0;
    for member in [0, 4] {
        grants += u32::from(log.decide(0, member, member as u64) == Ok(member as u64));
    }
    log.heal();
    grants += u32::from(log.decide(0, 0, 0) == Ok(0));
    f64::from(grants)
}
