//! A process whose host still accepts connections gets twice the time of a silent host.

use std::time::Duration;

use tidings_proto::Config;
use tidings_proto::base::rng::Rng;
use tidings_proto::io::MemberChange;
use tidings_sim::World;
use tidings_sim::observe::is_in_lookups;
use tidings_sweep::{seeds, sized};

use crate::bad_links::cluster;

const STEP: Duration = Duration::from_millis(50);
const SIZES: [usize; 5] = [2, 3, 5, 8, 30];

fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

/// Each size for each seed, at a random moment of a probe period. Odd seeds require signatures.
fn clusters(trials: u64) -> impl Iterator<Item = (String, World)> {
    seeds(trials).flat_map(|seed| SIZES.map(|size| (seed, size))).map(|(seed, size)| {
        let mut world = cluster(seed, &[size], &Config::lan());
        world.run_for(ms(1000).mul_f64(Rng::from_u64(seed).unit()));
        (format!("seed {seed}, {size} members"), world)
    })
}

fn verdicts_afterwards(world: &mut World) -> u64 {
    world.run_for(ms(20_000));
    world.seen().counts.of(MemberChange::Failed)
}

/// The time until all others list the first host as failed.
fn until_failed(world: &mut World) -> Duration {
    let is_listed =
        |world: &World| (1..world.len()).any(|it| world.view(it).alive() == world.len());
    world.run_while(ms(60_000), STEP, is_listed).expect("it fails")
}

#[test]
fn a_pause_of_ten_seconds_causes_no_verdict() {
    for (case, mut world) in clusters(sized(2, 10, 200)) {
        world.pause(0);
        world.run_for(ms(10_000));
        world.resume(0);
        assert_eq!(verdicts_afterwards(&mut world), 0, "{case}");
    }
}

#[test]
fn such_pauses_cause_no_verdict_unless_four_follow_without_a_rest() {
    for (case, mut world) in clusters(sized(1, 4, 50)) {
        for runs_ms in [1000, 1000, 5000, 1000, 1000, 1000] {
            world.pause(0);
            world.run_for(ms(10_000));
            world.resume(0);
            world.run_for(ms(runs_ms));
        }
        assert_eq!(verdicts_afterwards(&mut world), 0, "{case}");
    }
}

#[test]
fn the_only_member_that_runs_gives_up_none_of_the_paused_ones() {
    for (case, mut world) in clusters(sized(2, 10, 200)) {
        (1..world.len()).for_each(|host| world.pause(host));
        world.run_for(ms(10_000));
        (1..world.len()).for_each(|host| world.resume(host));
        assert_eq!(verdicts_afterwards(&mut world), 0, "{case}");
    }
}

#[test]
fn a_cut_of_under_five_seconds_causes_no_verdict() {
    for share in [usize::MAX, 2] {
        for (case, mut world) in clusters(sized(2, 10, 200)) {
            world.split_off(0..(world.len() / share).max(1));
            world.run_for(ms(4900));
            world.net.heal();
            assert_eq!(verdicts_afterwards(&mut world), 0, "{case}, one in {share}");
        }
    }
}

#[test]
fn a_hung_process_leaves_the_lookups_at_once_and_fails_within_fourteen_seconds() {
    for (case, mut world) in clusters(sized(2, 10, 200)) {
        world.pause(0);
        world.run_for(ms(5000));
        assert_eq!(is_in_lookups(&world.view(1), world.id(0)), world.len() == 2, "{case}");
        let evidence = world.view(1).evidence(world.id(0)).expect("it is a suspect");
        assert!(evidence.accusers.iter().any(|(_, cause)| cause.contains("connection")), "{case}");

        assert!(until_failed(&mut world) <= ms(9000), "{case}");
    }
}

#[test]
fn a_suspended_machine_fails_as_soon_as_a_dead_one() {
    for (case, mut world) in clusters(sized(2, 10, 200)) {
        world.suspend(0);
        assert!(until_failed(&mut world) <= ms(9000), "{case}");
    }
}

#[test]
fn a_paused_process_that_is_killed_gets_no_further_time() {
    for (case, mut world) in clusters(sized(2, 10, 200)) {
        world.pause(0);
        world.run_for(ms(4000));
        world.crash(0);
        assert!(until_failed(&mut world) <= ms(4000), "{case}");
    }
}
