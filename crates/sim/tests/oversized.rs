//! Concurrent writes can take a value that merges beyond the limit of a write, and of a message.
//! It still reaches every member, and outlasts a restart.

use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Duration;

use tidings_proto::Config;
use tidings_proto::base::operation::{Kind, Operation};
use tidings_proto::base::rng::Rng;
use tidings_proto::config::Reconciliation;
use tidings_proto::io::{Alarm, Command, CommandError, CommandId, Event};
use tidings_proto::limits::{KEY_BYTES_MAX, PAGE_BYTES, STREAM_BYTES_MAX, VALUE_BYTES_MAX};
use tidings_proto::state::crdt::Merged;
use tidings_proto::state::disk;
use tidings_proto::state::entry::READABLE;
use tidings_sim::check::packets_are_accepted;
use tidings_sim::network::Latency;
use tidings_sim::setup::{joined, noise, settle};
use tidings_sim::{Record, World, WorldConfig};
use tidings_sweep::{seeds, sized};

const KEY: &str = "doc";
const SETTLED: Duration = Duration::from_secs(120);
const KINDS: [Kind; 7] =
    [Kind::Register, Kind::Counter, Kind::Set, Kind::Flag, Kind::Max, Kind::Min, Kind::Map];
const METHODS: [Reconciliation; 4] =
    [Reconciliation::Auto, Reconciliation::Digest, Reconciliation::Merkle, Reconciliation::Sketch];

#[test]
fn up_to_64_concurrent_writers_lose_nothing_with_lowered_limits() {
    for seed in seeds(sized(7, 21, 1000)) {
        let mut rng = Rng::from_u64(seed);
        let kind = KINDS[seed as usize % KINDS.len()];
        let writers = match seed as usize / KINDS.len() {
            0 => 5 + rng.index(20),
            1 => 64,
            _ => 5 + rng.index(60),
        };
        let has_contents = matches!(kind, Kind::Register | Kind::Set | Kind::Map);
        let limit = if has_contents { 400 + rng.index(2000) } else { 40 };
        let config = Config { reconciliation: METHODS[rng.index(METHODS.len())], ..limited(limit) };
        println!("seed {seed}: {writers} writers of a {kind:?} of at most {limit} bytes");

        let mut world = cluster(seed, writers, &config);
        world.net.conditions.loss = if rng.chance(0.5) { 0.05 } else { 0.0 };
        assert!(write_join_and_restart(&mut world, kind, &config) > limit);
    }
}

#[test]
fn five_concurrent_writers_lose_nothing_at_full_size() {
    let config = limited(VALUE_BYTES_MAX);
    for kind in [Kind::Register, Kind::Set, Kind::Map] {
        let bytes = write_join_and_restart(&mut cluster(1, 5, &config), kind, &config);
        assert!(bytes > STREAM_BYTES_MAX, "{bytes}");
    }
}

#[test]
fn an_oversized_value_raises_an_alarm_and_accepts_only_what_shrinks_it() {
    let mut world = cluster(2, 6, &limited(1000));
    finished(&mut world, 0, Operation::Insert(vec![1])).unwrap();
    let elements = write_at_once(&mut world, 0..5, Kind::Set);
    settle(&mut world, SETTLED);
    assert!((0..6).all(|host| alarms(&world, host) > 0));

    world.run_for(Duration::from_secs(3));
    let before_restart = alarms(&world, 5);
    restart_with(&mut world, 5, limited(1000));
    world.run_for(Duration::from_secs(2));
    assert!(alarms(&world, 5) > before_restart);

    let refused = finished(&mut world, 5, Operation::Insert(vec![2]));
    assert!(matches!(refused, Err(CommandError::ValueLength { .. })), "{refused:?}");

    // The first element is shorter than the record of the writer that removes it.
    for element in [vec![1]].into_iter().chain(elements.into_iter().skip(1)) {
        finished(&mut world, 5, Operation::Remove(element)).unwrap();
    }
    finished(&mut world, 5, Operation::Insert(vec![2])).unwrap();
    settle(&mut world, SETTLED);

    let raised = alarms(&world, 0);
    world.run_for(SETTLED);
    assert_eq!(alarms(&world, 0), raised);
    assert_eq!(parts_at(&world, 0).len(), 2);
}

