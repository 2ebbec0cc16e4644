//! Upkeep and starts read what has changed, and the sweep checks the stored sums and the index.

use tidings_store::io::{Command, Level, Lifetime, Operation, Trouble, notes};
use tidings_store::record::Value;
use tidings_store::{Bytes, Config, Fault};

use crate::bytes;
use crate::world::{World, ms};

const SESSIONS: u64 = 2000;
const SESSION_BYTES: usize = 5000;
/// What the sweep may read of them in a second.
const SWEPT: u64 = 28;
const DAY: Lifetime = Lifetime::For { ms: 86_400_000 };
const SECOND: Lifetime = Lifetime::For { ms: 1000 };

#[test]
fn expiry_reads_no_live_value_and_ends() {
    let mut world = with_sessions(1);
    let before = world.disk(0).records_read();
    for number in 0..10 {
        world.submit(0, set(&format!("short{number}"), 1, SECOND));
        world.run(ms(1000));
    }
    world.run(ms(10_000));

    let report = world.store(0).report();
    assert_eq!((report.keys, report.tombstones), (SESSIONS, 0));
    let read = world.disk(0).records_read() - before;
    assert!(read < 21 * SWEPT + 200, "{read} records");
}

#[test]
fn a_member_counts_in_full_after_a_crash_without_reading_its_records() {
    let mut world = with_sessions(3);
    world.crash(0);
    let before = world.disk(0).records_read();
    world.start(0);
    assert_eq!(world.store(0).report().keys, SESSIONS);

    assert!(world.run_until(ms(1000), |world| world.store(0).report().is_warm));
    let read = world.disk(0).records_read() - before;
    assert!(read < SESSIONS / 4, "{read} records");
}

#[test]
fn a_member_that_restarts_among_writers_reads_no_slot() {
    let slots_read = |fault, member| {
        let mut world = with_sessions_by(3, fault);
        let writer = (member + 1) % 3;
        let mut written = 0;
        let mut write_for = |world: &mut World, seconds: u64| {
            for _ in 0..100 * seconds {
                written += 1;
                world.submit(writer, set(&format!("new{written}"), 500, DAY));
                world.run(ms(10));
            }
        };

        let before = world.count(|stats| stats.slots_pulled);
        write_for(&mut world, 1);
        world.crash(member);
        write_for(&mut world, 4);
        world.start(member);
        write_for(&mut world, 3);

        assert!(world.store(member).report().is_warm);
        world.run(ms(100));
        assert_eq!(world.store(member).report().keys, SESSIONS + 800);
        world.count(|stats| stats.slots_pulled) - before
    };

    // One of them leads the partition.
    assert_eq!([0, 1, 2].map(|member| slots_read(None, member)), [0; 3]);
    assert!(slots_read(Some(Fault::AwaitsNoHints), 0) > 0);
}

#[test]
fn a_member_reads_the_slot_if_its_hints_are_lost() {
    let mut world = with_sessions(3);
    world.crash(0);
    for number in 0..3 {
        world.command(1, set(&format!("new{number}"), 500, DAY)).unwrap();
    }
    world.run(ms(100));

    [1, 2].into_iter().for_each(|member| world.crash(member));
    [0, 1, 2].into_iter().for_each(|member| world.start(member));
    assert!(world.run_until(ms(12_000), |world| world.store(0).report().is_warm));
    assert_eq!(world.store(0).report().keys, SESSIONS + 3);
}

#[test]
fn comparisons_read_no_slot_for_writes_on_their_way() {
    let mut world = with_sessions(3);
    let before = world.count(|stats| stats.slots_pulled);
    for number in 0..2500 {
        world.submit(number % 3, set(&format!("hot{}", number % 20), 1, DAY));
        world.run(ms(2));
    }
    assert_eq!(world.count(|stats| stats.slots_pulled), before);
}

#[test]
fn the_sweep_adds_a_lost_entry_to_the_index() {
    let mut world = with_one_key(1, Lifetime::For { ms: 100_000 });
    let (name, _) = world.disk(0).content().pop_last().unwrap();
    assert!(name.starts_with(&notes::INDEX));
    assert!(world.run_until(ms(200_000), |world| world.store(0).report().keys == 0));
}

#[test]
fn the_sweep_finds_a_record_that_was_lost_while_the_member_was_down() {
    let mut world = with_one_key(3, DAY);
    world.crash(0);
    let (name, record) = world.disk(0).content().pop_first().unwrap();
    world.start(0);
    world.run(ms(60_000));

    assert!(matches!(world.troubles[..], [Trouble::Damaged { .. }]));
    assert_eq!(world.snapshot(0).get(&name), Some(&record));
    assert!(tidings_store::audit(Box::new(world.disk(0))).unwrap());
}

#[test]
fn a_low_disk_gets_no_whole_index_and_still_loses_its_expired_keys() {
    let is_entry = |name: &Bytes| name.starts_with(&notes::INDEX);
    let mut world = with_sessions(1);
    world.command(0, set("short", 1, SECOND)).unwrap();
    world.finish_commits();
    world.crash(0);
    world.disk(0).content().retain(|name, _| !is_entry(name) && **name != notes::TOTALS);
    world.start(0);
    world.set_low(0, true);
    world.run(ms(6000));
    assert_eq!(world.store(0).report().keys, SESSIONS);
    assert!(world.snapshot(0).into_keys().filter(is_entry).count() <= 1);

    world.set_low(0, false);
    world.run(ms(3000));
    assert!(tidings_store::audit(Box::new(world.disk(0))).unwrap());
}

/// All keys are in one slot.
fn set(key: &str, length: usize, lifetime: Lifetime) -> Command {
    let operation = Operation::Set { value: Value::Bytes(vec![1; length].into()), lifetime };
    Command::Key { key: bytes(&format!("{{a}}{key}")).into(), operation, level: Level::default() }
}

fn with_one_key(members: usize, lifetime: Lifetime) -> World {
    let mut world = World::cluster(1, Config::default(), members, 0);
    world.command(0, set("key", 1, lifetime)).unwrap();
    world.run(ms(100));
    world
}

fn with_sessions(members: usize) -> World {
    with_sessions_by(members, None)
}

fn with_sessions_by(members: usize, fault: Option<Fault>) -> World {
    let config = Config { fault, upkeep: ms(500), gathering: ms(0), ..Config::default() };
    let mut world = World::cluster(1, config, members, 0);
    for number in 0..SESSIONS {
        world.submit(0, set(&number.to_string(), SESSION_BYTES, DAY));
        world.run(ms(1));
    }
    world.run(ms(2000));
    world
}
