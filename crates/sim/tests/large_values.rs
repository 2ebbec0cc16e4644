//! Values above one datagram are announced and fetched. They arrive soon in a burst and under loss.

use std::time::Duration;

use tidings_proto::Config;
use tidings_sim::setup::{noise, spread};
use tidings_sim::statistics::percentile;
use tidings_sim::{Conditions, Latency, Topic, World, WorldConfig};
use tidings_sweep::{seeds, sized};

fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

fn cluster(seed: u64, nodes: usize, conditions: Conditions, config: &Config) -> World {
    let world = WorldConfig { conditions, ..WorldConfig::default() };
    let mut world = World::converged(seed, world, nodes, config);
    world.run_for(ms(15_000));
    world
}

fn write(world: &mut World, number: u64) -> Topic {
    let key = format!("k{number}");
    let topic = Topic::key("kv", key.as_bytes());

    world.track(topic.clone());
    world.set_patiently(0, &key, &noise(number, 2017));
    topic
}

fn seconds_until_all_have(world: &mut World, topic: &Topic) -> f64 {
    let took = spread(world, topic, world.len(), ms(60_000));
    took[took.len() - 1]
}

fn fetches(world: &World) -> u64 {
    world.up().map(|host| world.node(host).stats().fetches).sum()
}

#[test]
fn a_hundred_files_reach_five_distant_members_within_two_seconds() {
    let distant = Conditions { latency: Latency::Constant(ms(40)), ..Conditions::lan() };

    for seed in seeds(sized(2, 10, 200)) {
        let mut world = cluster(seed, 5, distant, &Config::wan());
        let write_and_wait = |number| {
            let topic = write(&mut world, number);
            world.run_for(ms(2));
            topic
        };
        let topics = Vec::from_iter((0..100).map(write_and_wait));

        let times = topics.iter().map(|topic| seconds_until_all_have(&mut world, topic));
        let slowest = times.fold(0.0, f64::max);
        println!("seed {seed}: {slowest:.2} s");
        // The writes themselves take 0.2 s.
        assert!(slowest + 0.2 < 2.0, "seed {seed}: {slowest} s");

        // A sync may bring some of them first.
        assert!(fetches(&world) <= 4 * 100, "seed {seed}: a member fetches a file twice");
    }
}

#[test]
fn a_fetch_that_loses_packets_is_overtaken_by_another() {
    let lossy = Conditions { loss: 0.05, ..Conditions::lan() };
    let mut world = cluster(1, 7, lossy, &Config::lan());

    let mut times = Vec::new();
    for number in 0..200 {
        let topic = write(&mut world, number);
        times.push(seconds_until_all_have(&mut world, &topic));
        world.run_for(ms(1013));
    }

    // A lost packet delays a stream by at least 200 ms, and most updates meet such a loss.
    println!("{:.2?}", [0.5, 0.75, 0.95, 1.0].map(|share| percentile(&times, share)));
    assert!(percentile(&times, 0.6) < 0.2, "{}", percentile(&times, 0.6));
    assert!(percentile(&times, 0.95) < 0.8, "{}", percentile(&times, 0.95));
}

#[test]
fn slow_holders_get_hardly_any_further_requests() {
    let mut world = cluster(1, 7, Conditions::lan(), &Config::lan());
    (0..7).for_each(|host| world.set_service_time(host, ms(30)));

    for number in 0..50 {
        let topic = write(&mut world, number);
        seconds_until_all_have(&mut world, &topic);
        world.run_for(ms(1013));
    }
    assert!(fetches(&world) <= 6 * 55, "{} fetches for 6 * 50 copies", fetches(&world));
}

#[test]
fn a_large_import_is_no_flood() {
    let mut world = cluster(1, 3, Conditions::lan(), &Config::lan());
    let write_and_wait = |number| {
        let topic = write(&mut world, number);
        world.run_for(Duration::from_micros(500));
        topic
    };
    let topics = Vec::from_iter((0..3000).map(write_and_wait));

    let times = topics.iter().map(|topic| seconds_until_all_have(&mut world, topic));
    let slowest = times.fold(0.0, f64::max);
    let dropped: u64 = world.up().map(|host| world.node(host).stats().drop_limited).sum();
    assert!(dropped == 0 && slowest < 5.0, "{dropped} dropped, {slowest} s");
}
