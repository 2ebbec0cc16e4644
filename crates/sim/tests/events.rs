//! Connected members get every accepted event, and no single member holds up a sender for long.
//!
//! With `SOAK=1` and `--nocapture`, this prints the times and bytes of the bursts.

use std::time::Duration;

use tidings_proto::base::clocks::Hlc;
use tidings_proto::base::hash::HashKey;
use tidings_proto::base::time::Time;
use tidings_proto::config::Broadcast;
use tidings_proto::dissemination::events::{EventLog, StoredEvent};
use tidings_proto::io::{Command, CommandError, CommandId, Reply, Stats};
use tidings_proto::limits::{EVENT_PAYLOAD_BYTES_MAX as LARGE, EVENTS_KEPT_MAX};
use tidings_proto::{Config, NodeId};
use tidings_sim::clock::Clock;
use tidings_sim::setup::{gossiping, joined, noise};
use tidings_sim::{Conditions, Latency, World, WorldConfig};
use tidings_sweep::{seeds, sized};

const SECOND: Duration = Duration::from_secs(1);
const STEP: Duration = Duration::from_millis(2);

fn lossy() -> Conditions {
    Conditions { loss: 0.01, ..Conditions::lan() }
}

fn distant() -> Conditions {
    Conditions { latency: Latency::Constant(Duration::from_millis(35)), ..lossy() }
}

fn cluster(seed: u64, members: usize, conditions: Conditions, config: &Config) -> World {
    let mut world =
        joined(seed, WorldConfig { conditions, ..WorldConfig::default() }, members, config);
    world.run_for(5 * SECOND);
    world
}

fn slow_down_last_of_four(world: &mut World) {
    world.set_service_time(3, Duration::from_millis(100));
    let narrow = Conditions { stream_bytes_per_second: 8000, ..Conditions::lan() };
    (0..3).for_each(|host| world.net.set_link(host, 3, narrow));
}

fn total(world: &World, counter: fn(&Stats) -> u64) -> u64 {
    world.up().map(|host| counter(world.node(host).stats())).sum()
}

/// Lets each of the first hosts emit in a loop. Returns the time until all events were accepted.
fn emit(world: &mut World, senders: usize, each: u64, bytes: usize) -> Duration {
    let began = world.now();
    let mut loops: Vec<(u64, Option<CommandId>)> = vec![(each, None); senders];

    while loops.iter().any(|(left, open)| *left > 0 || open.is_some()) {
        for (host, (left, open)) in loops.iter_mut().enumerate() {
            while open.is_none_or(|command| world.reply_to(command).is_some()) {
                let reply = open.take().and_then(|command| world.reply_to(command));
                assert!(reply.is_none_or(Result::is_ok), "{reply:?}");
                if *left == 0 {
                    break;
                }
                *left -= 1;
                *open = Some(world.emit(host, "change", &noise(*left << 8 | host as u64, bytes)));
            }
        }
        world.run_for(STEP);
        assert!(world.now().since(began) < 600 * SECOND, "the senders are stuck: {loops:?}");
    }
    world.now().since(began)
}

/// The simulator's rules check that none comes twice or out of order.
#[track_caller]
fn await_events(world: &mut World, hosts: impl IntoIterator<Item = usize>, expected: u64) {
    let hosts = Vec::from_iter(hosts);
    let counts = |world: &World| {
        Vec::from_iter(hosts.iter().map(|&host| world.node(host).stats().events_delivered))
    };

    world.run_while(30 * SECOND, STEP, |world| counts(world).iter().any(|&got| got < expected));
    assert_eq!(counts(world), vec![expected; hosts.len()]);
    assert!(world.violations().is_empty(), "{:?}", world.violations());
}

