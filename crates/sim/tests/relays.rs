//! The broadcast tree under difficult conditions: bursts, slow and unreachable members, newcomers,
//! byte budgets and replays. `tidings sim paper broadcast` measures its cost.

use std::time::Duration;

use tidings_proto::Config;
use tidings_proto::base::hash::HashKey;
use tidings_proto::base::operation::{Kind, Operation};
use tidings_proto::base::policy::{Policy, SERVICES};
use tidings_proto::dissemination::tree::{Handover, MemberRange, PacketName};
use tidings_proto::io::{Command, CommandError, Stats};
use tidings_proto::wire::frame::{Frames, kind, put_frame};
use tidings_proto::wire::packet;
use tidings_sim::network::Transport;
use tidings_sim::setup::{noise, settle, spread};
use tidings_sim::{Topic, World, WorldConfig};
use tidings_sweep::sized;

fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

fn cluster(nodes: usize, config: &Config) -> World {
    let mut world = World::converged(1, WorldConfig::default(), nodes, config);
    world.run_for(ms(3000));
    world
}

fn without_syncs() -> Config {
    Config { anti_entropy: false, ..Config::lan() }
}

fn total(world: &World, of: fn(&Stats) -> u64) -> u64 {
    world.up().map(|host| of(world.node(host).stats())).sum()
}

/// The hosts in the order of the tree. The first one is a relay at its top, the last one a leaf.
fn in_order(world: &World) -> Vec<usize> {
    let mut hosts: Vec<usize> = world.up().collect();
    hosts.sort_by_key(|&host| world.facts_at_start(host).place);
    hosts
}

/// Writes a new key, and returns the milliseconds until all running hosts have it.
fn time_of_write(world: &mut World, host: usize, key: &str) -> f64 {
    let topic = Topic::key("kv", key.as_bytes());
    world.track(topic.clone());
    world.set(host, key, "v");
    let took = spread(world, &topic, world.up().count(), ms(10_000));
    took[took.len() - 1] * 1e3
}

#[test]
fn keys_events_and_tags_reach_each_member_once() {
    let mut world = cluster(50, &Config::lan());
    world.set(3, "k", "v");
    world.emit(4, "deploy", b"");
    world.command(5, Command::SetTags { set: vec![("a".into(), "b".into())], unset: Vec::new() });
    world.run_for(ms(30));
    assert!(world.up().all(|host| world.view(host).fingerprints() == world.view(0).fingerprints()));
    world.run_for(ms(3000));
    let sent: [fn(&Stats) -> u64; 3] =
        [|it| it.entry_updates_sent, |it| it.event_updates_sent, |it| it.member_updates_sent];
    // The writer may get its own update back.
    assert!(sent.iter().all(|&sent| (49..=50).contains(&total(&world, sent))));
}

#[test]
fn a_key_that_changes_constantly_is_sent_once_per_batch() {
    let mut world = cluster(20, &without_syncs());
    for n in 0..1000 {
        world.set(0, "k", n.to_string());
        world.run_for(ms(1));
    }
    world.run_for(ms(50));
    assert!(world.up().all(|host| world.get(host, "k") == Some(b"999".to_vec())));
    assert!(total(&world, |it| it.entry_updates_sent) <= 20 * 102);
}

#[test]
fn changes_of_a_large_set_that_overtake_each_other_are_all_applied() {
    let mut world = cluster(30, &without_syncs());
    for n in 0..200 {
        world.net.conditions.loss = if n < 50 { 0.0 } else { 0.1 };
        let (keyspace, key) = ("kv".to_owned(), b"set".to_vec());
        let operation = Operation::Insert(format!("element {n:020}").into_bytes());
        world.command(0, Command::Update { keyspace, key, kind: Kind::Set, operation });
        world.run_for(ms(11));
    }
    world.run_for(ms(3000));
    assert!(total(&world, |it| it.deltas_gapped) > 0);
    assert!(world.up().all(|host| world.get(host, "set") == world.get(0, "set")));
}

