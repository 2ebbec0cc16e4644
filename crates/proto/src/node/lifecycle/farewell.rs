//! Announces this node's leave over streams, where gossip may not reach the members in time.
//!
//! If none of those that stay hears of a leave, they take it for a failure. Enough such failures at
//! once cost them their majority.

use std::time::Duration;

use crate::base::id::NodeId;
use crate::detection::reach::{Batch, Carrier, Datagrams};
use crate::membership::record::Standing;
use crate::membership::table::{ME, Slot};
use crate::node::env::requests::{PendingRequest, RequestKind};
use crate::node::lifecycle::LifecycleCx;
use crate::wire::frame::{kind, put_frame};

#[derive(Debug, Default)]
pub(super) struct Farewell {
    /// The members that were not tried yet. The last one is next.
    untold: Vec<NodeId>,
    /// How many more members have to confirm.
    wanted: usize,
}

/// This many members are enough where datagrams pass, because they gossip it to the others.
const MESSENGERS: usize = 3;
const TIMEOUT: Duration = Duration::from_secs(1);

impl LifecycleCx<'_> {
    /// Begins the farewell at once if datagrams are blocked, and otherwise tests them.
    pub(super) fn prepare_farewell(&mut self) {
        match self.swim.carrier() {
            // A firewall may have closed since the last probe.
            Carrier::Datagram => self.swim().test_datagrams(),
            Carrier::Stream => self.say_farewell(),
        }
    }

    /// Begins the farewell, or sends it to the next members.
    pub(crate) fn say_farewell(&mut self) {
        if self.lifecycle.leaving.is_none() {
            return;
        }

        let mut farewell = self.lifecycle.farewell.take().unwrap_or_else(|| self.plan_farewell());
        while self.farewells_under_way() < farewell.wanted
            && self.swim.room(Batch::Farewell, Carrier::Stream, self.env) > 0
            && let Some(member) = farewell.untold.pop()
        {
            self.tell_of_leave(member);
        }
        self.lifecycle.farewell = Some(farewell);
    }

    pub(crate) fn on_farewell_confirmed(&mut self) {
        let farewell = self.lifecycle.farewell.as_mut().expect("only a farewell asks for this");
        farewell.wanted = farewell.wanted.checked_sub(1).expect("no more are asked than wanted");
        self.say_farewell();
    }

    pub(super) fn is_saying_farewell(&self) -> bool {
        let has_more = |farewell: &Farewell| farewell.wanted > 0 && !farewell.untold.is_empty();
        self.farewells_under_way() > 0 || self.lifecycle.farewell.as_ref().is_some_and(has_more)
    }

    fn farewells_under_way(&self) -> usize {
        self.swim.under_way(self.env).farewells
    }

    fn plan_farewell(&mut self) -> Farewell {
        let mut audience = self.swim.live_at_distinct_addresses();
        let mut wanted = audience.len();

        if self.swim.datagrams() == Datagrams::Passing {
            // Members that leave together gossip mainly to each other, and with fewer copies.
            audience.retain(|&slot| self.swim.table().standing(slot) == Standing::Alive);
            let is_one_of_many = audience.len() < wanted || self.gossip().surges();
            if !is_one_of_many {
                return Farewell::default();
            }
            wanted = MESSENGERS;
        }

        let table = self.swim.table();
        self.gossip.peer_rng().shuffle(&mut audience);
        audience.sort_by_key(|&slot| !table.is_suspect(slot));
        Farewell { untold: audience.iter().map(|&slot| table.id(slot)).collect(), wanted }
    }

    fn tell_of_leave(&mut self, member: NodeId) {
        let table = self.swim.table();
        let is_peer = |&slot: &Slot| table.is_live(slot) && table.addr(slot) != table.addr(ME);
        let Some(slot) = table.find(member).filter(is_peer) else { return };

        let start = self.env.begin();
        put_frame(&mut self.env.out.bytes, kind::MEMBER_PUSH, |_| {});
        self.swim.put_member(ME, &mut self.env.out.bytes);

        let addr = table.addr(slot);
        let asked = PendingRequest { ask: RequestKind::Farewell, peer: Some(member), addr };
        self.gossip().ask(start, asked, TIMEOUT);
    }
}
