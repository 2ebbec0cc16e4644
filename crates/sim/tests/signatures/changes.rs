//! A signed change travels as its records, and repair finds one that was withheld.

use std::time::Duration;

use tidings_proto::Config;
use tidings_proto::base::policy::{EXTERNALS, SERVICES};
use tidings_proto::trust::revocation::Revocation;
use tidings_sim::World;
use tidings_sim::network::{Latency, Transport};
use tidings_sim::setup::noise;

use super::cluster::{
    SECOND, add_member, all_have, durable, has, offer, send_frames, services_frame, start, write,
};
use super::scheme;

const MOMENT: Duration = Duration::from_millis(50);

#[test]
fn changes_of_signed_services_stay_on_the_tree_when_a_budget_is_reached() {
    let bytes_with = |bytes_per_second| {
        let mut world = start(12, &Config { bytes_per_second, ..durable() });
        let sent = |world: &World| -> u64 {
            world.up().map(|host| world.bytes_by_cause(host).total()).sum()
        };

        let before = sent(&world);
        let mut keys = Vec::new();
        for number in 0..100 {
            let name = number.to_string();
            keys.push(write(&mut world, 0, (SERVICES, &name), Some(noise(number, 150))));
            world.run_for(MOMENT);
        }
        world.run_for(30 * SECOND);

        assert!(keys.iter().all(|key| all_have(&world, SERVICES, key)));
        (sent(&world) - before) as f64
    };

    let unlimited = bytes_with(0);
    for budget in [9_001, 30_011, 50_021] {
        let ratio = bytes_with(budget) / unlimited;
        println!("{budget} bytes per second: {ratio:.2} times the bytes");
        assert!(ratio <= 1.1, "{budget} bytes per second: {ratio} times the bytes");
    }
}

#[test]
fn a_change_of_a_large_document_needs_no_connection() {
    for (keyspace, value_bytes) in [(SERVICES, 100), (SERVICES, 9000), (EXTERNALS, 1200)] {
        let mut world = start(12, &durable());
        for number in 0..500 {
            write(&mut world, 0, (keyspace, &number.to_string()), Some(noise(number, 150)));
        }
        world.run_for(5 * SECOND);

        let before = requests(&world);
        let key = write(&mut world, 0, (keyspace, "new"), Some(noise(0, value_bytes)));
        world.run_for(2 * MOMENT);

        assert!(all_have(&world, keyspace, &key));
        assert_eq!(requests(&world), before, "{value_bytes} bytes in {keyspace}");
    }
}

#[test]
fn each_member_fetches_a_change_that_is_too_large_for_datagrams_once() {
    let mut world = start(20, &durable());
    let before = requests(&world);
    let key = write(&mut world, 7, (SERVICES, "large"), Some(noise(0, 30_000)));
    world.run_for(2 * MOMENT);

    assert!(all_have(&world, SERVICES, &key));
    assert_eq!(requests(&world) - before, 19);
}

#[test]
fn a_busy_cluster_whose_changes_overtake_each_other_makes_no_requests() {
    let mut world = start(12, &durable());
    world.net.conditions.latency = Latency::Uniform(Duration::ZERO, 2 * MOMENT);

    let before = requests(&world);
    for _ in 0..200 {
        flap(&mut world, 0..4);
        assert!(world.up().all(|host| world.view(host).signed_lag() < Some(SECOND)));
    }
    assert_eq!(requests(&world), before);
}

#[test]
fn the_copies_of_steady_pushes_are_no_flood() {
    let mut world = start(4, &durable());
    for number in 0..3000 {
        write(&mut world, 0, (EXTERNALS, &(number % 20).to_string()), Some(noise(number, 400)));
        world.run_for(MOMENT / 2);
    }
    assert!(world.up().all(|host| world.node(host).stats().drop_limited == 0));
}