fn all_arrive(what: &str, mut world: World, senders: usize, events: u64, bytes: usize) {
    let began = world.now();
    let members = world.len();
    emit(&mut world, senders, events / senders as u64, bytes);
    assert_eq!(total(&world, |stats| stats.event_stragglers), 0, "{what}");
    await_events(&mut world, 0..members, events);

    let sent = total(&world, |stats| stats.datagram_bytes_sent + stats.stream_bytes_sent);
    let each = sent / events / (members as u64 - 1);
    let took = world.now().since(began);
    println!("{what}: {members} members, {senders} send {events} of {bytes}: {took:.1?}, {each} B");
    assert_eq!(total(&world, |stats| stats.drop_malformed), 0, "{what}");

    // In any long burst, the duplicates of gossip exceed a member's allowance.
    if world.view(0).config().broadcast == Broadcast::Tree {
        assert_eq!(total(&world, |stats| stats.drop_limited), 0, "{what}");
    }
}

#[test]
fn all_events_of_a_loop_arrive_despite_loss() {
    for seed in seeds(sized(1, 1, 10)) {
        all_arrive(
            "near",
            cluster(seed, 10, lossy(), &Config::lan()),
            1,
            sized(3000, 10_000, 10_000),
            100,
        );
    }
}

#[test]
fn all_events_arrive_from_several_senders_and_over_a_distance() {
    let members = sized(4, 4, 10);
    let networks = [("distant", distant()), ("near", lossy())];
    for (what, conditions) in networks.into_iter().take(sized(1, 1, 2)) {
        for (senders, bytes) in [(1, 100), (members, 100), (1, LARGE), (members, LARGE)] {
            let events =
                if bytes == LARGE { sized(280, 280, 2000) } else { sized(2400, 2400, 10_000) };
            all_arrive(
                what,
                cluster(1, members, conditions, &Config::lan()),
                senders,
                events,
                bytes,
            );
        }
    }
}

#[test]
fn all_events_arrive_through_a_deep_tree() {
    for (what, conditions) in [("near", lossy()), ("distant", distant())] {
        let world = cluster(1, sized(16, 16, 100), conditions, &Config::lan());
        all_arrive(what, world, 1, sized(1200, 1200, 10_000), 100);
    }
}

#[test]
fn all_events_of_many_senders_arrive_through_a_deep_tree() {
    let senders = sized(2, 2, 10);
    for (each, bytes) in [(sized(600, 600, 1000), 100), (sized(70, 70, 150), LARGE)] {
        let world = cluster(2, sized(8, 8, 100), distant(), &Config::lan());
        all_arrive("distant", world, senders, senders as u64 * each, bytes);
    }
}

#[test]
fn a_sender_takes_the_pace_of_members_that_are_all_slow() {
    let mut world = cluster(1, 4, lossy(), &Config::lan());
    let narrow = Conditions { stream_bytes_per_second: 16_000, ..lossy() };
    for host in 1..4 {
        world.set_service_time(host, Duration::from_millis(20));
        world.net.set_link(0, host, narrow);
    }

    emit(&mut world, 1, 1500, 100);
    await_events(&mut world, 0..4, 1500);
}

#[test]
fn all_events_arrive_by_gossip() {
    all_arrive("gossip", cluster(1, 4, lossy(), &gossiping()), 1, 1500, 100);
    all_arrive("gossip", cluster(1, 4, lossy(), &gossiping()), 1, sized(80, 80, 150), LARGE);
}

#[test]
fn a_single_distant_member_is_waited_for() {
    let mut world = cluster(1, 4, lossy(), &Config::lan());
    for host in 0..3 {
        world.net.set_link(host, 3, distant());
        world.net.set_link(3, host, distant());
    }
    world.run_for(30 * SECOND);
    all_arrive("one distant", world, 1, 5000, 100);
}

#[test]
fn members_fetch_what_their_relays_have_lost() {
    let mut world = cluster(1, 10, Conditions::lan(), &Config::lan());
    (1..10).for_each(|host| world.drop_tree_packets_of(host));
    all_arrive("no relays", world, 1, 1500, 100);
}

