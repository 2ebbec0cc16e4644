//! Every start is a new writer: a restored disk loses nothing, and restarts exhaust nothing.

use std::time::Duration;

use tidings_proto::Config;
use tidings_proto::base::operation::{Kind, Operation};
use tidings_proto::base::policy::{Consistency, Policy};
use tidings_proto::base::rng::Rng;
use tidings_proto::base::session::Session;
use tidings_proto::io::{Alarm, Command, Event, Stats};
use tidings_sim::setup::{joined, settle};
use tidings_sim::{Record, World, WorldConfig};
use tidings_sweep::soak;

#[test]
fn a_disk_that_is_rolled_back_while_the_witnesses_are_down_loses_nothing() {
    for tombstone_bytes_max in [0, 1 << 20] {
        let mut world = cluster(1, 3, Config { tombstone_bytes_max, ..durable() });
        let backup = world.disk(2).snapshot();
        world.crash(1);
        (0..20).for_each(|n| write(&mut world, 2, n));
        world.run_for(secs(5));
        world.crash(0);
        world.crash(2);
        world.disk_mut(2).roll_back(backup);
        restart(&mut world, 1);
        restart(&mut world, 2);
        (20..40).for_each(|n| write(&mut world, 2, n));
        world.delete(1, "unrelated");
        world.run_for(secs(60));
        restart(&mut world, 0);
        assert_holds(&mut world, 40);
    }
}

#[test]
#[ignore = "costly"]
fn a_counter_outlasts_any_number_of_restarts() {
    let mut world = cluster(2, 1, durable());
    let id = world.id(0);
    for n in 0..1100 {
        restart(&mut world, 0);
        write(&mut world, 0, n);
    }
    world.run_for(secs(120));
    assert_holds(&mut world, 1100);
    assert!(writers_of_counter(&world, 0) <= 257);
    assert!(world.id(0) == id && world.entry(0, "7").unwrap().dot.is_from(id));
    world.delete(0, "hits");
    world.run_for(secs(120));
    assert_eq!(world.entry(0, "hits"), None);
}

/// Three restarts a day of a thousand nodes are one every 29 seconds. Each process leaves a key
/// behind, which is the worst case for the version vector.
#[test]
fn restarts_never_exhaust_the_writers() {
    for has_disks in [true, false] {
        let mut config = Config { durable: has_disks, gc_interval: secs(60), ..Config::lan() };
        config.limits.writers = if soak() { 4096 } else { 128 };
        let (limit, mut world) = (config.limits.writers, cluster(3, 4, config));
        for n in 0..3 * limit {
            // Nodes that restart three times a day mostly run for hours.
            let host = if n % 40 == 0 { n / 40 % 4 } else { 3 };
            restart(&mut world, host);
            write(&mut world, host, n);
            world.run_for(secs(29));
            assert!(world.view(0).vector().len() < limit * 5 / 8, "after {n} restarts");
            assert!(writers_of_counter(&world, 0) < 40, "after {n} restarts");
        }
        assert_holds(&mut world, 3 * limit);
    }
}

/// Each side admits three quarters of the limit, and learns of the other's writers from its vector.
#[test]
fn the_writers_of_two_sides_of_a_cut_leave_room_for_deletes() {
    let mut config = Config { gc_interval: secs(120), ..durable() };
    config.limits.writers = 16;
    let mut world = cluster(1, 4, config);
    world.set(1, "token", "secret");
    world.run_for(secs(1));

    world.split_off([2, 3]);
    for host in [[1; 10], [3; 10]].concat() {
        restart(&mut world, host);
        world.set(host, "started", "yes");
        world.run_for(secs(1));
    }
    assert_eq!([0, 2].map(|host| world.view(host).vector().len()), [11, 11]);

    world.net.heal();
    world.run_for(secs(60));
    assert!(world.node(0).stats().entry_limit > 0, "the limit was not reached");

    let delete = world.delete(0, "token");
    world.run_for(secs(5));
    assert!(matches!(world.reply_to(delete), Some(Ok(_))), "{:?}", world.reply_to(delete));
    assert!(world.up().all(|host| world.get(host, "token").is_none()));

    // Collections drop the departed writers, which ends the shortage.
    world.run_for(secs(3600));
    settle(&mut world, secs(60));
}