#[test]
fn a_member_that_has_missed_a_version_fetches_it_with_the_next_one() {
    let mut world = start(3, &durable());
    world.net.cut(0, 2);
    world.net.cut(1, 2);
    let missed = offer(&mut world, 0, "missed");
    world.run_for(2 * SECOND);
    assert!(!has(&world, 2, SERVICES, &missed));

    world.net.clear_faults();
    let next = offer(&mut world, 0, "next");
    world.run_for(SECOND / 2);
    assert!(all_have(&world, SERVICES, &missed) && all_have(&world, SERVICES, &next));
}

#[test]
fn repair_finds_a_withheld_change_among_busy_documents_whatever_the_clock_of_its_author() {
    for error_ms in [0, 600_000, -600_000] {
        let mut world = start(20, &durable());
        world.clock_mut(1).step_wall(error_ms);
        (12..20).for_each(|host| world.set_withholding(host, true));

        let key = offer(&mut world, 1, "watched");
        world.run_for(MOMENT);
        assert!(!all_have(&world, SERVICES, &key), "the tree has a withholding relay");

        let has_arrived = (0..300).any(|_| {
            flap(&mut world, 0..4);
            all_have(&world, SERVICES, &key)
        });
        assert!(has_arrived, "with a clock that is wrong by {error_ms} ms");
    }
}

#[test]
fn altered_records_are_reported_and_do_not_block_the_true_ones() {
    let mut world = start(3, &durable());
    world.make_liar(2);
    world.split_off([0]);
    let key = offer(&mut world, 0, "web");
    world.run_for(MOMENT);

    let mut frame = services_frame(&world, 0);
    *frame.last_mut().unwrap() ^= 1;
    send_frames(&mut world, 2, 1, &frame);
    assert!(!has(&world, 1, SERVICES, &key));
    assert_eq!(world.node(1).stats().signatures_rejected, 1);

    world.net.heal();
    world.run_for(SECOND / 2);
    assert_eq!(*world.view(1).entry(SERVICES, &key).unwrap().value.unwrap(), [1; 100]);
}

#[test]
fn a_member_knows_that_it_lags_until_it_has_fetched_the_change() {
    let mut world = start(3, &durable());
    world.net.block(0, 1, Transport::Stream);
    world.net.block(0, 2, Transport::Stream);
    let key = write(&mut world, 0, (SERVICES, "large"), Some(noise(0, 30_000)));
    world.run_for(30 * SECOND);
    assert!(world.view(1).signed_lag() > Some(29 * SECOND));

    world.net.clear_faults();
    world.run_for(20 * SECOND);
    assert!(all_have(&world, SERVICES, &key));
    assert!(world.up().all(|host| world.view(host).signed_lag().is_none()));
}

#[test]
fn a_newcomer_checks_all_signatures_of_its_source_before_it_is_synced_and_defers_none() {
    let mut world = start(1, &durable());
    let key = offer(&mut world, 0, "web");
    let mut trust = world.trust(0).unwrap().clone();
    let revoke = |number| Revocation::issue(&scheme::authority(), &format!("h{number}"), 1);
    trust.revocations.extend((0..6000).flat_map(revoke));
    world.reload_trust(0, trust).unwrap();
    world.run_for(SECOND);

    let newcomer = add_member(&mut world, &durable());
    assert!((0..100).any(|_| {
        world.run_for(MOMENT);
        world.view(newcomer).synced()
    }));

    let view = world.view(newcomer);
    assert_eq!(world.node(newcomer).stats().signatures_deferred, 0);
    assert_eq!(view.verifier().unwrap().revocations().count(), 6000);
    assert!(has(&world, newcomer, SERVICES, &key));
}

fn flap(world: &mut World, authors: std::ops::Range<usize>) {
    for author in authors {
        let value = noise(world.now().0, 100);
        write(world, author, (SERVICES, "flapping"), Some(value));
    }
    world.run_for(MOMENT);
}

fn requests(world: &World) -> u64 {
    world.up().map(|host| world.traffic(host).requests_sent).sum()
}
