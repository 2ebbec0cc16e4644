//! A member behind a slow link gets its data once, and nobody is declared failed meanwhile.

use std::time::Duration;

use tidings_proto::Config;
use tidings_proto::base::operation::{Kind, Operation};
use tidings_proto::io::{Command, Event};
use tidings_proto::limits::VALUE_BYTES_MAX;
use tidings_sim::network::{Conditions, Latency, Transport};
use tidings_sim::setup::{joined, noise, settle};
use tidings_sim::{Record, World, WorldConfig};
use tidings_sweep::{seeds, sized};

/// 256 kbit/s.
pub(crate) const RATE: u64 = 32_000;
/// The host behind the link.
pub(crate) const FAR: usize = 3;
const SECOND: Duration = Duration::from_secs(1);

#[test]
fn a_join_takes_little_longer_than_its_bytes_and_shows_its_progress() {
    for seed in seeds(sized(2, 6, 200)) {
        let rate = [RATE, RATE / 4][seed as usize % 2];
        let mut world = joining(seed, rate);

        let mut shown = Vec::new();
        let took = time_until(&mut world, |world| {
            shown.extend(world.view(FAR).bytes_fetched());
            world.view(FAR).synced()
        });
        assert_economical(&world, took, 1_000_000, rate);
        assert!((0..50).all(|key| world.get(FAR, key.to_string()) == Some(noise(key, 20_000))));

        shown.dedup();
        assert!(shown.is_sorted() && shown.len() > 50, "{shown:?}");
        assert_eq!(alarms(&world), [""; 0]);
    }
}

#[test]
fn the_largest_value_arrives_once() {
    for seed in seeds(sized(2, 10, 200)) {
        let mut world = cluster(seed, 4);
        slow_down(&mut world, RATE);
        world.set(0, "large", noise(seed, VALUE_BYTES_MAX));

        let took = time_until(&mut world, |world| world.entry(FAR, "large").is_some());
        assert_economical(&world, took, VALUE_BYTES_MAX, RATE);
        assert_eq!(alarms(&world), [""; 0]);
    }
}

#[test]
fn a_value_that_a_member_is_fetching_is_not_also_pushed_to_it() {
    for seed in seeds(sized(4, 6, 200)) {
        // Only a member that holds something lets its peers repair it.
        let mut world = cluster(seed, 4);
        world.set(0, "small", "value");
        slow_down(&mut world, RATE);
        world.run_for(10 * SECOND);
        world.set(0, "large", noise(seed, VALUE_BYTES_MAX));

        let took = time_until(&mut world, |world| world.entry(FAR, "large").is_some());
        assert_economical(&world, took, VALUE_BYTES_MAX, RATE);
    }
}

#[test]
fn a_burst_of_small_writes_at_many_members_gets_nobody_declared_failed() {
    for seed in seeds(sized(1, 2, 100)) {
        let members = 7;
        let mut world = cluster(seed, members);
        slow_down(&mut world, RATE);
        world.run_for(10 * SECOND);

        let writers = (0..members).filter(|&host| host != FAR).cycle();
        for (key, writer) in (0..1200).zip(writers) {
            world.set(writer, key.to_string(), noise(key, 800));
            world.run_for(SECOND / 120);
        }
        time_until(&mut world, |world| world.view(FAR).entries("kv", b"").count() == 1200);
        assert!(world.seen().first_failed.is_empty());
    }
}

#[test]
fn a_burst_of_large_values_leaves_room_for_probes() {
    for seed in seeds(sized(2, 6, 200)) {
        let mut world = cluster(seed, 4);
        slow_down(&mut world, RATE);
        for key in 0..20 {
            world.set_patiently(0, &key.to_string(), &noise(key, 100_000));
        }

        let has_all =
            |world: &World| (0..20).all(|key| world.entry(FAR, key.to_string()).is_some());
        let took = time_until(&mut world, has_all);
        assert_economical(&world, took, 2_000_000, RATE);
    }
}

#[test]
fn a_large_value_that_keeps_changing_does_not_stop_the_repair_of_others() {
    let mut world = cluster(1, 4);
    slow_down(&mut world, RATE);

    for round in 0..80 {
        world.set(0, "busy", noise(round, 200_000));
        world.run_for(2 * SECOND);
        if round == 10 {
            world.set(1, "other", noise(round, 200_000));
        }
    }
    assert!(world.entry(FAR, "other").is_some());
}

