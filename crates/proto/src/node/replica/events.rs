//! Sends user events, and delivers and forwards those of other members.

use std::sync::Arc;

use crate::base::clocks::Hlc;
use crate::dissemination::events::{Received, StoredEvent};
use crate::dissemination::queue::Topic;
use crate::io::{Alarm, CommandError, Event, Reply, UserEvent};
use crate::limits::{EVENT_NAME_BYTES_MAX, EVENT_PAYLOAD_BYTES_MAX, EVENTS_KEPT_MAX};
use crate::node::env::Source;
use crate::node::replica::ReplicaCx;
use crate::node::replica::applying::Applied;

impl ReplicaCx<'_> {
    pub(crate) fn emit(&mut self, name: String, payload: Vec<u8>) -> Result<Reply, CommandError> {
        let now = self.env.now;
        let limit = |what, bytes, max| {
            if bytes > max { Err(CommandError::EventLength { what, bytes, max }) } else { Ok(()) }
        };
        limit("name", name.len(), EVENT_NAME_BYTES_MAX)?;
        limit("payload", payload.len(), EVENT_PAYLOAD_BYTES_MAX)?;
        if self.replica.events.is_full_for(self.env.id) {
            return Err(CommandError::Full { what: "events", max: EVENTS_KEPT_MAX });
        }
        self.check_backlog(Topic::Event).inspect_err(|_| self.env.stats.overloaded += 1)?;
        let seq = self.replica.writes.next_event;
        if self.env.config.durable && seq > self.env.journal.durable.event {
            return Err(CommandError::DiskFailed);
        }
        let event = StoredEvent {
            origin: self.env.id,
            seq,
            // After a restart this is the last event of the earlier process, as far as other
            // members know it.
            previous: self.replica.writes.last_event.max(self.replica.events.head(self.env.id)),
            timestamp: self.replica.clock.timestamp(now.wall_ms, Hlc(0)),
            from: self.swim.me().name.clone(),
            name: name.into(),
            payload: payload.into(),
            born: now.mono,
        };
        self.replica.writes.next_event += 1;
        self.replica.writes.last_event = seq;
        self.env.stats.events_sent += 1;
        self.apply_event(event, Source::Own);
        self.env.reserve_events(self.replica.writes.next_event);
        Ok(Reply::Sent { seq })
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
        let due = match self.replica.events.receive(event, complete) {
            Received::Duplicate => {
                self.env.stats.events_duplicate += 1;
                if let (false, Some(number)) = (complete, self.replica.events.number_of(written)) {
                    self.gossip().on_duplicate(Topic::Event, number, via);
                }
                return Applied::Stale;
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
        let number = self.replica.events.newest_number();
        self.gossip.on_learned(Topic::Event, via, now);
        if !self.gossip().has_overtaken(via, timestamp) {
            self.gossip().spread(Topic::Event, number, via);
        }
        let applied = if due.is_empty() { Applied::Held } else { Applied::New };
        self.deliver(due);
        applied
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
    }
}
