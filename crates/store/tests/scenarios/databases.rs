//! The names that keep databases apart, their counts, and what a flush needs from a scan.

use std::collections::BTreeSet;
use std::sync::Arc;

use tidings_store::io::{Command, Input, Level, Lifetime, Operation, Reply};
use tidings_store::key::{Database, Key};
use tidings_store::limits::KEY_BYTES_MAX;
use tidings_store::record::{Edit, Value};
use tidings_store::ring::Ring;
use tidings_store::slot::{Position, SLOTS, slot_of};
use tidings_store::{Bytes, Config};

use crate::bytes;
use crate::world::{World, ms};

fn key(database: u8, bytes: &[u8]) -> Key {
    Key { database: Database::new(database).unwrap(), bytes: bytes.into() }
}

#[test]
fn a_name_has_the_slot_of_its_key_and_belongs_to_no_other_key() {
    let name = key(3, b"foo").name(7);
    assert_eq!(*name, *b"{\xeb\x1f}\x07\0\0\0\0\0\0\0\x03foo");
    assert_eq!(key(0, &name).name(8), name);
    let odd = [&b""[..], b"{}", b"a{b}c", &name, &key(0, &name).name(7)].map(Bytes::from);
    let mut slots = BTreeSet::new();
    for bytes in (0..=u16::MAX).map(|it| Bytes::from(it.to_be_bytes())).chain(odd) {
        slots.insert(slot_of(&bytes));
        for key in [key(0, &bytes), key(15, &bytes)] {
            assert_eq!(slot_of(&key.name(7)), slot_of(&bytes));
            assert_eq!(Key::named(key.name(7), 7), key);
        }
    }
    assert_eq!(slots.len(), usize::from(SLOTS));
}

#[test]
fn each_database_keeps_its_count_through_a_move_and_restarts() {
    let mut world = World::cluster(1, Config::default(), 3, 1);
    let set = Operation::Set { value: Value::Bytes(bytes("v")), lifetime: Lifetime::Unlimited };
    let sets = [key(0, b"a"), key(1, b"a"), key(1, b"b"), key(2, b"a")].map(|it| (it, set.clone()));
    let longest = (key(1, &[0; KEY_BYTES_MAX]), Operation::Edit(Edit::Add(1)));
    for (key, operation) in sets.into_iter().chain([longest, (key(2, b"a"), Operation::Delete)]) {
        world.command(3, Command::Key { key, operation, level: Level::default() }).unwrap();
    }
    world.run(ms(100));
    assert_eq!(world.key_counts(3)[..3], [1, 3, 0]);
    assert!(world.change_to(&[1, 2, 3], 3));
    assert!(world.run_until(ms(200_000), |world| world.ring().change.is_none()));
    world.crash(3);
    world.start(3);
    world.run(ms(1000));
    assert_eq!(world.key_counts(3)[..3], [1, 3, 0]);
}

#[test]
fn a_scan_names_a_key_whose_delete_an_owner_lacks() {
    let mut world = World::cluster(1, Config { hints: false, ..Config::default() }, 3, 0);
    world.set(0, "key", "v").unwrap();
    world.run(ms(100));
    world.isolate(&[0]);
    let weak = Level { read: Some(1), write: Some(1), is_sloppy: false };
    world.request(0, "key", Operation::Delete, weak).unwrap();
    world.run(ms(10));
    world.reconnect();
    for expected in [vec![key(0, b"key")], vec![]] {
        let scan = Command::Scan { from: Position::of(b"key"), limit: 9, level: Level::default() };
        let Ok(Reply::Page(page)) = world.command(0, scan) else { panic!("no page") };
        assert_eq!((page.entries, page.doubtful), (vec![], expected));
        world.strict(0, "key", Operation::Delete).unwrap();
        world.run(ms(100));
    }
}

#[test]
fn a_copy_of_a_ring_without_its_last_fields_does_not_hide_them() {
    let mut world = World::cluster(1, Config::default(), 1, 0);
    let whole = Arc::new(world.ring().advanced());
    let mut stripped = Ring::clone(&whole);
    (stripped.databases.0, stripped.ordered_since.0, stripped.linearizable.0) = (None, None, None);
    for ring in [stripped.clone().into(), whole, stripped.into()] {
        world.input(0, Input::Ring(ring));
    }
    assert!(world.store(0).ring().unwrap().has_databases());
}
