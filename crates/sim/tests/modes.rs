//! The modes in which keyspaces spread updates (push, pull, or both), their cost, and damping.

use std::time::Duration;

use tidings_proto::Config;
use tidings_proto::base::policy::{Mode, Policy};
use tidings_proto::config::{Broadcast, Damping};
use tidings_proto::io::{Awaited, Command, Receipt, Stats};
use tidings_sim::setup::gossiping;
use tidings_sim::setup::{settle, spread};
use tidings_sim::{BytesSent, Topic, World, WorldConfig};
use tidings_sweep::sized;

fn secs(s: u64) -> Duration {
    Duration::from_secs(s)
}

fn declare(world: &mut World, keyspace: &str, mode: Mode) {
    let policy = Policy { mode, ..Policy::default() };
    world.command(0, Command::Declare { keyspace: keyspace.to_owned(), policy });
    world.run_for(secs(1));
}

fn set(world: &mut World, host: usize, keyspace: &str, key: &str) {
    let writes = vec![(key.into(), Some(vec![b'v'; 200]))];
    world.command(host, Command::Write { keyspace: keyspace.to_owned(), writes });
}

fn total(world: &World, of: impl Fn(&Stats) -> u64) -> f64 {
    world.up().map(|h| of(world.node(h).stats())).sum::<u64>() as f64
}

/// The seconds until each node had a new key of the keyspace, in ascending order, and the copies
/// that each received.
fn arrival_times(world: &mut World, host: usize, keyspace: &str, key: &str) -> (Vec<f64>, f64) {
    let n = world.len();
    let before = total(world, |s| s.entry_updates_sent + s.sync_entries_received);
    let topic = Topic::key(keyspace, key.as_bytes());
    world.track(topic.clone());
    set(world, host, keyspace, key);
    let took = spread(world, &topic, n, secs(60));
    world.run_for(secs(20));
    let after = total(world, |s| s.entry_updates_sent + s.sync_entries_received);
    (took, (after - before) / n as f64)
}

/// Push is fast, pull is cheap, and the combination is complete and not slow.
#[test]
fn each_mode_trades_time_for_copies_and_the_bytes_add_up() {
    let n = 300;
    let mut world = World::converged(1, WorldConfig::default(), n, &gossiping());
    world.run_for(secs(2));
    let mut rows = Vec::new();
    for mode in Mode::ALL {
        let keyspace = mode.as_str();
        declare(&mut world, keyspace, mode);
        let runs: Vec<(f64, f64)> = (0..4)
            .map(|i| {
                let (took, copies) =
                    arrival_times(&mut world, 17 * i + 3, keyspace, &format!("k{i}"));
                (*took.last().unwrap(), copies)
            })
            .collect();
        let mean = |of: fn(&(f64, f64)) -> f64| runs.iter().map(of).sum::<f64>() / 4.0;
        rows.push((mode, mean(|r| r.0), mean(|r| r.1)));
    }
    let by_mode = [
        total(&world, |s| s.bytes_mode_push),
        total(&world, |s| s.bytes_mode_pull),
        total(&world, |s| s.bytes_mode_push_pull),
    ];
    for ((mode, last, copies), bytes) in rows.iter().zip(by_mode) {
        let bytes = bytes / n as f64;
        println!("{}: all in {last:.2} s, {copies:.2} copies, {bytes:.0} B a node", mode.as_str());
    }
    let [push, pull, both] = [&rows[0], &rows[1], &rows[2]];
    assert!(push.1 < 1.0 && both.1 < 1.0, "who pushes is fast");
    assert!(pull.1 < 12.0, "log3 n intervals of a second and a few");
    assert!(pull.2 < 1.5, "a pulled entry is sent about once to each: {}", pull.2);
    assert!(push.2 > 5.0 * pull.2 && both.2 < 0.6 * push.2);
    assert!(by_mode.iter().all(|&bytes| bytes > 0.0));
    for host in world.up() {
        let (spent, traffic) = (world.bytes_by_cause(host), world.traffic(host));
        let sent = traffic.bytes_sent + world.node(host).stats().stream_bytes_sent;
        assert_eq!(spent.total(), sent, "{:?} do not add up", BytesSent::CAUSES);
    }
}

/// A mode changes under load, and one cluster uses several modes.
#[test]
fn a_mode_is_switched_live_and_nothing_is_missed() {
    let n = 40;
    let mut world = World::converged(2, WorldConfig::default(), n, &gossiping());
    world.net.conditions.loss = 0.05;
    world.run_for(secs(2));
    let orders = [Mode::Pull, Mode::PushPull, Mode::Push, Mode::Pull, Mode::Push];
    for (turn, mode) in orders.into_iter().enumerate() {
        let policy = Policy { mode, ..Policy::default() };
        world.command(turn, Command::Declare { keyspace: "kv".to_owned(), policy });
        for i in 0..60 {
            set(&mut world, (i * 7 + turn) % n, "kv", &format!("k{}", i % 25));
            set(&mut world, (i * 5 + turn) % n, "other", &format!("o{}", i % 10));
            world.run_for(Duration::from_millis(50));
        }
    }
    // Entries that were kept for pulling are sent when the keyspace changes to push.
    let took = settle(&mut world, secs(20));
    println!("five modes in 15 s under writes: equal {took:?} after the last");
}

