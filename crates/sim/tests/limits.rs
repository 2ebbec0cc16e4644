//! Nothing that other members send causes endless work or makes a node unusable: timestamps ahead
//! of the clock, entries beyond a limit, or requests that are expensive to answer.

use std::time::Duration;

use tidings_proto::Config;
use tidings_proto::anti_entropy::digest::{DeltaRequest, Vectors};
use tidings_proto::base::clocks::{Dot, Hlc, WALL_MS_MAX};
use tidings_proto::base::hash::HashKey;
use tidings_proto::base::id::NodeId;
use tidings_proto::base::time::Time;
use tidings_proto::io::{Command, Reply};
use tidings_proto::limits::{KEYSPACES_MAX, Limits};
use tidings_proto::state::entry::{Entry, Superseded};
use tidings_proto::wire::packet::{begin, seal};
use tidings_sim::network::Transport;
use tidings_sim::setup::{joined, settle};
use tidings_sim::{Record, World, WorldConfig};

const YEAR_MS: u64 = 366 * 86_400_000;

fn secs(s: u64) -> Duration {
    Duration::from_secs(s)
}

fn unchecked() -> WorldConfig {
    WorldConfig { checks: false, ..WorldConfig::default() }
}

/// A write of `k` as a member could have made it.
fn entry(origin: NodeId, timestamp: Hlc) -> Entry {
    Entry {
        keyspace: "kv".into(),
        key: b"k"[..].into(),
        value: Some(b"ahead"[..].into()),
        merged: None,
        timestamp,
        dot: Dot { origin, seq: 1 },
        group: (1, 1),
        superseded: Superseded::default(),
        fields: Default::default(),
    }
}

/// Sends gossip to a host in the name of another one.
fn send_gossip(world: &mut World, from: usize, to: usize, entries: &[Entry]) {
    let key = HashKey::for_cluster(&Config::local().cluster);
    let mut bytes = Vec::new();
    let start = begin(&mut bytes, &key, world.id(from));
    entries.iter().for_each(|entry| entry.put(&mut bytes, &key, Time::from_secs(1)));
    seal(&mut bytes, start, &key);
    world.inject(to, from, &bytes);
}

#[test]
fn a_key_can_be_written_whatever_its_timestamp() {
    let start = WorldConfig::default().wall_start_ms;
    for wall_ms in [start + 99 * YEAR_MS, start + 101 * YEAR_MS, WALL_MS_MAX] {
        let mut world = joined(4, WorldConfig::default(), 3, &Config::local());
        let ahead = entry(world.id(2), Hlc::new(wall_ms, u16::MAX));
        (0..2).for_each(|host| send_gossip(&mut world, 2, host, std::slice::from_ref(&ahead)));
        world.run_for(secs(5));
        let over = world.set(0, "k", "new");
        world.run_for(secs(5));
        assert!(matches!(world.reply_to(over), Some(Ok(_))), "{:?}", world.reply_to(over));
        for host in 0..3 {
            assert_eq!(world.get(host, "k").as_deref(), Some(&b"new"[..]), "{wall_ms} at {host}");
            assert_eq!(world.node(host).stats().drop_malformed, 0, "the packet is read on");
        }
        settle(&mut world, secs(10));
    }
}

/// A node's clock was an hour ahead for a moment, and it wrote during that time.
fn put_right(world: &mut World, host: usize) {
    world.clock_mut(host).step_wall(3_600_000);
    world.set(host, "while wrong", "v");
    world.run_for(secs(1));
    world.clock_mut(host).step_wall(-3_600_000);
    world.run_for(secs(10));
}

#[test]
fn after_a_wrong_clock_is_put_right_the_later_write_wins_again() {
    let mut world = joined(5, WorldConfig::default(), 4, &Config::local());
    put_right(&mut world, 0);
    world.split_off([2, 3]);
    world.run_for(secs(5));
    world.set(0, "k", "earlier");
    world.run_for(secs(10));
    world.set(2, "k", "later");
    // A node that has seen the timestamp of the wrong clock uses a higher one.
    world.set(0, "while wrong", "over it");
    world.run_for(secs(1));
    world.net.heal();
    settle(&mut world, secs(60));
    for host in 0..4 {
        assert_eq!(world.get(host, "k").as_deref(), Some(&b"later"[..]), "host {host}");
        let over = world.get(host, "while wrong");
        assert_eq!(over.as_deref(), Some(&b"over it"[..]), "host {host}");
    }
}

