//! What changes while many members are suspected at once, as when a rack or a switch fails.
//!
//! This node may then be on the small side of a partition, where most packets to random members are
//! lost. And the effort that suits one suspect would multiply.

use std::time::Duration;

use crate::membership::table::Slot;
use crate::node::swim::SwimCx;

impl SwimCx<'_> {
    /// How long a peer's members may differ before that starts a sync. While many members change,
    /// they would differ again right after it.
    pub(super) fn difference_tolerated(&mut self) -> Duration {
        let usual = self.swim.spread_time(&self.env.config);
        let is_busy = self.swim.cut_signs().in_outage() || self.gossip().surges();
        if is_busy && !usual.is_zero() { self.timeouts().min } else { usual }
    }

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
