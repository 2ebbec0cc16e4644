//! A disk holds up only those who need it.

use std::time::Duration;

use tidings_store::Config;
use tidings_store::io::{Command, Error, Level, Lifetime, Operation, Refusal, Reply};
use tidings_store::record::{Edit, Value};
use tidings_store::slot::Partition;

use crate::world::{World, ms};
use crate::{bytes, text};

const READ: Duration = ms(50);
const FOR_EVER: Duration = ms(3_600_000);

/// All are of one slot, so they share their bundles, batches and pages.
fn key(number: usize) -> String {
    format!("{{a}}{number}")
}

/// Each of 40 keys has its name as its value.
fn cluster(config: Config, members: usize) -> World {
    let mut world = World::cluster(1, config, members, 1);
    (0..40).for_each(|number| drop(world.set(0, &key(number), &key(number)).unwrap()));
    world.finish_commits();
    world
}

fn chill(world: &mut World, delay: Duration) {
    world.finish_commits();
    for machine in &world.machines {
        machine.cache.make_cold(delay..delay);
        machine.cache.clear();
    }
}

fn get(key: &str) -> Command {
    Command::Key { key: bytes(key).into(), operation: Operation::Get, level: Level::default() }
}

#[track_caller]
fn assert_no_stall(world: &World) {
    for machine in &world.machines {
        let stalls = machine.cache.take_stalls();
        let keys = Vec::from_iter(stalls.iter().map(|key| key.escape_ascii().to_string()));
        assert!(keys.is_empty(), "{} has read {keys:?} without a fetch", machine.name);
    }
}

#[test]
fn a_cached_key_does_not_wait_for_eight_cold_ones_which_are_read_side_by_side() {
    for members in [1, 3] {
        let mut world = cluster(Config::default(), members);
        chill(&mut world, READ);
        world.set(0, "{a}hot", "1").unwrap();
        world.run(4 * READ);

        for first in (0..40).step_by(8) {
            let began = world.now;
            let cold = (first..first + 8).map(|number| get(&key(number)));
            world.submit_all(0, cold.chain([get("{a}hot")]));
            world.run(ms(5));
            assert!(matches!(world.replies.pop_last(), Some((_, (_, Ok(_))))));

            while world.replies.len() < 8 {
                let asked = world.now;
                assert_eq!(world.get(0, "{a}hot"), Ok(text("1")));
                assert!(world.now <= asked + ms(5));
                world.run(ms(1));
            }

            for (number, (ended, reply)) in (first..).zip(world.replies.values()) {
                let Ok(Reply::Done(done)) = reply else { panic!("{reply:?}") };
                assert_eq!(done.entry.clone().map(|entry| entry.value), text(&key(number)));
                assert!((READ..READ + ms(5)).contains(&ended.since(began)));
            }
            world.replies.clear();
        }
        assert_no_stall(&world);
    }
}

#[test]
fn no_request_reads_the_disk_without_a_fetch() {
    let insert = |names: &str| Operation::Edit(Edit::Insert(names.split(' ').map(bytes).collect()));
    let set = Operation::Set { value: Value::Bytes(bytes("5")), lifetime: Lifetime::Unlimited };
    let operations = [
        set,
        Operation::Edit(Edit::Add(1)),
        Operation::Expire(Lifetime::For { ms: 60_000 }),
        Operation::Delete,
        insert("a b c d"),
        insert("a e"),
        Operation::Edit(Edit::Remove(vec![bytes("b")])),
    ];

    let mut world = cluster(Config::default(), 3);
    for (node, is_sloppy) in [(0, false), (world.guest(), false), (1, true)] {
        for operation in operations.iter().chain([&Operation::Get]) {
            chill(&mut world, READ);
            let level = Level { is_sloppy, ..Level::default() };
            world.request(node, &key(0), operation.clone(), level).unwrap();
            world.run(4 * READ);
            assert_no_stall(&world);
        }
    }
}

