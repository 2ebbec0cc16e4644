//! A majority of the owners frees the space of expired values.

use tidings_store::io::{Lifetime, Operation};
use tidings_store::record::{Edit, Value};
use tidings_store::{Config, Fault};

use crate::bytes;
use crate::world::{World, ms};

const VICTIM: usize = 0;
const HEALTHY: [usize; 3] = [1, 2, 3];
const VALUE_BYTES: usize = 10_000;
const LIFETIME: Lifetime = Lifetime::For { ms: 2000 };

#[test]
fn expired_values_go_while_a_member_is_dead() {
    assert_frees_space(|world| world.crash(VICTIM));
}

#[test]
fn expired_values_go_while_a_member_is_full() {
    assert_frees_space(|world| world.set_low(VICTIM, true));
}

#[test]
fn expired_values_go_during_a_change_that_cannot_end() {
    assert_frees_space(|world| {
        world.change_to(&[0, 1, 2, 3, 4], 3);
        world.crash(4);
    });
}

#[test]
fn the_shadows_of_expired_values_go_too() {
    assert_frees_space(|world| {
        world.crash(VICTIM);
        world.crash(1);
        world.start(1);
    });
}

#[test]
fn no_old_value_returns_with_a_member_that_has_missed_the_burial() {
    let mut world = cluster(None);
    for key in keys() {
        world.set(1, &key, "old").unwrap();
    }
    world.finish_commits();
    world.crash(VICTIM);
    write_strings(&mut world);
    world.run(ms(100_000));

    world.start(VICTIM);
    world.run(ms(200_000));
    for key in keys() {
        assert_eq!(world.get(VICTIM, &key), Ok(None));
        assert!(world.store(VICTIM).record(key.as_bytes()).unwrap().is_none());
    }
}

fn assert_frees_space(trouble: fn(&mut World)) {
    let values_left = |fault| {
        let mut world = cluster(fault);
        write_split_hashes(&mut world);
        trouble(&mut world);
        world.run(ms(1000));
        write_strings(&mut world);
        world.run(ms(150_000));

        let disks = HEALTHY.map(|node| world.snapshot(node));
        disks.iter().flatten().filter(|(_, value)| value.len() >= VALUE_BYTES).count()
    };

    assert_eq!(values_left(None), 0);
    assert!(values_left(Some(Fault::NeverBuries)) > 0);
}

/// Four members, and one spare.
fn cluster(fault: Option<Fault>) -> World {
    World::cluster(1, Config { fault, split_above: 2, ..Config::default() }, 4, 1)
}

fn keys() -> impl Iterator<Item = String> {
    (0..20).map(|number| format!("key{number}"))
}

fn write_strings(world: &mut World) {
    for key in keys() {
        let value = Value::Bytes(vec![0; VALUE_BYTES].into());
        world.strict(world.guest(), &key, Operation::Set { value, lifetime: LIFETIME }).unwrap();
    }
}

fn write_split_hashes(world: &mut World) {
    for key in ["hash0", "hash1", "hash2"] {
        let fields = keys().map(|name| (bytes(&name), vec![0; VALUE_BYTES].into()));
        world.strict(1, key, Operation::Edit(Edit::SetFields(fields.collect()))).unwrap();
        world.strict(1, key, Operation::Expire(LIFETIME)).unwrap();
    }
    assert_eq!(world.count(|stats| stats.splits), 3);
}
