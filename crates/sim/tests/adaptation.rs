//! Gossip that adapts to a target. With the same settings it keeps a time limit and a byte budget
//! at every cluster size and load, the pace settles, and settings can change without a restart.

use std::time::Duration;

use tidings_proto::Config;
use tidings_proto::base::rng::Rng;
use tidings_proto::config::{Detector, PhiForm};
use tidings_proto::io::CommandError;
use tidings_sim::setup::gossiping;
use tidings_sim::setup::settle;
use tidings_sim::swarm::{Options, Workload};
use tidings_sim::{Topic, World, WorldConfig};
use tidings_sweep::{is_quick, sized, soak};

fn secs(s: u64) -> Duration {
    Duration::from_secs(s)
}

fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

fn unchecked(seed: u64, n: usize, config: &Config) -> World {
    let world = WorldConfig { checks: false, ..WorldConfig::default() };
    World::converged(seed, world, n, config)
}

fn checked(seed: u64, n: usize, config: &Config) -> World {
    World::converged(seed, WorldConfig::default(), n, config)
}

/// Random nodes write at random times, at a given rate.
struct Writers {
    rng: Rng,
    per_second: f64,
    bytes: usize,
    /// The number of keys that are written again and again.
    keys: u64,
    written: u64,
}

/// The results for one load.
#[derive(Debug)]
struct Measured {
    /// Seconds until an update was at all nodes, 99th percentile.
    p99: f64,
    /// The bytes that a node sends per second, on average.
    bytes: f64,
    /// Whether the node reports that it meets the target.
    meets: bool,
}

impl Writers {
    fn new(per_second: f64, bytes: usize, keys: u64) -> Writers {
        Writers { rng: Rng::from_u64(5), per_second, bytes, keys, written: 0 }
    }

    /// Returns how many writes were refused because of overload.
    fn run(&mut self, world: &mut World, span: Duration) -> usize {
        let (end, mut refused) = (world.now() + span, 0);
        while world.now() < end {
            let wait = -(1.0 - self.rng.unit()).ln() / self.per_second;
            world.run_for(Duration::from_secs_f64(wait.min(1000.0)).min(end.since(world.now())));
            if world.now() >= end {
                break;
            }
            self.written += 1;
            let key = format!("key {}", self.rng.below(self.keys));
            let host = self.rng.index(world.len());
            if !world.is_up(host) {
                continue;
            }
            let command = world.set(host, key, vec![b'v'; self.bytes]);
            match world.reply_to(command) {
                Some(Err(CommandError::Overloaded { .. })) => refused += 1,
                Some(Ok(_)) => {}
                other => panic!("{other:?}"),
            }
        }
        refused
    }

    /// Writes one new key.
    fn once(&mut self, world: &mut World, topics: &mut Vec<Topic>) {
        self.written += 1;
        let key = format!("once {}", self.written);
        let topic = Topic::key("kv", key.as_bytes());
        world.track(topic.clone());
        topics.push(topic);
        let host = self.rng.index(world.len());
        world.set(host, key, vec![b'v'; self.bytes]);
    }
}

/// Seconds until an update was at all nodes, 99th percentile.
fn p99(world: &mut World, topics: &[Topic]) -> f64 {
    let mut took: Vec<f64> = topics
        .iter()
        .map(|topic| {
            let spread = world.untrack(topic);
            assert_eq!(spread.reached.len(), world.len(), "{topic:?} did not reach all");
            let last = spread.reached.values().max().expect("it reached all");
            last.since(spread.since).as_secs_f64()
        })
        .collect();
    took.sort_by(f64::total_cmp);
    took[(took.len() * 99).div_ceil(100) - 1]
}

/// The bytes that all nodes together have sent.
fn sent(world: &World) -> u64 {
    let traffic = (0..world.len()).map(|h| world.traffic(h));
    traffic.map(|t| t.bytes_sent + t.stream_bytes_sent).sum()
}

/// The settings for every cluster size and load.
fn aimed() -> Config {
    Config { spread_target: secs(2), bytes_per_second: BUDGET as usize, ..gossiping() }
}

const BUDGET: f64 = 60_000.0;

/// The same settings meet the time limit within the budget at every cluster size and load. Without
/// them the cluster exceeds the budget.
#[test]
fn one_target_is_met_at_every_size_and_load() {
    let sizes: &[usize] = sized(&[10, 100][..], &[10, 100, 1000], &[10, 100, 1000, 10_000]);
    let most = if soak() { 40 } else { 10 };
    for &n in sizes {
        let span = secs(if n >= 1000 { most } else { 40 });
        for per_second in [0.1, 2.0, 5.0].into_iter().take(sized(2, 3, 3)) {
            if n >= 1000 && per_second == 2.0 && !soak() {
                continue;
            }
            let found = measured(n, &aimed(), per_second, span);
            println!("{n} nodes, {per_second} hot changes/s: {found:.2?}");
            assert!(found.p99 <= 2.0 && found.bytes <= BUDGET, "{found:?}");
            assert!(found.meets, "the nodes say so too");
        }
    }
    if is_quick() {
        return;
    }

    let found = measured(1000, &gossiping(), 5.0, secs(5));
    println!("1000 nodes, 5 hot changes/s, as set: {found:.2?}");
    assert!(found.p99 > 2.0 || found.bytes > BUDGET, "{found:?}");
}