#[test]
fn a_tombstone_from_the_future_is_collected_later() {
    let config = Config { gc_interval: secs(60), ..Config::local() };
    let mut world = joined(6, WorldConfig::default(), 3, &config);
    world.set(0, "k", "v");
    world.run_for(secs(1));
    world.clock_mut(0).step_wall(3_600_000);
    world.delete(0, "k");
    world.run_for(secs(1));
    world.clock_mut(0).step_wall(-3_600_000);
    world.run_for(secs(600));
    let held = |w: &World| (0..3).map(|host| w.view(host).tombstones()).collect::<Vec<_>>();
    assert_eq!(held(&world), [1; 3], "a write of the key would lose to it");
    assert!((0..3).all(|host| world.view(host).tombstones_ahead() == 1), "status says why");
    world.run_for(secs(3600));
    assert_eq!(held(&world), [0; 3]);
}

#[test]
fn a_write_too_far_ahead_is_refused_with_the_reason() {
    let config = Config { durable: true, ..Config::local() };
    let mut world = joined(7, unchecked(), 2, &config);
    let ahead = 200 * YEAR_MS as i64;
    world.clock_mut(0).step_wall(ahead);
    world.set(0, "k", "v");
    world.run_for(secs(1));
    assert_eq!((world.get(0, "k").is_some(), world.get(1, "k")), (true, None));
    world.clock_mut(0).step_wall(-ahead);
    world.crash(0);
    world.restart(0);
    world.run_for(secs(5));
    assert_eq!(world.get(0, "k").as_deref(), Some(&b"v"[..]), "the disk's entries stay readable");
    let (refused, other) = (world.set(0, "k", "w"), world.set(0, "other", "w"));
    world.run_for(secs(1));
    let error = world.reply_to(refused).cloned().expect("an answer").expect_err("refused");
    assert!(error.to_string().contains("200 years ahead"), "{error}");
    assert!(matches!(world.reply_to(other), Some(Ok(_))));
}

/// The limit holds while the disk is slow, and a key that is written repeatedly counts once. A full
/// node can still delete keys that it does not store itself.
#[test]
fn writes_that_wait_for_the_disk_count_against_the_limit_of_entries() {
    let limits = Limits { entries: 20, ..Limits::default() };
    let config = Config { durable: true, limits, ..Config::local() };
    let mut world = joined(23, unchecked(), 2, &config);
    let mut writes = |keys: &mut dyn Iterator<Item = String>| {
        let given: Vec<_> = keys.map(|key| world.set(0, key, "v")).collect();
        assert!(given.iter().any(|&write| world.reply_to(write).is_none()), "the disk is asked");
        world.run_for(secs(1));
        let taken = given.iter().filter(|&&write| matches!(world.reply_to(write), Some(Ok(_))));
        (taken.count(), world.view(0).entry_counts())
    };
    assert_eq!(writes(&mut (0..30).map(|_| "hot".to_owned())), (30, (1, 0)));
    assert_eq!(writes(&mut (0..30).map(|i| format!("k{i}"))), (19, (20, 0)));
    let delete = world.delete(0, "elsewhere");
    world.run_for(secs(1));
    assert!(matches!(world.reply_to(delete), Some(Ok(_))), "{:?}", world.reply_to(delete));
}

/// The stream bytes per second that all nodes send, over this time.
fn stream_bytes(world: &mut World, span: u64) -> u64 {
    let sent = |w: &World| w.up().map(|h| w.node(h).stats().stream_bytes_sent).sum::<u64>();
    let before = sent(world);
    world.run_for(secs(span));
    (sent(world) - before) / span
}

fn alarms(world: &World, host: usize, part: &str) -> usize {
    let said = world.seen().events(host).iter();
    said.filter(|(_, event)| format!("{event:?}").contains(part)).count()
}