#[test]
fn a_newcomer_gets_updates_from_members_that_do_not_know_it_yet() {
    let mut world = cluster(30, &without_syncs());
    let (order, seed) = (in_order(&world), 0);
    let writer = *order.iter().rfind(|&&host| host != seed).expect("30 hosts");
    let newcomer = world.add_node("new", without_syncs());
    // Only the member that admits it can reach it.
    (1..30).for_each(|host| world.net.cut(host, newcomer));
    world.join(newcomer, &[seed]);
    world.run_for(ms(50));
    assert!(time_of_write(&mut world, writer, "k") < 5.0);
}

#[test]
fn a_member_that_its_relay_cannot_reach_is_served_by_another() {
    let mut world = cluster(30, &without_syncs());
    let order = in_order(&world);
    let (relay, child, writer) = (order[0], order[1], order[29]);
    world.net.block(relay, child, Transport::Datagram);
    world.set(writer, "first", "v");
    world.run_for(ms(2000));
    assert!(time_of_write(&mut world, writer, "second") < 20.0);
}

#[test]
fn an_honest_burst_is_neither_dropped_nor_reported() {
    for (nodes, loss) in [(3, 0.0), (3, 0.2), (12, 0.0)].into_iter().take(sized(1, 3, 3)) {
        let mut world = cluster(nodes, &Config::lan());
        world.net.conditions.loss = loss;
        for n in 0..30_000 {
            world.set(0, format!("k{n}"), [7; 200]);
            world.run_for(Duration::from_micros(120));
        }
        settle(&mut world, ms(20_000));
        assert_eq!(total(&world, |it| it.drop_limited + it.limited_writes), 0, "{nodes}, {loss}");
        assert_eq!(world.seen().counts.alarms, 0, "{nodes}, {loss}");
    }
}

#[test]
fn slow_members_pace_the_writer_unless_they_are_few() {
    for (slow, is_paced) in [(1..2, false), (1..7, true)] {
        let mut world = cluster(7, &Config { queue_max: 1000, ..without_syncs() });
        slow.for_each(|host| world.set_service_time(host, ms(4)));
        let mut refused = 0;
        for n in 0..4000 {
            // The members are slow for each packet, so the values must not compress.
            let write = world.set(0, format!("k{n}"), noise(n, 200));
            let reply = world.reply_to(write);
            refused += usize::from(matches!(reply, Some(Err(CommandError::Overloaded { .. }))));
            world.run_for(Duration::from_micros(250));
        }
        assert_eq!(refused > 0, is_paced, "{refused} writes were refused");
        world.run_for(ms(10_000));
        assert!(world.up().all(|host| world.view(host).entry_counts().0 == 4000 - refused));
    }
}

#[test]
fn a_relay_with_a_small_budget_keeps_it_and_delays_nobody() {
    let mut world = cluster(100, &Config::lan());
    let order = in_order(&world);
    let (relay, writer) = (order[0], order[99]);
    world
        .configure(relay, Config { bytes_per_second: 4000, ..Config::lan() })
        .expect("it is valid");
    let (before, began) = (world.traffic(relay), world.now());
    for n in 0..200 {
        let topic = Topic::key("kv", format!("k{n}").as_bytes());
        world.track(topic.clone());
        world.set(writer, format!("k{n}"), [7; 200]);
        world.run_for(ms(50));
        assert_eq!(world.untrack(&topic).reached.len(), 100, "write {n}");
    }
    let allowed = 4000.0 * (world.now().since(began).as_secs_f64() + 1.0);
    assert!((world.traffic(relay) - before).bytes_sent as f64 <= allowed);
}

#[test]
fn frequent_readers_get_a_direct_copy_and_still_relay() {
    let mut world = cluster(300, &without_syncs());
    let order = in_order(&world);
    let (writer, readers) = (order[150], [order[1], order[299]]);
    let policy = Policy { hot: true, ..Policy::default() };
    world.command(0, Command::Declare { keyspace: "kv".to_owned(), policy });
    world.run_for(ms(100));
    time_of_write(&mut world, writer, "k");
    for reader in readers.repeat(120) {
        world.command(reader, Command::Read { keyspace: "kv".to_owned(), key: b"k".to_vec() });
    }
    world.run_for(ms(100));
    world.set(writer, "k", "new");
    world.run_for(Duration::from_micros(800));
    assert!(readers.iter().all(|&host| world.get(host, "k") == Some(b"new".to_vec())));
    world.run_for(ms(20));
    assert!(world.up().all(|host| world.get(host, "k") == Some(b"new".to_vec())));
}

