//! Delivers and forwards user events.

use std::ops::RangeInclusive;
use std::sync::Arc;

use crate::anti_entropy::digest::Pairs;
use crate::base::id::NodeId;
use crate::base::time::Time;
use crate::dissemination::event_parts::{EventPart, PartOutcome};
use crate::dissemination::events::{Received, StoredEvent};
use crate::dissemination::queue::Topic;
use crate::dissemination::trail::Provenance;
use crate::io::{Alarm, Event, UserEvent};
use crate::node::env::Source;
use crate::node::replica::answering::upto;
use crate::node::replica::applying::Applied;
use crate::node::replica::{Replica, ReplicaCx};
use crate::wire::codec::Decoded;

impl Replica {
    /// How many of the events that were sent in this time a member with these heads lacks.
    pub(crate) fn events_lacked_by(&self, heads: &Pairs, sent: RangeInclusive<Time>) -> usize {
        let lacked = self.events.after(|origin| upto(heads, origin));
        lacked.filter(|event| sent.contains(&event.born)).count()
    }
}

impl ReplicaCx<'_> {
    /// What a sync sends to a peer with these heads. The events of this node come first, because it
    /// may be waiting for that peer, which then fetches from other senders at the same time.
    pub(super) fn events_for<'a>(
        &'a self,
        heads: &'a Pairs,
    ) -> impl Iterator<Item = &'a Arc<StoredEvent>> {
        let lacked = || self.replica.events.after(|origin| upto(heads, origin));
        let own = lacked().filter(|event| event.origin == self.env.id);
        let others = lacked().filter(|event| event.origin != self.env.id);
        own.chain(others)
    }

    /// Continues after the last own event that peers know, which a restored disk may not.
    pub(super) fn skip_used_event_numbers(&mut self) {
        let next = self.replica.events.head(self.env.id) + 1;
        // No real node gets near the end of the numbers, and no peer may push this one there.
        if next > self.replica.writes.next_event && next < 1 << 48 {
            self.replica.writes.next_event = next;
            self.env.reserve_events(next);
        }
    }

    pub(crate) fn apply_event(&mut self, event: StoredEvent, via: Source) -> Applied {
        let now = self.env.now;
        let complete = !via.is_pushed();
        let (written, timestamp) = ((event.origin, event.seq), event.timestamp);
        if event.timestamp.is_too_far_ahead(now.wall_ms) {
            self.env.stats.entry_future += 1;
            return Applied::Future;
        }
        if self.replica.store.was_pruned(event.origin) {
            // The sender was dropped, and with it the record of its delivered events.
            self.env.stats.events_duplicate += 1;
            return Applied::Stale;
        }
        if via.sender().is_some() && !self.is_within_write_limit(written.0, Topic::Event) {
            self.overrun();
            return Applied::Limited;
        }
        let parts = event.parts();
        let is_large = event.is_large();
        let due = match self.replica.events.receive(event, complete) {
            Received::Duplicate => {
                self.spread_stranded_events();
                if via.is_pushed() {
                    self.report_missed_events(); // a sync does that at the end of its response
                }
                return self.on_duplicate_event(written, 0, via);
            }
            Received::Full => {
                self.env.stats.event_limit += 1;
                return Applied::Full;
            }
            Received::Waits => Vec::new(),
            Received::Deliver(due) => due,
        };
        if !complete {
            self.count_write(written.0, Topic::Event);
        }
        self.gossip.on_learned(Topic::Event, via, now);
        self.gossip.expect_relayed(parts - 1, now.mono);
        self.replica.incomplete_events.remove(written.0, written.1);

        // Gossip would multiply a large event that nearly all members have.
        let is_large_repair = is_large && complete;
        if !is_large_repair && self.gossip().may_pass_on(via, timestamp) {
            let end = self.replica.events.newest_number() + 1;
            for number in end - u64::from(parts)..end {
                self.gossip().spread(Topic::Event, number, via);
            }
        }

        let applied = if due.is_empty() { Applied::Held } else { Applied::New };
        self.deliver(due);
        applied
    }

    /// Returns `None` if the part completes an event whose checksum is wrong.
    pub(crate) fn apply_event_part(
        &mut self,
        part: &EventPart<'_>,
        via: Source,
    ) -> Decoded<Option<Applied>> {
        let now = self.env.now.mono;
        let EventPart { origin, seq, index, .. } = *part;
        if !self.replica.events.lacks(origin, seq) {
            return Ok(Some(self.on_duplicate_event((origin, seq), index, via)));
        }
        if !self.is_within_write_limit(origin, Topic::Event) {
            self.overrun();
            return Ok(Some(Applied::Limited));
        }

        Ok(match self.replica.incomplete_events.add(part, now) {
            PartOutcome::Completes(body) => {
                let event = StoredEvent::decode(&body, &self.env.key, now - part.age)?;
                event.map(|event| self.apply_event(event, via))
            }
            PartOutcome::Kept => {
                self.count_write(origin, Topic::Event);
                Some(Applied::Held)
            }
            PartOutcome::Duplicate => Some(Applied::Stale),
            PartOutcome::Full => {
                self.count_write(origin, Topic::Event);
                self.env.stats.event_limit += 1;
                Some(Applied::Full)
            }
        })
    }

    fn on_duplicate_event(&mut self, event: (NodeId, u64), part: u8, via: Source) -> Applied {
        self.env.stats.events_duplicate += u64::from(part == 0);
        if via.is_pushed()
            && let Some(number) = self.replica.events.number_of(event, part)
        {
            self.gossip().on_duplicate(Topic::Event, number, via);
        }
        Applied::Stale
    }

    /// Raises an alarm if events were skipped that this node should have received.
    pub(super) fn report_missed_events(&mut self) {
        for sender in self.replica.events.take_gaps() {
            // Peers forget a departed sender at different times, and may name its last event again.
            let is_other_member = sender != self.env.id && self.swim.table().find(sender).is_some();
            if is_other_member && self.swim.is_synced() {
                self.env.alarm(Alarm::EventsMissed { from: self.swim.name_of(sender) });
            }
        }
    }

    pub(crate) fn deliver(&mut self, due: Vec<Arc<StoredEvent>>) {
        for event in due {
            self.env.stats.events_delivered += 1;
            self.env.out.event(Event::User(Arc::new(user_event(&event))));
        }
        self.spread_stranded_events();
    }

    fn spread_stranded_events(&mut self) {
        for number in self.replica.events.take_stranded() {
            self.gossip().broadcast(Topic::Event, number, Provenance::NONE);
        }
    }
}

pub(crate) fn user_event(event: &StoredEvent) -> UserEvent {
    UserEvent {
        origin: event.origin,
        from: event.from.to_string(),
        seq: event.seq,
        name: event.name.to_string(),
        payload: event.payload.to_vec(),
        timestamp: event.timestamp,
        born: event.born,
    }
}
