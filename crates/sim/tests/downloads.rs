//! A join fetches each entry once, and a member that has missed a collection only the difference.

use std::time::Duration;

use tidings_proto::Config;
use tidings_sim::network::Transport;
use tidings_sim::setup::{joined, noise, settle};
use tidings_sim::wire_version::WireVersion;
use tidings_sim::{Conditions, World, WorldConfig};
use tidings_sweep::{seeds, sized};

const VALUE_BYTES: usize = 16_000;
const KEYS: usize = 250;
const AWAY: usize = 3;

#[test]
fn a_missed_collection_costs_less_than_a_hundredth_of_the_data() {
    let keys = sized(KEYS, KEYS, 25 * KEYS);
    let mut world = filled(1, keys, &collecting());

    let share = bytes_after_a_missed_delete(&mut world) / (keys * VALUE_BYTES) as f64;
    println!("after one missed delete among {keys} keys: {:.4} % of the data", 100.0 * share);
    assert!(share < 0.01, "{share}");
}

#[test]
fn a_resync_skips_the_unknown_frames_of_a_later_release() {
    let mut world = filled(1, 10, &collecting());
    world.set_wire_versions(vec![Some(WireVersion::Newer); AWAY]);

    assert!(bytes_after_a_missed_delete(&mut world) < VALUE_BYTES as f64);
}

#[test]
fn a_resync_tells_expiring_keys_that_were_deleted_from_those_that_stay() {
    let mut world = filled(2, 100, &collecting());
    for key in ["deleted", "stays"] {
        world.set_for(0, key, "v", secs(3600));
    }
    settle(&mut world, secs(10));

    world.split_off([AWAY]);
    world.set_for(AWAY, "unseen", "v", secs(3600));
    world.delete(0, "deleted");
    await_collection(&mut world);
    world.net.heal();
    settle(&mut world, secs(30));

    for host in world.up() {
        let found = ["deleted", "stays", "unseen"].map(|key| world.get(host, key).is_some());
        assert_eq!(found, [false, true, true], "host {host}");
    }
}

#[test]
fn a_long_join_fetches_the_data_once() {
    for seed in seeds(sized(1, 1, 30)) {
        let (mut world, joiner) = begin_slow_join(seed);
        expect_one_copy(&mut world, joiner);
    }
}

#[test]
fn a_join_that_breaks_off_goes_on_where_it_stopped() {
    for seed in seeds(sized(1, 1, 30)) {
        let (mut world, joiner) = begin_slow_join(seed);
        world.run_for(secs(12));
        assert!((KEYS / 3..KEYS - 25).contains(&world.view(joiner).entry_counts().0));

        world.split_off([joiner]);
        world.run_for(secs(30));
        world.net.heal();
        expect_one_copy(&mut world, joiner);
    }
}

#[test]
fn a_join_whose_peer_dies_goes_on_at_another() {
    let (mut world, joiner) = begin_slow_join(4);
    let before = [0, 1, 2].map(|host| world.traffic(host).stream_bytes_sent);
    world.run_for(secs(12));

    let sent = |&host: &usize| world.traffic(host).stream_bytes_sent - before[host];
    let source = (0..3).max_by_key(sent).unwrap();
    world.crash(source);
    expect_one_copy(&mut world, joiner);
}

#[test]
fn a_slow_resync_ends_although_collections_go_on() {
    let (mut world, joiner) = begin_slow_join(3);
    let mut deleted = 1;

    // A pass waits for all live members, so each needs a cut. It removes what has just arrived.
    while !world.view(joiner).synced() {
        assert!(deleted < 12, "the resync has only {:?}", world.view(joiner).entry_counts());
        world.run_for(secs(13));

        world.split_off([joiner]);
        world.delete(0, key(deleted));
        await_collection(&mut world);
        world.net.heal();
        deleted += 1;
    }
    settle(&mut world, secs(30));

    assert!(deleted > 2, "several collections have overtaken the download");
    for host in world.up() {
        assert_eq!(world.view(host).entry_counts(), (KEYS - deleted, 0), "host {host}");
    }
}

#[test]
fn a_collection_at_any_step_of_a_resync_brings_back_no_key() {
    for millis in 0..10 {
        let mut world = filled(5, 40, &collecting());
        world.split_off([AWAY]);
        world.delete(0, key(0));
        await_collection(&mut world);

        world.net.heal();
        let is_unaware = |world: &World| world.node(AWAY).stats().resyncs == 0;
        world.run_while(secs(30), Duration::from_micros(500), is_unaware).expect("it resyncs");
        world.run_for(Duration::from_millis(millis));

        // Without datagrams, the delete does not wait in its socket.
        (0..AWAY).for_each(|host| world.net.block(host, AWAY, Transport::Datagram));
        world.pause(AWAY);
        world.delete(0, key(1));
        await_collection(&mut world);
        world.net.clear_faults();
        world.resume(AWAY);
        settle(&mut world, secs(30));

        for host in world.up() {
            assert_eq!(world.view(host).entry_counts(), (38, 0), "{millis} ms, host {host}");
        }
    }
}

/// Tombstones do not wait for absent members.
fn collecting() -> Config {
    Config { gc_interval: secs(2), tombstone_bytes_max: 0, durable: true, ..Config::local() }
}

fn filled(seed: u64, keys: usize, config: &Config) -> World {
    let mut world = joined(seed, WorldConfig::default(), 4, config);
    for number in 0..keys {
        world.set(0, key(number), noise(number as u64, VALUE_BYTES));
        world.run_for(Duration::from_millis(10));
    }
    settle(&mut world, secs(60));
    world
}

fn bytes_after_a_missed_delete(world: &mut World) -> f64 {
    let keys = world.view(AWAY).entry_counts().0;
    world.run_for(secs(2));
    world.crash(AWAY);
    world.delete(0, key(7));
    await_collection(world);

    let before = received(world, AWAY);
    world.restart(AWAY);
    settle(world, secs(30));

    assert!(world.node(AWAY).stats().resyncs > 0);
    assert_eq!(world.view(AWAY).entry_counts(), (keys - 1, 0));
    received(world, AWAY) - before
}

/// The data needs 20 s. Its first write is collected, so a part of it moves no version vector.
fn begin_slow_join(seed: u64) -> (World, usize) {
    let mut world = filled(seed, KEYS, &collecting());
    world.delete(0, key(0));
    await_collection(&mut world);

    let joiner = world.len();
    let slow = Conditions { stream_bytes_per_second: 200_000, ..Conditions::lan() };
    (0..joiner).for_each(|host| world.net.set_link(host, joiner, slow));
    world.add_node_with("joiner", collecting(), &[], &[0, 1, 2]);
    (world, joiner)
}

fn expect_one_copy(world: &mut World, joiner: usize) {
    settle(world, secs(120));
    world.run_for(secs(5));

    let copies = received(world, joiner) / (KEYS * VALUE_BYTES) as f64;
    println!("a join receives {copies:.3} times the data");
    assert!(copies <= 1.2, "{copies}");
    assert_eq!(world.view(joiner).entry_counts().0, KEYS - 1);
}

fn await_collection(world: &mut World) {
    world.run_for(secs(1));
    let has_tombstones = |world: &World| (0..AWAY).any(|host| world.view(host).tombstones() > 0);
    world.run_while(secs(60), secs(1), has_tombstones).expect("the delete is collected");
}

fn received(world: &World, host: usize) -> f64 {
    let traffic = world.traffic(host);
    (traffic.bytes_received + traffic.stream_bytes_received) as f64
}

fn key(number: usize) -> String {
    format!("app/{number}")
}

fn secs(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}
