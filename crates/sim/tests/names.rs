//! Two processes with the same name or identity: which one keeps it, and that no write is lost.

use std::time::Duration;

use tidings_proto::Config;
use tidings_proto::base::operation::{Kind, Operation};
use tidings_proto::io::{Alarm, Command, CommandId, Event, Status};
use tidings_sim::setup::{counts, joined, settle};
use tidings_sim::{Record, World, WorldConfig};

fn secs(s: u64) -> Duration {
    Duration::from_secs(s)
}

fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

fn recorded() -> WorldConfig {
    WorldConfig { record: Record::Events, ..WorldConfig::default() }
}

fn durable() -> Config {
    Config { durable: true, ..Config::lan() }
}

fn accepted(world: &World, command: CommandId) -> bool {
    world.reply_to(command).is_some_and(Result::is_ok)
}

/// Whether this node has ended because another one has its name.
fn gave_up_its_name(world: &World, host: usize) -> bool {
    let mine = world.id(host);
    let said = |event: &Event| matches!(event, Event::Alarm(Alarm::NameConflict { loser, .. }) if *loser == mine);
    world.view(host).left() && world.seen().events(host).iter().any(|(_, event)| said(event))
}

/// The copy is made of a stopped agent, and of a running one like in a snapshot of a virtual
/// machine. Then it starts with the higher incarnation.
#[test]
fn a_copy_with_the_same_name_does_not_displace_the_original() {
    for (seed, running) in [(1, false), (2, true)] {
        let mut world = joined(seed, recorded(), 4, &durable());
        world.set(3, "before", "v");
        world.run_for(secs(2));
        if !running {
            world.crash(3);
        }
        let copy = world.clone_host(3);
        if !running {
            world.restart(3);
        }
        world.run_for(secs(5));
        assert!(world.all_see_alive(4), "{:?}", counts(&world));
        world.set_join(copy, &[0]);
        world.restart(copy);
        for i in 0..80 {
            for host in [3, copy] {
                if !world.view(host).left() {
                    world.set(host, format!("{host} {i}"), "v");
                }
            }
            world.run_for(secs(1));
            let there = world.view(0).member("n3").map(|m| (m.addr, m.status));
            assert_eq!(there, Some((world.addr(3), Status::Alive)), "{i} s after the copy started");
            assert!(!world.view(3).left(), "{i} s after the copy started");
        }
        assert!(gave_up_its_name(&world, copy), "the copy goes on without a name");
        world.crash(copy);
        assert!(world.all_see_alive(4), "{:?}", counts(&world));
        settle(&mut world, secs(10));
        assert_eq!(world.get(0, "3 79").as_deref(), Some(&b"v"[..]));
    }
}

/// The copy becomes another member with its own identity. If both wrote under one identity, writes
/// would be lost.
#[test]
fn a_copy_under_another_name_gets_its_own_identity() {
    for seed in 0..5 {
        let mut world = joined(seed, recorded(), 4, &durable());
        world.set(3, "before", "v");
        world.run_for(secs(2));
        let copy = world.clone_host(3);
        world.rename(copy, "twin");
        world.set_join(copy, &[0]);
        world.restart(copy);
        for i in 0..40 {
            for host in [3, copy] {
                world.set(host, format!("{host} {i}"), "v");
            }
            world.run_for(ms(50));
            let there = world.view(0).member("n3").map(|m| (m.addr, m.status));
            assert_eq!(there, Some((world.addr(3), Status::Alive)), "seed {seed}, write {i}");
        }
        assert!(world.all_see_alive(5), "{:?}", counts(&world));
        settle(&mut world, secs(10));
        for i in 0..40 {
            assert_eq!(world.get(0, format!("3 {i}")).as_deref(), Some(&b"v"[..]), "seed {seed}");
        }
    }
}

