//! Members with a slow disk, or with too little CPU.

use std::ops::Range;
use std::time::Duration;

use tidings_store::io::{Command, Level, Operation, Trouble};
use tidings_store::record::Edit;
use tidings_store::{Config, Fault};

use crate::bytes;
use crate::world::{World, ms};

const SLOW: usize = 0;
const GUEST: usize = 3;
const KEYS: Range<usize> = 0..15;
/// Far less than a slow commit.
const QUICK: Duration = ms(60);

#[test]
fn requests_avoid_a_slow_disk_until_it_has_recovered() {
    for seed in 0..3 {
        let mut world = cluster(seed, None);
        world.machines[SLOW].least_commit = ms(150);
        assert!(work(&mut world, KEYS, ms(5000)) > ms(150));
        assert!(work(&mut world, KEYS, ms(5000)) < QUICK);
        assert_eq!(named(&world), [SLOW]);

        // Neither a pause nor an unused partition brings the lead back.
        let led = world.store(SLOW).stats().batches;
        world.run(ms(20_000));
        assert!(work(&mut world, 0..100, ms(5000)) < QUICK);
        assert_eq!(world.store(SLOW).stats().batches, led);

        let before = ballots(&world);
        world.machines[SLOW].least_commit = ms(0);
        work(&mut world, KEYS, ms(10_000));
        assert!(named(&world).is_empty());
        assert!(world.store(SLOW).stats().batches > led);
        assert!(ballots(&world) - before <= KEYS.len() as u64);
    }
}

#[test]
fn without_its_verdict_a_slow_disk_slows_writes() {
    let mut world = cluster(1, Some(Fault::IgnoresSlowDisk));
    world.machines[SLOW].least_commit = ms(150);
    work(&mut world, KEYS, ms(10_000));
    assert!(work(&mut world, KEYS, ms(5000)) > ms(150));
}

#[test]
fn reads_wait_for_no_commit_of_a_slow_disk() {
    let mut world = with_slow_disk();
    for number in 0..100 {
        let key = format!("key{number}");
        world.set(GUEST, &key, "value").unwrap();
        world.finish_commits();

        let began = world.now;
        world.get(number % 4, &key).unwrap();
        assert!(world.now.since(began) < world.config.hedge / 2);
    }
}

#[test]
fn a_slow_member_leads_for_a_client_that_reaches_no_other() {
    let mut world = with_slow_disk();
    world.network.cuts.extend([(GUEST, 1), (GUEST, 2)]);
    assert!(world.set(GUEST, "key", "value").is_ok());
}

#[test]
fn a_hanging_disk_is_named_and_an_idle_one_is_not() {
    let mut world = with_slow_disk();
    world.run(ms(70_000));
    assert!(named(&world).is_empty());

    world.machines[1].least_commit = ms(3_600_000);
    world.machines[SLOW].least_commit = ms(0);
    work(&mut world, KEYS, ms(10_000));
    assert_eq!(named(&world), [1]);
}

#[test]
fn equally_slow_disks_move_no_lead() {
    let mut world = cluster(1, None);
    let before = ballots(&world);
    for time in [150, 0, 60, 0] {
        world.machines.iter_mut().for_each(|machine| machine.least_commit = ms(time));
        work(&mut world, KEYS, ms(10_000));
    }
    assert_eq!(ballots(&world), before);
    assert_eq!(world.troubles, []);
}

#[test]
fn hiccups_of_a_disk_are_no_trouble() {
    let mut world = cluster(1, None);
    for _ in 0..3 {
        world.machines[SLOW].least_commit = ms(3000);
        work(&mut world, KEYS, ms(100));
        world.machines[SLOW].least_commit = ms(0);
        work(&mut world, KEYS, ms(6000));
    }
    assert_eq!(world.troubles, []);
}

#[test]
fn too_little_cpu_starts_few_ballots_and_blames_no_disk() {
    for (members, pause) in [(0..1, ms(400)), (0..3, ms(300)), (0..3, ms(500))] {
        let run = |fault| {
            let mut world = cluster(1, fault);
            let before = ballots(&world);
            let done = throttle(&mut world, members.clone(), pause, ms(40_000));
            assert!(!world.troubles.iter().any(|trouble| matches!(trouble, Trouble::SlowDisk(_))));
            (ballots(&world) - before, done)
        };

        let (patient, done) = run(None);
        let (hasty, done_hastily) = run(Some(Fault::LearnsNoPatience));
        println!("{members:?}, {pause:?}: {patient} ballots for {done} commands");
        println!("without patience: {hasty} ballots for {done_hastily} commands");

        // The first long pause looks like a failure, and its partitions move there and back.
        assert!(patient <= 50 && hasty > 4 * patient);
    }
}

#[test]
fn a_silent_leader_is_replaced_after_an_overload_and_quickly_once_that_is_long_ago() {
    for (calm, most) in [(ms(0), ms(2000)), (ms(60_000), ms(500))] {
        let mut world = cluster(1, None);
        throttle(&mut world, 0..3, ms(500), ms(5000));
        world.run(calm);

        let leader = world.owners(b"key")[0];
        let began = world.now;
        world.machines[leader].paused_until = began + ms(60_000);
        world.set(GUEST, "key", "value").unwrap();
        assert!(world.now.since(began) < most);
    }
}

/// The first owners of [`KEYS`] have their ballots.
fn cluster(seed: u64, fault: Option<Fault>) -> World {
    let config = Config { fault, ..Config::default() };
    let mut world = World::cluster(seed, config, 3, 0);
    work(&mut world, 0..100, ms(6000));
    world
}

fn with_slow_disk() -> World {
    let mut world = cluster(1, None);
    world.machines[SLOW].least_commit = ms(150);
    work(&mut world, KEYS, ms(10_000));
    assert_eq!(named(&world), [SLOW]);
    world
}

fn ballots(world: &World) -> u64 {
    world.count(|stats| stats.ballots)
}

/// The members that report a slow disk.
fn named(world: &World) -> Vec<usize> {
    let slow_disk = |node| world.store(node).report().condition.slow_disk;
    (0..GUEST).filter(|&node| slow_disk(node).is_some()).collect()
}

fn count(number: usize) -> Command {
    let key = bytes(&format!("key{number}")).into();
    Command::Key { key, operation: Operation::Edit(Edit::Add(1)), level: Level::default() }
}

/// Writes the keys in turn, at all nodes. Returns the longest wait.
fn work(world: &mut World, keys: Range<usize>, length: Duration) -> Duration {
    let end = world.now + length;
    let mut longest = Duration::ZERO;
    for (turn, number) in keys.cycle().enumerate() {
        let began = world.now;
        if began >= end {
            break;
        }

        world.command(turn % 4, count(number)).unwrap();
        longest = longest.max(world.now.since(began));
        world.run(ms(30));
    }
    longest
}

/// These members run for 20 ms at a time, and then pause for up to `pause`, as under a quota.
/// Commands keep arriving at the nodes that run. Returns how many have succeeded.
fn throttle(world: &mut World, members: Range<usize>, pause: Duration, length: Duration) -> usize {
    let end = world.now + length;
    while world.now < end {
        for node in members.clone() {
            if world.now >= world.machines[node].paused_until + ms(20) {
                world.machines[node].paused_until = world.now + world.upto(pause);
            }
        }

        let node = world.rng.index(4);
        if world.machines[node].paused_until <= world.now {
            let number = world.rng.index(100);
            world.submit(node, count(number));
        }
        world.run(ms(10));
    }

    world.run(world.config.timeout + pause);
    std::mem::take(&mut world.replies).values().filter(|(_, result)| result.is_ok()).count()
}
