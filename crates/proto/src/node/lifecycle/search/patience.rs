//! Decides how long a node with stored state waits for other members: only while that makes progress.
//!
//! 1. A node waits for the member with the lowest id, which usually bootstraps within a second.
//! 2. That member waits for the answers and the state of others. After a *stall*, which is a little
//!    longer than a request may take, it bootstraps without them.
//! 3. After two stalls, the lowest member itself is at fault. The node skips it and waits for the
//!    next one, so the others still meet at one member, which then has the whole list.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::base::id::NodeId;
use crate::base::time::Time;

#[derive(Debug)]
pub(super) struct Patience {
    progress_at: Time,
    /// Since when this node has had the lowest id without a break, and has asked nobody new.
    leading_since: Time,
    /// When each member first had the lowest id. A slow member fails and returns again and again,
    /// which must not restart the wait for it.
    awaited: BTreeMap<NodeId, Time>,
    skipped: BTreeSet<NodeId>,
}

impl Patience {
    pub(super) fn new(now: Time) -> Patience {
        Patience {
            progress_at: now,
            leading_since: now,
            awaited: BTreeMap::new(),
            skipped: BTreeSet::new(),
        }
    }

    pub(super) fn on_progress(&mut self, now: Time) {
        self.progress_at = now;
    }

    pub(super) fn on_new_member_asked(&mut self, now: Time) {
        self.leading_since = self.leading_since.max(now);
    }

    /// Notes which member the node waits for now. Returns that member if it is skipped from now on.
    pub(super) fn wait_for(
        &mut self,
        lowest: Option<NodeId>,
        stall: Duration,
        now: Time,
    ) -> Option<NodeId> {
        let Some(lowest) = lowest else {
            self.leading_since = self.leading_since.min(now);
            return None;
        };

        self.leading_since = Time::NEVER;
        let since = *self.awaited.entry(lowest).or_insert(now);
        if !self.is_stuck_since(since, 2 * stall, now) {
            return None;
        }

        // The next member has waited for the same one, so its time begins only now.
        self.awaited.clear();
        assert!(self.skipped.insert(lowest), "a member that was skipped is not awaited again");
        Some(lowest)
    }

    pub(super) fn skips(&self, member: NodeId) -> bool {
        self.skipped.contains(&member)
    }

    /// Whether this node has the lowest id, and has waited long enough for the others.
    pub(super) fn has_stalled(&self, stall: Duration, now: Time) -> bool {
        self.leading_since <= now && self.is_stuck_since(self.leading_since, stall, now)
    }

    pub(super) fn is_stuck_since(&self, began: Time, stall: Duration, now: Time) -> bool {
        began.max(self.progress_at) + stall <= now
    }
}