/// Both sides of a partition create keyspaces, together more than a node can hold. Afterwards each
/// node rejects those beyond the limit and still receives all other updates.
#[test]
fn rejected_entries_are_not_fetched_repeatedly() {
    let config = WorldConfig { record: Record::Events, ..unchecked() };
    let mut world = joined(15, config, 4, &Config::lan());
    world.split_off([2, 3]);
    world.run_for(secs(20));
    for i in 0..560 {
        for (host, side) in [(0, "a"), (2, "b")] {
            let writes = vec![(b"k".to_vec(), Some(vec![b'v'; 2000]))];
            world.command(host, Command::Write { keyspace: format!("{side}{i}"), writes });
        }
        world.run_for(Duration::from_millis(5));
    }
    world.set(0, "from a", "v");
    world.set(2, "from b", "v");
    world.run_for(secs(5));
    world.net.heal();
    world.run_for(secs(60));
    let idle = stream_bytes(&mut world, 60);
    println!("idle, a minute after the heal: {idle} bytes a second at four nodes");
    assert!(idle < 20_000, "{idle} bytes a second");
    for host in 0..4 {
        assert_eq!(world.view(host).keyspaces().len(), KEYSPACES_MAX, "host {host}");
        assert!(world.get(host, "from a").is_some() && world.get(host, "from b").is_some());
        assert!(alarms(&world, host, "keyspaces") > 0, "an alarm names the limit at {host}");
    }
    let refused = (0..560).flat_map(|i| [format!("a{i}"), format!("b{i}")]).filter(|keyspace| {
        let entry = |host| world.view(host).entry(keyspace, b"k");
        let written = (0..4).find_map(entry).expect("somebody holds it").dot;
        let lacking: Vec<usize> = (0..4).filter(|&host| entry(host).is_none()).collect();
        assert!(!lacking.iter().any(|&host| world.view(host).covers(written)), "{keyspace}");
        !lacking.is_empty()
    });
    assert!(refused.count() >= 2 * 560 - KEYSPACES_MAX, "none of it counts as applied");
    // New entries are still synced, even if gossip does not get through.
    world.net.set_host_loss(3, 0.0, 1.0);
    world.set(0, "later", "v");
    world.run_for(secs(2));
    world.net.set_host_loss(3, 0.0, 0.0);
    world.run_for(secs(600));
    assert!(world.get(3, "later").is_some());
    world.run_for(secs(600));
    assert_eq!(stream_bytes(&mut world, 60), 0, "all that can be had is here");
}

/// A full member reads a kilobyte per second of what it cannot store, and nothing of it twice.
#[test]
fn large_rejected_values_are_read_slowly_and_only_once() {
    let limits = Limits { entries: 20, ..Limits::default() };
    let mut world = joined(15, unchecked(), 2, &Config { limits, ..Config::lan() });
    world.split_off([1]);
    world.run_for(secs(60));
    for i in 0..20 {
        world.set(0, format!("large{i}"), vec![b'v'; 70_000]);
        world.set(1, format!("small{i}"), "v");
    }
    world.net.heal();
    world.run_for(secs(60));
    let reading = stream_bytes(&mut world, 1500);
    assert!((1..=1000).contains(&reading), "{reading} bytes a second");
    assert_eq!(stream_bytes(&mut world, 3600), 0);
}

/// Deletes free space at once, but tombstones are collected only when all nodes have all earlier
/// writes.
#[test]
fn rejected_entries_arrive_once_there_is_space() {
    let mut world = joined(16, unchecked(), 2, &Config { gc_interval: secs(5), ..Config::lan() });
    world.split_off([1]);
    world.run_for(secs(20));
    let write = |world: &mut World, host, keyspace: String, value: Option<&str>| {
        let writes = vec![(b"k".to_vec(), value.map(|v| v.as_bytes().to_vec()))];
        world.command(host, Command::Write { keyspace, writes });
        world.run_for(Duration::from_millis(5));
    };
    for i in 0..KEYSPACES_MAX {
        write(&mut world, 0, format!("a{i}"), Some("v"));
    }
    write(&mut world, 1, "b".to_owned(), Some("v"));
    world.run_for(secs(5));
    world.net.heal();
    world.run_for(secs(60));
    let held = |w: &World, host: usize, keyspace| w.view(host).entry(keyspace, b"k").is_some();
    assert!(!held(&world, 0, "b"), "there is no room for it");
    (0..8).for_each(|i| write(&mut world, 0, format!("a{i}"), None));
    world.run_for(secs(700));
    assert!(held(&world, 0, "b"));
    settle(&mut world, secs(60));
}

/// The others have collected a tombstone meanwhile, so the member needs a complete resync. It does
/// that once, although it cannot store everything.
#[test]
fn a_full_member_resyncs_once_after_an_absence() {
    let limits = Limits { entries: 40, ..Limits::default() };
    let config = Config { gc_interval: secs(2), tombstone_bytes_max: 0, limits, ..Config::local() };
    let mut world = joined(24, WorldConfig::default(), 3, &config);
    world.set(0, "deleted", "v");
    world.run_for(secs(1));
    world.split_off([2]);
    world.delete(0, "deleted");
    for i in 0..30 {
        world.set(0, format!("theirs{i}"), vec![b'v'; 1000]);
        world.set(2, format!("own{i}"), vec![b'v'; 1000]);
    }
    world.run_for(secs(30));
    assert_eq!((world.view(0).tombstones(), world.get(2, "deleted").is_some()), (0, true));
    world.net.heal();
    world.run_for(secs(60));
    assert_eq!(world.get(2, "deleted"), None);
    assert!(
        (0..3).all(|host| world.view(host).entry_counts().0 == 40),
        "as much as there is room for"
    );
    let learnt: u64 = (0..3).map(|host| world.node(host).stats().resyncs).sum();
    assert!(learnt <= 3, "whole states were taken {learnt} times");
    world.run_for(secs(600));
    let later: u64 = (0..3).map(|host| world.node(host).stats().resyncs).sum();
    assert_eq!(later, learnt);
}