/// Members cannot tell a copy from an original that has moved. So a process at another address gets
/// a new identity, whether the original was cut off before or only since.
#[test]
fn a_copy_never_writes_under_the_identity_of_an_original_that_is_cut_off() {
    for (seed, cut_off_first) in [(1, true), (2, false)] {
        let mut world = joined(seed, WorldConfig::default(), 4, &durable());
        world.run_for(secs(2));
        let copy = world.clone_host(3);
        world.set_join(copy, &[0]);
        if cut_off_first {
            world.split_off([3]);
            world.run_for(secs(20));
        }
        world.restart(copy);
        world.run_for(secs(5));
        world.split_off([3]);
        world.run_for(secs(20));
        assert_ne!(world.id(copy), world.id(3), "cut off first: {cut_off_first}");
        for i in 0..20 {
            for host in [3, copy] {
                let written = world.set(host, format!("{host} {i}"), "v");
                world.run_for(ms(50));
                assert!(accepted(&world, written), "{:?}", world.reply_to(written));
            }
        }
        world.net.heal();
        world.run_for(secs(30));
        for (host, i) in [3, copy].into_iter().flat_map(|host| (0..20).map(move |i| (host, i))) {
            let held = world.get(0, format!("{host} {i}"));
            assert_eq!(held.as_deref(), Some(&b"v"[..]), "write {i} of {host}");
        }
        assert_eq!(world.violations(), [""; 0]);
    }
}

/// No member can tell a lone node that its directory is a copy, so it starts under a new identity.
/// Otherwise the writes of both would have the same numbers, and one of each pair would be lost.
#[test]
fn the_copy_of_a_lone_node_shares_no_numbers_with_it() {
    let mut world = World::new(1, WorldConfig::default());
    let original = world.add_node("a", durable());
    world.set(original, "before", "v");
    world.run_for(secs(2));
    let copy = world.clone_host(original);
    world.rename(copy, "b");
    world.restart(copy);
    world.run_for(secs(5));
    for i in 0..20 {
        for host in [original, copy] {
            world.set(host, format!("{host} {i}"), "v");
        }
        world.run_for(ms(50));
    }
    assert_ne!(world.view(copy).writer(), world.view(original).writer());
    world.crash(copy);
    world.set_join(copy, &[original]);
    world.restart(copy);
    world.run_for(secs(30));
    for (host, i) in [original, copy].into_iter().flat_map(|host| (0..20).map(move |i| (host, i))) {
        for at in [original, copy] {
            let held = world.get(at, format!("{host} {i}"));
            assert_eq!(held.as_deref(), Some(&b"v"[..]), "write {i} of {host} at {at}");
        }
    }
}

/// A member that has just started knows no others and admits the copy. The original notices it and
/// stays.
#[test]
fn a_copy_admitted_by_a_new_member_does_not_displace_the_original() {
    for seed in 0..10 {
        let mut world = joined(seed, recorded(), 4, &durable());
        world.run_for(secs(2));
        let copy = world.clone_host(3);
        let newcomer = world.place("new", Config::lan());
        world.set_join(newcomer, &[0]);
        world.set_join(copy, &[newcomer]);
        world.restart(newcomer);
        world.restart(copy);
        for i in 0..80 {
            world.run_for(secs(1));
            assert!(!world.view(3).left(), "seed {seed}: {i} s after the copy started");
        }
        let there = world.view(0).member("n3").map(|m| (m.addr, m.status));
        assert_eq!(there, Some((world.addr(3), Status::Alive)), "seed {seed}");
    }
}

/// Members contact their seeds regularly. A node that was refused its name must not become a member
/// that way.
#[test]
fn a_node_refused_its_name_does_not_join_as_a_seed() {
    for seed in 0..5 {
        let mut world = joined(seed, recorded(), 4, &durable());
        world.run_for(secs(2));
        let copy = world.clone_host(3);
        let seeds = vec![world.addr(copy)];
        for host in 0..3 {
            world.command(host, Command::SetSeeds { addrs: seeds.clone() });
        }
        world.set_join(copy, &[0]);
        world.restart(copy);
        for i in 0..50 {
            world.run_for(secs(1));
            assert!(!world.view(3).left(), "seed {seed}: {i} s after the copy started");
        }
        let there = world.view(0).member("n3").map(|m| (m.addr, m.status));
        assert_eq!(there, Some((world.addr(3), Status::Alive)), "seed {seed}");
    }
}

