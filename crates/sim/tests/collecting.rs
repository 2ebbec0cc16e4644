//! Garbage collection of tombstones: it completes whichever members are away, and their absence
//! neither brings back a deleted key nor loses a write.

use std::collections::BTreeMap;
use std::time::Duration;

use tidings_proto::base::clocks::{Dot, Hlc};
use tidings_proto::base::hash::HashKey;
use tidings_proto::base::operation::{Kind, Operation};
use tidings_proto::base::rng::Rng;
use tidings_proto::io::Command;
use tidings_proto::limits::TOMBSTONE_OVERHEAD_BYTES;
use tidings_proto::state::entry::{Entry, Superseded};
use tidings_proto::wire::packet::{begin, seal};
use tidings_proto::{Config, NodeId, Time};
use tidings_sim::setup::{joined, settle};
use tidings_sim::{Conditions, World, WorldConfig};
use tidings_sweep::soak;

fn secs(s: u64) -> Duration {
    Duration::from_secs(s)
}

fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

/// Tombstones do not wait for absent members, as when they exceed their budget.
fn quick() -> Config {
    Config { gc_interval: secs(2), tombstone_bytes_max: 0, ..Config::local() }
}

fn tombstones(world: &World) -> Vec<usize> {
    world.up().map(|host| world.view(host).tombstones()).collect()
}

fn total(world: &World, count: impl Fn(&tidings_proto::io::Stats) -> u64) -> u64 {
    world.up().map(|host| count(world.node(host).stats())).sum()
}

/// Tombstones disappear once all members know the deletes, after a few small requests, and deleted
/// keys can be written again.
#[test]
fn tombstones_are_collected_when_all_know_the_deletes() {
    let n = 12;
    let mut world = joined(1, WorldConfig::default(), n, &quick());
    for i in 0..200 {
        world.set(i % n, format!("k{i}"), "v");
    }
    let hits = Command::Update {
        keyspace: "kv".into(),
        key: b"hits".to_vec(),
        kind: Kind::Counter,
        operation: Operation::Add(5),
    };
    world.command(3, hits);
    world.run_for(secs(2));
    for i in 0..200 {
        world.delete((i + 1) % n, format!("k{i}"));
    }
    let (keyspace, key) = ("kv".to_owned(), b"hits".to_vec());
    let (kind, operation) = (Kind::Counter, Operation::Clear);
    world.command(5, Command::Update { keyspace, key, kind, operation });
    world.run_for(ms(500));
    assert_eq!(tombstones(&world), vec![201; n]);
    world.run_for(secs(9));
    assert_eq!(tombstones(&world), vec![0; n]);
    assert_eq!(world.view(0).entry_counts(), (0, 0));
    let passes = total(&world, |s| s.gc_passes);
    let questions = total(&world, |s| s.gc_requests);
    println!("201 deletes at {n} nodes: {passes} pass(es), {questions} questions");
    assert!(passes <= 2 && questions <= 4 * n as u64 * passes);
    assert_eq!(total(&world, |s| s.state_faults), 0);
    world.set(4, "k0", "again");
    world.run_for(secs(1));
    assert!((0..n).all(|host| world.get(host, "k0").as_deref() == Some(b"again")));
    settle(&mut world, secs(5));
    let (asked, spent) = (total(&world, |s| s.gc_requests), total(&world, |s| s.bytes_digest));
    world.run_for(secs(60));
    assert_eq!(total(&world, |s| s.gc_requests), asked, "idle: nothing to forget, nothing asked");
    assert_eq!(total(&world, |s| s.bytes_digest), spent);
}

