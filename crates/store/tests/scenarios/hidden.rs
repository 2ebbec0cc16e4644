//! A write that a restore hides from most owners, and that wrong clocks have stamped far ahead, must
//! not replace one that is acknowledged later.

use tidings_store::io::Trouble;
use tidings_store::{Config, Fault};

use crate::scenario::config;
use crate::text;
use crate::world::{World, ms};

#[test]
fn restored_owners_acknowledge_nothing_that_a_silent_owner_would_replace() {
    let loses = |fault, restored: &[usize]| {
        let mut world = hiding(assuming(fault), restored);
        world.crash(KEEPER);
        world.run(ms(3000));
        let is_acknowledged = world.set(0, "key", "later").is_ok();
        world.start(KEEPER);
        world.run(ms(3000));
        if !is_acknowledged {
            world.set(0, "key", "later").unwrap();
        }
        world.get(KEEPER, "key") != Ok(text("later"))
    };
    for restored in [&[0][..], &[0, 1]] {
        assert!(!loses(None, restored));
        assert!(loses(Some(Fault::TrustsRestored), restored));
    }
}

#[test]
fn the_wait_outlasts_a_plain_restart_and_raises_an_alarm_and_force_ends_it() {
    let mut world = hiding(assuming(None), &[0, 1]);
    world.crash(KEEPER);
    world.run(ms(1000));
    world.config.assumes_restore = false;
    for node in [0, 1] {
        world.crash(node);
        world.start(node);
    }
    world.run(ms(15_000));
    assert!(world.get(0, "key").is_err());
    let owners = vec!["n2".to_owned()];
    assert!(world.troubles.contains(&Trouble::Waiting { partitions: 1024, owners }));
    assert!(world.force());
    world.run(ms(5000));
    assert_eq!(world.get(0, "key"), Ok(text("first")));
}

#[test]
fn owners_that_do_not_know_of_their_restore_do_not_outvote_a_slower_one() {
    let mut world = hiding(config(None), &[0, 1]);
    world.network.detours.extend([0, 1].map(|node| ((KEEPER, node), ms(50))));
    world.set(0, "key", "later").unwrap();
    world.run(ms(3000));
    assert_eq!(world.get(KEEPER, "key"), Ok(text("later")));
}

fn assuming(fault: Option<Fault>) -> Config {
    Config { assumes_restore: true, ..config(fault) }
}

/// Only [`KEEPER`] has the last write. The other owners have missed it, or have just been restored.
fn hiding(config: Config, restored: &[usize]) -> World {
    let mut world = World::cluster(1, config, 3, 0);
    world.set(0, "key", "first").unwrap();
    world.run(ms(100));
    let snapshots = Vec::from_iter(restored.iter().map(|&node| (node, world.snapshot(node))));
    set_all_clocks(&mut world, 86_400_000);
    world.run(ms(5000));
    world.crash(1);
    world.set(KEEPER, "key", "hidden").unwrap();
    set_all_clocks(&mut world, 0);
    snapshots.into_iter().for_each(|(node, it)| world.roll_back(node, it));
    world.start(1);
    world
}

fn set_all_clocks(world: &mut World, error_ms: i64) {
    world.machines.iter_mut().for_each(|it| it.clock_error_ms = error_ms);
}

const KEEPER: usize = 2;
