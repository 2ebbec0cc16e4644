//! Signed state reaches a member behind a slow link.

use tidings_proto::base::policy::ACL;
use tidings_sim::World;
use tidings_sim::setup::noise;

use super::cluster::{SECOND, add_member, durable, has, start, write};
use crate::slow_links::{FAR, RATE, assert_economical, break_streams, slow_down, time_until};

const VALUE_BYTES: usize = 10_000;

#[test]
fn a_newcomer_fetches_a_document_once() {
    let mut world = joining(100, RATE);
    let took = time_until(&mut world, |world| has(world, FAR, ACL, b"0"));
    assert_economical(&world, took, 100 * VALUE_BYTES, RATE);
}

#[test]
fn a_newcomer_fetches_the_records_of_all_administrators_once_while_they_change() {
    let mut world = joining(100, RATE);
    for round in 0..30 {
        write(&mut world, 0, (ACL, &format!("token/{round}")), Some(noise(round, 100)));
        world.run_for(2 * SECOND);
    }

    assert!(world.view(FAR).synced() && has(&world, FAR, ACL, b"token/27"));
    let received = world.net.narrow.received_bytes(FAR);
    assert!(received < 1_400_000, "{received}");
}

#[test]
fn a_document_that_takes_minutes_arrives() {
    let mut world = joining(170, RATE / 3);
    let took = time_until(&mut world, |world| has(world, FAR, ACL, b"0"));
    assert!((150 * SECOND..240 * SECOND).contains(&took), "{took:?}");
}

#[test]
fn a_pull_resumes_after_a_break() {
    let mut world = joining(200, RATE);
    world.run_for(55 * SECOND);
    break_streams(&mut world, FAR);

    let took = time_until(&mut world, |world| has(world, FAR, ACL, b"0"));
    assert!((5 * SECOND..55 * SECOND).contains(&took), "{took:?}, and 63 s for all bytes");
}

#[test]
fn a_member_does_not_fetch_a_document_from_all_its_peers_at_once() {
    let mut world = start(10, &durable());
    world.net.narrow.limit(FAR, RATE);
    fill(&mut world, 100);

    time_until(&mut world, |world| has(world, FAR, ACL, b"99"));
    let received = world.net.narrow.received_bytes(FAR);
    assert!(received < 2_600_000, "{received}");
    assert!(world.seen().first_failed.is_empty());
}

fn joining(keys: u64, rate: u64) -> World {
    let mut world = start(FAR, &durable());
    fill(&mut world, keys);
    world.run_for(10 * SECOND);

    slow_down(&mut world, rate);
    add_member(&mut world, &durable());
    world
}

fn fill(world: &mut World, keys: u64) {
    for key in 0..keys {
        write(world, 0, (ACL, &key.to_string()), Some(noise(key, VALUE_BYTES)));
    }
}
