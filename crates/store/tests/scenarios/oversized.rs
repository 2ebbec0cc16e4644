//! A set that members have added to while they were apart, until its copies are too large to merge.

use std::collections::BTreeSet;

use tidings_store::Config;
use tidings_store::io::{Level, Lifetime, Operation};
use tidings_store::record::{Edit, Value};

use crate::clients::SLOPPY;
use crate::world::{World, ms};
use crate::{bytes, text};

const KEY: &str = "{slot}set";
/// Each owner gets the additions of six members, which is 3 MB.
const MEMBERS: usize = 18;

#[test]
fn the_other_keys_of_its_slot_are_repaired_and_delivered() {
    let (mut world, sides) = diverged();
    let owners = world.owners(KEY.as_bytes());
    let stranger = sides[0][1];
    world.isolate(&[stranger]);

    let keys = Vec::from_iter((0..40).map(|number| format!("{{slot}}{number}")));
    world.isolate(&owners[..1]);
    for (key, writer) in keys.iter().zip([owners[0], stranger].into_iter().cycle()) {
        let set = Operation::Set { value: text("v").unwrap(), lifetime: Lifetime::Unlimited };
        world.request(writer, key, set, SLOPPY).unwrap();
    }

    world.reconnect();
    let has_all = |world: &World, owner: usize| {
        keys.iter().all(|key| world.store(owner).record(&bytes(key)).unwrap().is_some())
    };
    let is_repaired = |world: &World| {
        owners.iter().all(|&owner| has_all(world, owner))
            && world.store(stranger).report().strays <= 1
    };
    assert!(world.run_until(ms(90_000), is_repaired));
}

#[test]
fn it_loses_nothing_breaks_no_packet_and_is_reported_until_it_is_deleted() {
    let (mut world, _) = diverged();
    world.reconnect();
    world.run(ms(45_000));
    for read in [2, 3] {
        let level = Level { read: Some(read), ..Level::default() };
        assert!(world.request(0, KEY, Operation::Get, level).unwrap().entry.is_some());
    }
    assert_eq!(world.count(|stats| stats.malformed_packets), 0);
    assert_eq!(elements_on_disks(&world).len(), MEMBERS);
    assert!(is_reported(&world));

    world.strict(0, KEY, Operation::Delete).unwrap();
    let is_over = |world: &World| !is_reported(world) && elements_on_disks(world).is_empty();
    assert!(world.run_until(ms(180_000), is_over));
}

/// Also returns the three sides of the cut, each with its owner first.
fn diverged() -> (World, Vec<Vec<usize>>) {
    let config = Config { hints: false, ..Config::default() };
    let mut world = World::cluster(1, config, MEMBERS, 0);
    (0..MEMBERS).for_each(|member| world.isolate(&[member]));
    (0..MEMBERS).for_each(|member| add(&mut world, member, member as u8));

    let owners = world.owners(KEY.as_bytes());
    let others = Vec::from_iter((0..MEMBERS).filter(|member| !owners.contains(member)));
    let sides = owners.chunks(1).zip(others.chunks(others.len() / owners.len()));
    let sides = Vec::from_iter(sides.map(|(owner, others)| [owner, others].concat()));
    world.reconnect();
    sides.iter().for_each(|side| world.isolate(side));
    world.run(ms(20_000));
    (world, sides)
}

fn add(world: &mut World, member: usize, byte: u8) {
    let insert = Edit::Insert(vec![vec![byte; 500_000].into()]);
    world.request(member, KEY, Operation::Edit(insert), SLOPPY).unwrap();
}

/// The first byte of each.
fn elements_on_disks(world: &World) -> BTreeSet<u8> {
    let copy = |member| world.store(member).record(&bytes(KEY)).unwrap()?.value();
    let elements = (0..MEMBERS).filter_map(copy).flat_map(|value| match value {
        Value::Set(elements) => elements,
        _ => panic!("nobody has written another kind"),
    });
    elements.map(|element| element[0]).collect()
}

fn is_reported(world: &World) -> bool {
    let mut conditions = (0..MEMBERS).map(|member| world.store(member).report().condition);
    conditions.any(|condition| condition.has_oversized)
}
