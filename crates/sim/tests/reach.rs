//! No node declares a member failed that it can reach: not during a partition, not while it heals,
//! and not because of false accusations.

use std::time::Duration;

use tidings_proto::Config;
use tidings_proto::base::hash::HashKey;
use tidings_proto::base::rng::Rng;
use tidings_proto::detection::message::put_verdict;
use tidings_proto::io::{Alarm, Command, Event, MemberChange};
use tidings_proto::membership::record::{
    Accusers, Cause, Precedence, Standing, put_record, record_checksum,
};
use tidings_proto::wire::packet::{begin, seal};
use tidings_sim::network::Transport;
use tidings_sim::setup::{counts, joined};
use tidings_sim::{Record, World, WorldConfig};
use tidings_sweep::sized;

fn secs(s: u64) -> Duration {
    Duration::from_secs(s)
}

fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

/// 60 nodes and partitions of 1 to 120 s, eight per run. 200 runs with `SOAK=1`.
#[test]
fn a_partition_of_any_length_fails_no_reachable_member() {
    let seeds = Vec::from_iter(0..sized(1, 3, 200));
    let mut broken = Vec::new();
    for &seed in &seeds {
        let mut rng = Rng::from_u64(seed);
        let mut world = World::converged(seed, WorldConfig::default(), 60, &Config::lan());
        world.run_for(secs(3) + secs(1).mul_f64(rng.unit()));
        for eighth in 0..8 {
            // The durations are drawn on a logarithmic scale. Short partitions end while members
            // are suspected.
            let lasts = secs(1).mul_f64(120_f64.powf((f64::from(eighth) + rng.unit()) / 8.0));
            let side = 1 + rng.index(30);
            world.split_off((0..60).filter(|_| rng.index(60) < side));
            world.run_for(lasts);
            world.net.heal();
            world.run_for(secs(15));
            let forged = |h| world.node(h).stats().accusations_forged;
            assert_eq!((0..60).map(forged).sum::<u64>(), 0, "seed {seed}: nobody lied");
            if let Err(found) = world.no_reachable_member_failed() {
                broken.push(format!("seed {seed}, {side} of 60 for {lasts:?}: {found}"));
                break;
            }
        }
    }
    assert!(broken.is_empty(), "{} of {} runs:\n{}", broken.len(), seeds.len(), broken.join("\n"));
}

/// Two nodes are cut off. The others retire one of them, or give its name to another process. The
/// second one, which could reach it all the time, does not follow them.
#[test]
fn a_member_retired_across_a_partition_stays_live_for_nodes_that_reach_it() {
    for (seed, pruned) in [(1, true), (2, false), (3, true), (4, false)] {
        let mut world = joined(seed, WorldConfig::default(), 5, &Config::lan());
        let old = world.id(3);
        world.split_off([3, 4]);
        world.run_for(secs(30));
        if pruned {
            let prune = Command::ForceLeave { name: "n3".to_owned(), prune: true };
            world.command(0, prune);
        } else {
            let second = world.place("n3", Config::lan());
            world.split_off([3, 4]);
            world.set_join(second, &[0]);
            world.restart(second);
        }
        world.run_for(secs(5));
        assert!(world.view(0).member("n3").is_none_or(|m| m.id != old), "seed {seed}");
        world.net.heal();
        world.run_for(secs(30));
        assert_eq!(world.no_reachable_member_failed(), Ok(()), "seed {seed}");
        let agree = [0, 1, 2, 4].iter().all(|&host| world.view(host).counts() == (5, 0, 0));
        assert!(agree, "seed {seed}: {:?}", counts(&world));
    }
}

const LIAR: usize = 4;
const ACCUSERS: [usize; 2] = [5, 6];
const VICTIM: usize = 9;

