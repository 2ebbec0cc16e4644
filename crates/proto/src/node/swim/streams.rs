//! Finds live members that answer datagrams, but no requests over streams.

use std::net::SocketAddr;

use crate::dissemination::fetches::FetchAttempt;
use crate::io::{Alarm, Event, RequestError, RequestId};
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
    pub(crate) fn note_stream(
        &mut self,
        id: RequestId,
        asked: &PendingRequest,
        error: Option<RequestError>,
    ) {
        // These do not count, because they go to members that may be dead.
        let silent = matches!(error, Some(RequestError::Timeout | RequestError::Refused));
        let is_probe = matches!(
            asked.ask,
            RequestKind::StreamProbe
                | RequestKind::RollCall
                | RequestKind::Farewell
                | RequestKind::EventCheck
        );
        // Otherwise one lost fetch would look like three in a row.
        let is_repeated =
            matches!(asked.ask, RequestKind::Fetch { attempt: FetchAttempt::Repeated, .. });
        if error.is_some() && (!silent || is_probe || is_repeated) {
            return;
        }
        // Neither of these is a closed port.
        if error == Some(RequestError::Timeout) {
            if self.env.slow_responses.get(id).is_some() {
                return self.report_slow_transfer(asked.addr);
            }
            if self.env.slow_responses.is_any_moving(self.env.now.mono) {
                return;
            }
        }

        let before = self.swim.unanswered.remove(&asked.addr).unwrap_or(0);
        if error.is_none() && before < BLOCKED_AFTER {
            return;
        }
        let Some(slot) = self.live_member_at(asked.addr) else { return };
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

    fn report_slow_transfer(&mut self, from: SocketAddr) {
        if let Some(slot) = self.live_member_at(from)
            && !self.swim.table.is_suspect(slot)
        {
            let name = self.swim.table.facts(slot).name.to_string();
            self.env.alarm(Alarm::TransferSlow { name });
        }
    }

    fn live_member_at(&self, addr: SocketAddr) -> Option<Slot> {
        self.swim.table.live().iter().copied().find(|&slot| self.swim.table.addr(slot) == addr)
    }
}
