//! With the default settings, a seed that has lost its disk does not pass for an empty cluster.

use tidings_proto::Config;
use tidings_proto::io::Command;
use tidings_sim::setup::{joined, noise};
use tidings_sim::{World, WorldConfig};
use tidings_sweep::{seeds, sized};

use super::{BOTH, Signatures, cluster, is_ready, ms};

fn stays_unready(world: &mut World, hosts: &[usize]) -> bool {
    let all_wait = |world: &World| hosts.iter().all(|&host| !is_ready(world, host));
    world.run_while(ms(70_000), ms(50), all_wait).is_none()
}

#[test]
fn a_wiped_seed_that_boots_first_after_a_power_cut_waits_and_names_the_others() {
    for signatures in BOTH {
        let mut world = cluster(1, 5, signatures);
        (0..5).for_each(|host| world.crash(host));
        world.lose_disk(0);
        world.restart(0);
        assert!(stays_unready(&mut world, &[0]));

        let awaited = world.view(0).awaited_seeds().expect("it waits for its seeds");
        assert!(awaited.contains("1 of 3 seeds") && awaited.contains("more than half"));
        assert!([1, 2].iter().all(|&seed| awaited.contains(&world.addr(seed).to_string())));

        world.restart(1);
        world.run_for(ms(3000));
        assert!(is_ready(&world, 0) && world.get(0, "key").is_some());
        assert_eq!(world.view(0).awaited_seeds(), None);
    }
}

/// A member on the disk counts as state, so they must not store each other.
#[test]
fn wiped_seeds_that_have_met_only_each_other_still_wait_after_a_restart() {
    let mut world = cluster(2, 5, Signatures::Off);
    world.split_off([0, 1]);
    for host in [0, 1] {
        world.destroy(host);
        world.set_join(host, &[0, 1, 2, 3, 4]);
    }

    for _ in 0..2 {
        (0..2).for_each(|host| world.restart(host));
        assert!(stays_unready(&mut world, &[0, 1]));
        assert!((0..2).all(|host| world.view(host).awaited_seeds().is_some()));
        (0..2).for_each(|host| world.crash(host));
    }
}

#[test]
fn a_wiped_seed_that_is_cut_off_with_a_part_of_the_keys_waits() {
    let mut world = cluster(3, 3, Signatures::Off);
    for key in 0..300 {
        world.set(1, format!("k{key}"), noise(key, 20_000));
        world.run_for(ms(20));
    }
    world.run_for(ms(5000));
    world.destroy(0);
    world.restart(0);

    let held =
        |world: &World| (0..300).filter(|key| world.get(0, format!("k{key}")).is_some()).count();
    world.run_while(ms(5000), ms(1) / 10, |world| held(world) == 0);
    world.split_off([0]);
    assert!(stays_unready(&mut world, &[0]));
    assert!((1..300).contains(&held(&world)));
}

#[test]
fn new_seeds_that_a_running_member_joins_learn_of_its_failed_members() {
    for seed in seeds(sized(12, 40, 400)) {
        let mut world = cluster(seed, 4, BOTH[seed as usize % 2]);
        (0..3).for_each(|host| world.crash(host));
        world.run_for(ms(10_000));

        let config = Config { durable: true, ..Config::lan() };
        let new = ["d", "e", "f"].map(|name| world.place(name, config.clone()));
        for host in new {
            if seed % 2 == 1 {
                world.certify(host, &[]);
            }
            world.set_join(host, &[&[0, 1, 2], &new[..]].concat());
            world.start(host);
        }
        world.run_for(ms(5000 + 37 * seed));

        let addrs = Vec::from_iter(new.map(|host| world.addr(host)));
        world.command(3, Command::Join { addrs, retry: false });
        world.run_for(ms(5000));
        for host in new {
            assert!(is_ready(&world, host), "seed {seed}");
            assert_eq!(world.view(host).counts(), (4, 3, 0), "seed {seed}");
        }
    }
}

#[test]
fn a_member_of_a_cluster_without_keys_starts_without_its_seeds() {
    let config = Config { durable: true, ..Config::lan() };
    let mut world = joined(4, WorldConfig::default(), 4, &config);
    world.run_for(ms(40_000));
    (0..4).for_each(|host| world.crash(host));

    world.split_off([3]);
    world.set_join(3, &[0, 1, 2]);
    world.restart(3);
    world.run_for(ms(5000));
    assert!(is_ready(&world, 3));
}

#[test]
fn about_three_members_look_for_a_sole_seed_in_each_period_of_the_minute_after_its_loss() {
    for (seed, members) in seeds(sized(3, 15, 90)).zip([2, 7, 40].into_iter().cycle()) {
        let mut world = joined(seed, WorldConfig::default(), members, &Config::lan());
        world.set(0, "key", "value");
        world.run_for(ms(13_300));
        let contacts = |world: &World| -> u64 {
            (1..members).map(|host| world.node(host).stats().seed_contacts).sum()
        };
        let count_for = |world: &mut World, periods: u64| {
            let before = contacts(world);
            world.run_for(ms(1000 * periods));
            (contacts(world) - before) as f64 / periods as f64
        };

        // Each member also tries a missing seed in every tenth period.
        let usual = (members - 1) as f64 / 10.0;
        world.command(0, Command::Leave);
        world.run_for(ms(5000));
        world.destroy(0);
        let soon = count_for(&mut world, 50);
        assert!((0.65..1.35).contains(&((soon - usual) / 3f64.min(9.0 * usual))), "{soon}");

        world.run_for(ms(10_000));
        assert!(count_for(&mut world, 50) <= usual + 0.01, "seed {seed}");
    }
}

#[test]
fn a_sole_seed_that_returns_empty_has_the_keys_within_two_periods() {
    for seed in seeds(sized(10, 30, 300)) {
        let mut world = joined(seed, WorldConfig::default(), 2, &Config::lan());
        world.set(0, "key", "value");
        world.run_for(ms(3000));
        world.command(0, Command::Leave);
        world.run_for(ms(5000 + 1370 * (seed % 30)));
        world.destroy(0);
        world.set_join(0, &[]);
        world.restart(0);

        let took = world.run_while(ms(2000), ms(10), |world| world.get(0, "key").is_none());
        assert!(took.is_some(), "seed {seed}");
    }
}