/// Each restart without a data directory creates a new writer. The two sides of a partition learn
/// of more writers than a node can store.
#[test]
fn too_many_writers_cause_no_endless_syncs() {
    let mut world = joined(14, unchecked(), 4, &Config::local());
    world.split_off([2, 3]);
    let many = 26_000u128;
    for from in (0..many).step_by(10) {
        let written = |i: u128| Entry {
            key: format!("job/{i}").into_bytes().into(),
            ..entry(NodeId::from_u128(1 << 100 | i << 64 | i), Hlc::new(1_800_000_000_000, 0))
        };
        let entries: Vec<Entry> = (from..from + 10).map(written).collect();
        let side = (from / 10 % 2 * 2) as usize;
        send_gossip(&mut world, side + 1, side, &entries);
        world.run_for(Duration::from_millis(5));
    }
    world.run_for(secs(10));
    world.net.heal();
    world.run_for(secs(60));
    let idle = stream_bytes(&mut world, 60);
    println!("idle, a minute after the heal: {idle} bytes a second at four nodes");
    assert!(idle < 40_000, "{idle} bytes a second");
}

/// Earlier identities use up the limit on writers, each with a value that still exists.
#[test]
fn a_member_that_never_wrote_can_delete_where_writers_are_full() {
    let limits = Limits { writers: 20, ..Limits::default() };
    let mut world = joined(25, unchecked(), 3, &Config { limits, ..Config::local() });
    let written = |i: u128| Entry {
        key: format!("job/{i}").into_bytes().into(),
        ..entry(NodeId::from_u128(1 << 100 | i << 64 | i), Hlc::new(1_800_000_000_000, 0))
    };
    let entries: Vec<Entry> = (0..30).map(written).collect();
    (0..3).for_each(|host| send_gossip(&mut world, (host + 1) % 3, host, &entries));
    world.run_for(secs(5));
    for host in 0..3 {
        let (set, delete) =
            (world.set(host, "new", "v"), world.delete(host, format!("job/{host}")));
        world.run_for(secs(1));
        let refused = world.reply_to(set).cloned().expect("an answer").expect_err("it is full");
        assert_eq!(refused.to_string(), "limit of 15 writers reached");
        assert!(matches!(world.reply_to(delete), Some(Ok(_))), "{:?}", world.reply_to(delete));
    }
    assert!((0..3).all(|host| world.view(host).entry_counts() == (12, 3)), "all have the deletes");
}

/// Each side of a split fills up. After the heal a member lacks some of what was written before a
/// delete, for ever.
#[test]
fn deletes_are_collected_where_members_are_full() {
    let limits = Limits { entries: 10, ..Limits::default() };
    let config = Config { gc_interval: secs(2), limits, ..Config::local() };
    let mut world = joined(26, unchecked(), 3, &config);
    world.split_off([2]);
    for i in 0..10 {
        world.set(0, format!("a{i}"), "v");
        world.set(2, format!("b{i}"), "v");
    }
    world.run_for(secs(1));
    world.net.heal();
    world.run_for(secs(60));
    for i in 0..2 {
        world.delete(0, format!("a{i}"));
    }
    world.run_for(secs(1));
    let held = |w: &World| (0..3).map(|host| w.view(host).tombstones()).collect::<Vec<_>>();
    assert_eq!(held(&world), [2; 3]);
    world.run_for(secs(300));
    assert_eq!(held(&world), [0; 3]);
    assert!(world.node(2).stats().entry_limit > 0 && world.view(2).entry_counts().0 == 10);
}

#[test]
fn a_member_whose_keyspaces_are_full_can_delete_in_others() {
    let limits = Limits { keyspaces: 2, ..Limits::default() };
    let mut world = joined(27, unchecked(), 2, &Config { limits, ..Config::local() });
    for keyspace in ["a", "b"] {
        let writes = vec![(b"k".to_vec(), Some(b"v".to_vec()))];
        world.command(0, Command::Write { keyspace: keyspace.to_owned(), writes });
    }
    let (set, delete) = (world.set(0, "k", "v"), world.delete(0, "k"));
    world.run_for(secs(1));
    assert!(matches!(world.reply_to(set), Some(Err(_))), "{:?}", world.reply_to(set));
    assert!(matches!(world.reply_to(delete), Some(Ok(_))), "{:?}", world.reply_to(delete));
}

