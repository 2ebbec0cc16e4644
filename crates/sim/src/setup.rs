//! Helpers that create worlds and measure them.

use std::collections::BTreeMap;
use std::time::Duration;

use tidings_proto::Config;
use tidings_proto::base::rng::Rng;
use tidings_proto::config::Broadcast;
use tidings_proto::io::{Awaited, Command, Contribution, Receipt};

use crate::check::equal_states;
use crate::network::Conditions;
use crate::observe::Topic;
use crate::world::{World, WorldConfig};

/// Creates a cluster of `n` nodes, `n0`, `n1` and so on, that join `n0` one after the other.
/// Returns when all know each other and accept writes.
pub fn joined(seed: u64, world: WorldConfig, n: usize, config: &Config) -> World {
    let mut world = World::new(seed, world);
    for i in 0..n {
        let host = world.add_node(&format!("n{i}"), config.clone());
        if host > 0 {
            world.join(host, &[0]);
            world.set_join(host, &[0]);
        }
        world.run_for(Duration::from_millis(20));
    }
    if n > 1 {
        world.set_join(0, &[1]);
    }
    let every = Duration::from_millis(100);
    let all = world.run_while(Duration::from_secs(60), every, |w| {
        !w.all_see_alive(n) || w.up().any(|h| !w.view(h).synced())
    });
    assert!(all.is_some(), "{n} nodes are not one cluster after a minute: {:?}", counts(&world));
    world
}

/// Creates a world in which a bit of everything happens, for tests that compare whole traces:
/// twenty durable nodes lose packets, write, emit events, aggregate and wait for receipts, and one
/// of them crashes and restarts.
pub fn mixed_workload(seed: u64) -> World {
    let conditions =
        Conditions { loss: 0.05, duplication: 0.05, corruption: 0.02, ..Conditions::lan() };
    let config = WorldConfig { conditions, ..WorldConfig::default() };
    let mut world = joined(seed, config, 20, &Config { durable: true, ..Config::lan() });
    for i in 0..10 {
        world.set(i, format!("k{}", i % 3), format!("v{i}"));
        world.emit(i, "deploy", b"now");
        world.run_for(Duration::from_millis(70));
    }
    let own = Some(Contribution { value: 1.0, quantiles: false });
    world.command(3, Command::Contribute { name: "load".to_owned(), own });
    let (what, need) = (Awaited::Agreement, Receipt::All);
    world.command(4, Command::Await { what, need, durable: false, timeout: None });
    world.crash(7);
    world.run_for(Duration::from_secs(15));
    world.restart(7);
    world.run_for(Duration::from_secs(10));
    world
}

/// Waits until all rules for a quiet world hold, and returns how long it took.
pub fn settle(world: &mut World, within: Duration) -> Duration {
    let every = Duration::from_millis(100);
    // The states mostly differ, and that takes far less time to see than the other rules.
    let is_unsettled = |world: &World| equal_states(world).is_err() || world.check_quiet().is_err();
    match world.run_while(within, every, is_unsettled) {
        Some(took) => took,
        None => {
            let broken = world.check_quiet().expect_err("the world did not settle");
            panic!("not equal after {within:?}: {broken}; counts {:?}", counts(world));
        }
    }
}

/// How many nodes see each combination of (alive, failed, left) members.
pub fn counts(world: &World) -> BTreeMap<(usize, usize, usize), usize> {
    let mut groups = BTreeMap::new();
    for host in world.up() {
        *groups.entry(world.view(host).counts()).or_default() += 1;
    }
    groups
}

/// Runs until a tracked update has reached `hosts` hosts. Returns the times in seconds, in
/// ascending order.
pub fn spread(world: &mut World, topic: &Topic, hosts: usize, within: Duration) -> Vec<f64> {
    let every = Duration::from_millis(50);
    world.run_while(within, every, |w| {
        w.seen().spread(topic).is_some_and(|s| s.reached.len() < hosts)
    });
    let spread = world.untrack(topic);
    let mut took: Vec<f64> =
        spread.reached.values().map(|at| at.since(spread.since).as_secs_f64()).collect();
    took.sort_by(f64::total_cmp);
    assert_eq!(took.len(), hosts, "{topic:?} reached {} of {hosts} in {within:?}", took.len());
    took
}

/// Measures the load per node and second: datagrams and payload bytes, sent plus received.
pub fn load(world: &mut World, span: Duration) -> (f64, f64) {
    let before: Vec<_> = (0..world.len()).map(|h| world.traffic(h)).collect();
    world.run_for(span);
    let (mut datagrams, mut bytes) = (0, 0);
    for (host, earlier) in before.into_iter().enumerate() {
        let traffic = world.traffic(host) - earlier;
        datagrams += traffic.datagrams_sent + traffic.datagrams_received;
        bytes += traffic.bytes_sent + traffic.bytes_received;
        bytes += traffic.stream_bytes_sent + traffic.stream_bytes_received;
    }
    let per = world.len() as f64 * span.as_secs_f64();
    (datagrams as f64 / per, bytes as f64 / per)
}

/// The default settings, but with gossip instead of the broadcast tree.
pub fn gossiping() -> Config {
    Config { broadcast: Broadcast::Gossip, ..Config::lan() }
}

/// The peak memory of this process in MiB, if the system reports it.
pub fn peak_mib() -> Option<u64> {
    let status = std::fs::read_to_string("/proc/self/status").ok()?;
    let line = status.lines().find(|l| l.starts_with("VmHWM:"))?;
    line.split_whitespace().nth(1)?.parse::<u64>().ok().map(|kib| kib / 1024)
}

/// A value that compression does not shorten.
pub fn noise(seed: u64, bytes: usize) -> Vec<u8> {
    let mut rng = Rng::from_u64(seed);
    (0..bytes).map(|_| rng.u64() as u8).collect()
}