/// A packet of a malicious member: the victim has failed according to two members that never said
/// so.
fn lie(world: &World, cause: Cause, as_record: bool) -> Vec<u8> {
    let (key, mut bytes) = (HashKey::for_cluster("tidings"), Vec::new());
    let (victim, mut accusers) = (world.id(VICTIM), Accusers::default());
    for accuser in ACCUSERS {
        accusers.add(world.id(accuser), cause);
    }
    let incarnation = world.view(VICTIM).me().incarnation;
    let start = begin(&mut bytes, &key, world.id(LIAR));
    if as_record {
        let facts = &world.facts_at_start(VICTIM).bytes;
        let sum = record_checksum(&key, incarnation, facts);
        let failed = Precedence::new(incarnation, Standing::Failed, sum);
        put_record(&mut bytes, failed, facts, &accusers);
    } else {
        put_verdict(&mut bytes, victim, incarnation, &accusers, ACCUSERS.len());
    }
    seal(&mut bytes, start, &key);
    bytes
}

fn cluster(seed: u64, n: usize) -> World {
    let recorded = WorldConfig { record: Record::Events, ..WorldConfig::default() };
    let mut world = World::converged(seed, recorded, n, &Config::lan());
    world.run_for(secs(70));
    world
}

/// When a partition heals, a lost ping may be followed by a stream probe that gets through.
#[test]
fn only_datagrams_that_stay_blocked_raise_an_alarm() {
    for (seed, times, blocked_for, expected) in [(1, 20, ms(700), false), (2, 1, secs(15), true)] {
        let mut world = cluster(seed, 6);
        for _ in 0..times {
            (0..5).for_each(|other| world.net.block(other, 5, Transport::Datagram));
            world.run_for(blocked_for);
            world.net.heal();
            world.run_for(secs(3));
        }
        let blocked = |event: &Event| matches!(event, Event::Alarm(Alarm::DatagramsBlocked { .. }));
        let raised = (0..6).any(|host| world.seen().events(host).iter().any(|(_, e)| blocked(e)));
        assert_eq!(raised, expected, "datagrams blocked for {blocked_for:?}");
    }
}

#[test]
fn one_forged_packet_causes_no_failure() {
    for (seed, n) in [(1, 10), (2, 60), (3, 200)] {
        let mut world = cluster(seed, n);
        for cause in [Cause::Silence, Cause::Refused, Cause::Replaced] {
            for as_record in [false, true] {
                let packet = lie(&world, cause, as_record);
                world.inject(1, LIAR, &packet);
                world.run_for(secs(10));
                let failed = world.seen().counts.of(MemberChange::Failed);
                assert_eq!(failed, 0, "{n} nodes, {cause:?}, record {as_record}");
            }
        }
    }
}

/// The same packet is sent to three nodes ten times per second.
#[test]
fn repeated_forged_packets_exclude_no_member() {
    for cause in [Cause::Silence, Cause::Refused] {
        let mut world = cluster(4, 20);
        for _ in 0..300 {
            let packet = lie(&world, cause, false);
            [1, 2, 3].iter().for_each(|&to| world.inject(to, LIAR, &packet));
            world.run_for(ms(100));
        }
        assert_eq!(world.seen().counts.of(MemberChange::Failed), 0, "{cause:?}");
        world.run_for(secs(5));
        assert!(world.all_see_alive(20), "{cause:?}");
    }
}

#[test]
fn a_node_reports_accusations_forged_in_its_name() {
    let mut world = cluster(5, 10);
    let packet = lie(&world, Cause::Silence, false);
    world.inject(ACCUSERS[0], LIAR, &packet);
    world.run_for(secs(1));
    let (name, from) = (world.name(VICTIM).to_owned(), world.addr(LIAR));
    let forged = Event::Alarm(Alarm::ForgedAccusation { name, from });
    let events = world.seen().events(ACCUSERS[0]);
    assert!(events.iter().any(|(_, event)| *event == forged), "{events:?}");
    assert!(world.node(ACCUSERS[0]).stats().accusations_forged >= 1);
}