/// The second of two nodes gets the name as soon as the first one has died.
#[test]
fn a_node_gets_the_name_when_its_holder_dies() {
    let mut world = joined(3, recorded(), 4, &Config::lan());
    let next = world.add_node("n3", Config::lan());
    world.join(next, &[0]);
    world.run_for(secs(30));
    assert!(!world.view(next).synced() && !world.view(next).left());
    world.crash(3);
    let took = world.run_while(secs(20), ms(100), |w| !w.all_see_alive(4));
    println!("in after {took:?}");
    assert!(took.is_some(), "{:?}", counts(&world));
    world.run_for(secs(90));
    assert!(world.all_see_alive(4), "{:?}", counts(&world));
}

/// It is no member, so nobody becomes a member through it, and nothing ends its wait early.
#[test]
fn a_node_that_is_refused_its_name_admits_nobody() {
    for seed in 0..5 {
        let mut world = joined(20 + seed, recorded(), 4, &Config::lan());
        let refused = world.place("n3", Config::lan());
        world.set_join(refused, &[0]);
        world.start(refused);
        world.run_for(secs(2));
        let new = world.place("new", Config::lan());
        world.set_join(new, &[refused]);
        world.start(new);
        for i in 0..50 {
            world.run_for(secs(1));
            assert!(!world.view(refused).left(), "seed {seed}: ended after {i} s");
            assert!(!world.view(new).synced(), "seed {seed}: let in after {i} s");
        }
        world.crash(3);
        let took = world.run_while(secs(20), ms(100), |w| !w.all_see_alive(5));
        assert!(took.is_some(), "seed {seed}: {:?}", counts(&world));
    }
}

/// A name is used on both sides of a partition. The node that loses it reports that and ends. After
/// a restart it becomes a member as soon as the name is free. Writes that only it had acknowledged
/// are kept, with and without a data directory.
#[test]
fn the_loser_of_a_name_hands_its_writes_over_and_ends() {
    for (seed, config) in [(4, Config::lan()), (5, durable())] {
        let mut world = joined(seed, recorded(), 4, &config);
        world.split_off([2, 3]);
        world.run_for(secs(20));
        let [a, b] = [0, 2].map(|side| {
            let host = world.place("x", config.clone());
            world.set_join(host, &[side]);
            host
        });
        world.split_off([2, 3, b]);
        world.restart(a);
        world.run_for(secs(5));
        world.restart(b);
        world.run_for(secs(30));
        world.net.heal();
        let out = |w: &World| [a, b].into_iter().find(|&host| gave_up_its_name(w, host));
        let mut written = Vec::new();
        while out(&world).is_none() {
            let key = format!("k{}", written.len());
            let twice = [a, b].map(|host| (world.set(host, format!("{key} {host}"), "v"), host));
            written.extend(twice.map(|(command, host)| (command, format!("{key} {host}"))));
            world.run_for(ms(1));
            assert!(written.len() < 100_000, "one of two has to go");
        }
        written.retain(|(command, _)| accepted(&world, *command));
        let loser = out(&world).expect("one has gone");
        let holder = a + b - loser;
        println!("{} writes were acknowledged until {loser} went", written.len());
        world.crash(loser);
        world.run_for(secs(10));
        assert!(world.all_see_alive(5), "{:?}", counts(&world));
        let lost = written.iter().filter(|(_, key)| world.get(0, key).is_none()).count();
        assert_eq!(lost, 0, "of {} writes", written.len());
        world.crash(holder);
        world.restart(loser);
        let back = world.run_while(secs(30), ms(100), |w| !w.all_see_alive(5));
        assert!(back.is_some(), "{:?}", counts(&world));
        settle(&mut world, secs(10));
    }
}

