//! A failover costs little also if the last batches had large values.

use std::time::Duration;

use tidings_store::io::{Command, Level};
use tidings_store::slot::Partition;
use tidings_store::transaction::Action;
use tidings_store::{Config, Fault};

use super::{GUEST, KEY, cluster, first, needs, on_key, plain};
use crate::world::{World, ms};
use crate::{bytes, text};

const PAGES: usize = 60;
const PAGE_BYTES: usize = 100_000;

#[test]
fn a_dead_leader_of_idle_partitions_costs_no_value() {
    let cost = |fault| {
        let (mut world, leader, keys) = with_pages(fault);
        world.run(ms(2000));

        let before = world.bytes_sent + world.bytes_committed;
        world.crash(leader);
        world.run(ms(5000));
        let cost = world.bytes_sent + world.bytes_committed - before;

        assert_has_pages(&mut world, &keys);
        cost as usize
    };

    assert!(cost(None) < 2 * PAGE_BYTES, "{}", cost(None));
    assert!(cost(Some(Fault::KeepsLargeBatch)) > PAGES * PAGE_BYTES);
}

#[test]
fn large_batches_that_are_still_pending_are_settled_in_turns() {
    let (mut world, leader, keys) = with_pages(Some(Fault::KeepsLargeBatch));
    let ballots = world.count(|stats| stats.ballots);
    world.crash(leader);

    let mut busiest = 0;
    for _ in 0..200 {
        let before = world.bytes_sent;
        world.run(ms(25));
        busiest = busiest.max(world.bytes_sent - before);
    }

    // A promise, an `Accept` and a `Write` carry each, and the last two also go to the dead owner.
    assert!((busiest as usize) < 2 * PAGES * PAGE_BYTES, "{busiest}");
    assert!(world.count(|stats| stats.ballots) >= ballots + PAGES as u64);
    assert_has_pages(&mut world, &keys);
}

#[test]
fn the_empty_batch_keeps_the_receipt_of_a_large_command() {
    needs(&[Fault::ClearsReceipts], 3, |world, [leader, ..]| {
        let page = "x".repeat(PAGE_BYTES);
        world.count_other(GUEST);
        let batches = world.count(|stats| stats.batches);

        // The answer is lost, and the command goes to the next leader only after the empty batch.
        world.network.cuts.insert((leader, GUEST));
        let id = world.submit(GUEST, on_key(Action::Append(bytes(&page))));
        world.run(ms(50));
        assert_eq!(world.count(|stats| stats.batches), batches + 1);
        world.machines[GUEST].paused_until = world.now + ms(1500);
        world.run(ms(1500));
        assert!(world.count(|stats| stats.batches) >= batches + 2);
        assert!(!world.replies.contains_key(&id));

        first(world.wait_for(id)).unwrap();
        world.get(leader, KEY) == Ok(text(&page))
    });
}

/// Writes a page into each of some partitions that one member leads. Returns it, and the keys.
fn with_pages(fault: Option<Fault>) -> (World, usize, Vec<String>) {
    let config = Config { fault, upkeep: Duration::from_secs(3600), ..Config::default() };
    let (mut world, [leader, ..]) = cluster(1, config);

    let mut keys = Vec::from_iter((0..10 * PAGES).map(|number| format!("page{number}")));
    keys.retain(|key| world.owners(key.as_bytes())[0] == leader);
    keys.sort_by_key(|key| Partition::of(key.as_bytes()));
    keys.dedup_by_key(|key| Partition::of(key.as_bytes()));
    keys.truncate(PAGES);
    assert_eq!(keys.len(), PAGES);

    for key in &keys {
        let operation = plain(&"x".repeat(PAGE_BYTES));
        let command = Command::Key { key: bytes(key).into(), operation, level: Level::default() };
        world.command(leader, command).unwrap();
    }
    (world, leader, keys)
}

fn assert_has_pages(world: &mut World, keys: &[String]) {
    for key in keys {
        assert!(world.get(GUEST, key) == Ok(text(&"x".repeat(PAGE_BYTES))), "{key}");
    }
}
