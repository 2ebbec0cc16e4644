//! What clients see when a disk, an owner, the network or a clock fails.

use std::collections::BTreeSet;

use tidings_store::Config;
use tidings_store::io::{Command, Error, Level, Lifetime, Operation, Trouble};
use tidings_store::record::{Edit, Value};

use crate::clients::SLOPPY;
use crate::rules::settled::flaw;
use crate::world::{World, ms};
use crate::{bytes, text};

/// Submits the next of all kinds of request, for one of a few keys.
fn submit(world: &mut World, node: usize, turn: usize, has_edits: bool) -> u64 {
    let operation = match turn % 5 {
        0 => Operation::Set { value: Value::Bytes(bytes("1")), lifetime: Lifetime::Unlimited },
        1 if has_edits => Operation::Edit(Edit::Add(1)),
        2 => Operation::Expire(Lifetime::For { ms: 60_000 }),
        3 => Operation::Delete,
        _ => Operation::Get,
    };
    let key = bytes(&format!("key{}", turn % 7)).into();
    world.submit(node, Command::Key { key, operation, level: Level::default() })
}

#[test]
fn a_full_disk_on_one_owner_fails_no_request() {
    for seed in 0..3 {
        let mut world = World::cluster(seed, Config::default(), 4, 0);
        for turn in 0..600 {
            world.machines[0].is_full = turn >= 100;
            let node = world.rng.index(5);
            submit(&mut world, node, turn, true);
            world.run(ms(u64::from(turn % 10 == 0 || turn > 300) * 2));
        }
        world.run(ms(3000));
        assert_eq!(world.replies.values().find(|(_, result)| result.is_err()), None);
        assert_eq!(world.replies.len(), 600);
        world.machines[0].is_full = false;
        let keys: BTreeSet<_> = (0..7).map(|number| bytes(&format!("key{number}"))).collect();
        assert!(world.run_until(ms(200_000), |world| flaw(world, &keys).is_none()));
        assert!(matches!(world.troubles[..], [Trouble::Disk { .. }, Trouble::DiskRecovered]));
    }
}

/// An edit that was passed to that owner is the exception: its outcome is unknown.
#[test]
fn a_killed_owner_stalls_nothing_even_before_gossip_knows() {
    for (seed, is_silent) in [(1, false), (2, true)] {
        let mut world = World::cluster(seed, Config::default(), 4, 0);
        world.network.lag = ms(60_000);
        let mut starts = Vec::new();
        for turn in 0..600 {
            match turn {
                100 if is_silent => world.isolate(&[0]),
                100 => world.crash(0),
                _ => {}
            }
            let (node, has_edits) = (1 + world.rng.index(4), turn >= 100);
            starts.push((submit(&mut world, node, turn, has_edits), world.now));
            world.run(ms(if turn < 100 { 1 } else { 10 }));
        }
        world.run(ms(100));
        for (id, start) in starts {
            let (end, result) = &world.replies[&id];
            assert!(result.is_ok() && end.since(start) < ms(80), "{start:?} {end:?} {result:?}");
        }
    }
}

#[test]
fn owners_that_lag_by_an_epoch_are_asked_again_while_another_is_dead() {
    for dead in 0..3 {
        let mut world = World::cluster(1, Config::default(), 3, 0);
        world.run(ms(1000));
        world.crash(dead);
        let (guest, later) = (world.guest(), world.ring().abandoning(Vec::new()));
        world.input(guest, tidings_store::io::Input::Ring(later.into()));
        assert_eq!(world.set(guest, "key", "value").map(|done| done.copies.owners), Ok(2));
    }
}

#[test]
fn a_missing_quorum_names_the_silent_owners() {
    let mut world = World::cluster(1, Config::default(), 5, 0);
    let owners = world.owners(b"key");
    owners[1..].iter().for_each(|&node| world.crash(node));
    let (read, write) = (world.get(5, "key").unwrap_err(), world.set(5, "key", "v").unwrap_err());
    assert!(matches!((&read, &write), (Error::NoQuorum(_), Error::NoQuorum(_))));
    for message in [read.to_string(), write.to_string()] {
        let names = |&node: &usize| message.contains(&format!("n{node} does not answer"));
        assert!(owners[1..].iter().all(names), "{message}");
    }
    assert!(!world.get(5, "key").unwrap_err().to_string().contains(&format!("n{}", owners[0])));
}

#[test]
fn both_sides_of_a_partition_keep_their_cart_items() {
    let insert = |item| Operation::Edit(Edit::Insert(vec![bytes(item)]));
    // The small side has no owner, or one.
    for side in 0..5 {
        let (mut world, other) = (World::cluster(1, Config::default(), 5, 0), (side + 1) % 5);
        world.strict(0, "cart", insert("bread")).unwrap();
        world.isolate(&[side]);
        world.request(side, "cart", insert("milk"), SLOPPY).unwrap();
        world.request(other, "cart", insert("eggs"), SLOPPY).unwrap();
        world.run(ms(10_000));
        world.reconnect();
        assert!(world.run_until(ms(5000), |world| flaw(world, &[bytes("cart")].into()).is_none()));
        let items = ["bread", "eggs", "milk"].map(bytes);
        assert_eq!(world.get(5, "cart"), Ok(Some(Value::Set(items.into()))));
    }
}

#[test]
fn one_fast_clock_ends_no_lifetime() {
    for fast in 0..4 {
        let mut world = World::cluster(1, Config::default(), 3, 0);
        world.set(0, "count", "1").unwrap();
        world.machines[fast].clock_error_ms = 86_400_000;
        world.strict(fast, "count", Operation::Expire(Lifetime::For { ms: 300_000 })).unwrap();
        world.run(ms(200_000));
        assert_eq!(world.strict(fast, "count", Operation::Edit(Edit::Add(1))).unwrap().number, 2);
        (0..4).for_each(|node| assert_eq!(world.get(node, "count"), Ok(text("2"))));
    }
}

#[test]
fn a_damaged_record_is_reported_and_repaired() {
    let mut world = World::cluster(1, Config::default(), 3, 0);
    world.set(0, "key", "value").unwrap();
    world.run(ms(100));
    let disk = world.machines[1].disk.clone().unwrap();
    let whole = disk.content().clone();
    *disk.content().first_entry().unwrap().get_mut() = bytes("damaged");
    assert!(world.run_until(ms(100_000), |world| {
        disk.content().first_key_value() == whole.first_key_value()
            && world.store(1).report().to_copy == 0
    }));
    assert_eq!(world.troubles, [Trouble::Damaged { slot: tidings_store::slot::slot_of(b"key") }]);
}