/// A failed member delays garbage collection until it is removed, and is named meanwhile. When it
/// comes back, no deleted key does.
#[test]
fn a_failed_member_delays_deletes_until_it_is_removed() {
    for durable in [false, true] {
        let config = Config { durable, ..Config::local() };
        let mut world = joined(2, WorldConfig::default(), 6, &config);
        for i in 0..20 {
            world.set(i % 6, format!("k{i}"), "v");
        }
        world.run_for(secs(2));
        if durable {
            world.crash(5);
        } else {
            world.split_off([5]);
        }
        for i in 0..20 {
            world.delete(i % 5, format!("k{i}"));
        }
        world.run_for(secs(300));
        assert_eq!(world.view(1).tombstones(), 20);
        let named =
            |world: &World| (0..5).any(|host| world.view(host).members_blocking_gc() == ["n5"]);
        assert!(named(&world), "who delays it is named");
        world.command(0, Command::ForceLeave { name: "n5".to_owned(), prune: false });
        world.run_for(secs(30));
        assert!((0..5).all(|host| world.view(host).tombstones() == 0), "durable {durable}");
        assert!(!named(&world));
        if durable {
            world.restart(5);
        } else {
            world.net.heal();
        }
        world.run_for(secs(15));
        settle(&mut world, secs(20));
        assert_eq!(tombstones(&world), vec![0; 6], "durable {durable}");
        assert!(world.up().all(|host| world.view(host).entry_counts().0 == 0));
        assert_eq!(total(&world, |s| s.state_faults), 0);
    }
}

/// A member that restarts while it is cut off accepts writes. Meanwhile the others garbage-collect
/// a tombstone. All of its writes are kept, with their timestamps.
#[test]
fn a_restart_while_cut_off_loses_no_write() {
    let config = Config { durable: true, ..quick() };
    for seed in 0..10 {
        let mut world = joined(seed, WorldConfig::default(), 5, &config);
        for i in 0..20 {
            world.set(i % 5, format!("k{i}"), "v");
        }
        world.run_for(secs(2));
        world.command(4, Command::Leave);
        world.run_for(secs(8));
        world.crash(4);
        world.split_off([4]);
        world.restart(4);
        world.run_for(secs(8));
        for i in 0..50 {
            world.set(4, format!("alone{i}"), "v");
            world.run_for(ms(20));
        }
        for i in 0..10 {
            world.delete(i % 4, format!("k{i}"));
        }
        world.run_for(secs(30));
        assert!((0..4).all(|host| world.view(host).tombstones() == 0), "seed {seed}");
        world.net.heal();
        world.run_for(secs(20));
        settle(&mut world, secs(30));
        let keys = live(&world);
        let here = |prefix: &str| keys.keys().filter(|key| key.starts_with(prefix)).count();
        assert_eq!((here("alone"), here("k")), (50, 10), "seed {seed}");
        assert_eq!(world.violations(), [""; 0], "seed {seed}");
    }
}

/// Two members write the same key all the time, so each write loses to the next. Tombstones are
/// collected anyway.
#[test]
fn constant_conflicts_do_not_keep_tombstones() {
    let mut world = joined(7, WorldConfig::default(), 5, &quick());
    world.set(0, "k", "v");
    world.run_for(secs(1));
    world.delete(1, "k");
    for step in 0..600 {
        for host in 0..5 {
            world.set(host, format!("hot{}", step % 3), format!("{step}"));
        }
        world.run_for(ms(50));
    }
    assert!((0..5).all(|host| world.get(host, "k").is_none()));
    assert_eq!(tombstones(&world), vec![0; 5]);
    assert_eq!(total(&world, |s| s.state_faults), 0);
}

/// Members with new names die all the time and never come back. Tombstones are collected anyway.
#[test]
fn members_that_never_come_back_do_not_keep_tombstones() {
    let mut world = joined(8, WorldConfig::default(), 5, &quick());
    for round in 0..12 {
        let host = world.add_node(&format!("spot-{round}"), quick());
        world.join(host, &[0]);
        world.run_for(secs(2));
        world.set(host, format!("k{round}"), "v");
        world.run_for(secs(1));
        world.crash(host);
        world.delete(round % 5, format!("k{round}"));
        world.run_for(secs(1));
    }
    world.run_for(secs(15));
    assert_eq!(tombstones(&world), vec![0; 5]);
}

/// A node that was retired while away comes back with its disk and entries that were deleted since.
/// It resyncs with the others and drops those entries.
#[test]
fn a_retired_node_brings_back_no_deleted_key() {
    let config = Config { durable: true, ..quick() };
    let mut world = joined(3, WorldConfig::default(), 6, &config);
    for i in 0..20 {
        world.set(i % 6, format!("k{i}"), "v");
    }
    world.run_for(secs(2));
    world.crash(5);
    world.run_for(secs(20));
    for i in 0..18 {
        world.delete(i % 5, format!("k{i}"));
    }
    world.command(0, Command::ForceLeave { name: "n5".into(), prune: true });
    world.run_for(secs(10));
    assert_eq!(tombstones(&world), vec![0; 5]);
    world.restart(5);
    world.run_for(secs(20));
    settle(&mut world, secs(20));
    for host in world.up() {
        assert_eq!(world.view(host).entry_counts(), (2, 0), "host {host}");
    }
    assert!(total(&world, |s| s.resyncs) >= 1);
}