#[test]
fn folds_count_exactly_with_partitions_departures_and_old_backups() {
    let mut folds = 0;
    for seed in 0..if soak() { 300 } else { 12 } {
        let (mut rng, mut config) = (Rng::from_u64(seed), durable());
        config.limits.writers = 512;
        let mut world = cluster(seed, 5, config);
        let mut backup = world.back_up(4);
        for n in 0..60 {
            let host = rng.index(5);
            folds += if world.is_up(host) { world.node(host).stats().values_folded } else { 0 };
            match rng.below(10) {
                0 => world.split_off([host, rng.index(5)]),
                1..=3 => world.net.heal(),
                4 => backup = world.back_up(4),
                5 => {
                    assert_holds(&mut world, n);
                    world.run_for(secs(1));
                    world.crash(4);
                    world.roll_back(4, backup.clone());
                    restart(&mut world, 4);
                }
                6 if world.is_up(3) => {
                    world.command(3, Command::Leave);
                    world.run_for(secs(10));
                    world.crash(3);
                }
                _ => {}
            }
            restart(&mut world, host);
            write(&mut world, host, n);
            world.run_for(Duration::from_millis(rng.below(40_000)));
        }
        assert_holds(&mut world, 60);
    }
    assert!(folds > 30, "{folds} folds");
}

#[test]
fn sessions_and_causes_do_not_fill_up_with_past_writers() {
    let mut world = cluster(4, 3, durable());
    let policy = Policy { consistency: Consistency::Causal, ..Policy::default() };
    world.command(0, Command::Declare { keyspace: "kv".to_owned(), policy });
    for n in 0..50 {
        world.run_for(secs(70));
        restart(&mut world, n % 3);
        write(&mut world, n % 3, n);
    }
    world.run_for(secs(70));
    let (view, mut session) = (world.view(0), Session::new());
    for entry in view.entries("kv", b"") {
        assert_eq!(view.add_to_session(&entry, &mut session), Ok(()));
        assert!(view.causal_bytes("kv", &entry.key).unwrap().1 < 32);
    }
}

#[test]
fn a_delete_waits_for_an_absent_member_through_restarts_and_new_members() {
    for seed in 0..6 {
        let mut world = older_write_behind_a_partition(seed, durable());
        if seed > 0 {
            world.crash(0);
            restart(&mut world, 1);
            restart(&mut world, 0);
            let new = world.add_node("new", durable());
            world.split_off([2]);
            world.join(new, &[0]);
        }
        world.run_for(secs(1000));
        assert_eq!(world.view(0).members_blocking_gc(), ["n2"]);
        world.net.heal();
        world.run_for(secs(90));
        assert!(world.up().all(|host| world.entry(host, "k").is_none()), "seed {seed}");
    }
}

#[test]
fn a_delete_stops_waiting_for_a_member_that_is_removed_or_forgotten() {
    for (restarted, removed) in [(false, false), (false, true), (true, false), (true, true)] {
        let config = Config { member_retention: secs(300), ..durable() };
        let mut world = older_write_behind_a_partition(1, config);
        if restarted {
            world.crash(0);
            restart(&mut world, 1);
            restart(&mut world, 0);
        }
        world.run_for(secs(60));
        assert_eq!(world.view(1).tombstones(), 1);
        if removed {
            world.command(0, Command::ForceLeave { name: "n2".to_owned(), prune: false });
        }
        world.run_for(secs(if removed { 20 } else { 300 }));
        assert_eq!(world.view(1).tombstones(), 0, "{restarted} {removed}");
    }
}

#[test]
fn a_delete_does_not_wait_for_a_member_that_went_while_this_node_was_down() {
    for how in ["left", "removed", "pruned"] {
        let mut world = cluster(1, 3, durable());
        world.crash(0);
        if how == "left" {
            world.command(2, Command::Leave);
            world.run_for(secs(10));
        }
        world.crash(2);
        world.run_for(secs(20));
        world.command(1, Command::ForceLeave { name: "n2".to_owned(), prune: how == "pruned" });
        restart(&mut world, 0);
        world.delete(0, "k");
        world.run_for(secs(30));
        assert_eq!(world.view(0).members_blocking_gc(), [""; 0], "{how}");
        assert_eq!(world.view(0).tombstones(), 0, "{how}");
    }
}

#[test]
fn a_node_that_restarts_without_its_members_says_so() {
    let config = WorldConfig { record: Record::Events, ..WorldConfig::default() };
    let mut world = joined(1, config, 2, &durable());
    write(&mut world, 0, 0);
    let is_alone = |event: &Event| matches!(event, Event::Alarm(Alarm::Alone { .. }));
    let alarms = |world: &World| world.seen().events(0).iter().filter(|it| is_alone(&it.1)).count();
    restart(&mut world, 0);
    assert_eq!(alarms(&world), 0);
    world.crash(1);
    restart(&mut world, 0);
    assert_eq!(alarms(&world), 1);
    world.run_for(secs(31));
    assert_eq!(world.view(0).failed(), 1);
}

