//! Orders the datagrams that wait for an overloaded node, so that probes do not wait behind stale
//! updates. Otherwise its peers would suspect it, and their accusations would add to the load.

use std::collections::VecDeque;
use std::time::Duration;

use crate::base::policy::ACL;
use crate::base::time::Time;
use crate::signed::root::{ROOT_BYTES_MAX, SignedRoot};
use crate::wire::codec::Reader;
use crate::wire::frame::{Frames, is_probe, kind};
use crate::wire::packet::HEADER_BYTES;

/// A queue that keeps the order of arrival, until it has not been empty for a while.
#[derive(Debug)]
pub struct Backlog<T> {
    /// Each item has the number of its arrival.
    urgent: VecDeque<(u64, T)>,
    ordinary: VecDeque<(u64, T)>,
    arrivals: u64,
    /// When the node began to work on the queue.
    busy_since: Option<Time>,
}

/// Whether an item may overtake others.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lane {
    Urgent,
    Ordinary,
}

impl Lane {
    /// Probes, refutations, revocations and signed changes of ACLs are urgent. Senders put them at
    /// the start of a packet.
    pub fn of(packet: &[u8]) -> Lane {
        let mut frames = Frames::new(packet.get(HEADER_BYTES..).unwrap_or_default()).flatten();
        let is_urgent = match frames.find(|&(frame, _)| frame != kind::TRAIL) {
            Some((kind::REFUTATION | kind::REVOCATION, _)) => true,
            Some((kind::SIGNED_CHANGE | kind::SIGNED_ROOT, body)) => is_about_acl(body),
            Some((frame, _)) => is_probe(frame),
            None => false,
        };
        if is_urgent { Lane::Urgent } else { Lane::Ordinary }
    }
}

fn is_about_acl(push: &[u8]) -> bool {
    let root = Reader::new(push).bytes(ROOT_BYTES_MAX, "root").and_then(SignedRoot::decode);
    root.is_ok_and(|root| **root.keyspace() == *ACL)
}

impl<T> Default for Backlog<T> {
    fn default() -> Backlog<T> {
        Backlog {
            urgent: VecDeque::new(),
            ordinary: VecDeque::new(),
            arrivals: 0,
            busy_since: None,
        }
    }
}

impl<T> Backlog<T> {
    pub fn is_empty(&self) -> bool {
        self.urgent.is_empty() && self.ordinary.is_empty()
    }

    pub fn push(&mut self, item: T, lane: Lane) {
        self.arrivals += 1;
        match lane {
            Lane::Urgent => self.urgent.push_back((self.arrivals, item)),
            Lane::Ordinary => self.ordinary.push_back((self.arrivals, item)),
        }
    }

    pub fn pop(&mut self, now: Time) -> Option<T> {
        // In a short burst, a probe that overtook updates would show a difference, and start a sync.
        let busy_since = *self.busy_since.get_or_insert(now);
        let is_overloaded = now.since(busy_since) >= BURST_MAX;

        let is_urgent_next = match (self.urgent.front(), self.ordinary.front()) {
            (Some((urgent, _)), Some((ordinary, _))) => is_overloaded || urgent < ordinary,
            (urgent, _) => urgent.is_some(),
        };
        let next = if is_urgent_next { self.urgent.pop_front() } else { self.ordinary.pop_front() };

        if self.is_empty() {
            self.busy_since = None;
            self.urgent.shrink_to(ITEMS_KEPT);
            self.ordinary.shrink_to(ITEMS_KEPT);
        }
        next.map(|(_, item)| item)
    }
}

/// A queue that lasts for longer is no burst.
const BURST_MAX: Duration = Duration::from_millis(50);
const ITEMS_KEPT: usize = 16;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::frame::put_frame;

    fn backlog_of(items: &str) -> Backlog<char> {
        let mut backlog = Backlog::default();
        push_all(&mut backlog, items);
        backlog
    }

    /// Capitals are urgent.
    fn push_all(backlog: &mut Backlog<char>, items: &str) {
        for item in items.chars() {
            backlog.push(item, if item.is_uppercase() { Lane::Urgent } else { Lane::Ordinary });
        }
    }

    fn drain(backlog: &mut Backlog<char>, from: Time, each: Duration) -> String {
        (0..100).map_while(|number| backlog.pop(from + each * number)).collect()
    }

    #[test]
    fn the_first_frame_after_a_trail_decides() {
        let lane_of = |frames: &[u8]| {
            let mut packet = vec![0; HEADER_BYTES];
            frames.iter().for_each(|&frame| put_frame(&mut packet, frame, |body| body.push(0)));
            Lane::of(&packet)
        };

        assert_eq!(lane_of(&[kind::COORDINATE, kind::ACK]), Lane::Urgent);
        assert_eq!(lane_of(&[kind::TRAIL, kind::REFUTATION, kind::ENTRY]), Lane::Urgent);
        assert_eq!(lane_of(&[kind::HANDOVER, kind::PING]), Lane::Ordinary);
        assert_eq!(lane_of(&[kind::SIGNED_CHANGE]), Lane::Ordinary);
        assert_eq!(Lane::of(&[]), Lane::Ordinary);
    }

    #[test]
    fn a_burst_keeps_its_order() {
        assert_eq!(drain(&mut backlog_of("abPcQd"), Time::ZERO, BURST_MAX / 10), "abPcQd");
    }

    #[test]
    fn probes_overtake_while_the_queue_lasts() {
        let mut backlog = backlog_of("abcdPeQ");
        assert_eq!(drain(&mut backlog, Time::ZERO, BURST_MAX / 2), "abPQcde");

        push_all(&mut backlog, "abP");
        assert_eq!(drain(&mut backlog, Time::ZERO + BURST_MAX * 10, Duration::ZERO), "abP");
    }
}
