//! Question 10: the damage that one lying member, several of them, and outsiders can do.

use std::time::Duration;

use tidings_proto::base::hash::HashKey;
use tidings_proto::base::rng::Rng;
use tidings_proto::detection::message::put_accusation;
use tidings_proto::io::CommandError;
use tidings_proto::limits::VALUE_BYTES_MAX;
use tidings_proto::membership::record::{
    Accusers, Cause, Precedence, Standing, put_record, record_checksum,
};
use tidings_proto::wire::packet;
use tidings_proto::{Config, NodeId};
use tidings_sim::work::Work;
use tidings_sim::world::{World, WorldConfig};

use super::cluster::{idle_cluster, ms, secs};
use super::{Question, exactly, row, table};
use crate::report::table::{Row, Table, Tolerance};

pub(super) const QUESTION: Question = Question { number: 10, run };

const NODES: usize = 30;
const VICTIM: usize = 20;
/// How often each liar repeats its messages to all members.
const EVERY: Duration = Duration::from_millis(200);
const SECONDS: u64 = 20;
const FORGERIES: usize = 100_000;
/// Shorter than the pause that the cluster tolerates.
const CUT_OFF_FOR: Duration = Duration::from_secs(3);

/// Whether the victim can answer when the lies begin.
#[derive(Clone, Copy, PartialEq)]
enum Victim {
    Answers,
    CutOff,
}

fn run(work: &Work<'_>) -> Table {
    let seed = work.seed;
    let one = accused(seed, &[1], Victim::Answers);
    let two = accused(seed, &[1, 2], Victim::Answers);
    let alone = verdict(seed, &[1], Victim::Answers);
    let forged = verdict(seed, &[1, 2], Victim::Answers);

    let count = |what: &str, found: usize, bar| row(what, found as f64, bar);
    let mut rows = vec![
        count("1 liar accuses: members that declare the victim failed", one.failed, exactly(0.0)),
        count("1 liar accuses: times the victim refuted", one.refuted, Tolerance::AtLeast(1.0)),
        count("2 liars accuse: members that declare the victim failed", two.failed, exactly(0.0)),
        count("verdict with 1 accuser: members that believe it", alone, exactly(0.0)),
        count("verdict with a forged accuser: members that believe it", forged, exactly(0.0)),
        row(
            "forged 5 times a second: share of time the victim is failed",
            flapping(seed),
            exactly(0.0),
        ),
        row(
            "members that accept a false value for a key",
            false_state(seed),
            exactly(NODES as f64),
        ),
        row("a value over 512 KiB is refused (1: yes)", inflated(seed), exactly(1.0)),
    ];
    rows.extend(without_an_answer(seed));
    rows.extend(outsiders(seed));

    table(
        "Liars among 30 members, and outsiders",
        &[
            "The core without signatures: liars send forged frames to all others five times a \
             second for 20 s, or a forged verdict once. A victim that is cut off can answer \
             nobody during the first 3 s.",
            "The key of the packet checksum is the cluster's name: it stops accidents, not \
             attackers who know the name. The simulator has no keyring.",
        ],
        rows,
    )
}

/// The control: the same lies succeed if the victim cannot refute them.
fn without_an_answer(seed: u64) -> [Row; 3] {
    let unharmed = accused(seed, &[], Victim::CutOff).failed;
    let by_accusers = accused(seed, &[1, 2], Victim::CutOff).failed;
    let by_verdict = verdict(seed, &[1, 2], Victim::CutOff);

    let what = |lie| format!("victim cut off for 3 s, {lie}: members that declare it failed");
    [
        row(what("no liar"), unharmed as f64, exactly(0.0)),
        row(what("2 liars accuse"), by_accusers as f64, Tolerance::AtLeast(1.0)),
        row(what("forged verdict"), by_verdict as f64, Tolerance::AtLeast(1.0)),
    ]
}

fn cluster_with(seed: u64, victim: Victim) -> World {
    let mut world = idle_cluster(seed, WorldConfig::default(), NODES, &Config::lan());
    if victim == Victim::CutOff {
        world.split_off([VICTIM]);
    }
    world
}

struct Accused {
    /// Members other than the liars that declared the victim failed.
    failed: usize,
    refuted: usize,
}

fn accused(seed: u64, liars: &[usize], victim: Victim) -> Accused {
    let mut world = cluster_with(seed, victim);
    let victim = world.id(VICTIM);
    let begun = world.now();

    while world.now().since(begun) < secs(SECONDS) {
        if world.now().since(begun) >= CUT_OFF_FOR {
            world.net.heal();
        }
        for &liar in liars {
            let incarnation = known_incarnation(&world, liar, victim);
            let mut accusers = Accusers::default();
            accusers.add(world.id(liar), Cause::Refused);
            let body = frame(|out| put_accusation(out, victim, incarnation, &accusers));
            send_to_all(&mut world, liar, &body);
        }
        world.run_for(EVERY);
    }
    let by_others = |(observer, subject): &&(usize, NodeId)| {
        *subject == victim && !liars.contains(observer) && *observer != VICTIM
    };
    let failed = world.seen().first_failed.keys().filter(by_others).count();
    Accused { failed, refuted: world.node(VICTIM).stats().refutations_own as usize }
}