/// Random deletes, writes, partitions, crashes with and without the disk, pauses and retirements
/// during garbage collection. No deleted key comes back.
#[test]
fn no_deleted_key_comes_back_in_random_schedules() {
    let seeds = if soak() { 2_000 } else { 20 };
    let (mut forgotten, mut learnt, mut left) = (0, 0, 0);
    for seed in 0..seeds {
        let (deletes, states, kept) = schedule(seed);
        forgotten += deletes;
        learnt += states;
        left += kept;
    }
    println!(
        "{seeds} schedules: {forgotten} deletes forgotten, {learnt} states learnt, {left} left"
    );
    // Some tombstones stay: if the writer was destroyed before earlier writes of it spread, no node
    // can ever confirm those.
    assert!(forgotten > 100 * seeds && learnt > 0 && 100 * left <= forgotten);
}

fn schedule(seed: u64) -> (u64, u64, u64) {
    let mut rng = Rng::from_u64(seed);
    let durable = rng.chance(0.6);
    let config = Config { durable, gc_interval: ms(500), ..Config::local() };
    let conditions = Conditions { loss: 0.05, duplication: 0.05, ..Conditions::lan() };
    let world_config = WorldConfig { conditions, ..WorldConfig::default() };
    let n = 6;
    let mut world = joined(seed, world_config, n, &config);
    let mut apart = false;
    for step in 0..60 {
        for _ in 0..6 {
            let host = rng.index(n);
            if world.is_up(host) && !world.is_paused(host) {
                let key = format!("k{}", rng.below(20));
                let value = rng.chance(0.4).then(|| format!("{step}"));
                world.write(host, key, value);
            }
            world.run_for(ms(rng.below(120)));
        }
        let host = 1 + rng.index(n - 1);
        let what = rng.below(9);
        if std::env::var("KEY").is_ok() {
            println!(
                "STEP {step} host {host} {:?} what {what} up {} apart {apart}",
                world.is_up(host).then(|| world.id(host)),
                world.is_up(host)
            );
        }
        match what {
            0 if !apart => {
                world.split_off([host]);
                apart = true;
            }
            1 | 2 if apart => {
                world.net.heal();
                apart = false;
            }
            3 if world.is_up(host) && !world.is_paused(host) => world.crash(host),
            4 | 5 if !world.is_up(host) => {
                if !durable || rng.chance(0.3) {
                    world.lose_disk(host);
                }
                world.restart(host);
            }
            6 if world.is_up(host) && !world.is_paused(host) => world.pause(host),
            7 if world.is_paused(host) => world.resume(host),
            8 if !world.is_up(host) => {
                let name = world.name(host).to_owned();
                world.command(0, Command::ForceLeave { name, prune: true });
                world.run_for(secs(rng.below(8)));
            }
            _ => world.run_for(ms(rng.below(3_000))),
        }
    }
    if std::env::var("KEY").is_ok() {
        for host in 0..n {
            println!("KEYLOG n{host} {:?}", world.is_up(host).then(|| world.id(host)));
        }
    }
    calm(&mut world, n);
    let before = live(&world);
    for (key, _) in before.iter().take(5) {
        world.delete(0, key);
    }
    world.run_for(secs(15));
    settle(&mut world, secs(30));
    let left = tombstones(&world);
    assert!(left.iter().all(|&count| count == left[0]), "seed {seed}: {left:?}");
    assert_eq!(live(&world).len(), before.len().saturating_sub(5), "seed {seed}");
    let names = |host: usize| !world.view(host).members_blocking_gc().is_empty();
    assert!(left[0] > 0 || !world.up().any(names), "seed {seed}: names who delays nothing");
    assert_eq!(world.violations(), [""; 0], "seed {seed}");
    (total(&world, |s| s.tombstones_collected), total(&world, |s| s.resyncs), left[0] as u64)
}

fn calm(world: &mut World, n: usize) {
    world.net.heal();
    world.net.clear_faults();
    for host in 0..n {
        if !world.is_up(host) {
            world.restart(host);
        } else if world.is_paused(host) {
            world.resume(host);
        }
    }
    world.run_for(secs(20));
    settle(world, secs(60));
}