#[test]
fn one_frozen_dead_or_slow_member_holds_up_a_sender_once() {
    let faults: [(&str, fn(&mut World)); 3] = [
        ("frozen", |world| world.pause(3)),
        ("dead", |world| world.crash(3)),
        ("slow", slow_down_last_of_four),
    ];

    for (what, fault) in faults {
        let mut world = cluster(1, 4, lossy(), &Config::lan());
        fault(&mut world);

        let mut waited = Duration::ZERO;
        for _ in 0..4 {
            waited += emit(&mut world, 1, 1000, 100);
            world.run_for(SECOND);
        }
        println!("{what}: {waited:.1?}");
        assert!(waited < 3 * SECOND, "{what}: {waited:?}");
        await_events(&mut world, 0..3, 4000);
    }
}

#[test]
fn a_member_that_has_thawed_is_waited_for_again() {
    let mut world = cluster(1, 3, lossy(), &Config::lan());
    world.pause(2);
    emit(&mut world, 1, 600, 100);
    assert_eq!(world.node(0).stats().event_stragglers, 1);
    world.resume(2);
    world.run_for(10 * SECOND);

    world.pause(2);
    assert!(emit(&mut world, 1, 1200, 100) >= 2 * SECOND);
    world.resume(2);
    world.run_for(10 * SECOND);

    world.pause(2);
    assert!(emit(&mut world, 1, 1200, 100) < SECOND, "it freezes too often");
}

#[test]
fn a_member_that_was_silent_twice_is_waited_for_once_it_keeps_up() {
    let mut world = cluster(1, 3, Conditions::lan(), &Config::lan());
    for round in 0..3 {
        world.pause(2);
        assert!(emit(&mut world, 1, 600, 100) >= 2 * SECOND, "round {round}");
        world.resume(2);

        world.run_for(10 * SECOND);
        emit(&mut world, 1, 300, 100);
        world.run_for(SECOND);
    }
}

#[test]
fn a_sender_that_was_cut_off_twice_still_waits_for_its_members() {
    let mut world = cluster(1, 4, distant(), &Config::lan());
    for outage in 1..=2 {
        world.split_off([0]);
        emit(&mut world, 1, 513, 100);
        assert_eq!(world.node(0).stats().event_stragglers, 3 * outage);
        world.net.heal();
        world.run_for(15 * SECOND);
    }

    let before = total(&world, |stats| stats.events_delivered);
    emit(&mut world, 1, 4000, 100);
    let unseen = |world: &World| before + 4 * 4000 - total(world, |stats| stats.events_delivered);
    assert!(unseen(&world) <= 3 * 512, "it leads by {} in all", unseen(&world));
    world.run_for(10 * SECOND);
    assert_eq!(unseen(&world), 0);
}

#[test]
fn a_sender_that_pauses_often_still_passes_over_a_slow_member() {
    let mut world = cluster(1, 4, Conditions::lan(), &Config::lan());
    slow_down_last_of_four(&mut world);
    for number in 0..3000 {
        world.emit(0, "change", &noise(number, 100));
    }

    for _ in 0..4 {
        world.run_for(SECOND);
        world.pause(0);
        world.run_for(SECOND * 6 / 10);
        world.resume(0);
    }
    assert_eq!(world.node(0).stats().event_stragglers, 1);
    await_events(&mut world, 0..3, 3000);
}

#[test]
fn the_old_events_of_a_thousand_senders_make_room_for_a_whole_burst() {
    let mut log = EventLog::new(HashKey::for_cluster("events"), 300 * SECOND, 512);
    let mut send = |sender, events, born| {
        for seq in 1..=events {
            let event = StoredEvent {
                origin: NodeId::from_u128(sender),
                seq,
                previous: seq - 1,
                timestamp: Hlc(seq),
                from: "".into(),
                name: "".into(),
                payload: Box::default(),
                born,
            };
            log.receive(event, false);
        }
    };

    (2..1002).for_each(|sender| send(sender, EVENTS_KEPT_MAX as u64 / 1000, Time::from_secs(1)));
    send(1, 512, Time::from_secs(2));
    assert!(log.counts().1 <= EVENTS_KEPT_MAX);
    assert!((1..=512).all(|seq| log.find(NodeId::from_u128(1), seq).is_some()));
}

