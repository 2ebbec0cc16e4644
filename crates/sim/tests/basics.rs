//! The simulator is deterministic, and the smallest clusters work.

use std::time::Duration;

use tidings_proto::Config;
use tidings_proto::io::{Command, Reply};
use tidings_sim::setup::{joined, mixed_workload, settle};
use tidings_sim::{BytesSent, World, WorldConfig};

fn secs(s: u64) -> Duration {
    Duration::from_secs(s)
}

fn eventful_hash(seed: u64) -> u128 {
    mixed_workload(seed).trace_hash()
}

/// Every byte that a node sends is counted for some purpose.
#[test]
fn bytes_by_cause_sum_to_all_bytes() {
    let mut all = BytesSent::default();
    for world in (3..30).map(mixed_workload) {
        for host in 0..world.len() {
            let (spent, traffic) = (world.bytes_by_cause(host), world.traffic(host));
            assert_eq!(spent.total(), traffic.bytes_sent + traffic.stream_bytes_sent);
            all += spent;
        }
    }
    println!("{all:?}");
    // Heartbeats need another detector than the default, and pulls need keyspaces that are pulled.
    let never: Vec<&str> =
        BytesSent::CAUSES.into_iter().zip(all.bytes).filter(|c| c.1 == 0).map(|c| c.0).collect();
    assert_eq!(never, ["heartbeats", "pull"], "{all:?}");
    assert!(all.duplicates > 0 && all.bytes_duplicate > 0);
}

/// Rule 9.
#[test]
fn equal_seeds_give_equal_traces() {
    let first = eventful_hash(1);
    println!("trace of seed 1: {first:032x}");
    assert_eq!(first, eventful_hash(1));
    assert_ne!(first, eventful_hash(2));
}

#[test]
fn a_single_node_works_and_sends_nothing() {
    let mut world = World::new(1, WorldConfig::default());
    let a = world.add_node("a", Config::lan());
    world.run_for(secs(5));
    let written = world.set(a, "k", "v");
    world.emit(a, "hello", b"");
    world.run_for(secs(60));
    assert!(
        matches!(world.reply_to(written), Some(Ok(Reply::Written { .. }))),
        "{:?}",
        world.reply_to(written)
    );
    assert_eq!(world.get(a, "k").as_deref(), Some(&b"v"[..]));
    assert_eq!((world.traffic(a).datagrams_sent, world.sends_to_self()), (0, 0));
    assert_eq!(world.view(a).counts(), (1, 0, 0));
    world.check_quiet().unwrap();
}

#[test]
fn two_and_three_nodes_share_keys_and_leave() {
    for n in [2, 3] {
        let mut world = joined(n as u64, WorldConfig::default(), n, &Config::lan());
        for i in 0..n {
            world.set(i, format!("k{i}"), "v");
        }
        world.run_for(secs(1));
        settle(&mut world, secs(10));
        for host in 0..n {
            assert_eq!(world.get(host, format!("k{}", n - 1)).as_deref(), Some(&b"v"[..]));
        }
        world.command(n - 1, Command::Leave);
        world.run_for(secs(3));
        world.crash(n - 1);
        world.run_for(secs(15));
        assert!(world.all_see_alive(n - 1));
        assert!(world.seen().first_failed.is_empty(), "leaving is not failing");
    }
}

/// Updates spread with a fanout of 1. A fanout above the number of nodes causes no panic and no
/// duplicate packets. The simulator counts datagrams that a node sends to itself, and those that
/// one call sends twice to the same peer.
#[test]
fn any_fanout_spreads_in_a_small_cluster() {
    for fanout in [1, 2, 3, 64] {
        let config = Config { fanout, eager_fanout: fanout, ..Config::lan() };
        let mut world = joined(5, WorldConfig::default(), 3, &config);
        world.set(1, "k", "v");
        world.run_for(secs(2));
        assert!(world.up().all(|h| world.get(h, "k").is_some()), "fanout {fanout}");
        assert_eq!((world.duplicate_sends(), world.sends_to_self()), (0, 0), "fanout {fanout}");
    }
}
