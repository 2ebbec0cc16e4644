//! Who owns, and who has a majority, after members have stopped and returned with their disks.

use std::time::Duration;

use tidings_proto::Config;
use tidings_proto::config::SplitPolicy;
use tidings_proto::io::{Command, Event, Ownership};
use tidings_sim::setup::joined;
use tidings_sim::{Record, World, WorldConfig};

fn secs(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

fn cluster(seed: u64, members: usize, split_policy: SplitPolicy) -> World {
    let recorded = WorldConfig { record: Record::Events, ..WorldConfig::default() };
    let config = Config { split_policy, durable: true, ..Config::lan() };
    let mut world = joined(seed, recorded, members, &config);
    world.run_for(secs(10));
    world
}

fn leave_together(world: &mut World, hosts: &[usize]) {
    for &host in hosts {
        world.command(host, Command::Leave);
    }
    world.run_for(secs(5));
    hosts.iter().for_each(|&host| world.crash(host));
}

fn restart(world: &mut World, hosts: &[usize]) {
    let all = Vec::from_iter(0..world.len());
    for &host in hosts {
        world.set_join(host, &all);
        world.restart(host);
    }
}

fn owners(world: &World) -> Vec<usize> {
    world.members().filter(|&host| world.view(host).owning() == Ownership::Yes).collect()
}

#[test]
fn after_all_have_left_in_turn_only_the_side_of_the_last_one_owns() {
    for seed in 0..10 {
        let mut world = cluster(seed, 5, SplitPolicy::KeepMajority);
        (0..5).for_each(|host| leave_together(&mut world, &[host]));
        world.split_off([4]);
        restart(&mut world, &[0, 1, 2, 3, 4]);
        for _ in 0..900 {
            world.run_for(Duration::from_millis(100));
            assert!(owners(&world).iter().all(|&host| host == 4), "seed {seed}");
        }
        assert_eq!(owners(&world), [4], "seed {seed}");

        world.net.heal();
        world.run_for(secs(40));
        assert_eq!(owners(&world), [0, 1, 2, 3, 4], "seed {seed}");
    }
}

#[test]
fn after_all_have_left_together_one_that_returns_alone_needs_an_operator() {
    let mut world = cluster(1, 3, SplitPolicy::KeepMajority);
    leave_together(&mut world, &[0, 1, 2]);
    restart(&mut world, &[0]);
    for _ in 0..600 {
        world.run_for(Duration::from_millis(100));
        assert_eq!(owners(&world), [0; 0]);
    }
    assert!(!world.view(0).majority().is_held);

    world.force_leave_failed(0);
    world.run_for(secs(15));
    assert_eq!(owners(&world), [0]);
}

#[test]
fn one_member_goes_on_owning_when_all_others_leave_together() {
    for members in [2, 3, 12, 250] {
        let mut world = cluster(2, members, SplitPolicy::KeepMajority);
        let events_before = world.seen().events(0).len();
        leave_together(&mut world, &Vec::from_iter(1..members));
        world.run_for(secs(30));

        assert_eq!(changes_of_ownership(&world, 0, events_before), [], "{members} members");
        assert_eq!((owners(&world), world.view(0).majority().counted), (vec![0], 1));
    }
}

#[test]
fn a_majority_that_returns_without_the_others_waits_once_and_then_owns() {
    for seed in 0..10 {
        let mut world = cluster(seed, 5, SplitPolicy::KeepMajority);
        (0..5).for_each(|host| world.crash(host));
        let events_before = world.seen().events(0).len();
        restart(&mut world, &[0, 1, 2]);
        world.run_for(secs(6));
        assert_eq!(owners(&world), [0; 0], "seed {seed}");

        world.run_for(secs(90));
        let changes = changes_of_ownership(&world, 0, events_before);
        assert_eq!(changes, [Ownership::Yes], "seed {seed}");
    }
}

fn changes_of_ownership(world: &World, host: usize, skipped: usize) -> Vec<Ownership> {
    let ownership = |(_, event): &(_, Event)| match event {
        Event::Ownership(owning) => Some(*owning),
        _ => None,
    };
    world.seen().events(host)[skipped..].iter().filter_map(ownership).collect()
}
