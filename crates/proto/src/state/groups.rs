//! Atomic groups: the writes of a group become visible together. Writes that were replaced in the
//! meantime are left out.

use super::entry::Entry;
use super::store::{EntrySlot, MergeResult, Store};
use crate::base::clocks::Dot;
use crate::base::id::NodeId;
use crate::limits::WRITES_PER_COMMAND_MAX;

/// Entries of incomplete groups that are held back. Beyond it the oldest group becomes visible as
/// it is, because a running sync relies on what it has received.
pub const STAGED_MAX: usize = 1024;

impl Store {
    /// Whether entries of this group wait for others.
    pub fn is_staged(&self, group: (NodeId, u64)) -> bool {
        self.staged.contains_key(&group)
    }

    /// Number of entries in incomplete groups.
    pub fn staged(&self) -> usize {
        self.staged_count
    }

    /// Holds back an entry until all entries of its group have arrived or been replaced.
    pub(super) fn stage(&mut self, entry: Entry, won: &mut dyn FnMut(EntrySlot)) -> MergeResult {
        let id = (entry.dot.origin, entry.group.0);
        let parts = self.staged.entry(id).or_default();
        if parts.iter().any(|e| e.dot == entry.dot) {
            return MergeResult::Staged;
        }
        parts.push(entry);
        self.staged_count += 1;
        if self.is_complete(id) {
            return self.release(id, won);
        }
        if self.staged_count > STAGED_MAX {
            let oldest = *self.staged.keys().next().expect("something is staged");
            if self.release(oldest, won) == MergeResult::Full {
                return MergeResult::Full;
            }
        }
        MergeResult::Staged
    }

    fn is_complete(&self, id: (NodeId, u64)) -> bool {
        let parts = &self.staged[&id];
        let len = parts[0].group.1;
        (id.1..id.1 + len).all(|seq| {
            let dot = Dot { origin: id.0, seq };
            self.vector.covers(dot) || parts.iter().any(|e| e.dot == dot)
        })
    }

    /// Releases groups that waited for a write which one of `ranges` replaces.
    pub(super) fn release_superseded(
        &mut self,
        ranges: &[(NodeId, u64, u64)],
        won: &mut dyn FnMut(EntrySlot),
    ) {
        for &(origin, from, to) in ranges {
            let first = from.saturating_sub(WRITES_PER_COMMAND_MAX as u64);
            let done: Vec<(NodeId, u64)> = self
                .staged
                .range((origin, first)..=(origin, to))
                .map(|(&id, _)| id)
                .filter(|&id| self.is_complete(id))
                .collect();
            for id in done {
                self.release(id, won);
            }
        }
    }

    pub(super) fn release(
        &mut self,
        id: (NodeId, u64),
        won: &mut dyn FnMut(EntrySlot),
    ) -> MergeResult {
        let mut parts = self.staged.remove(&id).unwrap_or_default();
        self.staged_count -= parts.len();
        if !self.admits_group(&parts) {
            return MergeResult::Full;
        }
        parts.sort_by_key(|e| e.dot.seq);
        let covered: Vec<_> = parts.iter().flat_map(|e| e.superseded.ranges()).collect();
        let mut last = MergeResult::Stale;
        let mut has_refused = false;
        for part in parts {
            last = self.apply(part);
            has_refused |= last == MergeResult::Full;
            if let MergeResult::Won(slot) = last {
                won(slot);
            }
        }
        self.release_superseded(&covered, won);

        // Otherwise a sync would count the refused part as applied.
        if has_refused { MergeResult::Full } else { last }
    }
}
