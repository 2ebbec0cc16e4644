//! What changes while many members are suspected at once, as when a rack or a switch fails.
//!
//! This node may then be on the small side of a partition, where most packets to random members are
//! lost. And the effort that suits one suspect would multiply.

use crate::membership::table::Slot;
use crate::node::swim::SwimCx;

impl SwimCx<'_> {
    /// Whom to probe in the turn of this member. Suspects have their witnesses, so in an outage the
    /// probe looks for a silent member that nobody has found yet.
    pub(super) fn unsuspected(&mut self, turn: Slot) -> Slot {
        let table = &self.swim.table;
        if !self.swim.cut_signs().in_outage() || !table.is_suspect(turn) {
            return turn;
        }
        let others: Vec<_> =
            table.live().iter().copied().filter(|&slot| !table.is_suspect(slot)).collect();
        if others.is_empty() { turn } else { self.gossip.choose(&others) }
    }
}
