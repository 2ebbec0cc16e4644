//! Decides how long tombstones wait for absent members.
//!
//! An absent member may hold a write that is older than a delete and that nobody else has seen. Only
//! the tombstone can win against it.

use crate::base::clocks::Hlc;
use crate::node::replica::ReplicaCx;

impl ReplicaCx<'_> {
    /// The timestamp up to which no absent member needs the tombstones; `None` if nobody is absent.
    /// A member may have been absent before this process knew of it, but by no more than
    /// `member_retention`.
    pub(super) fn horizon(&self) -> Option<Hlc> {
        let since = self.swim.absent().map(|(_, since)| since).min()?;
        let back = self.env.now.mono.since(since) + self.env.config.member_retention;
        Some(Hlc::new(self.env.now.wall_ms.saturating_sub(back.as_millis() as u64), 0))
    }

    /// Whether tombstones take too much memory, or the room that new writes and deletes need.
    pub(super) fn is_over_budget(&self) -> bool {
        let (store, config) = (&self.replica.store, &self.env.config);
        store.census().tombstone_bytes > config.tombstone_bytes_max
            || store.has_too_many_tombstones()
            || store.tombstones() > config.limits.entries / 2
            || store.held_keyspaces() - store.live_keyspaces() > config.limits.keyspaces / 2
            || store.tombstones() > 0 && store.vector().len() > config.limits.writers * 5 / 8
    }

    /// The timestamp up to which the next pass collects. Over the budget, the older half goes.
    pub(super) fn collectable_upto(&self) -> Hlc {
        let clock = self.replica.clock.last();
        match self.horizon().filter(|_| self.env.config.tombstone_bytes_max > 0) {
            None => clock,
            Some(_) if self.is_over_budget() => self.replica.store.median_delete().min(clock),
            // The margin keeps the pass below the horizons of the other members.
            Some(horizon) => Hlc::new(horizon.wall_ms().saturating_sub(1000), 0),
        }
    }
}
