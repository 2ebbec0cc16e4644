//! A change of the ring sends little more than the data that has to move.

use std::collections::BTreeSet;
use std::sync::Arc;

use tidings_store::io::{Command, Level, Lifetime, Operation};
use tidings_store::record::Value;
use tidings_store::ring::{Layout, Ring, Step, plan};
use tidings_store::slot::Partition;
use tidings_store::{Bytes, Config, Fault};
use tidings_sweep::sized;

use crate::world::{World, ms};
use crate::{bytes, text};

#[test]
fn growing_and_shrinking_send_less_than_twice_the_data_that_moves() {
    // A change also has a cost that does not depend on the data, so fewer keys need longer values.
    let (count, nth, lengths) =
        sized((6_000, 16, &[500][..]), (6_000, 16, &[500]), (60_000, 1, &[100, 500]));
    for &value_bytes in lengths {
        let mut world = planned(Config::default(), &[""; 3], 3);
        let keys = keys(count, nth);
        write(&mut world, &keys, value_bytes);

        for members in [4, 6, 5, 3] {
            let needed = begin_change(&mut world, &vec![""; members], &keys);
            let sent = bytes_until_settled(&mut world);
            println!("{value_bytes} bytes, to {members} members: {sent} sent, {needed} needed");
            assert!(needed < sent && sent < 2 * needed, "{sent} bytes for {needed}");
            assert_at_owners(&world, &keys);
        }
    }
}

#[test]
fn a_slot_that_fills_many_pages_needs_no_digests_of_its_records() {
    let mut world = planned(Config::default(), &[""; 3], 3);
    let keys = Vec::from_iter((0..15_000).map(|number| bytes(&format!("{{tag}}{number}"))));
    write(&mut world, &keys, 1);

    let needed: usize = keys.iter().map(|key| 3 * size_of_record(&world, key)).sum();
    assert!(world.change_to(&[3, 4, 5], 3));
    run_until_releasing(&mut world);

    let sent = bytes_until_settled(&mut world);
    assert!(sent < needed as u64 / 5, "{sent} bytes after the copy of {needed}");
    assert_at_owners(&world, &keys);
}

#[test]
fn where_every_slot_has_changed_only_the_differing_records_are_sent() {
    let mut world = planned(Config { hints: false, ..Config::default() }, &[""; 3], 1);
    let key = |number| bytes(&format!("{{{}}}{number}", number % 20));
    let keys = Vec::from_iter((0..2_000).map(key));
    write(&mut world, &keys, 1_000);

    // Only the member that leaves has this write, and it misses one in each slot.
    let alone = Level { write: Some(1), ..Level::default() };
    world.isolate(&[0]);
    world.request(0, "{0}last", set(text("copy").unwrap()), alone).unwrap();
    world.crash(0);
    assert!(world.change_to(&[1, 2, 3], 3));
    assert!(world.run_until(ms(60_000), |world| world.ring().change.is_none()));
    write(&mut world, &keys[..20], 7);

    world.start(0);
    world.reconnect();
    let held = world.store(0).report().bytes;
    let sent = bytes_until_settled(&mut world);
    assert!(sent < held / 5, "{sent} bytes for strays of {held}");

    assert_at_owners(&world, &[&keys[..], &[bytes("{0}last")]].concat());
    assert_eq!(world.get(1, "{0}last"), Ok(text("copy")));
    assert_eq!(world.get(1, "{0}0"), Ok(text("xxxxxxx")));
}

#[test]
fn a_pass_over_the_strays_ends_with_its_epoch() {
    let time_to_release = |fault| {
        let mut world = planned(Config { fault, ..Config::default() }, &[""; 3], 1);
        let keys = keys(2_000, 1);
        write(&mut world, &keys, 1);
        begin_change(&mut world, &[""; 4], &keys);
        run_until_releasing(&mut world);

        // A growth ends at once, when the former owners have just begun their pass.
        let links = (0..4).flat_map(|from| (0..4).map(move |to| ((from, to), ms(10))));
        world.network.detours.extend(links);
        let began = world.now;
        bytes_until_settled(&mut world);
        world.now.since(began)
    };

    let usual = time_to_release(None);
    let faulty = time_to_release(Some(Fault::FinishesOldPass));
    assert!(usual * 3 < faulty * 2, "{usual:?} against {faulty:?}");
}