#[test]
fn replayed_updates_are_not_multiplied() {
    let mut world = cluster(100, &Config::lan());
    world.record_packets_at([1].into_iter().collect());
    for n in 0..300 {
        world.set(0, format!("k{n}"), "v");
        world.run_for(ms(20));
    }
    world.run_for(ms(60_000));
    let (key, before) = (HashKey::for_cluster("tidings"), total(&world, |it| it.tree_packets_sent));
    let heard: Vec<_> = world.recorded_packets().cloned().collect();
    let frames = heard.iter().flat_map(|it| Frames::new(&it[packet::HEADER_BYTES..]).flatten());
    let entries: Vec<&[u8]> = frames.filter(|it| it.0 == kind::ENTRY).map(|it| it.1).collect();
    assert!(entries.len() >= 300);
    for entry in entries.repeat(3) {
        let mut bytes = Vec::new();
        packet::begin(&mut bytes, &key, world.id(7));
        let packet = PacketName { number: 1, attempt: 0 };
        Handover { packet, range: Some(MemberRange::ALL) }.put(&mut bytes);
        put_frame(&mut bytes, kind::ENTRY, |out| out.extend_from_slice(entry));
        packet::seal(&mut bytes, 0, &key);
        world.inject(2, 7, &bytes);
        world.run_for(ms(2));
    }
    // Unchecked, each of the 900 packets would reach all members.
    assert!(total(&world, |it| it.tree_packets_sent) - before <= 32 * 100);
}

#[test]
fn receivers_commit_twice_a_second() {
    let mut world = cluster(3, &Config { durable: true, ..Config::lan() });
    let before = world.disk(1).transactions();
    for n in 0..500 {
        world.set(0, format!("k{n}"), "v");
        world.run_for(ms(20));
    }
    assert!(world.disk(1).transactions() - before <= 25);
    world.run_for(ms(510));
    (0..3).for_each(|host| world.crash(host));
    world.restart(1);
    assert_eq!(world.view(1).entry_counts().0, 500);
}

#[test]
fn a_budget_that_is_reached_delays_updates_and_finally_refuses_writes() {
    let mut world =
        cluster(9, &Config { bytes_per_second: 9001, queue_max: 1200, ..Config::lan() });
    let began = world.now();

    let mut refused = 0;
    for n in 0..1000 {
        let write = world.set(0, format!("k{n}"), noise(n, 203));
        refused += usize::from(world.reply_to(write).is_some_and(|reply| reply.is_err()));
        world.run_for(ms(23));
    }
    settle(&mut world, ms(600_000));

    assert!(refused > 0);
    assert!(world.up().all(|host| world.view(host).entry_counts().0 == 1000 - refused));

    // Only the pages of syncs may run into debt.
    let allowed = 9001.0 * (world.now().since(began).as_secs_f64() + 2.0);
    assert!(world.up().all(|host| world.traffic(host).bytes_sent as f64 <= allowed));
}

#[test]
fn a_service_does_not_wait_for_a_budget_that_large_keys_have_used_up() {
    let mut world = cluster(4, &Config { bytes_per_second: 20_000, ..Config::lan() });
    for n in 0..300 {
        world.set(0, format!("k{n}"), noise(n, 2017));
    }
    world.run_for(ms(1000));
    assert!(!world.view(0).pace_status().expect("it has a budget").outlook.meets);

    let key = [&world.id(0).0[..], b"web"].concat();
    world.command(0, Command::Offer { writes: vec![(key.clone(), Some(b"critical".to_vec()))] });
    world.run_for(ms(100));
    assert!(world.up().all(|host| world.view(host).entry(SERVICES, &key).is_some()));
}
