//! What one node does when an accusation or a verdict is late or lost. The tests deliver these
//! messages themselves, because a random run seldom has them at the right moment.

use std::time::Duration;

use tidings_proto::Config;
use tidings_proto::base::hash::HashKey;
use tidings_proto::detection::message::{put_accusation, put_verdict};
use tidings_proto::io::{Member, Status};
use tidings_proto::membership::record::{Accusers, Cause};
use tidings_proto::wire::packet::{begin, seal};
use tidings_sim::setup::joined;
use tidings_sim::{World, WorldConfig};

const JUDGE: usize = 0;
const WITNESSES: [usize; 3] = [1, 2, 3];
const SUSPECT: usize = 4;

#[test]
fn a_late_accusation_does_not_fail_a_member_that_has_restarted() {
    for mut world in clusters() {
        world.split_off([JUDGE]);
        world.crash(SUSPECT);
        deliver_accusation(&mut world, WITNESSES[0], Cause::Refused);
        world.run_for(ms(1200));

        world.restart(SUSPECT);
        world.run_for(ms(100));
        assert_eq!(suspect(&world).status, Status::Suspect);

        world.net.heal();
        deliver_accusation(&mut world, WITNESSES[1], Cause::Refused);
        assert!(knows_accuser(&world, JUDGE, WITNESSES[0]));
        assert!(knows_accuser(&world, JUDGE, WITNESSES[1]));
        expect_acquittal(&mut world);
    }
}

/// Such a verdict crosses a cut as it heals.
#[test]
fn a_verdict_of_silence_does_not_hurry_a_node_that_has_just_heard_the_member() {
    for mut world in clusters() {
        run_until(&mut world, |world| silence(world) < ms(200));
        world.pause(SUSPECT);
        deliver_verdict(&mut world);
        assert_eq!(world.node(JUDGE).stats().verdicts_reopened, 1);

        world.run_for(Config::lan().refused_wait + ms(200));
        assert_eq!(suspect(&world).status, Status::Suspect);

        world.resume(SUSPECT);
        expect_acquittal(&mut world);
    }
}

/// A node in bad local health would repeat the earlier ping only after the verdict.
#[test]
fn the_last_question_to_a_suspect_is_a_new_ping() {
    for mut world in clusters() {
        run_until(&mut world, |world| silence(world) > Config::lan().probe_period);
        world.split_off([JUDGE]);
        deliver_accusation(&mut world, WITNESSES[0], Cause::Silence);
        world.run_for(ms(50));
        assert_eq!(world.node(JUDGE).stats().witness_probes, 1);
        assert_eq!(suspect(&world).status, Status::Suspect);

        world.net.heal();
        deliver_verdict(&mut world);
        world.run_for(ms(50));
        assert_eq!(world.node(JUDGE).stats().witness_probes, 2);
        expect_acquittal(&mut world);
    }
}

#[test]
fn a_lost_accusation_is_sent_again() {
    for seed in 0..SEEDS {
        // The others probe so seldom that they can learn of the loss only from the judge.
        let sleepy = Config { probe_period: Duration::from_secs(60), ..Config::lan() };
        let mut world = World::new(seed, WorldConfig::default());
        let hosts = Vec::from_iter((JUDGE..=SUSPECT).map(|host| {
            let config = if host == JUDGE { Config::lan() } else { sleepy.clone() };
            world.place(&format!("n{host}"), config)
        }));
        world.start_converged(&hosts);
        world.run_for(ms(3000));

        world.split_off([SUSPECT]);
        run_until(&mut world, |world| world.node(JUDGE).stats().indirect_sent > 0);
        world.run_for(ms(10));
        for witness in WITNESSES {
            world.net.cut_one_way(JUDGE, witness);
        }
        run_until(&mut world, |world| knows_accuser(world, JUDGE, JUDGE));
        run_until(&mut world, |world| world.view(JUDGE).queued_updates() == 0);

        let is_known = |world: &World| WITNESSES.iter().any(|&at| knows_accuser(world, at, JUDGE));
        assert!(world.node(JUDGE).stats().accusations_sent > 0);
        assert!(!is_known(&world), "seed {seed}: a copy has arrived");

        world.net.heal();
        world.split_off([SUSPECT]);
        world.run_for(Config::lan().pause_tolerated + ms(3000));
        assert!(is_known(&world), "seed {seed}");
    }
}

/// The steps must work with any timing.
const SEEDS: u64 = 5;

fn clusters() -> impl Iterator<Item = World> {
    (0..SEEDS).map(|seed| {
        let config = Config { durable: true, ..Config::lan() };
        let mut world = joined(seed, WorldConfig::default(), 5, &config);
        world.run_for(ms(10_000));
        world
    })
}

fn deliver_accusation(world: &mut World, from: usize, cause: Cause) {
    let Member { id, incarnation, .. } = suspect(world);
    let mut accusers = Accusers::default();
    accusers.add(world.id(from), cause);

    deliver(world, from, |packet| put_accusation(packet, id, incarnation, &accusers));
}

fn deliver_verdict(world: &mut World) {
    let Member { id, incarnation, .. } = suspect(world);
    let mut accusers = Accusers::default();
    accusers.add(world.id(WITNESSES[0]), Cause::Silence);
    accusers.add(world.id(WITNESSES[1]), Cause::Silence);

    deliver(world, WITNESSES[0], |packet| put_verdict(packet, id, incarnation, &accusers, 2));
}

fn deliver(world: &mut World, from: usize, put_frame: impl FnOnce(&mut Vec<u8>)) {
    let key = HashKey::for_cluster("tidings");
    let mut packet = Vec::new();
    let start = begin(&mut packet, &key, world.id(from));
    put_frame(&mut packet);
    seal(&mut packet, start, &key);

    world.inject(JUDGE, from, &packet);
}

#[track_caller]
fn expect_acquittal(world: &mut World) {
    world.run_for(ms(10_000));
    assert_eq!(world.seen().first_failed.get(&(JUDGE, world.id(SUSPECT))), None);
    assert_eq!(suspect(world).status, Status::Alive);
}

#[track_caller]
fn run_until(world: &mut World, is_reached: impl Fn(&World) -> bool) {
    let deadline = world.now() + ms(30_000);
    while !is_reached(world) {
        assert!(world.step() && world.now() < deadline, "the situation has not arisen");
    }
}

/// The suspect as the judge lists it.
fn suspect(world: &World) -> Member {
    world.view(JUDGE).member_by_id(world.id(SUSPECT)).expect("the suspect is listed")
}

/// For how long the judge has not heard the suspect.
fn silence(world: &World) -> Duration {
    let contact = world.view(JUDGE).contact(world.id(SUSPECT));
    let heard = contact.and_then(|contact| contact.last_heard).expect("they have met");
    world.view(JUDGE).now().mono.since(heard)
}

fn knows_accuser(world: &World, at: usize, accuser: usize) -> bool {
    world.view(at).accusers(world.id(SUSPECT)).contains(&world.id(accuser))
}

fn ms(count: u64) -> Duration {
    Duration::from_millis(count)
}
