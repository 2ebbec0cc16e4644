//! The small side of a cut learns of it at once, and stops owning before the other side takes over.

use std::time::Duration;

use tidings_proto::Config;
use tidings_proto::config::SplitPolicy;
use tidings_proto::io::Ownership;
use tidings_sim::firewall::{FirewallRule, Hosts};
use tidings_sim::setup::joined;
use tidings_sim::{World, WorldConfig};
use tidings_sweep::{sized, soak};

const STEP: Duration = Duration::from_millis(100);

fn secs(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

fn keeping_majority() -> Config {
    Config { split_policy: SplitPolicy::KeepMajority, ..Config::lan() }
}

#[test]
fn a_small_side_knows_within_fifteen_seconds_and_has_given_up_the_others_within_forty() {
    let (sizes, seeds) = if soak() { (&[12, 100, 1000][..], 10) } else { (&[12, 100][..], 2) };
    for &members in sizes {
        for side in [1, 2, 4] {
            let times =
                Vec::from_iter((0..seeds).map(|seed| learn_of_cut(cluster(seed, members), side)));
            let knows = times.iter().map(|(knows, _)| knows).max().unwrap();
            let gives_up = times.iter().map(|(_, gives_up)| gives_up).max().unwrap();
            println!("{side} of {members}: knows after {knows:.1?}, gives up after {gives_up:.1?}");
            assert!(*knows <= secs(15) && *gives_up <= secs(40), "{side} of {members}: {times:?}");
        }
    }
}

#[test]
fn without_datagrams_a_small_side_has_given_up_the_others_within_forty_seconds() {
    for (members, side) in [(12, 1), (12, 2), (100, 1), (100, 4)] {
        let mut world = cluster(1, members);
        world.net.add_firewall_rule(FirewallRule::no_datagrams(Hosts::from_iter(0..members)));
        world.run_for(secs(5));

        let (_, gives_up) = learn_of_cut(world, side);
        println!("{side} of {members} without datagrams: gives up after {gives_up:.1?}");
        assert!(gives_up <= secs(40), "{side} of {members}: {gives_up:?}");
    }
}

/// Such a side is too large for a sweep, and most copies of its accusations go to the other side.
#[test]
fn a_side_of_almost_half_has_given_up_the_others_within_forty_seconds() {
    let seeds = 0..sized(30, 300, 3000);
    let mut times = Vec::from_iter(seeds.map(|seed| learn_of_cut(cluster(seed, 9), 4).1));
    times.sort();

    let median = times[times.len() / 2];
    let longest = times[times.len() - 1];
    println!("4 of 9: gives up after {median:.1?} in the median, and {longest:.1?} at most");
    assert!(longest <= secs(40), "{longest:?}");
}

fn cluster(seed: u64, members: usize) -> World {
    let config = WorldConfig { checks: members <= 100, ..WorldConfig::default() };
    let mut world = World::converged(seed, config, members, &Config::lan());
    world.run_for(secs(3));
    world
}

/// The times until all of the side know that they are no majority, and list only each other.
fn learn_of_cut(mut world: World, side: usize) -> (Duration, Duration) {
    world.split_off(0..side);
    let began = world.now();

    world.run_while(secs(120), STEP, |world| (0..side).any(|at| world.view(at).majority().is_held));
    let knows = world.now().since(began);
    world.run_while(secs(120), STEP, |world| (0..side).any(|at| world.view(at).alive() > side));
    (knows, world.now().since(began))
}

#[test]
fn the_small_side_stops_owning_before_the_large_one_takes_over() {
    for (members, side) in [(3, 1), (12, 2), (12, 5)] {
        for seed in 0..3 {
            let mut world = joined(seed, WorldConfig::default(), members, &keeping_majority());
            world.run_for(secs(30));
            expect_one_owner(&mut world, &Vec::from_iter(0..side));
        }
    }
}

#[test]
fn an_old_crash_does_not_decide_who_counts() {
    let mut world = joined(5, WorldConfig::default(), 3, &keeping_majority());
    world.run_for(secs(10));
    world.crash(2);
    for number in 0..6 {
        world.run_for(secs(8));
        world.add_node_with(&format!("new{number}"), keeping_majority(), &[], &[0]);
    }
    world.run_for(secs(30));
    expect_one_owner(&mut world, &[0, 1]);
}

fn expect_one_owner(world: &mut World, small: &[usize]) {
    let large = Vec::from_iter(world.members().filter(|host| !small.contains(host)));
    assert!(world.members().all(|host| world.view(host).owning() == Ownership::Yes));
    world.split_off(small.iter().copied());

    let mut has_taken_over = false;
    for _ in 0..1200 {
        world.run_for(STEP);
        has_taken_over |= large.iter().map(|&host| world.view(host)).any(|view| {
            view.owning() == Ownership::Yes && small.iter().any(|&it| !view.is_live(world.id(it)))
        });
        let has_stopped = small.iter().all(|&host| world.view(host).owning() == Ownership::No);
        assert!(has_stopped || !has_taken_over, "both sides own at {:?}", world.now());
    }
    assert!(has_taken_over);
    assert!(large.iter().all(|&host| world.view(host).owning() == Ownership::Yes));
}

#[test]
fn a_member_that_a_moving_cut_brings_to_the_small_side_is_not_given_up() {
    for half_seconds in 8..16 {
        let mut world = World::converged(half_seconds, WorldConfig::default(), 100, &Config::lan());
        world.split_off([0]);
        world.run_for(Duration::from_millis(half_seconds * 500));

        world.net.heal();
        world.split_off([0, 50]);
        world.run_for(Duration::from_secs(10));
        assert_eq!(world.no_reachable_member_failed(), Ok(()), "{half_seconds}");
    }
}
