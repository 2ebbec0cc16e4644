//! Finds live members that answer datagrams, but no requests over streams.

use crate::io::{Alarm, Event, RequestError};
use crate::limits::CURSORS_MAX;
use crate::membership::table::Slot;
use crate::node::env::requests::{PendingRequest, RequestKind};
use crate::node::swim::SwimCx;

/// After this many unanswered requests in a row to a live member, streams to it are considered
/// blocked.
pub(super) const BLOCKED_AFTER: u32 = 3;

impl SwimCx<'_> {
    /// Counts consecutive stream requests that a live member does not answer. Only datagrams decide
    /// whether it is alive.
    pub(crate) fn note_stream(&mut self, asked: &PendingRequest, error: Option<RequestError>) {
        // Probes, roll calls and farewells do not count, because they go to members that may be dead.
        let silent = matches!(error, Some(RequestError::Timeout | RequestError::Refused));
        let is_probe = matches!(
            asked.ask,
            RequestKind::StreamProbe | RequestKind::RollCall | RequestKind::Farewell
        );
        if error.is_some() && (!silent || is_probe) {
            return;
        }
        let before = self.swim.unanswered.remove(&asked.addr).unwrap_or(0);
        if error.is_none() && before < BLOCKED_AFTER {
            return;
        }
        let is_there = |&&slot: &&Slot| self.swim.table.addr(slot) == asked.addr;
        let Some(&slot) = self.swim.table.live().iter().find(is_there) else { return };
        let name = self.swim.table.facts(slot).name.to_string();
        if error.is_none() {
            return self.env.out.event(Event::Alarm(Alarm::StreamsRestored { name }));
        }
        if self.swim.table.is_suspect(slot) || self.swim.is_lossy_link(self.swim.table.id(slot)) {
            return;
        }
        if self.swim.unanswered.len() >= CURSORS_MAX {
            self.swim.unanswered.pop_first();
        }
        self.swim.unanswered.insert(asked.addr, before + 1);
        if before + 1 >= BLOCKED_AFTER {
            self.env.stats.streams_blocked += 1;
            self.env.alarm(Alarm::StreamsBlocked { name });
        }
    }
}
