//! The responses that arrive slowly. Their progress tells a slow peer from a silent one, and keeps
//! the node from requesting the same data again over a link that is full already.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use super::Env;
use super::requests::{PendingRequest, RequestKind};
use crate::base::time::Time;
use crate::flow::transfer::STALL_MAX;
use crate::io::RequestId;
use crate::limits::PAGE_BYTES;

#[derive(Debug, Default)]
pub(crate) struct SlowResponses {
    /// Each stays for a while after its end, to bridge the round trips before the next page.
    recent: BTreeMap<RequestId, SlowResponse>,
    /// When a response gave way to another, which shows that they share a narrow link.
    crowded_at: Option<Time>,
    /// Since when slow responses have been arriving without a pause.
    busy_since: Time,
}

#[derive(Debug)]
pub(crate) struct SlowResponse {
    from: SocketAddr,
    began_at: Time,
    moved_at: Time,
    pub bytes: usize,
}

impl SlowResponse {
    pub(crate) fn is_moving(&self, now: Time) -> bool {
        now.since(self.moved_at) < PAUSE_MAX
    }

    /// Whether it is slower than the start of a connection over a long distance explains.
    pub(crate) fn is_crawling(&self, now: Time) -> bool {
        now.since(self.began_at) >= MEASURING_TIME && self.rate(now) < CRAWLING_BYTES_PER_SECOND
    }

    pub(crate) fn rate(&self, now: Time) -> f64 {
        self.bytes as f64 / now.since(self.began_at).max(MEASURING_TIME).as_secs_f64()
    }
}

impl SlowResponses {
    /// `bytes` is all that has arrived of this response.
    pub(crate) fn note(&mut self, id: RequestId, from: SocketAddr, bytes: usize, now: Time) {
        if !self.is_any_moving(now) {
            self.busy_since = now;
        }
        self.recent.retain(|_, response| now.since(response.moved_at) < 2 * STALL_MAX);

        let began_at = self.get(id).map_or(now, |response| response.began_at);
        self.recent.insert(id, SlowResponse { from, began_at, moved_at: now, bytes });
    }

    pub(crate) fn get(&self, id: RequestId) -> Option<&SlowResponse> {
        self.recent.get(&id)
    }

    pub(crate) fn on_given_up(&mut self, id: RequestId, now: Time) {
        self.recent.remove(&id);

        // Without the gap, two slow peers could keep this node from ever asking a fast one.
        if self.crowded_at.is_none_or(|at| now.since(at) >= WAIT_MAX + MEASURING_TIME) {
            self.crowded_at = Some(now);
        }
    }

    pub(crate) fn is_crowded(&self, now: Time) -> bool {
        self.crowded_at.is_some_and(|at| now.since(at) < WAIT_MAX)
    }

    /// Large values that keep coming would otherwise put off the repair of all else for good.
    pub(crate) fn is_sync_overdue(&self, now: Time) -> bool {
        now.since(self.busy_since) >= 2 * WAIT_MAX
    }

    pub(crate) fn is_any_moving(&self, now: Time) -> bool {
        self.moving(now).next().is_some()
    }

    /// Whether other requests for the same data should wait for this peer.
    pub(crate) fn is_worth_waiting_for(&self, peer: SocketAddr, now: Time) -> bool {
        let mut responses = self.moving(now).filter(|response| response.from == peer);
        responses.any(|response| self.may_wait_since(response.began_at, now))
    }

    /// Whether a transfer that began then may still hold up others.
    pub(crate) fn may_wait_since(&self, began_at: Time, now: Time) -> bool {
        now.since(began_at) < WAIT_MAX || self.is_crowded(now)
    }

    fn moving(&self, now: Time) -> impl Iterator<Item = &SlowResponse> {
        self.recent.values().filter(move |response| response.is_moving(now))
    }
}

impl Env {
    /// Whether entries are arriving slowly. A further sync would bring them a second time.
    pub(crate) fn is_receiving_entries(&self) -> bool {
        let waits_for_fetches = !self.slow_responses.is_sync_overdue(self.now.mono);
        self.asked.values().any(|asked| {
            asked.ask.asks_for_entries()
                && (waits_for_fetches || matches!(asked.ask, RequestKind::Sync { .. }))
                && self.slow_responses.is_worth_waiting_for(asked.addr, self.now.mono)
        })
    }

    /// Whether large entries may be on their way, so that peers should not push them too.
    pub(crate) fn expects_large_entries(&self) -> bool {
        self.fetches().next().is_some() || self.slow_responses.is_any_moving(self.now.mono)
    }

    /// The bytes of all responses since the start, while a long transfer is under way.
    pub(crate) fn bytes_fetched(&self) -> Option<u64> {
        let unfinished = self.asked.keys().filter_map(|&id| self.slow_responses.get(id));
        let unfinished_bytes: u64 = unfinished.map(|response| response.bytes as u64).sum();
        let bytes = self.response_bytes + unfinished_bytes;

        let is_for_state = |asked: &PendingRequest| {
            matches!(asked.ask, RequestKind::Sync { .. } | RequestKind::Signed { .. })
        };
        let has_pages = bytes >= PAGE_BYTES as u64 && self.asked.values().any(is_for_state);
        (has_pages || self.slow_responses.is_any_moving(self.now.mono)).then_some(bytes)
    }
}

/// The time from the end of one page to the first bytes of the next, on a long and full link.
const PAUSE_MAX: Duration = Duration::from_secs(5);
/// One response holds up other requests for at most this long, because its sender may be the only
/// one that is slow.
const WAIT_MAX: Duration = Duration::from_secs(40);
const MEASURING_TIME: Duration = Duration::from_millis(1500);
const CRAWLING_BYTES_PER_SECOND: f64 = 50_000.0;