#[test]
fn the_value_of_a_slow_member_arrives_and_holds_up_no_other() {
    for seed in seeds(sized(2, 6, 200)) {
        let mut world = cluster(seed, 4);
        slow_down(&mut world, RATE);
        world.set(FAR, "slow", noise(1, VALUE_BYTES_MAX));
        world.run_for(3 * SECOND);

        world.set(0, "fast", noise(2, 50_000));
        world.run_for(SECOND);
        assert!((0..FAR).all(|host| world.entry(host, "fast").is_some()));

        let took = time_until(&mut world, |world| {
            (0..FAR).all(|host| world.entry(host, "slow").is_some())
        });
        assert!(took < 75 * SECOND, "{took:?} for three copies");
        assert!(world.seen().first_failed.is_empty());
    }
}

#[test]
fn a_link_below_the_slowest_rate_is_not_taken_for_a_closed_port() {
    let mut world = joining(1, RATE);
    for near in 0..FAR {
        world.net.set_link(
            near,
            FAR,
            Conditions { stream_bytes_per_second: 700, ..Conditions::lan() },
        );
    }
    world.run_for(120 * SECOND);

    let alarms = alarms(&world);
    assert!(!world.view(FAR).synced());
    assert!(
        alarms.contains(&"transfer_slow") && !alarms.contains(&"streams_blocked"),
        "{alarms:?}"
    );
}

#[test]
fn a_response_in_pieces_resumes_after_a_break() {
    let mut world = cluster(1, 5);
    for host in 0..5 {
        let operation = Operation::Insert(noise(host as u64, 500_000));
        world.command(
            host,
            Command::Update {
                keyspace: "kv".into(),
                key: "set".into(),
                kind: Kind::Set,
                operation,
            },
        );
    }
    settle(&mut world, 60 * SECOND);

    let newcomer = add_newcomer(&mut world);
    world.net.narrow.limit(newcomer, RATE);
    world.run_for(50 * SECOND);
    break_streams(&mut world, newcomer);

    time_until(&mut world, |world| world.entry(newcomer, "set").is_some());
    let received = world.net.narrow.received_bytes(newcomer);
    assert!((2_500_000..3_000_000).contains(&received), "{received}");
}

/// Puts [`FAR`] behind a link with a round trip of 400 ms.
pub(crate) fn slow_down(world: &mut World, rate: u64) {
    let distant = Conditions { latency: Latency::Constant(SECOND / 5), ..Conditions::lan() };
    for near in (0..world.len()).filter(|&host| host != FAR) {
        world.net.set_link(near, FAR, distant);
        world.net.set_link(FAR, near, distant);
    }
    world.net.narrow.limit(FAR, rate);
}

pub(crate) fn break_streams(world: &mut World, newest: usize) {
    (0..newest).for_each(|host| world.net.block(host, newest, Transport::Stream));
    world.run_for(2 * SECOND);
    world.net.heal();
}

pub(crate) fn time_until(world: &mut World, mut is_done: impl FnMut(&World) -> bool) -> Duration {
    world.run_while(600 * SECOND, SECOND / 4, |world| !is_done(world)).expect("the data arrives")
}

#[track_caller]
pub(crate) fn assert_economical(world: &World, took: Duration, bytes: usize, rate: u64) {
    let time = took.as_secs_f64() * rate as f64 / bytes as f64;
    let traffic = world.net.narrow.received_bytes(FAR) as f64 / bytes as f64;
    println!("{bytes} bytes at {rate}: {time:.2} times their time, {traffic:.2} times the bytes");

    assert!(world.seen().first_failed.is_empty(), "{:?}", world.seen().first_failed);
    assert!(time <= 1.5 && traffic <= 1.2);
}

fn cluster(seed: u64, members: usize) -> World {
    let recording = WorldConfig { record: Record::Events, ..WorldConfig::default() };
    let mut world = joined(seed, recording, members, &Config::lan());
    world.run_for(10 * SECOND);
    world
}

/// Three members have a megabyte, and a fourth has just started.
fn joining(seed: u64, rate: u64) -> World {
    let mut world = cluster(seed, FAR);
    for key in 0..50 {
        world.set(0, key.to_string(), noise(key, 20_000));
    }
    settle(&mut world, 60 * SECOND);

    slow_down(&mut world, rate);
    add_newcomer(&mut world);
    world
}

fn add_newcomer(world: &mut World) -> usize {
    let host = world.place("newcomer", Config::lan());
    world.set_join(host, &[0]);
    world.start(host);
    host
}

fn alarms(world: &World) -> Vec<&'static str> {
    let events = world.up().flat_map(|host| world.seen().events(host));
    let names = events.filter_map(|(_, event)| match event {
        Event::Alarm(alarm) => Some(alarm.name()),
        _ => None,
    });
    names.collect()
}
