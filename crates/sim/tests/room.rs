//! Services and status tags have room and priority of their own, whatever a writer of keys does.

use std::time::Duration;

use tidings_proto::Config;
use tidings_proto::base::policy::SERVICES;
use tidings_proto::config::Broadcast;
use tidings_proto::io::{Command, CommandId};
use tidings_proto::limits::{FACTS_BYTES_MAX, Limits, PENDING_WRITES_MAX, TAGS_MAX};
use tidings_sim::network::{Conditions, Latency};
use tidings_sim::setup::{joined, noise, settle};
use tidings_sim::{World, WorldConfig};

const SECOND: Duration = Duration::from_secs(1);
const STEP: Duration = Duration::from_millis(20);

/// Its round trip is 70 ms.
fn distant(hosts: usize, config: &Config) -> World {
    let delay = Duration::from_millis(35);
    let conditions =
        Conditions { latency: Latency::Uniform(delay, delay + delay / 100), ..Conditions::lan() };
    joined(1, WorldConfig { conditions, checks: false, ..WorldConfig::default() }, hosts, config)
}

fn join(world: &mut World, name: &str, config: Config) -> usize {
    let host = world.add_node(name, config);
    world.command(host, Command::Join { addrs: vec![world.addr(1)], retry: true });
    host
}

fn offer(world: &mut World, value: &[u8]) -> CommandId {
    let writes = vec![([&world.id(0).0[..], b"web"].concat(), Some(value.to_vec()))];
    world.command(0, Command::Offer { writes })
}

fn all_offer(world: &World, value: &[u8]) -> bool {
    let has = |host| {
        world.view(host).entries(SERVICES, b"").any(|entry| entry.value.as_deref() == Some(value))
    };
    world.up().all(has)
}

fn set_tag(world: &mut World, name: &str, bytes: usize) -> bool {
    let set = vec![(name.to_owned(), "v".repeat(bytes))];
    let command = world.command(0, Command::SetTags { set, unset: Vec::new() });
    world.run_for(STEP);
    world.reply_to(command).expect("a tag waits for nothing").is_ok()
}

fn has_tag(world: &World, host: usize, name: &str) -> bool {
    world.view(host).facts(world.id(0)).is_some_and(|facts| facts.tags.contains_key(name))
}

fn fill_tags(world: &mut World) {
    (1..TAGS_MAX).for_each(|number| assert!(set_tag(world, &format!("t{number}"), 5)));
    assert!((0..128).rev().any(|bytes| set_tag(world, "last", bytes)));
    assert_eq!(world.view(0).facts(world.id(0)).unwrap().bytes.len(), FACTS_BYTES_MAX);
    assert!(!set_tag(world, "more", 0));
}

fn write_for_a_second(world: &mut World, per_step: u64, bytes: usize) {
    for _ in 0..50 {
        for number in 0..per_step {
            let seed = world.now().as_millis() * per_step + number;
            world.set(0, seed.to_string(), noise(seed, bytes));
        }
        world.run_for(STEP);
    }
}

#[test]
fn a_service_and_a_tag_arrive_within_a_second_beside_a_flood_of_keys() {
    let usual = Config { queue_max: 4096, ..Config::lan() };
    let limited = Config { peer_writes: 50, ..usual.clone() };
    let cases = [
        ("the links are backed up", usual.clone(), 850),
        ("the writer is over its rate", limited.clone(), 10),
        ("the same by gossip", Config { broadcast: Broadcast::Gossip, ..limited }, 10),
        ("all values have to be fetched", usual, 1200),
    ];
    for (case, config, bytes) in cases {
        let mut world = distant(3, &config);
        (0..2).for_each(|_| write_for_a_second(&mut world, 60, bytes));
        let behind = world.view(0).entry_counts().0 - world.view(2).entry_counts().0;
        let writers_wait = world.view(0).writers_waited().is_some();
        assert!(behind > 1000 || writers_wait, "{case}: only {behind} keys wait");

        for version in 0..2 {
            let service = noise(version, bytes);
            let tag = format!("t{version}");
            offer(&mut world, &service);
            assert!(set_tag(&mut world, &tag, 1));

            write_for_a_second(&mut world, 60, bytes);
            assert!(all_offer(&world, &service), "{case}");
            assert!(world.up().all(|host| has_tag(&world, host, &tag)), "{case}");
        }
    }
}

#[test]
fn no_limit_that_keys_have_reached_refuses_a_service() {
    let with = |limits| Config { limits, ..Config::lan() };
    for config in [
        Config { state_bytes_max: 1 << 16, ..Config::lan() },
        with(Limits { entries: 20, ..Limits::default() }),
        with(Limits { keyspaces: 1, ..Limits::default() }),
    ] {
        let mut world = distant(3, &config);
        (100..300).for_each(|key| _ = world.set(1, key.to_string(), [1; 509]));
        world.run_for(5 * SECOND);
        offer(&mut world, b"passing");
        world.run_for(SECOND);
        assert!(all_offer(&world, b"passing"));

        // A newcomer gets this key after the service.
        world.set(1, "100", [2; 509]);
        let newcomer = join(&mut world, "new", config);
        settle(&mut world, 30 * SECOND);
        assert_eq!(world.get(newcomer, "100"), Some(vec![2; 509]));
    }
}

#[test]
fn a_service_is_accepted_while_keys_fill_the_queue_of_the_disk() {
    let mut world = distant(1, &Config { durable: true, ..Config::lan() });
    (0..PENDING_WRITES_MAX).for_each(|key| _ = world.delete(0, key.to_string()));
    let key = world.set(0, "more", "v");
    let service = offer(&mut world, b"passing");

    world.run_for(60 * SECOND);
    assert_eq!([key, service].map(|write| world.reply_to(write).unwrap().is_ok()), [false, true]);
}

#[test]
fn a_full_member_gets_a_service_that_it_has_missed_behind_many_keys() {
    let mut world = distant(2, &Config::lan());
    let small = join(&mut world, "small", Config { state_bytes_max: 1 << 16, ..Config::lan() });
    settle(&mut world, 30 * SECOND);
    (0..40).for_each(|key| _ = world.set(0, key.to_string(), noise(key, 100_000)));
    world.run_for(30 * SECOND);

    // Together they take more than one page.
    world.split_off([small]);
    for number in 0..20 {
        let writes = vec![([&world.id(0).0[..], &[number]].concat(), Some(vec![number; 16_000]))];
        world.command(0, Command::Offer { writes });
    }
    offer(&mut world, b"critical");
    world.run_for(30 * SECOND);
    assert!(!all_offer(&world, b"critical"));

    world.net.heal();
    world.run_for(20 * SECOND);
    assert!(all_offer(&world, b"critical"));
}

#[test]
fn status_tags_exceed_a_full_record() {
    let tags = [(".problems", 96), (".lossy", 0), (".stale", 2)];
    let mut world = distant(3, &Config::lan());
    fill_tags(&mut world);
    for (name, bytes) in tags {
        assert!(set_tag(&mut world, name, bytes), "{name}");
    }
    assert!(!set_tag(&mut world, ".stale", 384), "its author has to try a shorter one");
    world.run_for(30 * SECOND);
    assert!(has_tag(&world, 2, ".problems") && has_tag(&world, 2, ".stale"));
}