#[test]
fn a_newcomer_joins_while_an_oversized_value_and_other_keys_keep_changing() {
    let config = limited(PAGE_BYTES / 3);
    let mut world = cluster(3, 5, &config);
    let elements = write_at_once(&mut world, 0..5, Kind::Set);
    settle(&mut world, SETTLED);

    (1..5).for_each(|host| world.crash(host));
    world.net.conditions.latency = Latency::Constant(Duration::from_millis(35));
    let newcomer = world.add_node_with("newcomer", config, &[], &[0]);
    for round in 0..100 {
        update(&mut world, 0, Kind::Set, Operation::Remove(vec![round]));
        world.set(0, "other", [round]);
        world.run_for(Duration::from_millis(50));
    }

    assert!(world.view(newcomer).synced());
    assert!(parts_at(&world, newcomer) == elements);
}

#[test]
fn the_only_copy_that_release_0_5_has_stored_spreads_after_a_missed_collection_and_can_be_deleted()
{
    let config = Config { limits: Config::lan().limits, ..collecting_soon() };
    let mut world = cluster(10, 4, &config);
    let elements = write_at_once(&mut world, 0..4, Kind::Set);
    world.set(0, "deleted", "value");
    world.run_for(Duration::from_secs(20));

    world.crash(1);
    let mut pairs = world.disk(1).snapshot();
    let entries = pairs.iter_mut().filter(|(place, _)| disk::is_entry(place));
    entries.for_each(|(_, entry)| entry[0] &= !READABLE);
    world.disk_mut(1).roll_back(pairs);

    world.delete(0, "deleted");
    world.run_for(3 * SETTLED);
    for host in [0, 2, 3] {
        world.crash(host);
        skip_entries(&mut world, host);
    }

    (0..4).for_each(|host| world.restart(host));
    world.run_for(Duration::from_secs(30));
    assert_eq!(world.get(1, "deleted"), None);
    assert!(world.up().all(|host| parts_at(&world, host) == elements));
    assert!(world.up().all(|host| world.node(host).stats().state_faults == 0));

    world.crash(1);
    finished(&mut world, 0, Operation::Clear).unwrap();
    world.run_for(3 * SETTLED);
    assert_eq!(world.view(0).tombstones(), 0);

    world.restart(1);
    world.run_for(SETTLED);
    assert!(world.up().all(|host| world.entry(host, KEY).is_none()));
}

#[test]
fn short_values_that_lose_against_long_ones_do_not_overflow_a_response() {
    let comparing =
        Config { gossip: false, reconciliation: Reconciliation::Sketch, ..Config::lan() };

    // The member with the short values has to begin the comparison, so each has them once.
    for (loser, winner) in [(0, 1), (1, 0)] {
        let mut world = cluster(7, 2, &comparing);
        (0..6).for_each(|key| _ = world.set(loser, [key], "short"));
        world.run_for(Duration::from_millis(2));
        (0..6).for_each(|key| _ = world.set(winner, [key], vec![key; 400_000]));

        settle(&mut world, SETTLED);
        packets_are_accepted(&world).unwrap();
    }
}

#[test]
fn a_long_change_of_a_long_key_does_not_overflow_a_datagram() {
    let config = Config { anti_entropy: false, ..Config::lan() };
    let mut world = cluster(8, 3, &config);
    for element in 0..8 {
        let key = vec![b'k'; KEY_BYTES_MAX];
        let operation = Operation::Insert(noise(element, 950));
        world
            .command(0, Command::Update { keyspace: "kv".into(), key, kind: Kind::Set, operation });
        world.run_for(Duration::from_secs(1));
    }

    assert!(world.largest_datagram(0) <= config.datagram_bytes);
    settle(&mut world, SETTLED);
}

