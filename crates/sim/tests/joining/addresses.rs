//! Addresses that are reused or never answer, and seeds that cannot reach each other.

use tidings_proto::Config;
use tidings_proto::io::{Command, Event};
use tidings_sim::setup::joined;
use tidings_sim::{Record, World, WorldConfig};

use super::{lan_durable, ms, secs};

fn recording() -> WorldConfig {
    WorldConfig { record: Record::Events, ..WorldConfig::default() }
}

fn raised(world: &World, host: usize, name: &str) -> bool {
    let is_it = |event: &Event| matches!(event, Event::Alarm(alarm) if alarm.name() == name);
    world.seen().events(host).iter().any(|(_, event)| is_it(event))
}

/// The hosts 0 to 2 are one cluster, and host 3 is another with the same name.
fn two_clusters(seed: u64) -> World {
    let mut world = joined(seed, recording(), 3, &lan_durable());
    world.add_node("other", lan_durable());
    world.run_for(secs(2));
    world.set(0, "ours", "v");
    world.set(3, "theirs", "v");
    world.run_for(secs(2));
    world
}

/// Host 4 takes the address of host 2, and joins the other cluster.
fn reuse_address(world: &mut World, name: &str) {
    let stranger = world.place(name, lan_durable());
    world.swap_addresses(2, stranger);
    world.set_join(stranger, &[3]);
    world.start(stranger);
}

fn assert_apart(world: &World) {
    for (host, foreign) in [(0, "theirs"), (1, "theirs"), (3, "ours"), (4, "ours")] {
        assert!(world.view(host).synced(), "{host}");
        assert_eq!((world.view(host).alive(), world.get(host, foreign)), (2, None), "{host}");
    }
}

#[test]
fn a_stranger_at_the_address_of_a_member_merges_no_clusters() {
    for (seed, name) in (0..10).flat_map(|seed| [(seed, "stranger"), (seed, "n2")]) {
        let mut world = two_clusters(seed);
        world.crash(2);
        world.run_for(secs(seed % 2 * 20)); // before and after the verdict
        reuse_address(&mut world, name);
        for step in 0..50 {
            let set = vec![("step".to_owned(), step.to_string())];
            world.command(1, Command::SetTags { set, unset: Vec::new() });
            world.set(0, "ours", step.to_string());
            world.run_for(ms(200));
        }
        world.run_for(secs(100));
        assert_apart(&world);
        assert!(raised(&world, 0, "stranger"), "seed {seed}");
    }
}

#[test]
fn a_restarted_node_does_not_join_a_stranger_at_a_remembered_address() {
    for name in ["stranger", "n2"] {
        let mut world = two_clusters(1);
        (0..3).for_each(|host| world.crash(host));
        reuse_address(&mut world, name);
        for host in 0..2 {
            world.run_for(secs(10));
            world.set_join(host, &[]);
            world.restart(host);
        }
        world.run_for(secs(60));
        assert_apart(&world);
    }
}

#[test]
fn a_former_seed_leads_to_whichever_cluster_runs_at_its_address() {
    let mut world = two_clusters(2);
    world.command(0, Command::SetSeeds { addrs: vec![world.addr(2)] });
    world.crash(2);
    reuse_address(&mut world, "stranger");
    world.run_for(secs(60));
    assert!(world.all_see_alive(4) && world.get(3, "ours").is_some());
}

#[test]
fn a_directory_without_a_history_adopts_its_seeds_only_if_it_remembers_a_member() {
    for remembers in [true, false] {
        let mut world = World::converged(1, recording(), 2, &lan_durable());
        let other = world.add_node("other", lan_durable());
        world.run_for(secs(2));
        world.set(0, "ours", "v");
        world.set(other, "theirs", "v");
        world.run_for(secs(2));
        if remembers {
            world.store_members();
        }

        (0..2).for_each(|host| world.crash(host));
        world.set_join(0, &[other]);
        world.restart(0);
        world.run_for(secs(20));
        assert_eq!(world.get(other, "ours").is_some(), remembers);
        assert_eq!(world.view(0).synced(), remembers);
    }
}

#[test]
fn a_namesake_of_a_lost_member_is_a_stranger_if_it_has_stored_keys() {
    let mut world = joined(4, recording(), 3, &lan_durable());
    world.destroy(2);
    world.split_off([2]);
    world.set_join(2, &[]);
    world.restart(2);
    world.run_for(secs(20));
    world.set(2, "trial", "v");
    world.run_for(secs(2));

    world.net.heal();
    world.run_for(secs(60));
    assert!(world.get(0, "trial").is_none() && raised(&world, 0, "stranger"));
}

