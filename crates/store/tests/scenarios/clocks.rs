//! Wrong clocks shorten no lifetime that was set elsewhere, and an alarm names them.

use tidings_store::io::{Level, Lifetime, Operation, Trouble};
use tidings_store::record::{Edit, Value};
use tidings_store::{Config, Fault};

use crate::clients::{READ_ONE, SLOPPY};
use crate::world::{World, ms};
use crate::{bytes, text};

const DAY_MS: i64 = 86_400_000;
const STRICT: Level = Level { read: None, write: None, is_sloppy: false };

#[test]
fn a_write_outside_the_order_goes_above_an_earlier_one_from_a_fast_clock() {
    let last = |fault| {
        let mut world = World::cluster(1, Config { fault, ..Config::default() }, 3, 0);
        world.machines[0].clock_error_ms = 900;
        for (node, text) in [(0, "first"), (3, "second")] {
            let (value, lifetime) = (Value::Bytes(bytes(text)), Lifetime::Unlimited);
            world.request(node, "key", Operation::Set { value, lifetime }, READ_ONE).unwrap();
        }
        world.get(1, "key").unwrap()
    };
    assert_eq!([None, Some(Fault::NoSecondRound)].map(last), [text("second"), text("first")]);
}

#[test]
fn a_slow_owner_does_not_shorten_what_expire_sets() {
    let survivors = |fault| {
        let mut world = World::cluster(1, Config { fault, ..Config::default() }, 3, 0);
        world.machines[2].clock_error_ms = -DAY_MS;
        // Each read has to include the slow owner.
        world.crash(0);
        for node in [1, 3] {
            let key = format!("key{node}");
            world.set(node, &key, "value").unwrap();
            let done = world.strict(node, &key, Operation::Expire(Lifetime::For { ms: 60_000 }));
            assert_eq!(done.unwrap().number, 1);
        }
        world.machines[2].clock_error_ms = 0;
        ["key1", "key3"].iter().filter(|key| world.get(1, key) == Ok(text("value"))).count()
    };
    assert_eq!([None, Some(Fault::TakesSlowestClock)].map(survivors), [2, 0]);
}

#[test]
fn a_lifetime_of_zero_deletes_whatever_the_clocks_say() {
    let mut world = World::cluster(1, Config::default(), 3, 0);
    world.set(3, "key", "value").unwrap();
    world.machines[3].clock_error_ms = DAY_MS;
    world.strict(3, "key", Operation::Expire(Lifetime::For { ms: 0 })).unwrap();
    assert_eq!(world.get(0, "key"), Ok(None));
}

#[test]
fn a_fast_owner_hides_no_key_even_if_it_is_the_only_one() {
    let mut world = World::cluster(1, Config::default(), 1, 0);
    world.set(1, "key", "value").unwrap();
    world.strict(1, "key", Operation::Expire(Lifetime::For { ms: 60_000 })).unwrap();
    world.machines[0].clock_error_ms = DAY_MS;
    assert_eq!(world.get(1, "key"), Ok(text("value")));
}

/// Many keys with a lifetime of 10 s, so that each owner leads some, and the node to ask for each.
fn expiring_keys() -> (World, Vec<(usize, String)>) {
    let mut world = World::cluster(1, Config::default(), 3, 0);
    let keys = Vec::from_iter((0..40).map(|number| (number % 4, format!("key{number}"))));
    for (_, key) in &keys {
        let (value, lifetime) = (Value::Bytes(bytes("7")), Lifetime::For { ms: 10_000 });
        world.strict(0, key, Operation::Set { value, lifetime }).unwrap();
    }
    (world, keys)
}

#[test]
fn a_slow_owner_does_not_add_a_write_to_a_value_that_has_expired() {
    let keeping = Operation::Set { value: Value::Bytes(bytes("1")), lifetime: Lifetime::Unchanged };
    for write in [Operation::Edit(Edit::Add(1)), keeping] {
        for (level, error_ms) in [(STRICT, -DAY_MS), (STRICT, -3000), (SLOPPY, -DAY_MS)] {
            let (mut world, keys) = expiring_keys();
            world.machines[2].clock_error_ms = error_ms;
            world.run(ms(10_001));
            for (node, key) in &keys {
                world.request(*node, key, write.clone(), level).unwrap();
            }
            world.machines[2].clock_error_ms = 0;
            let lost = keys.iter().filter(|(_, key)| world.get(0, key).unwrap().is_none());
            assert_eq!(lost.count(), 0, "{write:?}, {level:?}, {error_ms}");
        }
    }
}

#[test]
fn a_fast_owner_ends_no_value_for_a_write_even_while_another_is_down() {
    for (level, is_down) in [(STRICT, false), (STRICT, true), (SLOPPY, false), (SLOPPY, true)] {
        let (mut world, keys) = expiring_keys();
        world.machines[2].clock_error_ms = DAY_MS;
        if is_down {
            world.crash(0);
        }
        for (node, key) in keys.iter().filter(|(node, _)| *node != 0) {
            assert_eq!(
                world.request(*node, key, Operation::Edit(Edit::Add(1)), level).unwrap().number,
                8
            );
        }
    }
}

#[test]
fn alarms_name_the_clock_that_is_off_for_as_long_as_it_is() {
    for (wrong, error_ms) in [(2, -DAY_MS), (0, 10_000), (3, DAY_MS)] {
        let mut world = World::cluster(1, Config::default(), 3, 0);
        // Slow answers are no wrong clocks.
        world.network.late = 0.2;
        world.run(ms(100_000));
        assert_eq!(world.troubles, []);
        world.network.late = 0.0;
        world.machines[wrong].clock_error_ms = error_ms;
        for _ in 0..3 {
            world.troubles.clear();
            world.set(3, "key", "value").unwrap();
            world.get(3, "key").unwrap();
            world.run(ms(61_000));
            let names_it = |it: &Trouble| {
                matches!(it, Trouble::Clock { name, ahead_ms }
                    if *name == format!("n{wrong}") && (ahead_ms - error_ms).abs() < 1000)
            };
            let all = &world.troubles;
            assert!(!all.is_empty() && all.iter().all(names_it), "{all:?}");
        }
        world.machines[wrong].clock_error_ms = 0;
        world.run(ms(80_000));
        world.troubles.clear();
        world.run(ms(70_000));
        assert_eq!(world.troubles, []);
    }
}
