//! A cut link hides no healthy member, and lookups hold back a member that loses most packets.

use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Duration;

use tidings_proto::Config;
use tidings_proto::io::{Alarm, Event, MemberChange};
use tidings_sim::network::{Latency, Transport};
use tidings_sim::observe::is_in_lookups;
use tidings_sim::region::Regions;
use tidings_sim::{Record, World, WorldConfig};
use tidings_sweep::{seeds, sized};

const STEP: Duration = Duration::from_millis(200);
const LOSSY: usize = 0;

fn secs(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

/// Zones of these sizes with a round trip of 70 ms between them. Odd seeds require signatures.
pub(crate) fn cluster(seed: u64, zones: &[usize], config: &Config) -> World {
    let places = Vec::from_iter((0u16..).zip(zones).flat_map(|(zone, &size)| vec![zone; size]));
    let delay = |a, b| Latency::Constant(Duration::from_millis(if a == b { 0 } else { 35 }));
    let recorded = WorldConfig { record: Record::Events, ..WorldConfig::default() };
    let mut world = World::new(seed, recorded);
    world.net.regions = Some(Regions::new(zones.len(), places.clone(), delay));

    for (host, zone) in places.iter().enumerate() {
        world.place(&format!("n{host}"), config.clone());
        world.set_tags_at_start(host, &[("zone".to_owned(), format!("z{zone}"))]);
        if seed % 2 == 1 {
            world.certify(host, &[]);
        }
    }
    world.start_converged(&Vec::from_iter(0..places.len()));
    world.run_for(secs(20));
    world
}

/// Runs for `span`. Returns the share of the lookups at `askers` that offer one of `members`.
pub(crate) fn offered(
    world: &mut World,
    span: Duration,
    askers: Range<usize>,
    members: Range<usize>,
) -> f64 {
    let steps = span.div_duration_f64(STEP) as usize;
    let mut offers = 0;
    for _ in 0..steps {
        world.run_for(STEP);
        for view in askers.clone().map(|asker| world.view(asker)) {
            let held_back = Vec::from_iter(view.held_back());
            let ids = members.clone().map(|member| world.id(member));
            offers += ids.filter(|id| is_in_lookups(&view, *id) && !held_back.contains(id)).count();
        }
    }
    offers as f64 / (steps * askers.len() * members.len()) as f64
}

/// The texts of the alarms that these hosts have raised lately.
pub(crate) fn alarms(world: &World, hosts: Range<usize>) -> BTreeSet<String> {
    let events = hosts.flat_map(|host| world.seen().events(host));
    let texts = events.filter_map(|(at, event)| match event {
        Event::Alarm(alarm) if world.now().since(*at) < Alarm::QUIET => Some(alarm.to_string()),
        _ => None,
    });
    texts.collect()
}

fn only(alarm: &Alarm) -> BTreeSet<String> {
    BTreeSet::from([alarm.to_string()])
}

fn cut(world: &mut World, one: Range<usize>, other: Range<usize>) {
    for host in one {
        other.clone().for_each(|peer| world.net.cut(host, peer));
    }
}

#[test]
fn a_cut_between_two_of_three_zones_hides_nobody_and_is_named() {
    for seed in seeds(sized(4, 8, 400)) {
        let size = if seed % 4 < 2 { 5 } else { 9 };
        let all = 0..3 * size;
        let mut world = cluster(seed, &[size; 3], &Config::lan());
        cut(&mut world, 0..size, size..2 * size);

        let share = offered(&mut world, secs(100), all.clone(), all.clone());
        assert!(share >= 1.0, "seed {seed}: {share}");
        assert_eq!(world.seen().counts.of(MemberChange::Suspect), 0, "seed {seed}");
        let zones = Some(("z0".to_owned(), "z1".to_owned()));
        let expected = only(&Alarm::LinkCut { name: String::new(), zones });
        assert_eq!(alarms(&world, 0..size), expected, "seed {seed}");
        assert_eq!(alarms(&world, 2 * size..3 * size), BTreeSet::new(), "seed {seed}");

        world.net.heal();
        world.run_for(secs(50));
        assert_eq!(alarms(&world, all), BTreeSet::new(), "seed {seed}");
    }
}

#[test]
fn a_cut_link_hides_nobody_without_zones_either() {
    for seed in seeds(sized(4, 8, 400)) {
        let mut world = cluster(seed, &[15], &Config::lan());
        cut(&mut world, 0..5, 5..10);
        let share = offered(&mut world, secs(60), 0..15, 0..15);
        assert!(share >= 1.0, "seed {seed}: {share}");

        let suspicions = world.seen().counts.of(MemberChange::Suspect);
        world.run_for(secs(60));
        assert_eq!(world.seen().counts.of(MemberChange::Suspect), suspicions, "seed {seed}");

        world.split_off([7]);
        world.run_for(secs(15));
        assert!(offered(&mut world, secs(1), 0..7, 7..8) <= 0.0, "seed {seed}");
    }
}

#[test]
fn a_member_that_loses_most_packets_is_held_back_until_it_recovers() {
    for seed in seeds(sized(4, 8, 400)) {
        let (sent, received) = if seed % 4 < 2 { (0.8, 0.0) } else { (0.0, 0.8) };
        let mut world = cluster(seed, &[12], &Config::lan());
        world.net.set_host_loss(LOSSY, sent, received);
        let healthy = offered(&mut world, secs(60), 1..12, 1..12);
        assert!(healthy >= 1.0, "seed {seed}: {healthy}");

        let share = offered(&mut world, secs(120), 1..12, LOSSY..1);
        assert!(share < 0.05, "seed {seed}: {share}");
        let expected = only(&Alarm::PacketLoss { name: Some("n0".to_owned()) });
        assert_eq!(alarms(&world, 1..12), expected, "seed {seed}");
        assert_eq!(world.view(LOSSY).held_back().count(), 0, "seed {seed}");

        world.net.clear_faults();
        world.run_for(secs(70));
        assert!(offered(&mut world, secs(2), 0..12, 0..12) >= 1.0, "seed {seed}");
    }
}

#[test]
fn a_fifth_of_all_packets_lost_holds_nobody_back_and_is_named() {
    for seed in seeds(sized(2, 4, 200)) {
        let mut world = cluster(seed, &[12], &Config::lan());
        world.net.conditions.loss = 0.2;

        let holds_none =
            |world: &World| world.up().all(|at| world.view(at).held_back().count() == 0);
        assert_eq!(world.run_while(secs(600), secs(1), holds_none), None, "seed {seed}");
        assert_eq!(alarms(&world, 0..12), only(&Alarm::PacketLoss { name: None }), "seed {seed}");
    }
}

#[test]
fn two_blocked_probers_hold_nobody_back() {
    for seed in seeds(sized(4, 4, 200)) {
        let size = if seed % 4 < 2 { 5 } else { 12 };
        let mut world = cluster(seed, &[size], &Config::lan());
        cut(&mut world, 0..1, 1..3);

        assert!(offered(&mut world, secs(100), 0..size, 0..size) >= 1.0, "seed {seed}");
        let expected = only(&Alarm::LinkCut { name: "n0".to_owned(), zones: None });
        assert_eq!(alarms(&world, 1..size), expected, "seed {seed}");
    }
}

#[test]
fn a_closed_udp_port_is_neither_loss_nor_a_cut() {
    let mut world = cluster(2, &[8], &Config::lan());
    (1..8).for_each(|other| world.net.block(0, other, Transport::Datagram));

    assert!(offered(&mut world, secs(100), 0..8, 0..8) >= 1.0);
    assert_eq!(alarms(&world, 1..8), only(&Alarm::DatagramsBlocked { name: "n0".to_owned() }));
}

#[test]
fn signed_members_that_have_given_up_each_other_meet_again_although_their_lists_are_equal() {
    let mut world = cluster(1, &[8], &Config::lan());
    world.net.split((0..8).collect());
    world.run_for(secs(25));
    let is_given_up = |at: usize, member| !world.view(at).member_by_id(member).unwrap().confirmed;
    assert!(is_given_up(0, world.id(1)) && is_given_up(1, world.id(0)));

    world.net.heal();
    world.run_for(secs(10));
    assert!(world.all_see_alive(8));
}