#[test]
fn the_pieces_of_a_split_value_are_fetched() {
    let mut world = cluster(Config { split_above: 2, ..Config::default() }, 3);
    for (first, is_sloppy) in [(0, false), (4, false), (8, true), (12, false)] {
        chill(&mut world, ms(5));
        let insert = Edit::Insert((first..first + 8).map(|number| bytes(&key(number))).collect());
        let level = Level { is_sloppy, ..Level::default() };
        world.request(0, "set", Operation::Edit(insert), level).unwrap();

        // A batch that is still running would lose what it has fetched.
        world.run(ms(200));
        assert_no_stall(&world);
    }

    chill(&mut world, ms(5));
    assert!(matches!(world.get(1, "set"), Ok(Some(Value::Set(set))) if set.len() == 20));
    assert_eq!(world.count(|stats| stats.splits), 1);
    assert_no_stall(&world);
}

#[test]
fn a_scan_of_a_slow_disk_finds_every_key_in_short_pages() {
    let mut world = cluster(Config::default(), 3);
    chill(&mut world, READ);

    let mut span = Partition::of(b"a").positions();
    let mut found = 0;
    while !span.is_empty() {
        let scan = Command::Scan { from: span.start, limit: 100, level: Level::default() };
        let Ok(Reply::Page(page)) = world.command(0, scan) else { panic!("no page") };
        assert!(page.entries.len() < 40);
        found += page.entries.len();
        span.start = page.next;
    }
    assert_eq!(found, 40);
    assert_no_stall(&world);
}

#[test]
fn upkeep_fetches_what_it_repairs_moves_buries_and_removes() {
    let config = Config { hints: false, ..crate::scenario::config(None) };
    let mut world = cluster(config, 3);
    world.crash(1);
    world.strict(0, &key(1), Operation::Delete).unwrap();
    world.strict(0, &key(2), Operation::Expire(Lifetime::For { ms: 500 })).unwrap();
    world.start(1);
    chill(&mut world, ms(2));
    assert!(
        world.run_until(ms(60_000), |world| world.count(|stats| stats.tombstones_removed) == 6)
    );

    chill(&mut world, ms(2));
    assert!(world.change_to(&[1, 2, 3], 3));
    assert!(world.run_until(ms(60_000), |world| world.ring().change.is_none()));
    assert_eq!(world.store(3).report().keys, 38);
    assert_no_stall(&world);
}

#[test]
fn a_batch_with_warm_keys_does_not_overtake_one_with_cold_keys() {
    let config = Config { hints: false, upkeep: FOR_EVER, ..Config::default() };
    let mut world = cluster(config, 3);
    let slow = world.owners(b"a")[2];
    world.machines[slow].cache.make_cold(ms(200)..ms(200));
    world.set(0, &key(0), "warm").unwrap();
    world.run(ms(500));

    let began = world.now;
    world.set(0, &key(1), "first").unwrap();
    world.set(0, &key(0), "second").unwrap();
    assert!(world.now < began + ms(200), "the two other owners are a majority");

    world.run(ms(500));
    assert_no_stall(&world);
    let record = |node| world.store(node).record(key(1).as_bytes()).unwrap();
    assert!((0..3).all(|node| record(node) == record(slow)));
}

#[test]
fn a_disk_whose_reads_hang_is_passed_over_or_named() {
    let mut world = cluster(Config::default(), 3);
    let leader = world.owners(b"a")[0];
    world.machines[leader].cache.make_cold(FOR_EVER..FOR_EVER);
    assert_eq!(world.get(leader, &key(0)), Ok(text(&key(0))));
    world.set(leader, &key(1), "1").unwrap();

    chill(&mut world, FOR_EVER);
    let Err(Error::NoQuorum(silent) | Error::Unknown(silent)) = world.set(0, &key(2), "2") else {
        panic!("no owner can read the key");
    };
    assert!(silent.iter().any(|owner| owner.why == Refusal::Busy), "{silent:?}");
    assert!(matches!(world.get(0, &key(3)), Err(Error::NoQuorum(_))));
    assert_no_stall(&world);
}