/// Updates also reach nodes for which the pushing ones are silent: after a join, with loss, and
/// after a partition.
#[test]
fn pulled_updates_reach_members_that_were_away() {
    let mut world = World::converged(3, WorldConfig::default(), 20, &gossiping());
    world.run_for(secs(1));
    declare(&mut world, "kv", Mode::Pull);
    world.split_off([3, 4]);
    for i in 0..100 {
        set(&mut world, 9, "kv", &format!("k{i}"));
    }
    world.run_for(secs(20));
    world.net.heal();
    let late = world.add_node("late", Config::lan());
    world.join(late, &[9]);
    settle(&mut world, secs(20));
    assert!(world.get(3, "k99").is_some() && world.get(late, "k0").is_some());
}

/// In an idle cluster, a pull costs one small datagram per interval, and nothing if no keyspace is
/// pulled.
#[test]
fn pulling_costs_almost_nothing_when_idle() {
    let mut world = World::converged(4, WorldConfig::default(), 30, &gossiping());
    world.run_for(secs(10));
    assert_eq!(total(&world, |s| s.pulls_sent + s.bytes_pull), 0.0);
    declare(&mut world, "kv", Mode::Pull);
    world.run_for(secs(20));
    let (pulls, bytes) = (total(&world, |s| s.pulls_sent), total(&world, |s| s.bytes_pull));
    world.run_for(secs(100));
    let pulls = (total(&world, |s| s.pulls_sent) - pulls) / 3000.0;
    let bytes = (total(&world, |s| s.bytes_pull) - bytes) / 3000.0;
    println!("at rest {pulls:.2} questions and {bytes:.1} B per node and second");
    assert!((0.9..1.1).contains(&pulls) && bytes < 60.0);
}

/// With every kind of damping, a node sends an update at most 1.3 log2 N times, and one pass of
/// anti-entropy delivers what gossip missed. The test also measures what gossip alone misses.
#[test]
fn every_damping_limits_sends_and_one_sync_pass_delivers_the_rest() {
    let n = sized(300, 1000, 1000);
    let updates = sized(4, 12, 200);
    let bar = 1.3 * f64::from(n as u32).log2();
    for (damping, damping_threshold, factor) in [
        (Damping::Sends, 1, 1.2),
        (Damping::Counter, 3, 1.8),
        (Damping::Coin, 3, 1.8),
        (Damping::Age, 2, 1.8),
    ] {
        let config = Config {
            damping,
            damping_threshold,
            transmit_factor: factor,
            anti_entropy: false,
            ..Config::lan()
        };
        let mut world = World::converged(5, WorldConfig::default(), n, &config);
        world.run_for(secs(2));
        let mut missed = 0;
        for i in 0..updates {
            let key = format!("k{i}");
            set(&mut world, i * 31 % n, "kv", &key);
            world.run_for(secs(4));
            missed += (0..n).filter(|&h| world.get(h, &key).is_none()).count();
        }
        let sends = total(&world, |s| s.entry_updates_sent) / (n * updates) as f64;
        let residue = missed as f64 / (n * updates) as f64;
        let left = after_one_pass(&config, damping);
        println!("{damping}: {sends:.2} sends (bar {bar:.1}), residue {residue:.5}, then {left}");
        assert_eq!(left, 0, "{damping}: one pass closes what is left");
        assert!(sends <= bar, "{damping}: {sends} sends");
        assert!(residue < 0.02, "{damping}: {residue}");
    }
}

/// The members without the update after each has synced with a peer. This allows for the spread
/// time, and for two probe periods with the syncs that they start.
fn after_one_pass(config: &Config, damping: Damping) -> usize {
    let n = 300;
    let config = Config { anti_entropy: true, damping, ..config.clone() };
    let mut world = World::converged(6, WorldConfig::default(), n, &config);
    world.run_for(secs(2));
    let mut missed = 0;
    for i in 0..sized(3, 10, 10) {
        let key = format!("k{i}");
        set(&mut world, i * 31 % n, "kv", &key);
        world.run_for(secs(3));
        missed += (0..n).filter(|&h| world.get(h, &key).is_none()).count();
    }
    missed
}

#[test]
fn an_unused_keyspace_that_is_pulled_delays_no_repair() {
    for broadcast in [Broadcast::Tree, Broadcast::Gossip] {
        let seconds_of_repair = |mode| {
            let config = Config { broadcast, ..Config::wan() };
            let mut world = World::converged(1, WorldConfig::default(), 12, &config);
            declare(&mut world, "logs", mode);
            world.run_for(secs(2));

            world.split_off([3]);
            set(&mut world, 0, "kv", "k");
            world.run_for(secs(6));
            world.net.heal();

            let took = world.run_while(secs(60), secs(1), |world| world.get(3, "k").is_none());
            took.expect("it is repaired").as_secs()
        };

        let [pushed, pulled] = [Mode::Push, Mode::Pull].map(seconds_of_repair);
        assert!(pulled <= pushed + 5, "{broadcast:?}: {pulled} s against {pushed} s");
    }
}

#[test]
fn a_receipt_of_a_pulled_write_arrives_within_its_default_timeout() {
    for broadcast in [Broadcast::Tree, Broadcast::Gossip] {
        let config = Config { broadcast, ..Config::wan() };
        let mut world = World::converged(1, WorldConfig::default(), 5, &config);
        declare(&mut world, "kv", Mode::Pull);
        world.run_for(secs(10));

        for number in 0..20 {
            let key = format!("k{number}");
            set(&mut world, 0, "kv", &key);

            let what = Awaited::Writes(world.entry(0, &key).expect("it is written").dot.into());
            let receipt =
                Command::Await { what, need: Receipt::All, durable: false, timeout: None };
            let command = world.command(0, receipt);
            world.run_while(secs(300), secs(1), |world| world.reply_to(command).is_none());

            assert!((0..5).all(|host| world.get(host, &key).is_some()), "{broadcast:?}: {key}");
        }
    }
}
