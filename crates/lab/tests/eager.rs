//! Compares the model of an agent's gossip with the packet simulator at the same settings: the mean
//! and the 99th percentile must agree within a tenth.

use std::time::Duration;

use tidings_lab::epidemic::eager::Cluster;
use tidings_lab::epidemic::stream;
use tidings_proto::Config;
use tidings_proto::config::Broadcast;
use tidings_proto::convergence::delay::{BOUNDS, HOPS_MAX, bound};
use tidings_sim::observe::Topic;
use tidings_sim::statistics::{Summary, quantile};
use tidings_sim::{Conditions, Latency, World, WorldConfig};
use tidings_sweep::{sized, soak};

fn gossiping(profile: Config) -> Config {
    Config { broadcast: Broadcast::Gossip, ..profile }
}

/// Seconds until all nodes of the packet simulator have a key, for keys written one at a time.
fn packets(nodes: usize, config: &Config, loss: f64, writes: usize) -> Summary {
    let conditions = Conditions { loss, ..Conditions::lan() };
    let world = WorldConfig { conditions, checks: false, ..WorldConfig::default() };
    let mut world = World::converged(5, world, nodes, config);
    world.run_for(Duration::from_secs(3));
    let mut took = Vec::new();
    for write in 0..writes {
        let key = format!("k{write}");
        let topic = Topic::key("kv", key.as_bytes());
        world.track(topic.clone());
        world.set(write * 7 % nodes, &key, "v");
        let missing = |w: &World| w.seen().spread(&topic).is_none_or(|s| s.reached.len() < nodes);
        let all = world.run_while(Duration::from_secs(60), Duration::from_millis(100), missing);
        assert!(all.is_some(), "{nodes} nodes: {key} is not everywhere after a minute");
        // The next one meets a cluster at rest, at any phase of its probes.
        world.run_for(Duration::from_millis(700 + (write as u64 * 137) % 300));
        let spread = world.untrack(&topic);
        let last = spread.reached.values().max().expect("all nodes were reached");
        took.push(last.since(spread.since).as_secs_f64());
    }
    Summary::of(&mut took)
}

/// The same according to the model, in ascending order.
fn model(nodes: usize, config: &Config, loss: f64, runs: usize) -> Vec<f64> {
    let latency = Conditions::lan().latency;
    let cluster = Cluster { nodes: nodes as u32, config, latency, loss };
    cluster.check().expect("a cluster that can be");
    let mut took: Vec<f64> =
        (0..runs).map(|run| cluster.run(&mut stream(1, run)).seconds).collect();
    took.sort_by(f64::total_cmp);
    took
}

#[test]
fn means_and_tails_are_those_of_the_packet_simulator() {
    let local = gossiping(Config::local());
    let lan = gossiping(Config::lan());
    let cases: [(usize, &Config, f64, usize); 5] = [
        (50, &lan, 0.0, 2000),
        (50, &lan, 0.1, 3000),
        (50, &local, 0.0, 1000),
        (100, &lan, 0.0, 700),
        (1000, &lan, 0.0, 75),
    ];
    for (nodes, config, loss, writes) in cases.into_iter().take(sized(2, 5, 5)) {
        let packets = packets(nodes, config, loss, sized(writes / 4, writes, writes * 10));
        let mut times = model(
            nodes,
            config,
            loss,
            if nodes < 1000 { sized(4000, 20_000, 20_000) } else { 1000 },
        );
        let model = Summary::of(&mut times);
        println!("{nodes} nodes, loss {loss}\n  packets {packets:?}\n  model   {model:?}");
        let off = (model.mean - packets.mean).abs();
        // Most updates take milliseconds and some a tick, so a mean needs many of them.
        let noise = 2.0 * packets.se.hypot(model.se);
        assert!(off <= 0.1 * packets.mean + noise, "{nodes} nodes: mean off by {off} s");
        // Delays come in steps of a tick. The percentile of few writes may be on the next step.
        let noise = 2.0 * (0.01 * 0.99 / packets.runs as f64).sqrt();
        let low = 0.9 * quantile(&times, 0.99 - noise);
        let high = 1.1 * quantile(&times, (0.99 + noise).min(1.0));
        let p99 = packets.p99;
        assert!((low..=high).contains(&p99), "{nodes} nodes: p99 is {p99}, not {low} to {high} s");
    }
}