#[test]
fn a_new_owner_gets_the_records_from_its_own_zone_or_else_from_all_in_turn() {
    let shares = |zones: [&str; 4]| {
        let mut world = planned(Config::default(), &zones[..3], 1);
        let keys = keys(1_000, 4);
        write(&mut world, &keys, 5_000);

        world.tap = Some(Vec::new());
        let needed = begin_change(&mut world, &zones, &keys);
        run_until_releasing(&mut world);

        let packets = world.tap.take().unwrap();
        ["n0", "n1", "n2"].map(|name| {
            let is_counted = |(to, packet): &&(usize, Vec<u8>)| {
                *to == 3 && tidings_store::sender_of(packet) == Some(name)
            };
            let sent: usize =
                packets.iter().filter(is_counted).map(|(_, packet)| packet.len()).sum();
            sent as u64 * 100 / needed
        })
    };

    let [first, own_zone, last] = shares(["a", "b", "c", "b"]);
    assert!(first < 5 && own_zone >= 100 && last < 5, "{first}, {own_zone} and {last} %");

    let even = shares([""; 4]);
    assert!(even.iter().all(|share| (20..50).contains(share)), "{even:?} %");
}

/// So many keys of 20 bytes, in every nth partition.
fn keys(count: usize, nth: usize) -> Vec<Bytes> {
    let all = (0..).map(|number: u64| bytes(&format!("key:{number:016}")));
    all.filter(|key| Partition::of(key).index().is_multiple_of(nth)).take(count).collect()
}

fn set(value: Value) -> Operation {
    Operation::Set { value, lifetime: Lifetime::Unlimited }
}

/// A cluster with one member in each of these zones, and a layout from the planner.
fn planned(config: Config, zones: &[&str], spares: usize) -> World {
    let mut world = World::new(1, config, zones.len() + spares);
    world.decide(Arc::new(Ring::first(1, layout(&world, zones))));
    world.run(ms(500));
    world
}

fn layout(world: &World, zones: &[&str]) -> Layout {
    let mut members = world.layout(&Vec::from_iter(0..zones.len()), 3).members().to_vec();
    for (member, &zone) in members.iter_mut().zip(zones) {
        member.zone = zone.into();
    }
    plan(world.ring.as_ref().map(|ring| &*ring.layout), members, 3).unwrap()
}

fn write(world: &mut World, keys: &[Bytes], value_bytes: usize) {
    let operation = set(Value::Bytes(vec![b'x'; value_bytes].into()));
    for batch in keys.chunks(1000) {
        let command = |key: &Bytes| Command::Key {
            key: key.clone().into(),
            operation: operation.clone(),
            level: Level::default(),
        };
        world.submit_all(world.guest(), batch.iter().map(command));
        assert!(world.run_until(ms(3000), |world| world.replies.len() == batch.len()));

        let replies = std::mem::take(&mut world.replies);
        assert!(replies.values().all(|(_, result)| result.is_ok()));
    }

    // The leaders replace their large batches, which would otherwise move with the partitions.
    world.run(ms(2000));
}

fn size_of_record(world: &World, key: &[u8]) -> usize {
    let record = world.store(world.owners(key)[0]).record(key).unwrap();
    key.len() + record.expect("the owner has the key").bytes().len()
}

/// Returns the bytes that have to move: one copy of each record for each of its new owners.
fn begin_change(world: &mut World, zones: &[&str], keys: &[Bytes]) -> u64 {
    let next = world.ring().changed_to(layout(world, zones), Vec::new()).unwrap();
    let moving = |key: &Bytes| {
        let partition = Partition::of(key);
        let owners = next.layout.owners(partition);
        let new_owners = owners.filter(|owner| next.is_new_owner(owner.id, partition));
        (new_owners.count() * size_of_record(world, key)) as u64
    };
    let needed = keys.iter().map(moving).sum();

    world.decide(Arc::new(next));
    needed
}

fn run_until_releasing(world: &mut World) {
    let end = world.now + ms(120_000);
    while world.ring().step() != Some(Step::Releasing) {
        assert!(world.step(end), "the change stops at {:?}", world.ring().step());
    }
}

/// What all nodes send until the change has ended, and no stray is left.
fn bytes_until_settled(world: &mut World) -> u64 {
    let before = world.bytes_sent;
    let is_settled = |world: &World| {
        let ring = world.ring();
        let mut reports = (0..world.guest()).map(|node| world.store(node).report());
        ring.change.is_none()
            && reports.all(|report| report.epoch == ring.epoch && report.strays == 0)
    };
    assert!(world.run_until(ms(120_000), is_settled));
    world.bytes_sent - before
}

fn assert_at_owners(world: &World, keys: &[Bytes]) {
    for key in keys {
        let has_key = |&node: &usize| world.store(node).record(key).unwrap().is_some();
        let holders = BTreeSet::from_iter((0..world.guest()).filter(has_key));
        assert_eq!(holders, BTreeSet::from_iter(world.owners(key)), "{}", key.escape_ascii());
    }
}
