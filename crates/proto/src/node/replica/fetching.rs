//! Fetches the entries that gossip only announces.

use std::net::SocketAddr;

use super::ReplicaCx;
use crate::dissemination::queue::Topic;
use crate::flow::SYNC_TIMEOUT;
use crate::node::env::Source;
use crate::node::env::requests::{FETCHES_MAX, PendingRequest, RequestKind, SERVICE_FETCHES};
use crate::state::entry::Advert;
use crate::wire::frame::kind;

impl ReplicaCx<'_> {
    /// Fetches an entry that a peer announced because it is too large for a packet.
    pub(crate) fn advertised(&mut self, advert: &Advert<'_>, via: Source, from: SocketAddr) {
        let known = self.replica.store.vector().covers(advert.dot)
            || self.env.fetches().any(|dot| dot == advert.dot);
        let kept_free =
            if Topic::of_keyspace(advert.keyspace).is_urgent() { 0 } else { SERVICE_FETCHES };
        if known || self.env.fetches().count() + kept_free >= FETCHES_MAX {
            return;
        }
        let start = self.env.begin();
        advert.put(&mut self.env.out.bytes, kind::FETCH);
        let asked = PendingRequest {
            ask: RequestKind::Fetch { dot: advert.dot, trail: via.trail(self.env.now.mono) },
            peer: None,
            addr: from,
        };
        if self.gossip().ask(start, asked, SYNC_TIMEOUT).is_some() {
            self.env.stats.fetches += 1;
        }
    }
}