fn live(world: &World) -> BTreeMap<String, Vec<u8>> {
    let entries = world.view(0).entries("kv", b"");
    let text = |key: &[u8]| String::from_utf8_lossy(key).into_owned();
    entries.map(|e| (text(&e.key), e.value.expect("live").to_vec())).collect()
}

/// An expired key is garbage-collected like a deleted one.
#[test]
fn expired_keys_are_collected() {
    let mut world = joined(4, WorldConfig::default(), 5, &quick());
    for i in 0..20 {
        world.set_for(i % 5, &format!("k{i}"), "v", secs(1));
    }
    world.run_for(secs(12));
    assert_eq!(tombstones(&world), vec![0; 5]);
    assert_eq!(total(&world, |s| s.tombstones_collected), 100);
    settle(&mut world, secs(5));
}

/// Ten nodes with a partition that outlasts the memory for failed members. `side` is one side of
/// it.
fn long_split(seed: u64, side: [usize; 4]) -> World {
    let config = Config { member_retention: secs(60), ..quick() };
    let mut world = joined(seed, WorldConfig::default(), 10, &config);
    for i in 0..40 {
        world.set(i % 10, format!("k{i}"), "v");
    }
    world.run_for(secs(5));
    world.split_off(side);
    world.run_for(secs(150));
    world
}

/// Both sides of a partition collect their tombstones. After it heals, no delete is undone and no
/// write is lost, even if one side has removed the members of the other.
#[test]
fn both_sides_of_a_long_partition_collect_tombstones_and_keep_writes() {
    let (few, many) = ([0, 3, 6, 9], [1, 2, 4, 5, 7, 8]);
    let mut world = long_split(6, few);
    for i in 0..10 {
        world.delete(few[i % 4], format!("k{i}"));
        world.delete(many[i % 6], format!("k{}", 10 + i));
        world.set(few[i % 4], format!("few{i}"), "new");
        world.set(many[i % 6], format!("many{i}"), "new");
    }
    world.run_for(secs(150));
    assert_eq!(tombstones(&world), vec![0; 10]);
    assert_eq!(world.view(many[0]).counts().1, 0, "the larger side has forgotten the others");
    world.net.heal();
    world.run_for(secs(30));
    settle(&mut world, secs(60));
    assert_eq!(tombstones(&world), vec![0; 10]);
    let keys = live(&world);
    let here = |prefix: &str| keys.keys().filter(|key| key.starts_with(prefix)).count();
    assert_eq!((here("k"), here("few"), here("many")), (20, 10, 10));
    assert_eq!(total(&world, |s| s.state_faults), 0);
    assert_eq!(world.violations(), [""; 0]);
}

/// Two clusters merge. Each holds values of keys that the other has deleted without having seen
/// those values. The values stay, and all nodes converge. They all meet at once, so each node
/// resyncs while others resync with it.
#[test]
fn two_clusters_with_separate_collections_merge() {
    for seed in 0..10 {
        let mut world = World::new(seed, WorldConfig::default());
        for host in 0..8 {
            world.add_node(&format!("n{host}"), quick());
            if host % 4 > 0 {
                world.join(host, &[host / 4 * 4]);
            }
        }
        world.run_for(secs(5));
        for i in 0..20 {
            world.set(i % 4, format!("k{i}"), "here");
            world.set(4 + i % 4, format!("k{i}"), "there");
        }
        world.run_for(secs(5));
        for i in 0..5 {
            world.delete(i % 4, format!("k{i}"));
            world.delete(4 + i % 4, format!("k{}", 5 + i));
        }
        world.run_for(secs(20));
        assert_eq!(tombstones(&world), vec![0; 8]);
        for i in 0..5 {
            world.set(i % 4, format!("here{i}"), "late");
            world.set(4 + i % 4, format!("there{i}"), "late");
        }
        world.run_for(secs(2));
        world.join(5, &[2]);
        world.run_for(secs(20));
        settle(&mut world, secs(60));
        let keys = live(&world);
        let here = |prefix: &str| keys.keys().filter(|key| key.starts_with(prefix)).count();
        assert_eq!((here("k"), here("here"), here("there")), (20, 5, 5), "seed {seed}");
        assert_eq!(total(&world, |s| s.state_faults), 0, "seed {seed}");
        assert_eq!(world.violations(), [""; 0], "seed {seed}");
    }
}

