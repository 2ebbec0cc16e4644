//! A node that has skipped an unreadable record at its start gets it again from a peer, also if the
//! entry has a TTL and so is in no fingerprint.

use std::time::Duration;

use tidings_proto::Config;
use tidings_proto::base::rng::Rng;
use tidings_proto::io::{Awaited, Command, Receipt};
use tidings_sim::network::Transport;
use tidings_sim::setup::{joined, settle};
use tidings_sim::{World, WorldConfig};
use tidings_sweep::{seeds, sized};

const SECOND: Duration = Duration::from_secs(1);
const TTL: Duration = Duration::new(3599, 999_876_000);

fn config() -> Config {
    Config { durable: true, gc_interval: 2 * SECOND, tombstone_bytes_max: 0, ..Config::local() }
}

/// Each node has the keys `lease` and `other` on its disk, both with a TTL.
fn cluster(seed: u64, nodes: usize) -> World {
    let mut world = joined(seed, WorldConfig::default(), nodes, &config());
    world.set_for(0, "lease", "held", TTL);
    world.set_for(0, "other", "held", TTL);
    world.run_for(2 * SECOND);
    world
}

/// Stops the node, and flips a bit in the record of this key.
fn damage(world: &mut World, host: usize, key: &str) {
    if world.is_up(host) {
        world.crash(host);
    }

    let mut pairs = world.disk(host).snapshot();
    let record = pairs.get_mut(format!("E\x02kv{key}").as_bytes()).expect("the key is on the disk");
    *record.last_mut().unwrap() ^= 1;
    world.disk_mut(host).roll_back(pairs);
}

fn has(world: &World, host: usize, key: &str) -> bool {
    world.get(host, key).as_deref() == Some(b"held")
}

fn agrees(world: &mut World, host: usize) -> bool {
    let (what, need) = (Awaited::Agreement, Receipt::All);
    let asked =
        world.command(host, Command::Await { what, need, durable: false, timeout: Some(SECOND) });
    world.run_for(2 * SECOND);
    world.reply_to(asked).expect("the wait has ended").is_ok()
}

/// Keeps a node from syncing with the nodes 1 and 2.
fn block_streams(world: &mut World, host: usize) {
    for holder in [1, 2] {
        world.net.block(host, holder, Transport::Stream);
    }
}

/// Node 0 skips `lease`. Its join ends, and its streams fail before the full sync is due.
fn restart_without_repair(world: &mut World) {
    damage(world, 0, "lease");
    world.restart(0);

    world.run_while(SECOND, Duration::from_micros(100), |world| !world.view(0).synced()).unwrap();
    block_streams(world, 0);
}

#[test]
fn one_full_sync_brings_a_key_with_a_ttl_back_to_the_disk() {
    let mut world = cluster(1, 5);
    damage(&mut world, 0, "lease");
    world.restart(0);
    assert!(world.view(0).has_found_damage() && !has(&world, 0, "lease"));

    world.run_for(3 * SECOND);
    assert!(has(&world, 0, "lease") && agrees(&mut world, 0));
    assert_eq!(world.node(0).stats().sync_entries_received, 2, "each entry has come once");

    world.crash(0);
    world.restart(0);
    assert!(!world.view(0).has_found_damage() && has(&world, 0, "lease"));
}

#[test]
fn the_node_agrees_with_nobody_until_the_sync_has_ended() {
    let mut world = cluster(2, 3);
    restart_without_repair(&mut world);

    world.run_for(60 * SECOND);
    assert!(world.view(0).awaits_skipped_records() && !has(&world, 0, "lease"));
    assert_eq!(world.view(0).fingerprints(), world.view(1).fingerprints());
    assert!(!agrees(&mut world, 0) && !agrees(&mut world, 1));

    world.net.clear_faults();
    world.run_for(25 * SECOND);
    assert!(has(&world, 0, "lease") && !world.view(0).awaits_skipped_records());
    assert!(agrees(&mut world, 0) && agrees(&mut world, 1));
}

#[test]
fn a_newcomer_does_not_become_ready_without_the_key() {
    let mut world = cluster(4, 3);
    restart_without_repair(&mut world);
    let newcomer = world.add_node_with("newcomer", config(), &[], &[0]);
    block_streams(&mut world, newcomer);

    world.run_for(30 * SECOND);
    assert!(has(&world, newcomer, "other") && !world.view(newcomer).synced());

    world.net.clear_faults();
    world.run_for(30 * SECOND);
    assert!(has(&world, newcomer, "lease") && world.view(newcomer).synced());
}

