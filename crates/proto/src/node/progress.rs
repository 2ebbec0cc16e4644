//! Follows arriving responses. Of several that crawl over one narrow link, only one goes on:
//! the others mostly bring the same data, and together they would leave no room for probes.

use std::cmp::Reverse;
use std::ops::ControlFlow;

use super::Node;
use super::env::requests::{PendingRequest, RequestKind};
use crate::base::time::Time;
use crate::flow::transfer::SHORT_BYTES;
use crate::io::RequestId;
use crate::limits::PAGE_BYTES;
use crate::signed::collection::Collection;

impl Node {
    /// Notes that the TCP connection of a request is established, which only a running host does.
    /// A driver must not call this for a stream that opens without a handshake.
    #[doc(hidden)]
    pub fn on_connected(&mut self, id: RequestId) {
        match self.env.asked.get(&id) {
            Some(&PendingRequest { ask: RequestKind::Join { attempt, .. }, addr, .. }) => {
                self.lifecycle().on_join_connected(attempt, addr);
            }
            _ => self.swim().on_connected(id),
        }
    }

    /// Notes how many bytes of an unfinished response have arrived. A driver calls this at each
    /// [`REPORT_INTERVAL`](crate::flow::transfer::REPORT_INTERVAL) in which there are more. After
    /// `Break`, it closes the connection and reports the request as broken.
    #[doc(hidden)]
    pub fn on_response_progress(
        &mut self,
        now: Time,
        id: RequestId,
        bytes: usize,
    ) -> ControlFlow<()> {
        let Some(asked) = self.env.asked.get(&id).filter(|_| bytes > SHORT_BYTES) else {
            return ControlFlow::Continue(());
        };
        self.env.slow_responses.note(id, asked.addr, bytes, now);

        if let RequestKind::Join { attempt, .. } = asked.ask {
            let from = asked.addr;
            self.lifecycle().on_join_progress(attempt, from, now);
        } else if self.gives_way(id, now) {
            self.env.slow_responses.on_given_up(id, now);
            self.env.response_bytes += bytes as u64;
            return ControlFlow::Break(());
        }
        ControlFlow::Continue(())
    }

    fn gives_way(&self, id: RequestId, now: Time) -> bool {
        let responses = &self.env.slow_responses;
        let own = responses.get(id).expect("its progress was just noted");
        if self.earlier_bytes(id) >= PAGE_BYTES {
            return false;
        }

        let kind = &self.env.asked[&id].ask;
        let rivals = self.env.asked.iter().filter(|(_, asked)| are_rivals(kind, &asked.ask));
        let arriving = rivals.filter_map(|(&rival, _)| Some((rival, responses.get(rival)?)));
        let moving = Vec::from_iter(arriving.filter(|(_, response)| response.is_moving(now)));

        moving.iter().any(|&(rival, response)| {
            let is_narrow =
                own.is_crawling(now) || moving.len() > CROWD && response.is_crawling(now);
            // A much slower one has a narrow link of its own, and must not hold up this one.
            is_narrow
                && 2.0 * response.rate(now) >= own.rate(now)
                && self.rank(rival, response.bytes, now) > self.rank(id, own.bytes, now)
        })
    }

    /// A sync that is overdue or belongs to a join comes first, and then what has come furthest.
    fn rank(&self, id: RequestId, bytes: usize, now: Time) -> (bool, usize, Reverse<RequestId>) {
        let is_urgent = match self.env.asked[&id].ask {
            RequestKind::Sync { compares } if !self.swim.is_synced() => !compares,
            RequestKind::Sync { .. } => self.env.slow_responses.is_sync_overdue(now),
            // A busy writer of its own keys could otherwise keep breaking off a revocation.
            RequestKind::Signed { lane } => lane.collection == Collection::SignedState,
            _ => false,
        };
        (is_urgent, self.earlier_bytes(id) + bytes, Reverse(id))
    }

    /// What has arrived before this response, and is of no use without it.
    fn earlier_bytes(&self, id: RequestId) -> usize {
        let RequestKind::Signed { lane } = self.env.asked[&id].ask else {
            return self.transfers.earlier_bytes(id);
        };
        let collections = self.signed.iter().chain(&self.member_keys);
        collections.map(|documents| documents.pulled_bytes(lane)).sum()
    }
}

fn are_rivals(one: &RequestKind, other: &RequestKind) -> bool {
    one.asks_for_entries() && other.asks_for_entries()
        || matches!((one, other), (RequestKind::Signed { .. }, RequestKind::Signed { .. }))
}

/// Among more responses than this, probes cannot wait until the rate of each is known.
const CROWD: usize = 3;
