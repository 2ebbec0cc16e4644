//! Tells members that wait for a cluster that this node is synced now.
//!
//! All members in the order of their ids form a tree with eight branches, whose root has bootstrapped
//! the cluster. Each calls its children, which fetch the list from it. So a fleet is ready after a
//! few round trips, and nobody sends more than eight lists. A member that is missed finds a synced
//! one by its polls.

use crate::membership::table::Slot;
use crate::node::env::requests::{PendingRequest, RequestKind};
use crate::node::lifecycle::LifecycleCx;
use crate::node::lifecycle::search::{JOIN_REQUEST_TIMEOUT, PARALLEL_MAX, WantedAnswer};

impl LifecycleCx<'_> {
    pub(super) fn call_back(&mut self) {
        let table = self.swim.table();
        let search = self.lifecycle.joins.search.as_ref().expect("only a search calls back");
        let mut higher = self.swim.live_at_distinct_addresses();
        // A member that was skipped would be the root, and call nobody.
        higher.retain(|&slot| !search.plan.skips(table.id(slot)));
        let peers = higher.len();
        higher.retain(|&slot| table.id(slot) > self.env.id);
        higher.sort_by_key(|&slot| table.id(slot));

        // The children of rank r have the ranks 8r + 1 to 8r + 8, and `higher` begins with r + 1.
        let rank = peers - higher.len();
        for child in higher.into_iter().skip(rank * (PARALLEL_MAX - 1)).take(PARALLEL_MAX) {
            self.call(child);
        }
    }

    fn call(&mut self, member: Slot) {
        let id = self.swim.table().id(member);
        let addr = self.swim.table().addr(member);

        let start = self.env.begin();
        self.put_join(addr, Some(id), Some(WantedAnswer::Status));
        let asked = PendingRequest { ask: RequestKind::CallBack, peer: Some(id), addr };
        self.gossip().ask(start, asked, JOIN_REQUEST_TIMEOUT);
    }
}