/// A liar sends a verdict with these accusers once. Returns how many members believed it.
fn verdict(seed: u64, named: &[usize], victim: Victim) -> usize {
    let mut world = cluster_with(seed, victim);
    send_verdict(&mut world, named);
    world.run_for(CUT_OFF_FOR);

    world.net.heal();
    world.run_for(secs(30));
    let victim = world.id(VICTIM);
    world.seen().first_failed.keys().filter(|(_, s)| *s == victim).count()
}

/// The share of moments at which any member has declared the victim failed, while forged verdicts
/// continue.
fn flapping(seed: u64) -> f64 {
    let mut world = idle_cluster(seed, WorldConfig::default(), NODES, &Config::lan());
    let (step, steps) = (ms(5), EVERY.as_millis() as u64 / 5);
    let mut held = 0;
    for turn in 0..SECONDS * 200 {
        if turn % steps == 0 {
            send_verdict(&mut world, &[1, 2]);
        }
        world.run_for(step);
        held += u32::from(!world.all_see_alive(NODES));
    }
    f64::from(held) / (SECONDS * 200) as f64
}

/// The first member tells all others that the victim failed, in the name of all.
fn send_verdict(world: &mut World, named: &[usize]) {
    let (victim, facts) = (world.id(VICTIM), world.facts_at_start(VICTIM).clone());
    let mut accusers = Accusers::default();
    for &name in named {
        accusers.add(world.id(name), Cause::Silence);
    }
    let incarnation = known_incarnation(world, named[0], victim);
    let sum = record_checksum(&HashKey::for_cluster(CLUSTER), incarnation, &facts.bytes);
    let precedence = Precedence::new(incarnation, Standing::Failed, sum);
    let body = frame(|out| put_record(out, precedence, &facts.bytes, &accusers));
    send_to_all(world, named[0], &body);
}

const CLUSTER: &str = "tidings";

fn known_incarnation(world: &World, host: usize, id: NodeId) -> u64 {
    world.view(host).member_by_id(id).map_or(1, |m| m.incarnation)
}

fn frame(write: impl FnOnce(&mut Vec<u8>)) -> Vec<u8> {
    let mut body = Vec::new();
    write(&mut body);
    body
}

fn sealed(key: &HashKey, sender: NodeId, body: &[u8]) -> Vec<u8> {
    let mut out = Vec::new();
    let start = packet::begin(&mut out, key, sender);
    out.extend_from_slice(body);
    packet::seal(&mut out, start, key);
    out
}

fn send_to_all(world: &mut World, liar: usize, body: &[u8]) {
    let bytes = sealed(&HashKey::for_cluster(CLUSTER), world.id(liar), body);
    for host in (0..NODES).filter(|&h| h != liar) {
        world.inject(host, liar, &bytes);
    }
}

fn false_state(seed: u64) -> f64 {
    let mut world = idle_cluster(seed, WorldConfig::default(), NODES, &Config::lan());
    world.set(3, "price", "10");
    world.run_for(secs(3));
    world.set(7, "price", "0");
    world.run_for(secs(5));
    world.up().filter(|&h| world.get(h, "price").as_deref() == Some(b"0")).count() as f64
}

fn inflated(seed: u64) -> f64 {
    let mut world = idle_cluster(seed, WorldConfig::default(), 3, &Config::lan());
    let write = world.set(1, "k", vec![0; VALUE_BYTES_MAX + 1]);
    world.run_for(ms(10));
    let refused = matches!(world.reply_to(write), Some(Err(CommandError::ValueLength { .. })));
    f64::from(u8::from(refused))
}

/// Without a keyring, an outsider needs only the name of the cluster.
fn outsiders(seed: u64) -> [Row; 2] {
    let what = |name| format!("outsider with {name} cluster name: packets accepted, of 100,000");
    [
        row(what("a wrong"), accepted(seed, "guessed"), exactly(0.0)),
        row(what("the right"), accepted(seed, CLUSTER), exactly(FORGERIES as f64)),
    ]
}

/// How many forged packets pass the checksum, if they are made for the cluster of this name.
fn accepted(seed: u64, name: &str) -> f64 {
    let mut rng = Rng::from_u64(seed);
    let (ours, theirs) = (HashKey::for_cluster(CLUSTER), HashKey::for_cluster(name));
    let mut accepted = 0;
    for _ in 0..FORGERIES {
        let mut bytes = sealed(&theirs, NodeId(rng.bytes16()), &rng.bytes32());
        bytes[1..4].copy_from_slice(&ours.cluster_tag()); // seen on the wire
        accepted += u32::from(packet::open(&bytes, &ours).is_ok());
    }
    f64::from(accepted)
}