#[test]
fn a_leave_does_not_depend_on_a_straggler() {
    for seed in seeds(sized(6, 6, 60)) {
        let mut world = cluster(seed, 3, Conditions::lan(), &Config::lan());
        let narrow = Conditions { stream_bytes_per_second: 4000, ..Conditions::lan() };
        (0..2).for_each(|host| world.net.set_link(host, 2, narrow));
        world.net.set_host_loss(2, 0.0, 1.0);
        emit(&mut world, 1, 200, 600);
        await_events(&mut world, [1], 200);

        let leave = world.command(1, Command::Leave);
        world.run_for(5 * SECOND);
        assert!(world.node(2).stats().events_delivered < 200, "seed {seed}");
        assert_eq!(world.reply_to(leave), Some(&Ok(Reply::Done)), "seed {seed}");
    }
}

#[test]
fn a_few_events_neither_wait_nor_are_confirmed() {
    let mut world = cluster(1, 4, Conditions::lan(), &Config::lan());
    assert_eq!(emit(&mut world, 1, 256, 100), STEP);
    world.run_for(10 * SECOND);
    assert_eq!(total(&world, |stats| stats.bytes_receipts), 0);

    emit(&mut world, 1, 1, 100);
    world.run_for(60 * SECOND);
    assert!((1..200).contains(&total(&world, |stats| stats.bytes_receipts)), "one check each");
}

#[test]
fn a_leave_hands_over_the_accepted_events_and_refuses_the_waiting_ones() {
    let mut world = cluster(1, 3, Conditions::lan(), &Config::lan());
    world.split_off([0]);
    let commands = Vec::from_iter((0..600).map(|_| world.emit(0, "change", b"")));
    let leave = world.command(0, Command::Leave);
    world.run_for(SECOND / 2);

    // The successor's first answer comes long before the events.
    world.drop_tree_packets_of(0);
    world.net.heal();
    world.run_for(5 * SECOND);

    assert_eq!(world.reply_to(leave), Some(&Ok(Reply::Done)));
    assert_eq!(world.reply_to(commands[511]), Some(&Ok(Reply::Sent { seq: 512 })));
    assert_eq!(world.reply_to(commands[512]), Some(&Err(CommandError::Left)));
    await_events(&mut world, 1..3, 512);
}

#[test]
fn a_leave_that_loses_events_says_so() {
    // After a minute, it has no live member left.
    for cut_off in [Duration::ZERO, 60 * SECOND] {
        let mut world = cluster(1, 3, Conditions::lan(), &Config::lan());
        world.split_off([0]);
        world.run_for(cut_off);
        emit(&mut world, 1, 7, 100);

        let leave = world.command(0, Command::Leave);
        world.run_for(5 * SECOND);
        assert_eq!(world.reply_to(leave), Some(&Err(CommandError::NotHandedOver { entries: 7 })));
    }
}

#[test]
fn newcomers_do_not_keep_an_event_beyond_its_window() {
    let config = Config { event_window: 8 * SECOND, ..Config::lan() };
    let mut world = joined(1, WorldConfig::default(), 2, &config);
    world.emit(0, "deploy", b"");

    let has_event = [(); 4].map(|()| {
        world.run_for(4 * SECOND);
        let newcomer = world.place(&format!("late{}", world.len()), config.clone());

        // A real process starts its clock anew, whatever the age of its machine.
        let wall_ms = world.clock(newcomer).now(Time::ZERO).wall_ms;
        *world.clock_mut(newcomer) = Clock::new(wall_ms, Time::START.since(world.now()));
        world.start(newcomer);

        world.join(newcomer, &[newcomer - 1]);
        world.run_for(SECOND);
        !world.view(newcomer).events().is_empty()
    });
    assert_eq!(has_event, [true, false, false, false]);
}
