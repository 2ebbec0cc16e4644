//! Notices when the state of this node differs from that of its peers, and syncs do not repair that.
//!
//! Under constant writes, replicas are hardly ever equal. So a difference counts only if nothing
//! has changed here, or if every sync since has failed.

use std::time::Duration;

use crate::base::time::Time;

/// The time since a peer last had the same state.
#[derive(Debug, Default)]
pub(super) struct Divergence {
    difference: Option<Difference>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Persistence {
    Passing,
    /// It has lasted so long that an operator should know.
    Lasting,
}

#[derive(Clone, Copy, Debug)]
struct Difference {
    since: Time,
    last_seen: Time,
    failed_syncs: u32,
}

const LASTING_PERIODS: u32 = 45;
/// A node that has compared with nobody for this long was paused or cut off, and starts again.
const UNSEEN_PERIODS: u32 = 15;
const FAILED_SYNCS_MIN: u32 = 3;

impl Divergence {
    #[inline]
    pub(super) fn on_equal(&mut self) {
        self.difference = None;
    }

    /// A sync has brought a page, or has shown that nothing is missing.
    pub(super) fn on_progress(&mut self) {
        if let Some(difference) = &mut self.difference {
            difference.failed_syncs = 0;
        }
    }

    pub(super) fn on_sync_failed(&mut self) {
        if let Some(difference) = &mut self.difference {
            difference.failed_syncs += 1;
        }
    }

    /// The state of this node last changed at `changed`.
    pub(super) fn on_difference(
        &mut self,
        changed: Time,
        now: Time,
        period: Duration,
    ) -> Persistence {
        self.difference.take_if(|old| now.since(old.last_seen) > period * UNSEEN_PERIODS);
        let new = Difference { since: now, last_seen: now, failed_syncs: 0 };
        let difference = self.difference.get_or_insert(new);
        difference.last_seen = now;

        let is_long = |since: Time| now.since(since) >= period * LASTING_PERIODS;
        let is_stuck = is_long(changed) || difference.failed_syncs >= FAILED_SYNCS_MIN;
        if is_long(difference.since) && is_stuck {
            Persistence::Lasting
        } else {
            Persistence::Passing
        }
    }
}
