//! The cluster recovers without help when the cause of a problem is gone: full limits have capacity
//! again, restored backups meet newer data, and nodes with and without data start together.

use std::collections::BTreeMap;
use std::time::Duration;

use tidings_proto::Config;
use tidings_proto::base::operation::{Kind, Operation};
use tidings_proto::io::{Command, CommandId, Event, MemberChange, Status};
use tidings_proto::limits::Limits;
use tidings_proto::node::EntryView;
use tidings_sim::setup::{joined, settle};
use tidings_sim::{Record, World, WorldConfig};

fn secs(s: u64) -> Duration {
    Duration::from_secs(s)
}

fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

fn unchecked() -> WorldConfig {
    WorldConfig { checks: false, ..WorldConfig::default() }
}

fn write_to(world: &mut World, host: usize, keyspace: &str, value: Option<&str>) {
    let writes = vec![(b"k".to_vec(), value.map(|value| value.as_bytes().to_vec()))];
    world.command(host, Command::Write { keyspace: keyspace.to_owned(), writes });
}

/// Each side of a partition fills its limit on keyspaces with others. Deletes make room for all.
#[test]
fn full_members_become_equal_when_there_is_capacity_again() {
    let limits = Limits { keyspaces: 8, ..Limits::default() };
    for restart in [false, true] {
        let config = Config { limits, durable: restart, ..Config::local() };
        let mut world = joined(1, unchecked(), 4, &config);
        world.split_off([2, 3]);
        for i in 0..8 {
            write_to(&mut world, 0, &format!("a{i}"), Some("v"));
            write_to(&mut world, 3, &format!("b{i}"), Some("v"));
        }
        world.run_for(secs(5));
        world.net.heal();
        world.run_for(secs(60));
        assert_ne!(world.view(0).fingerprints(), world.view(3).fingerprints());
        for i in 0..6 {
            write_to(&mut world, 0, &format!("a{i}"), None);
            write_to(&mut world, 3, &format!("b{i}"), None);
        }
        if restart {
            world.run_for(secs(1));
            world.crash(0);
            world.restart(0);
        }
        let took = settle(&mut world, secs(120));
        println!("equal {took:?} after the deletes, restart {restart}");
        let is_live = |entry: EntryView| entry.value.is_some();
        for (host, name) in (0..4).flat_map(|host| ["a6", "a7", "b6", "b7"].map(|k| (host, k))) {
            let held = world.view(host).entry(name, b"k").is_some_and(is_live);
            assert!(held, "host {host} lacks {name}");
        }
    }
}

fn add(world: &mut World, host: usize, by: i64) {
    let (keyspace, key) = ("kv".to_owned(), b"count".to_vec());
    let (kind, operation) = (Kind::Counter, Operation::Add(by));
    let update = Command::Update { keyspace, key, kind, operation };
    until_accepted(world, |world| world.command(host, update.clone()));
}

/// A node that restarts under a new identity refuses writes for a moment.
fn until_accepted(world: &mut World, mut write: impl FnMut(&mut World) -> CommandId) {
    for _ in 0..1000 {
        let id = write(world);
        world.run_for(ms(20));
        match world.reply_to(id) {
            Some(Ok(_)) => return,
            Some(Err(_)) => {}
            None => panic!("no answer after 20 ms"),
        }
    }
    panic!("no write is accepted");
}

fn write_all(world: &mut World, host: usize, name: &str) {
    for i in 0..20 {
        let key = format!("{name}{i}");
        until_accepted(world, |world| world.set(host, &key, "v"));
    }
}

fn wait_until_ready(world: &mut World, host: usize) {
    let ready = world.run_while(secs(60), ms(50), |world| !world.view(host).synced());
    assert!(ready.is_some(), "{} is not ready", world.name(host));
}

/// What happens to the other member before the old backup of the first one is restored.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Other {
    Crashes,
    Leaves,
    Stays,
}