/// The histograms of all nodes together are the infection curve; at no point is its height more
/// than 5 % off the model of the agent's timers.
#[test]
fn the_live_infection_curve_is_that_of_the_model() {
    let (n, writes) = (200, if soak() { 400 } else { 60 });
    let config = gossiping(Config::lan());
    // Every way takes the same: what a single one took is not measured, only the mean of a pair.
    let latency = Latency::Constant(Duration::from_micros(700));
    let conditions = Conditions { latency, ..Conditions::lan() };
    let weather = WorldConfig { conditions, ..WorldConfig::default() };
    let mut world = World::converged(11, weather, n, &config);
    world.run_for(Duration::from_secs(3));
    for i in 0..writes {
        world.set(i * 7 % n, format!("k{i}"), "v");
        world.run_for(Duration::from_millis(1700 + (i as u64 * 137) % 300));
    }
    let mut live = [0u64; BOUNDS + 1];
    let mut hops = [0u64; HOPS_MAX];
    for host in 0..n {
        let view = world.view(host);
        for (_, topic) in view.delays().keyspaces() {
            live.iter_mut().zip(&topic.gossip.buckets).for_each(|(sum, b)| *sum += b);
            hops.iter_mut().zip(&topic.hops).for_each(|(sum, h)| *sum += h);
        }
    }
    let reached: u64 = live.iter().sum();
    let all = (writes * (n - 1)) as u64;
    assert!(reached as f64 > 0.999 * all as f64, "{reached} of {all} came by gossip");
    let cluster = Cluster { nodes: n as u32, config: &config, latency, loss: 0.0 };
    let mut curve: Vec<f64> =
        (0..400).flat_map(|run| cluster.infection(1, &mut stream(2, run)).split_off(1)).collect();
    curve.sort_by(f64::total_cmp);
    let (mut below, mut worst) = (0, 0.0f64);
    for (bucket, in_bucket) in live.iter().enumerate().take(BOUNDS) {
        below += in_bucket;
        let model = curve.partition_point(|&t| t <= bound(bucket).as_secs_f64());
        let off = below as f64 / reached as f64 - model as f64 / curve.len() as f64;
        worst = worst.max(off.abs());
    }
    println!("{n} nodes, {writes} writes: at most {:.2} % off the model", worst * 100.0);
    println!("hops {:?}", &hops[..8]);
    assert!(worst <= 0.05, "{worst}");
    // The writer sends to eager_fanout peers, each of those to as many: hops grow by that factor.
    let first = hops[0] as f64 / writes as f64;
    assert!((first - config.eager_fanout as f64).abs() < 1.0, "{first} were reached by the writer");
}

#[test]
fn the_smallest_clusters_are_reached_at_once() {
    let lan = Config::lan();
    let of = |nodes| Summary::of(&mut model(nodes, &lan, 0.0, 100));
    assert_eq!(of(1).max, 0.0);
    let one_way = 0.0008;
    assert!((2..=7).all(|nodes| of(nodes).max <= one_way), "the writer sends to all");
}

#[test]
fn either_path_alone_reaches_all_and_anti_entropy_is_required() {
    let silent = Config { gossip: false, ..Config::lan() };
    let alone = Summary::of(&mut model(20, &silent, 0.0, 200));
    assert!(alone.p50 > 1.0 && alone.max < 60.0, "syncs alone take periods: {alone:?}");
    let latency = Conditions::lan().latency;
    let of = |config| Cluster { nodes: 20, config, latency, loss: 0.0 }.check();
    let config = Config { anti_entropy: false, ..Config::lan() };
    assert!(of(&config).unwrap_err().starts_with("anti_entropy false: expected true"));
    let config = Config { fanout: 0, ..Config::lan() };
    assert_eq!(of(&config).unwrap_err(), "fanout = 0: expected 1 to 64");
}
