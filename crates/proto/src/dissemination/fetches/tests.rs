//! Tests the queue of fetches alone.

use super::*;
use crate::base::id::NodeId;
use crate::base::policy::SERVICES;

const TICK: Duration = Duration::from_millis(200);
const NOW: Time = Time::START;

fn dot(seq: u64) -> Dot {
    Dot { origin: NodeId::from_u128(1), seq }
}

fn host(number: u8) -> SocketAddr {
    ([10, 0, 0, number], 7946).into()
}

fn announcement(keyspace: &str, seq: u64, bytes: Option<u64>) -> Announcement {
    Announcement {
        keyspace: keyspace.into(),
        key: b"k"[..].into(),
        dot: dot(seq),
        bytes,
        trail: Provenance::NONE,
        arrived: NOW,
        holders: vec![host(1)],
    }
}

fn next_write(queue: &mut FetchQueue, running: usize) -> Option<u64> {
    queue.pop(running, |_| false, TICK, NOW).map(|fetch| fetch.announcement.dot.seq)
}

#[test]
fn keys_wait_for_room_and_services_overtake_them() {
    let mut queue = FetchQueue::new(TICK);
    queue.push(announcement("kv", 1, None));
    queue.push(announcement(SERVICES, 2, None));

    let writes = [24, 16, 16, 15].map(|running| next_write(&mut queue, running));
    assert_eq!(writes, [None, Some(2), None, Some(1)]);
}

#[test]
fn a_full_queue_of_keys_leaves_room_for_services() {
    let mut queue = FetchQueue::new(TICK);
    (1..2000).for_each(|seq| queue.push(announcement("kv", seq, None)));
    queue.push(announcement(SERVICES, 5000, None));

    assert_eq!(queue.waiting(), ANNOUNCEMENTS_MAX + 1);
    assert_eq!(next_write(&mut queue, 0), Some(5000));
}

#[test]
fn what_has_arrived_or_has_waited_too_long_is_not_fetched() {
    let mut queue = FetchQueue::new(TICK);
    (1..=3).for_each(|seq| queue.push(announcement("kv", seq, None)));

    let fetch = queue.pop(0, |write| write == dot(1), TICK, NOW + WAIT_MAX);
    assert_eq!(fetch.map(|fetch| fetch.announcement.dot), Some(dot(2)));
    assert!(queue.pop(0, |_| false, TICK, NOW + WAIT_MAX + TICK).is_none());
}

#[test]
fn an_overdue_fetch_asks_another_holder_and_then_the_first_again() {
    let mut queue = FetchQueue::new(TICK);
    queue.push(announcement("kv", 1, Some(2000)));
    next_write(&mut queue, 0);
    assert!(queue.add_holder(dot(1), host(2)) && !queue.add_holder(dot(2), host(2)));
    assert!(queue.pop_overdue(TICK, NOW + TICK / 4).is_none());

    for holder in [host(2), host(1)] {
        let fetch = queue.pop_overdue(TICK, queue.next_deadline());
        assert_eq!(fetch.map(|fetch| fetch.holder), Some(holder));
    }
    assert_eq!(queue.next_deadline(), Time::NEVER);
}

#[test]
fn a_large_entry_and_one_of_unknown_size_are_never_overdue() {
    let mut queue = FetchQueue::new(TICK);
    for (seq, bytes) in [(1, Some(SMALL_BYTES_MAX + 1)), (2, None)] {
        queue.push(announcement("kv", seq, bytes));
        assert_eq!(next_write(&mut queue, 0), Some(seq));
    }
    assert_eq!(queue.next_deadline(), Time::NEVER);
}

#[test]
fn after_a_slow_answer_the_next_fetch_gets_more_time() {
    let mut queue = FetchQueue::new(TICK);
    let slow = Duration::from_secs(2);
    (1..=2).for_each(|seq| queue.push(announcement("kv", seq, Some(2000))));

    next_write(&mut queue, 0);
    assert!(queue.next_deadline() < NOW + slow);

    queue.on_answer(dot(1), slow);
    next_write(&mut queue, 0);
    assert!(queue.next_deadline() > NOW + slow);
}