/// Three hot keys change often, others only now and then.
fn measured(n: usize, config: &Config, per_second: f64, span: Duration) -> Measured {
    let mut world = unchecked(1, n, config);
    let mut hot = Writers::new(per_second, 600, 3);
    let mut others = Writers::new(1.0, 600, 1);
    hot.run(&mut world, span);
    let before = sent(&world);
    let mut topics = Vec::new();
    for _ in 0..span.as_secs() {
        hot.run(&mut world, ms(500));
        others.once(&mut world, &mut topics);
        hot.run(&mut world, ms(500));
    }
    let bytes = (sent(&world) - before) as f64 / n as f64 / span.as_secs_f64();
    let meets = world.view(1).pace_status().is_none_or(|paced| paced.outlook.meets);
    world.run_for(secs(8));
    Measured { p99: p99(&mut world, &topics), bytes, meets }
}

/// If the time limit and the budget conflict, the budget wins and the node reports it. Failures are
/// detected as quickly as before.
#[test]
fn the_budget_wins_and_the_node_reports_it() {
    let n = 30;
    let config = Config { bytes_per_second: 3000, queue_max: 64, ..aimed() };
    let mut world = checked(2, n, &config);
    let mut writers = Writers::new(20.0, 300, 40);
    writers.run(&mut world, secs(60));
    let before = sent(&world);
    let refused = writers.run(&mut world, secs(120));
    let bytes = (sent(&world) - before) as f64 / n as f64 / 120.0;
    let paced = world.view(1).pace_status().expect("there is an aim");
    let waits = world.node(1).stats().budget_waits;
    println!(
        "{bytes:.0} bytes/s of 3,000, {refused} writes refused, {waits} waits at n1; {paced:?}"
    );
    assert!(bytes <= 1.05 * 3000.0 && bytes > 2000.0, "{bytes}");
    assert!(!paced.outlook.meets && paced.outlook.expected.is_none(), "{paced:?}");
    assert!(refused > 0 && waits > 0, "{refused} {waits}");
    assert!(world.all_see_alive(n), "a budget fails nobody");
    let died = world.now();
    world.crash(7);
    while !world.all_see_alive(n - 1) {
        writers.run(&mut world, ms(100));
        assert!(world.now().since(died) < secs(6), "a death is found under load too");
    }
    let calm = settle(&mut world, secs(1800));
    println!("a death found after {:?}, equal {calm:?} after the load", world.now().since(died));
}

/// Under a steady load the pace stays constant. After a step of the load it settles again within
/// the documented time, even if some keys change often.
#[test]
fn the_pace_settles_and_does_not_swing() {
    let config = Config { spread_target: secs(1), bytes_per_second: 4000, ..gossiping() };
    let mut world = unchecked(3, 40, &config);
    for per_second in [2.0, 30.0, 4.0] {
        let mut writers = Writers::new(per_second, 60, 20);
        writers.run(&mut world, tidings_proto::flow::pace::Governor::SETTLES);
        let pace = |w: &World, h: usize| w.view(h).pace_status().expect("there is an aim").pace;
        let settled = [1, 20].map(|h| pace(&world, h));
        let before = world.node(1).stats().pace_changes;
        for _ in 0..40 {
            writers.run(&mut world, secs(1));
            for (h, settled) in [1, 20].into_iter().zip(settled) {
                let ratio = pace(&world, h).interval.as_secs_f64() / settled.interval.as_secs_f64();
                assert!((0.6..=1.6).contains(&ratio), "{settled:?} became {:?}", pace(&world, h));
            }
        }
        let changed = world.node(1).stats().pace_changes - before;
        println!("{per_second} changes/s: {settled:?}, then {changed} changes in 40 s");
        assert!(changed <= 4, "{changed} changes of the pace in 40 s of the same load");
    }
}

