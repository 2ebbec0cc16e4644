//! Who owns, and who has a majority, after members have stopped and returned with their disks.

use std::time::Duration;

use tidings_proto::Config;
use tidings_proto::config::SplitPolicy;
use tidings_proto::io::{Command, Event, Ownership, Status};
use tidings_sim::firewall::{FirewallRule, Hosts};
use tidings_sim::setup::joined;
use tidings_sim::{Record, World, WorldConfig};
use tidings_sweep::sized;

fn secs(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

fn cluster(seed: u64, members: usize, config: Config) -> World {
    let recorded = WorldConfig { record: Record::Events, ..WorldConfig::default() };
    let config = Config { split_policy: SplitPolicy::KeepMajority, durable: true, ..config };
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
        let mut world = cluster(seed, 5, Config::lan());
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
    let mut world = cluster(1, 3, Config::lan());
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
    for members in [2, 3, 12, sized(50, 250, 250)] {
        let mut world = cluster(2, members, Config::lan());
        let events_before = world.seen().events(0).len();
        leave_together(&mut world, &Vec::from_iter(1..members));
        world.run_for(secs(30));

        assert_eq!(changes_of_ownership(&world, 0, events_before), [], "{members} members");
        assert_eq!((owners(&world), world.view(0).majority().counted), (vec![0], 1));
    }
}

/// Each round then takes so long that a second member begins to call before the first has finished.
#[test]
fn without_datagrams_the_callers_do_not_outbid_each_other_for_ever() {
    for seed in 0..40 {
        let mut world = cluster(seed, 4, Config::lan());
        world.net.add_firewall_rule(FirewallRule::no_datagrams(Hosts::from_iter(0..5)));
        world.run_for(secs(5));

        world.command(3, Command::Leave);
        world.run_for(Duration::from_millis(seed * 25));
        world.add_node_with("new", world.view(0).config().clone(), &[], &[0]);
        world.run_for(secs(5));
        world.crash(3);

        world.run_for(secs(30));
        assert_eq!(owners(&world), [0, 1, 2, 4], "seed {seed}");
    }
}

#[test]
fn a_majority_that_returns_without_the_others_waits_once_and_then_owns() {
    for seed in 0..10 {
        let mut world = cluster(seed, 5, Config::lan());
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

#[test]
fn a_member_that_returns_lists_those_that_it_misses_as_soon_as_it_has_decided() {
    for returning in [&[0][..], &[0, 1]] {
        let mut world = cluster(3, 3, Config::lan());
        (0..3).for_each(|host| world.crash(host));
        restart(&mut world, returning);

        let is_undecided = |world: &World| world.view(0).owning() == Ownership::Undecided;
        assert!(world.run_while(secs(15), Duration::from_millis(10), is_undecided).is_some());
        assert_eq!(world.view(0).member("n2").map(|member| member.status), Some(Status::Failed));
    }
}

#[test]
fn members_that_are_stopped_within_a_moment_all_go_on_counting() {
    for seed in 0..10 {
        let mut world = cluster(seed, 5, Config::lan());
        for host in 0..4 {
            world.command(host, Command::Leave);
            world.run_for(Duration::from_millis(50));
        }
        leave_together(&mut world, &[4]);
        (0..4).for_each(|host| world.crash(host));

        world.split_off([3, 4]);
        restart(&mut world, &[0, 1, 2, 3, 4]);
        world.run_for(secs(30));
        assert_eq!(owners(&world), [0, 1, 2], "seed {seed}");
    }
}

#[test]
fn a_restart_just_after_a_cut_leaves_the_larger_side_its_majority() {
    for seed in 0..10 {
        let mut world = cluster(seed, 3, Config::lan());
        let mut hosts = [0, 1, 2];
        hosts.sort_by_key(|&host| world.id(host).short());
        let [lowest, restarted, third] = hosts;

        world.split_off([lowest]);
        world.run_for(Duration::from_millis(100 * seed));
        leave_together(&mut world, &[restarted]);
        restart(&mut world, &[restarted]);
        world.run_for(secs(40));
        assert_eq!(owners(&world), [restarted.min(third), restarted.max(third)], "seed {seed}");
    }
}

#[test]
fn removing_the_last_member_that_counts_on_both_sides_lets_at_most_one_own() {
    let mut world = cluster(4, 5, Config::lan());
    (0..5).for_each(|host| leave_together(&mut world, &[host]));
    restart(&mut world, &[0, 1, 2, 3]);
    world.run_for(secs(20));
    (0..4).for_each(|host| world.crash(host));
    world.split_off([0]);
    restart(&mut world, &[0, 1, 2, 3]);
    world.run_for(secs(60));

    for host in [0, 3] {
        world.command(host, Command::ForceLeave { name: "n4".to_owned(), prune: false });
    }
    world.run_for(secs(30));
    assert_eq!(owners(&world), [1, 2, 3]);
}

#[test]
fn a_short_retention_does_not_shorten_the_wait_for_a_lost_member() {
    let mut world = cluster(5, 3, Config { member_retention: secs(1), ..Config::lan() });
    world.crash(2);
    let step = Duration::from_millis(100);
    let has_noticed = world.run_while(secs(10), step, |world| owners(world).contains(&0));
    assert!(has_noticed.is_some());

    let waited = world.run_while(secs(30), step, |world| !owners(world).contains(&0));
    assert!(waited.is_some_and(|waited| waited > secs(6)), "{waited:?}");
}

#[test]
fn the_last_member_of_a_cluster_without_keys_returns_without_most_of_its_seeds() {
    let mut world = cluster(6, 3, Config::lan());
    let config = Config { seed_majority: true, ..world.view(2).config().clone() };
    world.configure(2, config).unwrap();
    (0..3).for_each(|host| leave_together(&mut world, &[host]));
    restart(&mut world, &[2]);
    world.run_for(secs(10));
    assert_eq!(owners(&world), [2]);
}

#[test]
fn a_member_that_restarts_as_a_cut_moves_waits_for_the_one_that_has_taken_over() {
    expect_time_to_let_go(|world, returning| {
        world.crash(returning);
        restart(world, &[returning]);
    });
}

#[test]
fn a_member_that_regains_a_majority_waits_for_the_one_that_has_taken_over() {
    expect_time_to_let_go(|_, _| {});
}

/// Two of three take over from the third. Then the cut moves, and one of those two is alone.
fn expect_time_to_let_go(on_move: impl Fn(&mut World, usize)) {
    for seed in 0..10 {
        let mut world = cluster(seed, 3, Config::lan());
        let mut hosts = [0, 1, 2];
        hosts.sort_by_key(|&host| world.id(host).short());
        let [_, successor, returning] = hosts;

        world.split_off([returning]);
        world.run_for(secs(40));
        assert!(owners(&world).contains(&successor), "seed {seed}");

        world.split_off([successor]);
        on_move(&mut world, returning);
        let step = Duration::from_millis(100);
        world.run_while(secs(30), step, |world| world.view(successor).owning() != Ownership::No);

        let margin = world.run_while(secs(30), step, |world| !owners(world).contains(&returning));
        assert!(margin.is_some_and(|margin| margin > secs(6)), "seed {seed}: {margin:?}");
    }
}

fn changes_of_ownership(world: &World, host: usize, skipped: usize) -> Vec<Ownership> {
    let ownership = |(_, event): &(_, Event)| match event {
        Event::Ownership(owning) => Some(*owning),
        _ => None,
    };
    world.seen().events(host)[skipped..].iter().filter_map(ownership).collect()
}
