//! Finds nodes that joined at about the same time as this one. A new node asks the member that
//! admitted it again for members that it admitted later. So when a thousand nodes join at once,
//! their records need not be gossiped to each other.

use std::net::SocketAddr;
use std::time::Duration;

use crate::anti_entropy::digest::MemberDigest;
use crate::base::id::NodeId;
use crate::base::time::Time;
use crate::flow::SYNC_TIMEOUT;
use crate::node::env::Source;
use crate::node::env::requests::PendingRequest;
use crate::node::env::requests::RequestKind;
use crate::node::lifecycle::LifecycleCx;
use crate::wire::codec::DecodeError;

/// The delay before the first request. It doubles each time.
const FIRST_DELAY: Duration = Duration::from_millis(50);
/// The number of requests, as long as each finds new members. Gossip announces nodes that join
/// later.
const ATTEMPTS: u32 = 3;

/// How far this node has read the member table of the member that admitted it.
#[derive(Debug)]
pub(crate) struct Arrival {
    pub(crate) through: NodeId,
    addr: SocketAddr,
    /// The position in that table up to which all members are known.
    upto: u64,
    asked: u32,
    /// When to send the next request. `NEVER` while one is pending.
    at: Time,
}

impl Arrival {
    pub(crate) fn next_deadline(&self) -> Time {
        self.at
    }
}

impl LifecycleCx<'_> {
    /// Starts the search after this node was admitted and has read the table up to `upto`.
    pub(crate) fn start_arrival(&mut self, through: NodeId, addr: SocketAddr, upto: u64) {
        let at = self.env.now.mono + FIRST_DELAY;
        self.lifecycle.arrival = Some(Arrival { through, addr, upto, asked: 0, at });
    }

    /// The member that has admitted this node does not answer. Gossip announces the others.
    pub(crate) fn end_arrival(&mut self) {
        self.lifecycle.arrival = None;
    }

    pub(crate) fn run_arrival(&mut self) {
        let Some(arrival) =
            self.lifecycle.arrival.as_mut().filter(|arrival| arrival.at <= self.env.now.mono)
        else {
            return;
        };
        arrival.asked += 1;
        arrival.at = Time::NEVER;
        let (peer, addr, from) = (arrival.through, arrival.addr, arrival.upto);
        self.request_newcomers(peer, addr, from);
    }

    fn request_newcomers(&mut self, peer: NodeId, addr: SocketAddr, from: u64) {
        let start = self.env.begin();
        MemberDigest { cursor: from, fingerprints: vec![0] }.put(&mut self.env.out.bytes);
        let asked = PendingRequest { ask: RequestKind::Newcomers { from }, peer: Some(peer), addr };
        if self.gossip().ask(start, asked, SYNC_TIMEOUT).is_none() {
            self.lifecycle.arrival = None;
        }
    }

    /// Handles a page of members that follow position `from` of the peer's table.
    pub(crate) fn on_newcomers(
        &mut self,
        peer: NodeId,
        addr: SocketAddr,
        from: u64,
        body: &[u8],
    ) -> Result<(), DecodeError> {
        let end = self.swim().take_member_page(body, Source::Joining, from, |_| {})?;
        match end.next {
            Some(next) => self.request_newcomers(peer, addr, next),
            None => self.ask_again_later(from, end.upto),
        }
        Ok(())
    }

    /// Schedules another request if this one found new members.
    fn ask_again_later(&mut self, from: u64, upto: u64) {
        let Some(arrival) = &mut self.lifecycle.arrival else { return };
        if upto > from && arrival.asked < ATTEMPTS {
            arrival.upto = upto;
            arrival.at = self.env.now.mono + FIRST_DELAY * (1 << arrival.asked);
        } else {
            self.lifecycle.arrival = None;
        }
    }
}
