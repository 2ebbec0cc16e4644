//! Hot keys: members that read a key often get its updates first, the others get them no later than
//! before, and a busy reader gets no priority.

use std::collections::BTreeMap;
use std::time::Duration;

use tidings_proto::Config;
use tidings_proto::base::policy::{Mode, Policy};
use tidings_proto::config::ProbeOrder;
use tidings_proto::io::Command;
use tidings_proto::limits::{HOT_KEYS_MAX, HOT_READERS_MAX};
use tidings_sim::setup::gossiping;
use tidings_sim::setup::settle;
use tidings_sim::{Topic, World, WorldConfig};
use tidings_sweep::sized;

const NODES: usize = 300;
const WRITER: usize = 7;

fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

/// The reads per second of the node at each rank: a Zipf distribution with exponent 1.1, a thousand
/// in total.
fn rates() -> Vec<f64> {
    let weight = |rank: usize| (rank as f64).powf(-1.1);
    let all: f64 = (1..NODES).map(weight).sum();
    (1..NODES).map(|rank| 1000.0 * weight(rank) / all).collect()
}

/// The node at each rank, without the writer.
fn reader(rank: usize) -> usize {
    (WRITER + 1 + rank * 113 % (NODES - 1)) % NODES
}

fn write(world: &mut World, value: &str) {
    let writes = vec![(b"hot".to_vec(), Some(value.into()))];
    world.command(WRITER, Command::Write { keyspace: "kv".to_owned(), writes });
}

/// All nodes read at their rates for a while. `due` carries fractions of a read over.
fn read_on(world: &mut World, due: &mut [f64], steps: usize) {
    for _ in 0..steps {
        for (rank, rate) in rates().into_iter().enumerate() {
            due[rank] += rate * 0.05;
            while due[rank] >= 1.0 {
                due[rank] -= 1.0;
                let (keyspace, key) = ("kv".to_owned(), b"hot".to_vec());
                world.command(reader(rank), Command::Read { keyspace, key });
            }
        }
        world.run_for(ms(50));
    }
}

/// For each node, the mean seconds until it had a write.
struct Delays {
    mean: BTreeMap<usize, f64>,
    /// The mean time until the last active reader had a write, and until the last node had it.
    readers: f64,
    all: f64,
    /// Nodes that announced that they read the key often.
    active: Vec<usize>,
}

/// Measures this many writes, each for this long.
fn run(hot: bool, mode: Mode, writes: u32, watched: Duration) -> Delays {
    // With either order, some seeds have no late reader by chance, and then gain less.
    let config = Config { probe_order: ProbeOrder::Random, ..gossiping() };
    let mut world = World::converged(1, WorldConfig::default(), NODES, &config);
    world.run_for(ms(1000));
    let policy = Policy { hot, mode, ..Policy::default() };
    world.command(0, Command::Declare { keyspace: "kv".to_owned(), policy });
    world.run_for(ms(1000));
    write(&mut world, "first");
    world.run_for(ms(10_000));
    let mut due = vec![0.0; NODES - 1];
    read_on(&mut world, &mut due, 1200);
    // The same readers with and without priority: those that reach the threshold.
    let steady = |rate: f64| rate * 10.0 / std::f64::consts::LN_2;
    let active: Vec<usize> =
        (0..NODES - 1).filter(|&rank| steady(rates()[rank]) >= 110.0).map(reader).collect();
    let (mut mean, mut readers, mut all) = (BTreeMap::new(), 0.0, 0.0);
    let share = 1.0 / f64::from(writes);
    for i in 0..writes {
        let topic = Topic::key("kv", b"hot");
        world.track(topic.clone());
        write(&mut world, &format!("value {i}"));
        read_on(&mut world, &mut due, (watched.as_millis() / 50) as usize);
        let spread = world.untrack(&topic);
        assert_eq!(spread.reached.len(), NODES, "all have it in {watched:?}");
        let took = |host: &usize| spread.reached[host].since(spread.since).as_secs_f64();
        for host in 0..NODES {
            *mean.entry(host).or_insert(0.0) += took(&host) * share;
        }
        readers += active.iter().map(took).fold(0.0, f64::max) * share;
        all += (0..NODES).map(|host| took(&host)).fold(0.0, f64::max) * share;
    }
    for host in world.up() {
        let usage = world.view(host).usage();
        let held = usage.iter().find(|h| h.what == "hot keys").expect("it is listed");
        assert!(held.count <= HOT_KEYS_MAX);
    }
    Delays { mean, readers, all, active }
}

/// Reads that return the old value and would have to ask the writer for the newest one, in
/// proportion to how often a node reads and how late it gets the update. For active readers, and
/// for all nodes.
fn stale_reads(delays: &Delays) -> (f64, f64) {
    let stale = |rank: usize| rates()[rank] * delays.mean[&reader(rank)];
    let active = (0..NODES - 1).filter(|&rank| delays.active.contains(&reader(rank)));
    (active.map(stale).sum(), (0..NODES - 1).map(stale).sum())
}