#[test]
fn a_member_that_has_missed_a_garbage_collection_does_not_resync_from_the_node() {
    let mut world = cluster(5, 4);
    world.crash(3);
    world.delete(0, "other");
    world.run_for(60 * SECOND);
    assert_eq!(world.view(0).tombstones(), 0, "the delete was collected");

    restart_without_repair(&mut world);
    block_streams(&mut world, 3);
    world.restart(3);
    world.run_for(30 * SECOND);
    assert!(world.node(3).stats().resyncs > 0 && has(&world, 3, "lease"));

    world.net.clear_faults();
    world.run_for(60 * SECOND);
    for host in [0, 3] {
        assert!(has(&world, host, "lease") && !has(&world, host, "other"), "node {host}");
    }
}

/// Newcomers have only what the damaged node has given them, however many they are.
#[test]
fn the_node_waits_for_a_member_that_is_down_and_admits_newcomers_meanwhile() {
    let mut world = cluster(6, 2);
    world.crash(1);
    damage(&mut world, 0, "lease");
    world.restart(0);
    world.run_for(30 * SECOND);
    assert!(world.view(0).synced() && !agrees(&mut world, 0));

    let newcomers = ["c", "d", "e", "f"].map(|name| world.add_node_with(name, config(), &[], &[0]));
    world.run_for(120 * SECOND);
    assert!(newcomers.iter().all(|&host| world.view(host).synced() && has(&world, host, "other")));
    assert!(world.view(0).awaits_skipped_records());

    world.restart(1);
    world.run_for(60 * SECOND);
    assert!(world.up().all(|host| has(&world, host, "lease")) && agrees(&mut world, 0));
}

#[test]
fn the_wait_ends_when_the_member_that_is_down_is_removed() {
    let mut world = cluster(7, 2);
    world.crash(1);
    damage(&mut world, 0, "lease");
    world.restart(0);
    let newcomer = world.add_node_with("newcomer", config(), &[], &[0]);
    world.run_for(30 * SECOND);
    assert!(!agrees(&mut world, newcomer));

    world.command(0, Command::ForceLeave { name: "n1".to_owned(), prune: false });
    world.run_for(30 * SECOND);
    assert!(!world.view(0).awaits_skipped_records() && agrees(&mut world, newcomer));
}

/// A member that has joined through an agent of 0.7 with a skipped record has such a gap, and cannot
/// know of it.
#[test]
fn a_peer_that_silently_lacks_a_key_does_not_make_a_restarted_node_hide_it() {
    let mut world = cluster(8, 2);
    world.crash(0);
    world.crash(1);
    let mut pairs = world.disk(0).snapshot();
    pairs.remove(&b"E\x02kvlease"[..]).expect("the key is on the disk");
    world.disk_mut(0).roll_back(pairs);

    world.restart(0);
    world.restart(1);
    world.run_for(30 * SECOND);
    assert!(world.view(1).synced() && has(&world, 1, "lease"));
}

#[test]
fn a_lone_node_waits_for_nobody_and_admits_a_newcomer() {
    let mut world = cluster(3, 1);
    damage(&mut world, 0, "lease");
    world.restart(0);
    world.run_for(SECOND);
    assert!(world.view(0).has_found_damage() && !world.view(0).awaits_skipped_records());
    assert!(agrees(&mut world, 0));

    let newcomer = world.add_node_with("newcomer", config(), &[], &[0]);
    world.run_for(5 * SECOND);
    assert!(world.view(newcomer).synced() && has(&world, newcomer, "other"));
    assert!(agrees(&mut world, 0));
}

/// The first peer that a node asks may have skipped the same record.
#[test]
fn nodes_that_restart_together_repair_each_other() {
    for seed in seeds(sized(10, 100, 2000)) {
        let mut world = cluster(seed, 3);
        for (host, key) in ["lease", "lease", "other"].into_iter().enumerate() {
            damage(&mut world, host, key);
        }
        (0..3).for_each(|host| world.restart(host));

        world.run_for(20 * SECOND);
        for host in 0..3 {
            assert!(has(&world, host, "lease") && has(&world, host, "other"), "seed {seed}");
        }
        assert!(agrees(&mut world, 0), "seed {seed}");
    }
}

/// A newcomer, or a member that has missed the write, could take over the version vector of the
/// damaged node.
#[test]
fn the_gap_does_not_spread() {
    for seed in seeds(sized(10, 100, 2000)) {
        let mut rng = Rng::from_u64(seed);
        let mut world = cluster(seed, 4);
        world.crash(3);
        world.set_for(0, "late", "held", TTL);
        world.delete(0, "other");
        world.run_for(SECOND * (2 + 30 * rng.below(2) as u32));

        damage(&mut world, 0, "lease");
        damage(&mut world, 0, "late");
        world.restart(0);
        world.run_for(Duration::from_millis(rng.below(20)));
        world.set_join(3, &[0]);
        world.restart(3);
        world.add_node_with("newcomer", config(), &[], &[0]);

        world.run_for(30 * SECOND);
        for host in world.up() {
            assert!(has(&world, host, "lease") && has(&world, host, "late"), "seed {seed}");
            assert_eq!(world.get(host, "other"), None, "seed {seed}");
        }
        settle(&mut world, 10 * SECOND);
    }
}