#[test]
fn a_delete_waits_for_an_absent_member_after_all_disks_were_replaced() {
    let mut world = older_write_behind_a_partition(1, durable());
    world.crash(0);
    restart(&mut world, 1);
    restart(&mut world, 0);
    for host in [0, 1] {
        world.destroy(host);
        world.set_join(host, &[1 - host]);
        restart(&mut world, host);
        world.run_for(secs(5));
    }
    world.run_for(secs(60));
    world.net.heal();
    world.run_for(secs(90));
    assert!(world.all_see_alive(3) && world.up().all(|host| world.get(host, "k").is_none()));
}

#[test]
fn beyond_the_budget_the_oldest_tombstones_go() {
    let config = Config { tombstone_bytes_max: 40_000, ..durable() };
    let mut world = older_write_behind_a_partition(1, config);
    for n in 0..500 {
        world.delete(0, n.to_string());
        world.run_for(Duration::from_millis(10));
    }
    world.run_for(secs(30));
    assert!((25..100).contains(&world.view(1).tombstones()));
    assert!(world.entry(1, "0").is_none() && world.entry(1, "499").is_some());
    assert!(total(&world, |stats| stats.gc_passes_forced) > 0);
}

#[test]
fn a_deleted_key_takes_any_kind_at_once() {
    let change = |kind, operation| update("k", kind, operation);
    let put = |value| Command::Write { keyspace: "kv".into(), writes: vec![("k".into(), value)] };
    let write_of = |kind| match kind {
        None => put(Some(vec![1])),
        Some(Kind::Set) => change(Kind::Set, Operation::Insert(vec![1])),
        Some(kind) => change(kind, Operation::Add(1)),
    };
    let mut world = cluster(5, 3, durable());
    let (counter, set) = (Some(Kind::Counter), Some(Kind::Set));
    for (step, kind) in [counter, None, set, counter, set, None, counter].into_iter().enumerate() {
        world.split_off([2]);
        world.command(step % 2, put(None));
        accepted(&mut world, step % 2, write_of(kind));
        restart(&mut world, step % 2);
        world.net.heal();
        settle(&mut world, secs(60));
        let entry = world.entry(2, "k").unwrap();
        assert!(entry.value.is_some() && entry.merged.as_ref().map(|it| it.kind()) == kind);
        assert!(entry.merged.and_then(|it| it.number()).is_none_or(|sum| sum == 1));
        assert_eq!(total(&world, |stats| stats.state_faults + stats.conflicts_discarded), 0);
    }
}

fn secs(secs: u64) -> Duration {
    Duration::from_secs(secs)
}

fn durable() -> Config {
    Config { durable: true, gc_interval: secs(2), ..Config::local() }
}

fn cluster(seed: u64, nodes: usize, config: Config) -> World {
    joined(seed, WorldConfig::default(), nodes, &config)
}

fn older_write_behind_a_partition(seed: u64, config: Config) -> World {
    let mut world = cluster(seed, 3, config);
    world.split_off([2]);
    world.set(2, "k", "older");
    world.run_for(secs(1));
    world.delete(0, "k");
    world.run_for(secs(20));
    world
}

fn restart(world: &mut World, host: usize) {
    if world.is_up(host) {
        world.crash(host);
    }
    world.restart(host);
    let waits = |world: &World| !world.is_up(host) || !world.view(host).synced();
    world.run_while(secs(90), Duration::from_millis(20), |it| waits(it)).expect("it gets ready");
}

fn update(key: &str, kind: Kind, operation: Operation) -> Command {
    Command::Update { keyspace: "kv".into(), key: key.into(), kind, operation }
}

fn accepted(world: &mut World, host: usize, command: Command) {
    let id = world.command(host, command);
    world.run_while(secs(5), Duration::from_millis(5), |world| world.reply_to(id).is_none());
    assert!(matches!(world.reply_to(id), Some(Ok(_))), "{:?}", world.reply_to(id));
}

/// Writes a key of its own, and adds 1 to the counter.
fn write(world: &mut World, host: usize, n: usize) {
    world.set(host, n.to_string(), "v");
    accepted(world, host, update("hits", Kind::Counter, Operation::Add(1)));
}

/// Ends all faults, and checks that every node has exactly this many writes.
fn assert_holds(world: &mut World, writes: usize) {
    world.net.heal();
    for host in 0..world.len() {
        if !world.is_up(host) {
            restart(world, host);
        }
    }
    settle(world, secs(120));
    for host in world.up() {
        let sum = world.entry(host, "hits").and_then(|entry| entry.merged?.number());
        assert_eq!(sum.unwrap_or(0), writes as i128);
        assert!((0..writes).all(|n| world.get(host, n.to_string()).is_some()));
    }
}

fn writers_of_counter(world: &World, host: usize) -> usize {
    world.entry(host, "hits").unwrap().merged.unwrap().context().writers()
}

fn total(world: &World, of: impl Fn(&Stats) -> u64) -> u64 {
    world.up().map(|host| of(world.node(host).stats())).sum()
}