/// A node applies new settings at once, and refuses those that need a restart.
#[test]
fn settings_change_while_a_node_runs() {
    let lan = gossiping();
    let mut world = checked(4, 10, &lan);
    world.run_for(secs(5));
    let sent = |w: &World| (0..10).map(|h| w.traffic(h).datagrams_sent).sum::<u64>();
    let in_ten = |w: &mut World| {
        let before = sent(w);
        w.run_for(secs(10));
        sent(w) - before
    };
    let slow = in_ten(&mut world);
    let quick = Config { probe_period: ms(200), probe_timeout: ms(100), ..lan.clone() };
    (0..10).for_each(|host| world.configure(host, quick.clone()).expect("it fits"));
    let fast = in_ten(&mut world);
    assert!((fast as f64 / slow as f64 - 5.0).abs() < 1.0, "{slow} then {fast} probes");
    let beating = Config { detector: Detector::Phi(PhiForm::LossAware), ..quick.clone() };
    (0..10).for_each(|host| world.configure(host, beating.clone()).expect("it fits"));
    world.run_for(secs(30));
    assert!((0..10).all(|h| world.node(h).stats().heartbeats_sent > 0));
    world.crash(3);
    let found = world.run_while(secs(30), ms(100), |w| !w.all_see_alive(9));
    assert!(found.is_some(), "a detector that was changed to finds the dead");
    for host in (0..10).filter(|&h| h != 3) {
        world.configure(host, quick.clone()).expect("it fits");
    }
    world.run_for(secs(5));
    world.crash(5);
    let found = world.run_while(secs(30), ms(100), |w| !w.all_see_alive(8));
    assert!(found.is_some(), "who sent heartbeats once is judged by probes now");

    let other = Config { cluster: "other".to_owned(), fanout: 7, ..beating.clone() };
    let refused = world.configure(1, other).unwrap_err().to_string();
    assert_eq!(refused, "cluster = \"other\": expected \"tidings\" until a restart");
    let wrong = Config { tick: ms(1), ..beating };
    let refused = world.configure(1, wrong).unwrap_err().to_string();
    assert_eq!(refused, "tick = 1ms: expected 10ms to 60s");
    assert_eq!(world.view(1).config().fanout, lan.fanout, "a refusal changes nothing");
}

/// The nodes of one cluster have different random settings and change them at run time. They
/// converge anyway.
#[test]
fn nodes_with_different_settings_converge() {
    let seeds = if soak() { 200 } else { 12 };
    for seed in 0..seeds {
        let mut drawn = (seed * 1000..).filter_map(|seed| {
            let config = Options::draw(Workload::Network, seed).config(0).ok()?;
            let config = Config { durable: false, ..config };
            (config.anti_entropy && config.member_retention > secs(600)).then_some(config)
        });
        let mut world = World::new(seed, WorldConfig::default());
        for host in 0..6 {
            let config = drawn.next().expect("there are many seeds");
            world.add_node_with(
                &format!("n{host}"),
                config,
                &[],
                if host > 0 { &[0] } else { &[] },
            );
        }
        world.run_for(secs(20));
        for round in 0..6 {
            for host in 0..6 {
                world.set(host, format!("key {}", (round + host) % 4), format!("{round} {host}"));
            }
            world.run_for(secs(1));
            let config = drawn.next().expect("there are many seeds");
            // A change of this setting needs a restart.
            let config = Config { compression: world.view(round).config().compression, ..config };
            world.configure(round, config).expect("what was drawn fits");
        }
        settle(&mut world, secs(1800));
    }
}

/// The peaks of received traffic per tick, for the whole cluster and for one node, relative to the
/// mean.
fn peaks(world: &mut World, span: Duration) -> (f64, f64) {
    let n = world.len();
    let received = |w: &World| (0..n).map(|h| w.traffic(h).datagrams_received).collect::<Vec<_>>();
    let (start, steps) = (received(world), span.as_millis() / 200);
    let mut busiest = 0;
    for _ in 0..steps {
        let before: u64 = received(world).iter().sum();
        world.run_for(ms(200));
        busiest = busiest.max(received(world).iter().sum::<u64>() - before);
    }
    let each: Vec<u64> = received(world).iter().zip(start).map(|(now, was)| now - was).collect();
    let all = each.iter().sum::<u64>() as f64;
    let most = *each.iter().max().expect("there are nodes") as f64;
    (busiest as f64 * steps as f64 / all, most * n as f64 / all)
}

/// Actions that all nodes take at the same instant do not synchronize their timers: the traffic per
/// tick stays below three times its mean, for the cluster and for each node.
#[test]
fn a_common_start_or_reload_does_not_synchronize_timers() {
    let n = 1000;
    let mut world = unchecked(6, n, &gossiping());
    let started = peaks(&mut world, secs(10));
    (0..n).for_each(|host| world.crash(host));
    world.start_converged(&(0..n).collect::<Vec<_>>());
    let restarted = peaks(&mut world, secs(10));
    let newer =
        Config { probe_period: ms(700), tick: ms(100), spread_target: secs(1), ..gossiping() };
    (0..n).for_each(|host| world.configure(host, newer.clone()).expect("it fits"));
    let reloaded = peaks(&mut world, secs(10));
    println!(
        "max over mean by time, by node: {started:.2?} {restarted:.2?} reloaded {reloaded:.2?}"
    );
    for (by_time, by_node) in [started, restarted, reloaded] {
        assert!(by_time <= 3.0 && by_node <= 3.0, "{by_time} {by_node}");
    }
}
