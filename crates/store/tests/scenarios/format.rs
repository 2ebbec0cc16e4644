//! A disk that a release has written opens, and one of an unknown format is refused.
//!
//! `format-1.txt` has a key and its value on each line, in hexadecimal. It never changes.

use tidings_store::io::{Input, Lifetime, Operation};
use tidings_store::record::{Edit, Value};
use tidings_store::{Bytes, Config, Store};

use crate::world::{Content, MemoryDisk, World, ms};
use crate::{bytes, text};

const DEADLINE_MS: u64 = 4_000_000_000_000;

fn pinned() -> Content {
    let unhex = |text: &str| -> Bytes {
        (0..text.len())
            .step_by(2)
            .map(|at| u8::from_str_radix(&text[at..at + 2], 16).unwrap())
            .collect()
    };
    let lines = include_str!("format-1.txt").lines().map(|line| line.split_once(' ').unwrap());
    lines.map(|(key, value)| (unhex(key), unhex(value))).collect()
}

#[test]
fn a_disk_of_format_1_opens() {
    let mut world = World::new(2, Config::default(), 1);
    world.crash(0);
    *world.machines[0].disk.as_ref().unwrap().content() = pinned();
    world.start(0);
    world.run(ms(100));
    let ring = world.store(0).ring().unwrap();
    assert_eq!((ring.epoch, ring.layout.members()[0].id), (2, world.store(0).id()));
    assert!(ring.change.is_some());
    let report = world.store(0).report();
    assert_eq!((report.keys, report.tombstones), (5, 1));
    world.input(0, Input::Ring(ring.advanced().into()));
    assert_eq!(world.get(0, "plain"), Ok(text("value")));
    assert_eq!(world.get(0, "count"), Ok(text("-2")));
    assert_eq!(world.get(0, "set"), Ok(Some(Value::Set(vec![bytes("b")]))));
    assert_eq!(world.get(0, "hash"), Ok(Some(Value::Hash(vec![(bytes("f"), bytes("v"))]))));
    assert_eq!(world.get(0, "deleted"), Ok(None));
    for key in ["set", "session"] {
        let entry = world.strict(0, key, Operation::Get).unwrap().entry.unwrap();
        assert_eq!(entry.deadline_ms, Some(DEADLINE_MS));
    }
}

#[test]
fn a_disk_of_another_format_is_refused() {
    let (disk, now) = (MemoryDisk::default(), World::new(1, Config::default(), 0).clocks(0));
    *disk.content() = pinned();
    assert_eq!(disk.content().insert((*b"\xFFf\0\0").into(), [2].into()), Some([1].into()));
    let opened = Store::open(Config::default(), "n0", [0; 32], Some(Box::new(disk)), now);
    let message = opened.err().unwrap().to_string();
    assert_eq!(message, "the store has format 2: expected 1, or a later release");
}

#[test]
#[ignore = "prints a disk, to pin a new format"]
fn print_a_disk() {
    let mut world = World::cluster(1, Config::default(), 1, 0);
    world.set(0, "collected", "value").unwrap();
    world.strict(0, "collected", Operation::Delete).unwrap();
    world.run(ms(60_000));
    for (key, value) in [("plain", "value"), ("count", "5"), ("deleted", "value")] {
        world.set(0, key, value).unwrap();
    }
    let lifetime = Lifetime::Until { wall_ms: DEADLINE_MS };
    for (key, operation) in [
        ("session", Operation::Set { value: Value::Bytes(bytes("value")), lifetime }),
        ("count", Operation::Edit(Edit::Add(-7))),
        ("set", Operation::Edit(Edit::Insert(vec![bytes("a"), bytes("b")]))),
        ("set", Operation::Edit(Edit::Remove(vec![bytes("a")]))),
        ("set", Operation::Expire(lifetime)),
        ("hash", Operation::Edit(Edit::SetFields(vec![(bytes("f"), bytes("v"))]))),
        ("deleted", Operation::Delete),
    ] {
        world.strict(0, key, operation).unwrap();
    }
    world.change_to(&[0], 2);
    world.run(ms(20));
    let hex = |bytes: &[u8]| bytes.iter().map(|byte| format!("{byte:02x}")).collect::<String>();
    for (key, value) in world.machines[0].disk.as_ref().unwrap().content().iter() {
        println!("{} {}", hex(key), hex(value));
    }
}
