//! Decides which user events are new to the handlers.
//!
//! A node that starts gets the events of the last minutes again, and handlers may have run for them
//! before. After the watch has lagged, all kept events are offered, and only the missed ones are new.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use tidings::NodeId;
use tidings::watch::UserEvent;
use tidings_proto::Time;

pub(super) struct SeenEvents {
    /// Since when there are handlers for events, on the monotonic clock of the node.
    since: Time,
    /// The number of the last event of each sender.
    last: BTreeMap<NodeId, u64>,
    /// What the node's count of events should be if none was missed. Unknown at first.
    counted: Option<u64>,
}

#[derive(Debug, PartialEq)]
pub(super) enum Novelty {
    New,
    /// It was sent before there were handlers.
    Old,
    Repeated,
}

impl SeenEvents {
    pub(super) fn since(since: Time) -> SeenEvents {
        SeenEvents { since, last: BTreeMap::new(), counted: None }
    }

    pub(super) fn note(&mut self, event: &UserEvent) -> Novelty {
        if self.last.get(&event.origin).is_some_and(|&last| event.seq <= last) {
            return Novelty::Repeated;
        }
        self.last.insert(event.origin, event.seq);
        self.counted = self.counted.map(|counted| counted + 1);
        // By its timestamp, a new event from a host with a slow clock would be old.
        if event.born < self.since { Novelty::Old } else { Novelty::New }
    }

    /// How many events were never offered since the last call, given the node's own count.
    pub(super) fn missed(&mut self, delivered: u64) -> usize {
        self.counted.replace(delivered).map_or(0, |it| delivered.saturating_sub(it) as usize)
    }

    pub(super) fn is_full(&self) -> bool {
        self.last.len() >= SENDERS_MAX
    }

    /// Forgets the senders of which the node keeps no event that could be offered again.
    pub(super) fn retain(&mut self, kept: &[Arc<UserEvent>]) {
        let senders = BTreeSet::from_iter(kept.iter().map(|event| event.origin));
        self.last.retain(|sender, _| senders.contains(sender));
    }
}

/// At this many senders, the silent ones are forgotten. A node keeps events of at most 20,000.
const SENDERS_MAX: usize = 40_000;

#[cfg(test)]
mod tests {
    use tidings::kv::Hlc;

    use super::*;

    #[test]
    fn an_event_is_new_once_and_only_if_it_is_younger_than_the_handlers() {
        let event = |sender, seq, at_secs| UserEvent {
            origin: NodeId::from_u128(sender),
            from: "a".to_owned(),
            seq,
            name: "deploy".to_owned(),
            payload: Vec::new(),
            // The clock of the sender says the opposite.
            timestamp: Hlc::new(if at_secs < 100 { 200_000 } else { 1 }, 0),
            born: Time::from_secs(at_secs),
        };
        let mut seen = SeenEvents::since(Time::from_secs(100));
        assert_eq!(seen.note(&event(1, 1, 99)), Novelty::Old);
        assert_eq!(seen.missed(7), 0);
        assert_eq!(seen.note(&event(1, 2, 100)), Novelty::New);
        assert_eq!(seen.note(&event(2, 1, 101)), Novelty::New);
        seen.retain(&[Arc::new(event(1, 2, 100))]);
        assert_eq!(seen.last.len(), 1);
        let again = [1, 2, 3].map(|seq| seen.note(&event(1, seq, 102)));
        assert_eq!(again, [Novelty::Repeated, Novelty::Repeated, Novelty::New]);
        assert_eq!([12, 12].map(|delivered| seen.missed(delivered)), [2, 0]);
    }
}