#[test]
fn certificates_of_one_authority_let_stored_data_into_a_cluster_at_new_seeds() {
    let mut world = World::new(1, recording());
    for name in ["survivor", "restored"] {
        let host = world.place(name, lan_durable());
        world.certify(host, &[]);
        world.start(host);
        world.run_for(secs(2));
        world.set(host, name, "v");
        world.run_for(secs(2));
    }

    world.crash(0);
    world.set_join(0, &[1]);
    world.restart(0);
    world.run_for(secs(20));
    assert!(world.get(0, "restored").is_some() && world.get(1, "survivor").is_some());
}

#[test]
fn an_address_that_is_no_longer_a_seed_is_not_joined() {
    let mut world = World::new(3, recording());
    let seeds = [world.add_node("alone", Config::lan()), world.place("stranger", Config::lan())];
    world.join(0, &seeds);
    world.run_for(secs(40));
    world.command(0, Command::SetSeeds { addrs: Vec::new() });
    world.run_for(secs(5));
    world.start(1);
    world.run_for(secs(60));
    assert!(world.all_see_alive(1));
}

#[test]
fn a_member_that_returns_without_disk_and_seeds_is_found() {
    for (away, others_restart) in [(0, false), (30, false), (0, true)] {
        let mut world = joined(4, recording(), 3, &lan_durable());
        world.set(0, "k", "v");
        world.run_for(secs(2));
        world.destroy(2);
        world.run_for(secs(away));
        (0..3).for_each(|host| world.set_join(host, &[]));
        world.restart(2);
        if others_restart {
            (0..2).for_each(|host| world.crash(host));
            (0..2).for_each(|host| world.restart(host));
        }
        world.run_for(secs(15));
        assert!(world.all_see_alive(3) && world.get(2, "k").is_some(), "{away} {others_restart}");
    }
}

#[test]
fn an_empty_seed_that_is_cut_off_waits_or_raises_an_alarm() {
    for seed_majority in [true, false] {
        let mut world = joined(5, recording(), 3, &Config { seed_majority, ..lan_durable() });
        world.set(0, "k", "v");
        world.run_for(secs(2));
        world.destroy(2);
        world.split_off([2]);
        world.set_join(2, &[0, 1, 2]);
        world.restart(2);
        world.run_for(secs(60));
        world.crash(2); // a restart does not count as data
        world.restart(2);
        world.run_for(secs(60));
        assert_eq!(world.view(2).synced(), !seed_majority);
        assert_eq!(raised(&world, 2, "too_few_seeds"), seed_majority);
        assert_eq!(raised(&world, 2, "started_alone"), !seed_majority);
        world.net.heal();
        world.run_for(secs(20));
        assert!(world.view(2).synced() && world.get(2, "k").is_some());
    }
}

#[test]
fn most_seeds_start_a_cluster_and_a_node_with_data_needs_none() {
    for seed in 0..10 {
        let mut world = World::new(seed, recording());
        let config = lan_durable();
        let seeds = [0, 1, 2, 3].map(|n| world.place(&format!("n{n}"), config.clone()));
        for host in 0..3 {
            world.set_join(host, &seeds);
            world.start(host);
            world.run_for(secs(40));
            assert!(world.up().all(|up| world.view(up).synced() == (host == 2)), "{seed} {host}");
        }
        world.set(0, "k", "v");
        world.run_for(secs(2));
        (0..3).for_each(|host| world.crash(host));
        world.restart(0);
        world.run_for(secs(10));
        assert!(world.view(0).synced());
        assert!((0..3).all(|host| !raised(&world, host, "started_alone")));
    }
}

#[test]
fn only_a_member_that_is_heard_is_reported_as_unreachable() {
    for heard in [true, false] {
        let mut world = joined(6, recording(), 3, &Config::lan());
        world.run_for(secs(5));
        match heard {
            true => (0..2).for_each(|host| world.net.cut_one_way(host, 2)),
            false => world.split_off([2]),
        }
        world.run_for(secs(60));
        world.net.heal();
        world.run_for(secs(30));
        assert_eq!(raised(&world, 0, "unreachable_address"), heard);
    }
}

/// The request has a further frame then, which must not hide from the node that it is its own.
#[test]
fn a_node_with_a_unique_data_directory_recognises_itself_as_its_seed() {
    let mut world = World::new(1, WorldConfig::default());
    let host =
        world.add_node("n0", Config { durable: true, unique_data_dir: true, ..Config::lan() });
    world.command(host, Command::Join { addrs: vec![world.second_addr(host)], retry: true });

    world.run_for(secs(2));
    assert!(world.view(host).synced());
}
