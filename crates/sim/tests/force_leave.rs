//! Who owns after an operator has removed the members that a minority was waiting for.

use std::ops::Range;
use std::time::Duration;

use tidings_proto::Config;
use tidings_proto::config::SplitPolicy;
use tidings_proto::io::{Command, Ownership};
use tidings_sim::setup::joined;
use tidings_sim::{World, WorldConfig};

#[test]
fn survivors_wait_for_the_stable_time_before_they_own_again() {
    for survivors in [1, 2] {
        let mut world = after_loss(5, survivors);
        world.force_leave_failed(0);
        expect_owners_after_stable_time(&mut world);
    }
}

#[test]
fn names_may_go_to_different_members_if_one_of_them_gets_enough() {
    let mut world = after_loss(9, 3);
    force_leave(&mut world, 0, 3..5);
    force_leave(&mut world, 1, 5..9);

    expect_owners_after_stable_time(&mut world);
    assert!(world.members().all(|host| world.view(host).majority().counted == 3));
}

#[test]
fn if_no_member_gets_enough_names_nobody_owns_until_one_removes_all() {
    let mut world = after_loss(9, 3);
    force_leave(&mut world, 0, 3..5);
    force_leave(&mut world, 1, 5..7);
    force_leave(&mut world, 2, 7..9);

    assert_eq!(time_until_one_owns(&mut world), None);
    assert!(world.members().all(|host| !world.view(host).majority().is_held));

    world.force_leave_failed(2);
    expect_owners_after_stable_time(&mut world);
}

/// A cluster in which all but the first hosts have died at once.
fn after_loss(members: usize, survivors: usize) -> World {
    let config = Config { split_policy: SplitPolicy::KeepMajority, ..Config::lan() };
    let mut world = joined(1, WorldConfig::default(), members, &config);
    world.run_for(secs(30));

    (survivors..members).for_each(|host| world.crash(host));
    world.run_for(secs(60));
    assert!(world.members().all(|host| world.view(host).owning() == Ownership::No));
    world
}

fn force_leave(world: &mut World, operated: usize, removed: Range<usize>) {
    for host in removed {
        let name = world.name(host).to_owned();
        world.command(operated, Command::ForceLeave { name, prune: false });
    }
}

#[track_caller]
fn expect_owners_after_stable_time(world: &mut World) {
    let waited = time_until_one_owns(world).expect("some member owns");
    assert!((secs(6)..secs(15)).contains(&waited), "one owns after {waited:?}");

    world.run_for(secs(5));
    assert_eq!(owners(world), world.members().count());
}

fn time_until_one_owns(world: &mut World) -> Option<Duration> {
    world.run_while(secs(60), Duration::from_millis(10), |world| owners(world) == 0)
}

fn owners(world: &World) -> usize {
    world.members().filter(|&host| world.view(host).owning() == Ownership::Yes).count()
}

fn secs(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}
