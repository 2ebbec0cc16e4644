//! A node knows without a vote whether it is cut off, and nothing that needs a majority trusts that.

use std::ops::Range;
use std::time::Duration;

use tidings_proto::Config;
use tidings_proto::base::operation::{Kind, Operation};
use tidings_proto::io::{Command, Status};
use tidings_sim::setup::{joined, settle};
use tidings_sim::{World, WorldConfig};
use tidings_sweep::{seeds, sized};

const STEP: Duration = Duration::from_millis(100);

/// Lookups rely on this: they keep only the instances of members that are named as silent.
#[test]
fn a_small_side_names_each_failed_member_as_silent_from_the_first_verdict_to_the_last_return() {
    for seed in seeds(sized(2, 5, 200)) {
        for (side, members) in [(1, 3), (1, 4), (2, 5), (4, 9), (1, 40), (5, 40), (15, 40)] {
            let mut world = World::converged(seed, WorldConfig::default(), members, &Config::lan());
            let case = format!("{side} of {members}, seed {seed}");
            world.run_for(secs(5));

            world.split_off(0..side);
            run_without_unexplained_failure(&mut world, side..members, 45, &case);
            assert_eq!(cut_off(&world), Vec::from_iter(0..side), "{case}");

            world.net.heal();
            run_without_unexplained_failure(&mut world, side..members, 30, &case);
            assert_eq!(cut_off(&world), [0; 0], "{case}");
        }
    }
}

#[test]
fn so_does_a_node_whose_packets_are_dropped_in_one_direction() {
    for seed in seeds(sized(2, 5, 200)) {
        for (members, is_mute) in [(4, false), (12, false), (4, true), (12, true)] {
            let mut world = World::converged(seed, WorldConfig::default(), members, &Config::lan());
            let case = format!("{members} members, mute: {is_mute}, seed {seed}");
            world.run_for(secs(5));

            for other in 1..members {
                if is_mute {
                    world.net.cut_one_way(0, other);
                } else {
                    world.net.cut_one_way(other, 0);
                }
            }
            run_without_unexplained_failure(&mut world, 1..members, 200, &case);
            assert_eq!(cut_off(&world), [0], "{case}");
        }
    }
}

#[test]
fn a_cluster_that_shrinks_in_quick_steps_is_not_cut_off() {
    for seed in seeds(sized(3, 6, 200)) {
        let mut world = World::converged(seed, WorldConfig::default(), 60, &Config::lan());
        for lost in [0..25, 25..40] {
            world.split_off(0..lost.end);
            lost.for_each(|host| world.crash(host));
            world.run_for(secs(15));
        }
        world.run_for(secs(10));
        assert_eq!(cut_off(&world), [0; 0], "seed {seed}");

        // Neither is a newcomer that finds those dead members, and no majority.
        (40..55).for_each(|host| world.crash(host));
        let newcomer = world.add_node_with("newcomer", Config::lan(), &[], &[59]);
        world.split_off(0..40);
        world.run_for(secs(20));
        assert!(!world.view(newcomer).majority().is_held);
        assert_eq!(cut_off(&world), [0; 0], "seed {seed}");
    }
}

#[test]
fn closed_ports_are_no_cut_even_after_a_restart() {
    let mut world = joined(1, WorldConfig::default(), 5, &durable());
    (1..5).for_each(|host| world.crash(host));
    assert!(world.run_while(secs(60), STEP, |world| cut_off(world).is_empty()).is_none());

    restart(&mut world, 0);
    assert!(world.run_while(secs(60), STEP, |world| cut_off(world).is_empty()).is_none());
    assert_eq!(world.view(0).failed(), 4);
}

#[test]
fn a_process_that_starts_on_the_small_side_is_cut_off_too() {
    for side in [1, 2] {
        let mut world = joined(1, WorldConfig::default(), 7, &durable());
        world.run_for(secs(10));
        world.split_off(side..7);
        world.run_for(secs(100));

        restart(&mut world, 0);
        restart(&mut world, 6);
        for _ in 0..60 {
            assert_eq!(cut_off(&world), Vec::from_iter(0..side));
            world.run_for(secs(1));
        }
        assert!(world.view(0).connectivity().is_inherited);
    }
}

#[test]
fn a_minority_that_outgrows_the_other_side_neither_releases_tombstones_nor_folds_nor_adopts() {
    let mut config = Config { member_retention: secs(120), gc_interval: secs(2), ..durable() };
    config.limits.writers = 32;
    let mut world = joined(1, WorldConfig::default(), 5, &config);
    world.set(4, "token", "secret");
    world.run_for(secs(10));
    world.split_off(2..5);
    world.run_for(secs(40));
    assert_eq!(cut_off(&world), [0, 1]);

    for number in 5..9 {
        let host = world.add_node(&format!("n{number}"), config.clone());
        world.split_off(2..5);
        world.join(host, &[0]);
    }
    world.run_for(secs(5));
    assert_eq!(cut_off(&world), [0; 0]);

    world.delete(0, "token");
    for number in 0..12 {
        restart(&mut world, 1);
        world.set(1, format!("key {number}"), "value");
        world.command(1, increment());
        world.run_for(secs(1));
    }
    world.run_for(secs(400));
    assert_eq!(world.view(0).counts(), (6, 0, 0), "the other side is off the list");
    assert_eq!(cut_off(&world), [0; 0]);
    assert_eq!(world.view(0).tombstones(), 1);
    assert_eq!(folds_and_adoptions(&world), [0, 0]);

    world.net.heal();
    world.run_for(secs(400));
    settle(&mut world, secs(60));
    assert!(world.up().all(|host| world.entry(host, "token").is_none()));
    assert!(!folds_and_adoptions(&world).contains(&0), "both were due");
    assert_eq!(world.entry(4, "hits").unwrap().merged.unwrap().number(), Some(12));
}

fn run_without_unexplained_failure(
    world: &mut World,
    beyond: Range<usize>,
    seconds: u32,
    case: &str,
) {
    for _ in 0..seconds * 10 {
        world.run_for(STEP);
        let view = world.view(0);
        let connectivity = view.connectivity();
        for member in beyond.clone().filter_map(|host| view.member_by_id(world.id(host))) {
            let is_kept =
                member.status != Status::Failed || connectivity.silent.contains(&member.id);
            assert!(is_kept, "{case}: {:?} at {:?}", view.counts(), world.now());
        }
    }
}

fn cut_off(world: &World) -> Vec<usize> {
    world.up().filter(|&host| world.view(host).connectivity().is_cut_off()).collect()
}

fn folds_and_adoptions(world: &World) -> [u64; 2] {
    let all = || world.up().map(|host| world.node(host).stats());
    [all().map(|stats| stats.values_folded).sum(), all().map(|stats| stats.entries_adopted).sum()]
}

fn increment() -> Command {
    let operation = Operation::Add(1);
    Command::Update { keyspace: "kv".into(), key: "hits".into(), kind: Kind::Counter, operation }
}

fn restart(world: &mut World, host: usize) {
    world.crash(host);
    world.restart(host);
    let waits = |world: &World| !world.is_up(host) || !world.view(host).synced();
    world.run_while(secs(90), STEP, |world| waits(world)).expect("it gets ready");
}

fn durable() -> Config {
    Config { durable: true, ..Config::lan() }
}

fn secs(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}