/// A watchdog restarts a node that reaches no other, more than a thousand times.
#[test]
fn a_node_that_restarted_often_while_cut_off_rejoins_at_once() {
    let mut world = joined(6, WorldConfig::default(), 4, &durable());
    world.run_for(secs(2));
    world.split_off([3]);
    for _ in 0..1500 {
        world.run_for(ms(100));
        world.crash(3);
        world.restart(3);
    }
    world.run_for(secs(1));
    world.net.heal();
    let took = world.run_while(secs(3600), ms(100), |w| !w.all_see_alive(4));
    println!("back after {took:?}");
    assert!(took.is_some_and(|took| took <= secs(10)), "{took:?} {:?}", counts(&world));
}

/// The others have retired the member while it was cut off.
#[test]
fn a_new_identity_keeps_what_the_old_one_held() {
    for (seed, config) in [(7, Config::local()), (8, Config { durable: true, ..Config::local() })] {
        let mut world = joined(seed, WorldConfig::default(), 5, &config);
        world.run_for(secs(2));
        world.split_off([4]);
        world.run_for(secs(30));
        let written = world.set(4, "mine", "v");
        let prune = Command::ForceLeave { name: "n4".to_owned(), prune: true };
        let pruned = world.command(0, prune);
        world.run_for(secs(1));
        assert!(accepted(&world, written) && accepted(&world, pruned));
        let old = world.id(4);
        world.net.heal();
        let back = world.run_while(secs(60), ms(100), |w| !w.all_see_alive(5));
        assert!(back.is_some(), "{:?}", counts(&world));
        assert_ne!(world.id(4), old);
        settle(&mut world, secs(10));
        assert_eq!(world.get(0, "mine").as_deref(), Some(&b"v"[..]), "durable {}", config.durable);
    }
}

/// All nodes are down. One of them was restored from an old copy of its disk and starts first. The
/// sequence numbers that it would use belong to other writes at the other nodes.
#[test]
fn a_node_restored_from_an_old_copy_that_starts_first_loses_no_count() {
    let add = |world: &mut World, by: i64| {
        let (keyspace, key) = ("kv".to_owned(), b"hits".to_vec());
        let (kind, operation) = (Kind::Counter, Operation::Add(by));
        world.command(2, Command::Update { keyspace, key, kind, operation })
    };
    for seed in 10..15 {
        let mut world = joined(seed, WorldConfig::default(), 3, &durable());
        add(&mut world, 100);
        world.run_for(secs(2));
        let copy = world.disk_mut(2).snapshot();
        for i in 0..10 {
            world.set(2, format!("k{i}"), "later");
        }
        add(&mut world, 1000);
        world.run_for(secs(2));
        (0..3).for_each(|host| world.crash(host));
        world.disk_mut(2).roll_back(copy);
        world.restart(2);
        world.run_for(secs(10));
        let counted = add(&mut world, 10);
        world.run_for(secs(1));
        assert!(accepted(&world, counted), "{:?}", world.reply_to(counted));
        world.restart(0);
        world.restart(1);
        world.run_for(secs(30));
        settle(&mut world, secs(10));
        for host in 0..3 {
            let hits = world.entry(host, "hits").and_then(|e| e.merged.and_then(|m| m.number()));
            assert_eq!(hits, Some(1110), "at {host}");
        }
    }
}

/// A container that restarts often without a data directory is still a member.
#[test]
fn the_65th_identity_of_a_name_becomes_a_member() {
    let mut world = joined(4, WorldConfig::default(), 4, &Config::lan());
    for life in 0..80 {
        world.destroy(3);
        world.run_for(secs(12));
        world.restart(3);
        world.run_for(secs(8));
        let id = world.id(3);
        let seen = world.view(1).member_by_id(id).is_some();
        assert!(
            seen,
            "life {life} is not listed; record_limit {}",
            world.node(1).stats().record_limit
        );
    }
}
