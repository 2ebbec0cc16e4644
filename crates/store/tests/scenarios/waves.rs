//! What it costs to bury expired values and to remove their tombstones.

use tidings_store::Config;
use tidings_store::io::{Command, Level, Lifetime, Operation};
use tidings_store::record::Value;

use crate::bytes;
use crate::world::{World, ms};

const SHORT: Lifetime = Lifetime::For { ms: 1000 };

#[test]
fn keys_of_many_partitions_end_with_fewer_commits_than_their_writes() {
    for seed in 0..3 {
        let mut world = cluster(seed);
        write(&mut world, (0..150).map(|number| format!("key{number}")), SHORT);

        let before = world.commits;
        assert!(world.run_until(ms(90_000), |world| removed(world) == 150));
        println!("{} commits for 150 keys", world.commits - before);
        assert!(world.commits - before <= 2 * 150);
    }
}

#[test]
fn a_trickle_of_keys_ends_with_fewer_commits_than_its_writes() {
    const KEYS: u64 = 200;
    let commits = |lifetime, pause| {
        let mut world = cluster(1);
        for number in 0..KEYS {
            write(&mut world, [format!("key{number}")], lifetime);
            world.run(pause);
        }
        world.run(ms(300_000));
        assert_eq!(removed(&world), if lifetime == SHORT { KEYS } else { 0 });
        world.commits
    };

    for pause in [ms(200), ms(2000)] {
        let further = commits(SHORT, pause) - commits(Lifetime::Unlimited, pause);
        println!("{further} commits for {KEYS} keys, one in {pause:?}");
        assert!(further <= 3 * KEYS);
    }
}

#[test]
fn few_tombstones_wait_for_some_time_unless_any_member_lacks_room() {
    let mut world = cluster(1);
    let goes_soon = |world: &mut World, keys: u64, low: Option<usize>| {
        let goal = removed(world) + keys;
        write(world, (0..keys).map(|number| format!("{{a}}{number}")), SHORT);
        low.inspect(|&node| world.set_low(node, true));
        world.run_until(ms(80_000), |world| removed(world) == goal)
    };

    assert!(goes_soon(&mut world, 1, None));
    assert!(!goes_soon(&mut world, 1, None));
    assert!(world.run_until(ms(31_000), |world| removed(world) == 2));
    assert!(goes_soon(&mut world, 100, None));

    // This removal begins another time of gathering.
    world.run(world.config.gathering);
    assert!(goes_soon(&mut world, 1, None));
    let last = world.owners(b"a")[2];
    assert!(goes_soon(&mut world, 1, Some(last)));
}

#[test]
fn only_the_first_owner_buries() {
    let mut world = cluster(1);
    for number in 0..60 {
        write(&mut world, [format!("{{a}}{number}")], Lifetime::For { ms: 10_000 + 5000 * number });
    }

    // There are about ten passes, and three removals with two batches each.
    let before = world.count(|stats| stats.batches);
    world.run(ms(300_000));
    let batches = world.count(|stats| stats.batches) - before;
    assert!((10..=18).contains(&batches), "{batches}");
}

#[test]
fn thousands_of_keys_end_in_a_second() {
    let mut world = cluster(1);
    write(&mut world, (0..6000).map(|number| format!("{{{}}}{number}", number % 200)), SHORT);

    let mut busy = ms(0);
    for _ in 0..6000 {
        let before = world.commits;
        world.run(ms(50));
        busy += ms(50) * u32::from(world.commits > before);
    }
    println!("6,000 keys end in {busy:?}");
    assert_eq!(removed(&world), 6000);
    assert!(busy < ms(3000));
}

#[test]
fn a_partition_that_fails_its_check_keeps_no_other_from_removal() {
    let mut world = without_repair();
    let first = world.owners(b"key0")[0];
    let names = (0..60).map(|number| format!("key{number}"));
    let keys = Vec::from_iter(names.filter(|key| world.owners(key.as_bytes())[0] == first));
    write(&mut world, keys.clone(), Lifetime::Unlimited);

    for key in &keys[1..] {
        world.strict(first, key, Operation::Delete).unwrap();
    }
    delete_without(&mut world, "key0", (first + 1) % 3);

    world.run(ms(40_000));
    assert_eq!(removed(&world), keys.len() as u64 - 1);
    assert!(world.store(first).record(b"key0").unwrap().is_some());
}

#[test]
fn vouching_fetches_no_slot_for_a_tombstone_that_an_owner_has_missed() {
    for place in 0..3 {
        let mut world = without_repair();
        let absent = world.owners(b"a")[place];
        write(
            &mut world,
            ["{a}live", "{a}gone", "{a}missed"].map(String::from),
            Lifetime::Unlimited,
        );
        world.strict(0, "{a}gone", Operation::Delete).unwrap();
        delete_without(&mut world, "{a}missed", absent);

        assert!(world.run_until(ms(40_000), |world| removed(world) == 1));
        assert!(world.store(absent).record(b"{a}missed").unwrap().unwrap().is_tombstone());
        assert_eq!(world.count(|stats| stats.slots_pulled), 0);
    }
}

#[test]
fn vouching_fetches_no_slot_for_writes_on_their_way_and_holds_up_no_client() {
    let config =
        Config { merkle_repair: false, upkeep: ms(500), gathering: ms(0), ..Config::default() };
    let mut world = World::cluster(1, config, 3, 0);

    for number in 0..1500 {
        let began = world.now;
        let command = set(&format!("{{{}}}{number}", number % 40), SHORT);
        world.command(number % 4, command).unwrap();
        assert!(world.now.since(began) < ms(50));
    }
    assert!(removed(&world) > 1000);
    assert_eq!(world.count(|stats| stats.slots_pulled), 0);
}

fn cluster(seed: u64) -> World {
    World::cluster(seed, Config::default(), 3, 0)
}

fn without_repair() -> World {
    let config = Config { hints: false, merkle_repair: false, ..Config::default() };
    World::cluster(1, config, 3, 0)
}

fn delete_without(world: &mut World, key: &str, absent: usize) {
    world.finish_commits();
    world.isolate(&[absent]);
    world.strict(world.guest(), key, Operation::Delete).unwrap();
    world.reconnect();
}

/// The tombstones that are gone at all three owners.
fn removed(world: &World) -> u64 {
    world.count(|stats| stats.tombstones_removed) / 3
}

fn set(key: &str, lifetime: Lifetime) -> Command {
    let operation = Operation::Set { value: Value::Bytes(bytes("value")), lifetime };
    Command::Key { key: bytes(key).into(), operation, level: Level::default() }
}

fn write(world: &mut World, keys: impl IntoIterator<Item = String>, lifetime: Lifetime) {
    let commands = Vec::from_iter(keys.into_iter().map(|key| set(&key, lifetime)));
    let count = commands.len();
    world.submit_all(world.guest(), commands);
    world.run(ms(100));

    let replies = std::mem::take(&mut world.replies);
    assert_eq!(replies.values().filter(|(_, result)| result.is_ok()).count(), count);
}