#[test]
fn expensive_requests_are_limited_more_strictly() {
    let mut world = joined(22, unchecked(), 2, &Config::local());
    for group in 0..320 {
        let key = |i: u64| (format!("{group}/{i}").into_bytes(), Some(b"v".to_vec()));
        let writes = (0..64).map(key).collect();
        world.command(0, Command::Write { keyspace: "kv".into(), writes });
        world.run_for(Duration::from_millis(5));
    }
    world.run_for(secs(60));
    let (held, _) = world.view(0).entry_counts();
    assert_eq!(held, 320 * 64);
    // The requester has everything and asks from the beginning, so nothing is sent, however much is
    // examined.
    let have = Vectors { entries: world.view(0).vector(), events: Vec::new() };
    let mut bytes = Vec::new();
    let start = begin(&mut bytes, &HashKey::for_cluster(&Config::local().cluster), world.id(1));
    DeltaRequest { boot: 0, cursor: 0, full: false, have }.put(&mut bytes);
    seal(&mut bytes, start, &HashKey::for_cluster(&Config::local().cluster));
    let mut answered = |times: usize| {
        let before = world.node(0).stats().stream_bytes_sent;
        (0..times).for_each(|_| world.inject_request(0, 1, &bytes));
        world.node(0).stats().stream_bytes_sent - before
    };
    let one = answered(1);
    let at_once = answered(1000) / one * held as u64;
    println!("1,000 requests of {} bytes: {at_once} entries looked at", bytes.len());
    assert!(at_once <= 10_000_000, "{at_once} entries");
}

#[test]
fn blocked_streams_are_reported_until_they_work() {
    let config = WorldConfig { record: Record::Events, ..WorldConfig::default() };
    let mut world = joined(8, config, 4, &Config::lan());
    (0..3).for_each(|host| world.net.block(host, 3, Transport::Stream));
    let large = vec![b'v'; 100_000];
    let writes = vec![(b"large".to_vec(), Some(large))];
    world.command(0, Command::Write { keyspace: "kv".into(), writes });
    world.run_for(secs(90));
    assert!(world.get(1, "large").is_some() && world.get(3, "large").is_none());
    assert!(world.all_see_alive(4), "nobody is failed by that");
    assert!(alarms(&world, 3, "StreamsBlocked") > 0, "the host itself says so");
    let named = (0..3).filter(|&host| alarms(&world, host, "StreamsBlocked { name: \"n3\" }") > 0);
    assert!(named.count() > 0, "others name it");
    let others = (0..3).map(|host| alarms(&world, host, "StreamsBlocked")).sum::<usize>();
    let of_it: usize =
        (0..3).map(|host| alarms(&world, host, "StreamsBlocked { name: \"n3\" }")).sum();
    assert_eq!(others, of_it, "and nobody else");
    world.net.heal();
    settle(&mut world, secs(60));
    assert!(alarms(&world, 3, "StreamsRestored") > 0);
}

/// Nodes that start together send each other requests while some still wait for their disks.
#[test]
fn a_starting_node_sends_no_malformed_response() {
    let config = Config { durable: true, ..Config::lan() };
    let mut world = World::new(9, WorldConfig::default());
    for (name, latency) in [("slow", 500), ("fast", 1)] {
        let host = world.place(name, config.clone());
        world.disk_mut(host).latency = Duration::from_millis(latency);
    }
    world.set_join(1, &[0]);
    (0..2).for_each(|host| world.start(host));
    settle(&mut world, secs(30));
    assert!(world.all_see_alive(2));
    assert_eq!(world.node(1).stats().drop_malformed, 0);
}

/// Rule 2: an acknowledged write exists.
#[test]
fn a_write_in_one_keyspace_too_many_is_refused_not_lost() {
    let mut world = joined(1, WorldConfig::default(), 3, &Config::lan());
    for i in 0..1100 {
        let ks = format!("ks{i}");
        let c = world.command(
            0,
            Command::Write {
                keyspace: ks.clone(),
                writes: vec![(b"k".to_vec(), Some(b"v".to_vec()))],
            },
        );
        world.run_for(Duration::from_millis(5));
        let acked = matches!(world.reply_to(c), Some(Ok(Reply::Written { .. })));
        let there = world.view(0).entry(&ks, b"k").is_some();
        assert!(!acked || there, "{ks}: acknowledged, but not stored");
    }
}
