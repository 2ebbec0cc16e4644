//! Which writes a read may show: one that has begun, unless a later one has overridden it.
//!
//! - A write without an acknowledgement is concurrent with everything from its start on. It overrides
//!   nothing, and nothing overrides it.
//! - Between strict calls, real time decides, whatever the clocks say.
//! - A read that is not strict may be stale until the owners are equal. So may any after a rollback.
//! - A sloppy write is ordered only by the clocks. It is sure to survive only if no disk is lost and
//!   no member is removed, because its holder may be down then. With wrong clocks it also needs a ring
//!   that stays: a new member can accept a timestamp from before a removal of tombstones.
//! - An edit merges within the generation that it has read. So if it may have missed a `Set` or a
//!   `Delete`, that one may win. A removal takes only the elements that it has seen.
//! - An ordered command that shows or keeps a part of the value overrides only what it has seen.
//! - A write from before a rollback survives, but later ones may miss it as they miss a sloppy one.
//!   If it undoes a later strict write, the store reports a conflict.

use tidings_proto::Time;
use tidings_store::io::Operation;

use super::cells::{Sight, Write, replaces};
use super::expiry;
use crate::history::{Call, History};
use crate::world::ms;

impl<'a> Sight<'a> {
    pub(super) fn end(&self) -> Time {
        self.read.done().expect("only a reply shows something").0
    }

    pub(super) fn is_final(&self) -> bool {
        self.history.settled.is_some_and(|at| at <= self.read.start)
    }

    /// The writes that have begun in time, and would give what the read has shown.
    pub(super) fn sources(&self) -> impl Iterator<Item = &Write<'a>> {
        self.writes.iter().filter(|it| it.content == self.content && it.call.start <= self.end())
    }

    /// Whether a write is newer than all that could give what the read has shown.
    pub(super) fn is_outdated(&self) -> bool {
        let mut sources = self.sources().filter(|it| !it.call.was_refused()).peekable();
        let was_there = match self.content {
            Some(_) => sources.peek().is_some(),
            None => self.writes.iter().any(|it| it.content.is_some() && self.must_see(it.call)),
        };
        was_there
            && sources.all(|it| self.overrider(it).is_some())
            && (self.content.is_some() || !expiry::explains(self, 0))
    }

    /// The last write that overrides this one, among those that the read has to see.
    pub(super) fn overrider(&self, earlier: &Write<'_>) -> Option<&Write<'a>> {
        self.writes
            .iter()
            .rfind(|later| later.content != earlier.content && self.overrides(later, earlier.call))
    }

    pub(super) fn must_see(&self, write: &Call) -> bool {
        let (history, is_acknowledged) =
            (self.history, write.done().is_some_and(|(at, _)| at < self.read.start));
        let is_lasting = write.is_strict()
            || !(history.has_wiped
                || history.has_damaged
                || history.rollback.is_some()
                || history.has_removed_member)
                && (history.has_right_clocks() || !history.has_changed_ring);
        let is_fresh = self.read.is_strict()
            && write.is_strict()
            && history.rollback.is_none_or(|at| self.end() < at);
        is_acknowledged && is_lasting && (is_fresh || self.is_final())
    }

    fn overrides(&self, later: &Write<'_>, earlier: &Call) -> bool {
        let Some((end, _)) = earlier.done().filter(|(end, _)| *end < later.call.start) else {
            return false;
        };
        let Some((_, done)) = later.call.done().filter(|_| self.must_see(later.call)) else {
            return false;
        };
        let is_removal = later.content.is_none() && !replaces(later.call);
        if self.history.has_seen(later.call, earlier) {
            // A removal leaves an expired element alone, and a slower clock can show it again.
            return !is_removal || self.calls.iter().all(|it| !expiry::sets_deadline(it));
        }
        let has_written = later.call.operation != Operation::Delete
            || done.number == 1
            || !later.call.is_strict();
        let is_later_by_clocks = (!later.call.is_ordered || later.call.is_lone_delete)
            && self.history.has_right_clocks()
            && end + ms(2) < later.call.start;
        let is_unreported = self.is_final()
            && later.call.is_strict()
            && earlier.is_strict()
            && !self.history.conflicts.contains(&earlier.key);
        // The removal has then changed the generation that wins.
        let may_follow_unseen = self
            .calls
            .iter()
            .any(|it| replaces(it) && it.start <= end && it.done().is_none() && !it.was_refused());
        match replaces(later.call) {
            true => has_written && is_later_by_clocks || is_unreported,
            false => {
                later.content.is_some() && self.is_removal(earlier) && !may_follow_unseen
                    || is_unreported && self.calls.iter().all(|it| !expiry::sets_deadline(it))
            }
        }
    }

    fn is_removal(&self, call: &Call) -> bool {
        !replaces(call) && self.content.is_none()
    }
}

impl History {
    pub(super) fn has_right_clocks(&self) -> bool {
        self.clock_errors_ms.is_empty()
    }

    /// Whether the quorums of the two calls have an owner in common that remembers the earlier one.
    pub(super) fn has_seen(&self, later: &Call, earlier: &Call) -> bool {
        let (Some((first, _)), Some((last, _))) = (earlier.done(), later.done()) else {
            return false;
        };
        let is_split = self.rollback.is_some_and(|at| earlier.start <= at && at <= last);
        first < later.start && later.is_strict() && earlier.is_strict() && !is_split
    }
}
