//! Reads that go to the same owners share one question.

use tidings_store::Config;
use tidings_store::io::{Command, Error, Level, Lifetime, Operation, Reply};
use tidings_store::record::Value;

use crate::clients::READ_ONE;
use crate::world::{World, ms};
use crate::{bytes, text};

/// Only reads repair anything.
fn cluster(members: usize) -> World {
    let config = Config { hints: false, upkeep: ms(600_000), ..Config::default() };
    World::cluster(1, config, members, 0)
}

fn confirmed(world: &World) -> u64 {
    world.count(|it| it.confirmed_reads)
}

/// Reads the keys from "0" on in one turn of node 0, each from so many owners.
fn read_all(world: &mut World, keys: usize, owners: usize) -> Vec<Option<Value>> {
    let level = Level { read: Some(owners), ..Level::default() };
    let keys = (0..keys).map(|key| bytes(&key.to_string()).into());
    world.submit_all(0, keys.map(|key| Command::Key { key, operation: Operation::Get, level }));
    world.run(ms(40));
    let value = |(_, reply)| match reply {
        Ok(Reply::Done(done)) if done.copies.owners >= owners => done.entry.map(|it| it.value),
        other => panic!("{other:?}"),
    };
    std::mem::take(&mut world.replies).into_values().map(value).collect()
}

#[test]
fn owners_bundle_their_reads() {
    for (members, owners) in [(3, 1), (3, 2), (6, 3)] {
        let mut world = cluster(members);
        let keys = Vec::from_iter((0..600).map(|key| key.to_string()));
        keys.iter().step_by(9).for_each(|key| drop(world.set(1, key, key).unwrap()));
        world.run(ms(20));
        let expected = (0..600).map(|key| text(&keys[key]).filter(|_| key % 9 == 0));
        assert_eq!(read_all(&mut world, 600, owners), Vec::from_iter(expected));
        let owned = keys.iter().filter(|key| world.owners(key.as_bytes()).contains(&0));
        assert_eq!(confirmed(&world), owned.count() as u64);
    }
}

#[test]
fn only_the_keys_that_differ_are_read_again_and_repaired() {
    let mut world = cluster(3);
    ["0", "1"].iter().for_each(|key| drop(world.set(1, key, "old").unwrap()));
    world.run(ms(20));
    world.network.cuts.insert((1, 0));
    for key in ["1", "2"] {
        let (value, lifetime) = (Value::Bytes(bytes("new")), Lifetime::Unlimited);
        world.request(1, key, Operation::Set { value, lifetime }, READ_ONE).unwrap();
    }
    world.network.cuts.clear();
    for total in [2, 6] {
        assert_eq!(read_all(&mut world, 4, 2), [text("old"), text("new"), text("new"), None]);
        assert_eq!((confirmed(&world), world.count(|it| it.read_repairs)), (total, 2));
    }
}

#[test]
fn one_silent_owner_costs_one_hedge_and_two_fail_the_read_in_time() {
    for silent in [1, 2] {
        let mut world = cluster(3);
        world.network.cuts.insert((0, silent));
        assert_eq!(read_all(&mut world, 20, 2), vec![None; 20]);
        world.network.cuts.insert((0, 3 - silent));
        assert!(matches!(world.get(0, "0"), Err(Error::NoQuorum(silent)) if silent.len() == 2));
    }
}

#[test]
fn a_key_that_has_expired_by_any_clock_is_left_to_the_order() {
    let mut world = cluster(3);
    let (value, lifetime) = (Value::Bytes(bytes("a")), Lifetime::For { ms: 1000 });
    world.strict(1, "0", Operation::Set { value, lifetime }).unwrap();
    world.run(ms(20));
    for (errors, expected) in [([0; 3], text("a")), ([2000, 0, 0], text("a")), ([2000; 3], None)] {
        world.machines.iter_mut().zip(errors).for_each(|(it, ms)| it.clock_error_ms = ms);
        assert_eq!(world.get(0, "0"), Ok(expected));
        assert_eq!(confirmed(&world), 1);
    }
}