#[test]
fn a_restored_backup_of_a_lone_node_loses_no_write_and_no_count() {
    let config = Config { durable: true, ..Config::local() };
    for (alone, other) in [
        (true, Other::Crashes),
        (true, Other::Leaves),
        (true, Other::Stays),
        (false, Other::Crashes),
        (false, Other::Leaves),
        (false, Other::Stays),
    ] {
        let case = format!("backup made alone: {alone}, other member: {other:?}");
        let mut world = World::new(1, unchecked());
        let a = world.add_node("a", config.clone());
        wait_until_ready(&mut world, a);
        write_all(&mut world, a, "base");
        add(&mut world, a, 1);
        let backup_of_one = world.disk_mut(a).snapshot();
        let b = world.add_node("b", config.clone());
        world.set_join(b, &[a]);
        world.join(b, &[a]);
        wait_until_ready(&mut world, b);
        world.run_for(secs(2));
        let backup = if alone { backup_of_one } else { world.disk_mut(a).snapshot() };
        write_all(&mut world, a, "old");
        add(&mut world, a, 10);
        add(&mut world, b, 100);
        settle(&mut world, secs(30));
        match other {
            Other::Crashes => world.crash(b),
            Other::Leaves => {
                world.command(b, Command::Leave);
                world.run_for(secs(5));
                world.crash(b);
            }
            Other::Stays => {}
        }
        world.crash(a);
        world.disk_mut(a).roll_back(backup);
        world.restart(a);
        wait_until_ready(&mut world, a);
        write_all(&mut world, a, "new");
        add(&mut world, a, 1000);
        if !world.is_up(b) {
            world.restart(b);
        }
        world.run_for(secs(60));
        for host in [a, b] {
            for key in ["base", "old", "new"] {
                let held =
                    (0..20).filter(|i| world.get(host, format!("{key}{i}")).is_some()).count();
                assert_eq!(held, 20, "{case}: {key} at {}", world.name(host));
            }
            let count = world.entry(host, "count").and_then(|entry| entry.merged?.number());
            assert_eq!(count, Some(1111), "{case}: at {}", world.name(host));
        }
    }
}

/// The node with the data needs a moment longer to start, because it reads its disk.
#[test]
fn nodes_without_data_that_start_with_a_full_one_are_not_ready_before_they_have_its_keys() {
    let mut early = BTreeMap::new();
    for seed in 0..8 {
        let durable = Config { durable: true, ..Config::lan() };
        let mut world = World::new(seed, unchecked());
        let full = world.add_node("full", durable);
        wait_until_ready(&mut world, full);
        for i in 0..200 {
            world.set(full, format!("k{i}"), vec![b'v'; 2000]);
            world.run_for(ms(1));
        }
        world.run_for(secs(2));
        world.crash(full);
        let hosts: Vec<usize> =
            (0..3).map(|i| world.place(&format!("n{i}"), Config::lan())).collect();
        for &host in &hosts {
            let others = hosts.iter().copied().filter(|&other| other != host);
            let seeds: Vec<usize> = [full].into_iter().chain(others).collect();
            world.set_join(host, &seeds);
        }
        world.set_join(full, &hosts);
        hosts.iter().for_each(|&host| world.restart(host));
        world.run_for(ms(110 * seed));
        world.restart(full);
        for _ in 0..300 {
            world.run_for(ms(20));
            for &host in hosts.iter().filter(|&&host| world.view(host).synced()) {
                let keys = (0..200).filter(|i| world.get(host, format!("k{i}")).is_some()).count();
                if keys < 200 {
                    early.entry(seed).or_insert((world.now(), host, keys));
                }
            }
        }
    }
    assert!(early.is_empty(), "{} seeds: {early:?}", early.len());
}

#[test]
fn a_stopped_member_that_is_pruned_causes_no_failure_later() {
    for (n, durable) in (2..6).flat_map(|n| [(n, false), (n, true)]) {
        let recorded = WorldConfig { record: Record::InOrder, ..unchecked() };
        let mut world = joined(1, recorded, n, &Config { durable, ..Config::local() });
        let last = n - 1;
        let name = format!("n{last}");
        world.pause(last);
        world.run_for(secs(10));
        world.take_events();
        world.command(0, Command::ForceLeave { name: name.clone(), prune: true });
        world.run_for(secs(2));
        world.resume(last);
        world.run_for(secs(30));
        let failed = |event: &Event| match event {
            Event::Member { change: MemberChange::Failed, member, .. } => Some(member.name.clone()),
            _ => None,
        };
        let events = world.take_events();
        let failed: Vec<_> = events.iter().filter_map(|event| failed(&event.event)).collect();
        assert!(failed.is_empty(), "{n} members, {durable}: {failed:?}");
        assert_eq!(world.view(0).member(&name).map(|m| m.status), Some(Status::Alive));
    }
}

/// Sequence numbers of refused writes are not used again for acknowledged ones.
#[test]
fn numbers_refused_by_the_disk_do_not_cost_the_identity() {
    let config = Config { durable: true, ..Config::lan() };
    let mut world = joined(6, WorldConfig::default(), 3, &config);
    world.run_for(secs(5));
    let before = world.id(0);
    world.disk_mut(0).failing = true;
    world.set(0, "refused", "x");
    world.run_for(secs(5));
    println!("peer covers {:?}", world.view(1).vector());
    world.crash(0);
    world.disk_mut(0).failing = false;
    world.restart(0);
    world.run_for(secs(10));
    let c = world.set(0, "after", "v");
    world.run_for(secs(10));
    println!("reply {:?} violations {:?}", world.reply_to(c), world.violations());
    println!("at 1: {:?}", world.get(1, "after"));
    assert_eq!(world.id(0), before, "a full disk cost the identity");
    assert_eq!(world.get(1, "after").as_deref(), Some(&b"v"[..]));
}