/// A round takes a few ticks in a cluster of any size. The limits are lowered here; with a fixed
/// number of requests per tick, a pass among 440 members would time out.
#[test]
fn large_clusters_collect_tombstones() {
    let config = Config {
        tick: secs(1),
        probe_period: ms(200),
        probe_timeout: ms(100),
        gc_interval: secs(2),
        ..Config::lan()
    };
    let mut world = World::converged(3, WorldConfig::default(), 440, &config);
    world.run_for(secs(3));
    world.set(0, "k", "v");
    world.run_for(secs(5));
    world.delete(0, "k");
    let kept = |world: &World| tombstones(world).iter().any(|&count| count > 0);
    let took = world.run_while(secs(300), secs(1), kept);
    assert!(took.is_some_and(|took| took < secs(120)), "{took:?}");
    assert_eq!(total(&world, |s| s.gc_passes_abandoned), 0);
}

/// One member is away for a day, and another one dies every five minutes under a new name. The
/// tombstones that wait for them stay within their budget. With `SOAK=1` there are 100,000 deletes.
#[test]
fn a_day_of_deaths_and_deletes_keeps_tombstones_within_their_budget() {
    let deletes = if soak() { 100_000 } else { 2_000 };
    let config = Config { tombstone_bytes_max: 100 * TOMBSTONE_OVERHEAD_BYTES, ..Config::lan() };
    let mut world = joined(9, WorldConfig::default(), 5, &config);
    world.crash(4);
    let rounds = 24 * 12;
    for round in 0..rounds {
        let spot = world.add_node(&format!("spot-{round}"), config.clone());
        world.join(spot, &[0]);
        world.run_for(secs(5));
        for i in 0..deletes / rounds + 1 {
            let key = format!("k{round}/{i}");
            world.set(if i % 7 == 0 { spot } else { i % 4 }, &key, "v");
            if i % 50 == 0 {
                world.run_for(ms(100));
            }
        }
        world.run_for(secs(2));
        for i in 0..deletes / rounds + 1 {
            world.delete((i + 1) % 4, format!("k{round}/{i}"));
            if i % 50 == 0 {
                world.run_for(ms(100));
            }
        }
        world.crash(spot);
        world.run_for(secs(290));
        assert!(tombstones(&world).iter().all(|&held| held < 100), "round {round}");
    }
    world.restart(4);
    world.run_for(secs(120));
    assert!(tombstones(&world).iter().all(|&held| held < 100));
    assert!(world.up().all(|host| world.view(host).entry_counts().0 == 0));
}

/// 26,000 short-lived processes have each left a key, so each has an entry in the version vector.
/// Members that start later can still write and delete.
#[test]
fn many_short_lived_processes_do_not_prevent_writes() {
    let unchecked = WorldConfig { checks: false, ..WorldConfig::default() };
    let mut world = joined(11, unchecked, 3, &Config::local());
    let key = HashKey::for_cluster(&Config::local().cluster);
    let left_by = |life: u128| Entry {
        keyspace: "kv".into(),
        key: format!("job/{life}").into_bytes().into(),
        value: Some(b"done"[..].into()),
        merged: None,
        timestamp: Hlc::new(1_800_000_000_000, 0),
        dot: Dot { origin: NodeId::from_u128(1 << 100 | life << 64 | life), seq: 1 },
        group: (1, 1),
        superseded: Superseded::default(),
        fields: Default::default(),
    };
    for first in (0..26_000).step_by(10) {
        let mut bytes = Vec::new();
        let start = begin(&mut bytes, &key, world.id(1));
        (first..first + 10).for_each(|i| left_by(i).put(&mut bytes, &key, Time::from_secs(1)));
        seal(&mut bytes, start, &key);
        world.inject(0, 1, &bytes);
        world.run_for(ms(5));
    }
    world.run_for(secs(30));
    for host in 0..3 {
        world.crash(host);
        world.run_for(secs(5));
        world.restart(host);
        world.run_for(secs(30));
    }
    for host in 0..3 {
        let tries = [world.set(host, "new", "v"), world.delete(host, "job/7")];
        world.run_for(secs(2));
        for command in tries {
            assert!(world.reply_to(command).is_some_and(Result::is_ok), "host {host}");
        }
    }
}