/// Pushed updates spread within milliseconds anyway. Pulled ones take seconds, so there the readers
/// save many requests.
#[test]
fn active_readers_get_updates_first_and_no_other_node_later() {
    for (mode, writes, watched) in
        [(Mode::Push, 40, ms(900)), (Mode::Pull, 4, ms(9000))].into_iter().skip(sized(1, 0, 0))
    {
        let (uniform, biased) =
            (run(false, mode, writes, watched), run(true, mode, writes, watched));
        let n = biased.active.len();
        assert!((15..=HOT_READERS_MAX).contains(&n), "{n} active readers");
        let mean = |delays: &Delays| {
            delays.active.iter().map(|host| delays.mean[host]).sum::<f64>() * 1e3 / n as f64
        };
        let (active, all) = (stale_reads(&uniform), stale_reads(&biased));
        let (active, all) = (all.0 / active.0, all.1 / active.1);
        println!("{}: {n} active of {NODES}, Zipf 1.1, ms by chance and biased:", mode.as_str());
        println!("  active, mean {:.1} {:.1}", mean(&uniform), mean(&biased));
        println!("  active, last {:.1} {:.1}", uniform.readers * 1e3, biased.readers * 1e3);
        println!("  everyone {:.1} {:.1}", uniform.all * 1e3, biased.all * 1e3);
        println!("  stale reads, biased to chance: of the active {active:.3}, of all {all:.3}");
        assert!(mean(&biased) <= 0.5 * mean(&uniform), "active readers, mean");
        assert!(biased.readers <= 0.5 * uniform.readers, "active readers, the last");
        assert!(biased.all <= 1.2 * uniform.all, "everyone");
        assert!(active <= if mode == Mode::Pull { 0.1 } else { 0.5 }, "active readers");
        assert!(all <= if mode == Mode::Pull { 0.2 } else { 0.55 }, "all");
    }
}

/// A busy reader gets no priority, and still gets every update.
#[test]
fn a_busy_reader_gets_no_priority() {
    let mut world = World::converged(2, WorldConfig::default(), sized(14, 40, 40), &gossiping());
    world.run_for(ms(1000));
    let policy = Policy { hot: true, ..Policy::default() };
    world.command(0, Command::Declare { keyspace: "kv".to_owned(), policy });
    world.run_for(ms(500));
    write(&mut world, "first");
    world.run_for(ms(500));
    let read = |world: &mut World| {
        for rank in 0..3 {
            for _ in 0..120 {
                let (keyspace, key) = ("kv".to_owned(), b"hot".to_vec());
                let host = [11, 12, 13][rank];
                world.command(host, Command::Read { keyspace, key });
            }
        }
        world.run_for(ms(100));
    };
    read(&mut world);
    let prioritised = |world: &World| world.node(WRITER).stats().reader_updates_sent;
    write(&mut world, "second");
    world.run_for(ms(500));
    assert_eq!(prioritised(&world), 3, "three readers get it first");
    for host in [11, 12, 13] {
        for i in 0..1200 {
            let writes = vec![(format!("{host}/{i}").into_bytes(), Some(vec![b'v'; 300]))];
            world.command(host, Command::Write { keyspace: "other".to_owned(), writes });
        }
        let (keyspace, key) = ("kv".to_owned(), b"hot".to_vec());
        world.command(host, Command::Read { keyspace, key });
        assert!(world.view(host).queued_updates() > 1000);
    }
    world.run_for(ms(5));
    write(&mut world, "third");
    world.run_for(ms(20_000));
    assert_eq!(prioritised(&world), 3, "none of the busy three");
    for host in world.up() {
        assert_eq!(world.get(host, "hot").as_deref(), Some(&b"third"[..]));
    }
}

/// Five hot readers of forty keys, each written ten times more often than gossip can send. Returns
/// the 99th percentile of their backlog, and how long all nodes need to converge after the last
/// write.
fn overloaded(hot: bool) -> (usize, Duration) {
    // Twenty entries fit into a packet, and each of three peers gets five packets per second.
    let config = Config {
        batch: ms(200),
        eager_fanout: 3,
        burst_packets: 1,
        hot_shed: 100,
        queue_max: 1000,
        ..Config::lan()
    };
    let mut world = World::converged(3, WorldConfig::default(), 20, &config);
    world.run_for(ms(1000));
    let policy = Policy { hot, ..Policy::default() };
    world.command(0, Command::Declare { keyspace: "kv".to_owned(), policy });
    world.run_for(ms(2000));
    let key = |i: usize| format!("hot{}", i % 400).into_bytes();
    let (readers, mut next, mut depths) = (15..20, 0, Vec::new());
    for step in 0..200 {
        // First a load that fits, then ten times as much.
        for _ in 0..if step >= 120 { 50 } else { usize::from(step % 3 == 0) } {
            next += 1;
            let writes = vec![(key(next), Some(vec![next as u8; 60]))];
            world.command(next % 10, Command::Write { keyspace: "kv".to_owned(), writes });
        }
        for (reader, i) in readers.clone().flat_map(|r| (0..80).map(move |i| (r, i))) {
            let key = key(i % 40);
            world.command(reader, Command::Read { keyspace: "kv".to_owned(), key });
        }
        world.run_for(ms(50));
        if step >= 160 {
            depths.extend(readers.clone().map(|reader| world.view(reader).queued_updates()));
        }
    }
    let prioritised: u64 = world.up().map(|h| world.node(h).stats().reader_updates_sent).sum();
    assert_eq!(prioritised > 0, hot, "{prioritised}");
    depths.sort_unstable();
    (depths[depths.len() * 99 / 100], settle(&mut world, ms(20_000)))
}

/// At ten times the possible load, readers of hot keys have no larger backlog than without
/// priority, and no node converges later.
#[test]
fn readers_of_hot_keys_have_no_larger_backlog() {
    let ((depth, took), (biased_depth, biased)) = (overloaded(false), overloaded(true));
    println!(
        "at ten times too much: {depth} wait and {biased_depth} biased, equal after {took:?} and {biased:?}"
    );
    assert!(biased_depth as f64 <= 1.1 * depth as f64);
    assert!(biased <= took.mul_f64(1.3));
}
