//! Fetches the entries that gossip only announces, by the steps of the `FetchQueue`.

use std::net::SocketAddr;

use super::ReplicaCx;
use crate::base::clocks::Dot;
use crate::base::time::Time;
use crate::dissemination::fetches::{Announcement, FETCHES_MAX, Fetch};
use crate::dissemination::queue::Topic;
use crate::flow::SYNC_TIMEOUT;
use crate::node::env::Source;
use crate::node::env::requests::{PendingRequest, RequestKind};
use crate::node::gossip::admission::RateLimitKey;
use crate::node::gossip::rates::Limit;
use crate::state::entry::Advert;
use crate::wire::frame::kind;

impl ReplicaCx<'_> {
    /// A peer has announced an entry of so many bytes, because it is too large for a packet.
    pub(crate) fn advertised(
        &mut self,
        advert: &Advert<'_>,
        bytes: Option<u64>,
        via: Source,
        from: SocketAddr,
    ) {
        let Advert { keyspace, key, dot } = *advert;
        let is_known = self.replica.store.vector().covers(dot)
            || self.replica.fetches.add_holder(dot, from)
            || self.is_fetching(dot);
        if is_known {
            return;
        }

        self.replica.fetches.push(Announcement {
            keyspace: keyspace.into(),
            key: key.into(),
            dot,
            bytes,
            trail: via.trail(self.env.now.mono),
            arrived: self.env.now.mono,
            holders: vec![from],
        });
        self.run_fetches();
    }

    pub(crate) fn on_fetch_answered(&mut self, dot: Dot, asked_at: Time) {
        self.replica.fetches.on_answer(dot, self.env.now.mono.since(asked_at));
        self.run_fetches();
    }

    pub(crate) fn run_fetches(&mut self) {
        let now = self.env.now.mono;
        let tick = self.env.requested.tick;

        while let Some(fetch) = self.replica.fetches.pop_overdue(tick, now) {
            let is_missing = !self.replica.store.vector().covers(fetch.announcement.dot);

            // On a link that is full, a further request would only slow down the first.
            let has_room = self.env.fetches().count() < FETCHES_MAX
                && !self.env.slow_responses.is_any_moving(now);
            if is_missing && has_room && self.gossip().may_repeat_request() {
                self.fetch(fetch);
            }
        }

        while self.replica.fetches.waiting() > 0 {
            let running = self.env.fetches().count();
            let is_applied = |dot| self.replica.store.vector().covers(dot);
            let Some(fetch) = self.replica.fetches.pop(running, is_applied, tick, now) else {
                break;
            };
            self.fetch(fetch);
        }
    }

    fn is_fetching(&self, dot: Dot) -> bool {
        self.env.fetches().any(|running| running == dot)
    }

    fn may_ask(&mut self, holder: SocketAddr) -> bool {
        let RateLimitKey(key) = RateLimitKey::of(None, holder, self.env.boot);
        self.gossip.limits().try_take(Limit::OwnFetches, key, &self.env.config, self.env.now.mono)
    }

    fn fetch(&mut self, fetch: Fetch) {
        let Announcement { keyspace, key, dot, trail, .. } = fetch.announcement;

        // The holder would take more for a flood, and also ignore the sync that brings the rest.
        if !Topic::of_keyspace(&keyspace).is_urgent() && !self.may_ask(fetch.holder) {
            return;
        }

        let start = self.env.begin();
        Advert { keyspace: &keyspace, key: &key, dot }.put(&mut self.env.out.bytes, kind::FETCH);

        let asked_at = self.env.now.mono;
        let ask = RequestKind::Fetch { dot, trail, asked_at, attempt: fetch.attempt };
        let asked = PendingRequest { ask, peer: None, addr: fetch.holder };
        if self.gossip().ask(start, asked, SYNC_TIMEOUT).is_some() {
            self.env.stats.fetches += 1;
        }
    }
}