/// All members write at once, a newcomer joins, and all restart. Returns the size of the value.
fn write_join_and_restart(world: &mut World, kind: Kind, config: &Config) -> usize {
    let writers = world.len();
    let parts = write_at_once(world, 0..writers, kind);
    let assert_all_have_every_write = |world: &World| {
        for host in 0..world.len() {
            let value = value_at(world, host);
            assert_eq!(value.context().writers(), writers);
            match kind {
                Kind::Counter => assert_eq!(value.number(), Some((0..writers as i128).sum())),
                Kind::Max => assert_eq!(value.number(), Some(writers as i128 - 1)),
                Kind::Min => assert_eq!(value.number(), Some(0)),
                Kind::Flag => assert!(value.is_enabled()),
                Kind::Register | Kind::Set | Kind::Map => assert!(parts_at(world, host) == parts),
            }
        }
        packets_are_accepted(world).unwrap();
    };
    settle(world, SETTLED);
    assert_all_have_every_write(world);

    let newcomer = world.add_node_with("newcomer", config.clone(), &[], &[0]);
    let step = Duration::from_millis(100);
    world.run_while(SETTLED, step, |world| !world.view(newcomer).synced()).expect("it joins");
    assert_all_have_every_write(world);

    world.run_for(Duration::from_secs(3));
    (0..world.len()).for_each(|host| world.crash(host));
    (0..world.len()).for_each(|host| world.restart(host));
    assert_all_have_every_write(world);

    settle(world, SETTLED);
    assert_all_have_every_write(world);
    value_at(world, 0).size()
}

/// Returns the contents of the writes, each of which is near the limit and is acknowledged.
fn write_at_once(world: &mut World, writers: Range<usize>, kind: Kind) -> BTreeSet<Vec<u8>> {
    let bytes = world.view(0).config().limits.value_bytes * 85 / 100;
    let contents = |host: usize| noise(host as u64, bytes);
    let assignment = |host| Operation::Assign { value: contents(host), read: None };
    let operation = |host: usize| match kind {
        Kind::Register => assignment(host),
        Kind::Counter => Operation::Add(host as i64),
        Kind::Set => Operation::Insert(contents(host)),
        Kind::Flag => Operation::Enable,
        Kind::Max | Kind::Min => Operation::Offer(host as i64),
        Kind::Map => Operation::Field {
            name: vec![host as u8],
            kind: Kind::Register,
            operation: assignment(host).into(),
        },
    };

    let commands =
        Vec::from_iter(writers.clone().map(|host| update(world, host, kind, operation(host))));
    world.run_for(Duration::from_secs(1));
    for command in commands {
        assert!(matches!(world.reply_to(command), Some(Ok(_))), "{:?}", world.reply_to(command));
    }
    writers.map(contents).collect()
}

fn limited(value_bytes: usize) -> Config {
    let mut config = Config { durable: true, ..Config::lan() };
    config.limits.value_bytes = value_bytes;
    config
}

/// Deletes are collected without the members that are away.
fn collecting_soon() -> Config {
    Config { member_retention: Duration::from_secs(5), tombstone_bytes_max: 0, ..limited(1000) }
}

fn cluster(seed: u64, members: usize, config: &Config) -> World {
    joined(seed, WorldConfig { record: Record::Events, ..WorldConfig::default() }, members, config)
}

/// Leaves the version vector on the disk, without the entries that it covers.
fn skip_entries(world: &mut World, host: usize) {
    let mut pairs = world.disk(host).snapshot();
    pairs.retain(|place, _| !disk::is_entry(place));
    world.disk_mut(host).roll_back(pairs);
}

fn restart_with(world: &mut World, host: usize, config: Config) {
    world.crash(host);
    world.reconfigure(host, config);
    world.restart(host);
}

fn update(world: &mut World, host: usize, kind: Kind, operation: Operation) -> CommandId {
    world.command(host, Command::Update { keyspace: "kv".into(), key: KEY.into(), kind, operation })
}

/// The result of an operation on the set.
fn finished(world: &mut World, host: usize, operation: Operation) -> Result<(), CommandError> {
    let command = update(world, host, Kind::Set, operation);
    world.run_for(Duration::from_secs(1));
    world.reply_to(command).expect("it is answered").clone().map(drop)
}

fn value_at(world: &World, host: usize) -> Merged {
    let value = world.entry(host, KEY).and_then(|entry| entry.merged);
    Merged::clone(&value.expect("the member has the value"))
}

fn parts_at(world: &World, host: usize) -> BTreeSet<Vec<u8>> {
    let value = value_at(world, host);
    match value.kind() {
        Kind::Map => value.registers().map(|(_, part)| part.to_vec()).collect(),
        _ => value.siblings().chain(value.elements()).map(|part| part.to_vec()).collect(),
    }
}

fn alarms(world: &World, host: usize) -> usize {
    let events = world.seen().events(host).iter();
    events.filter(|(_, event)| matches!(event, Event::Alarm(Alarm::ValueOversized { .. }))).count()
}
