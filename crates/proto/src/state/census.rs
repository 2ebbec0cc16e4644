//! Counts what a node has to know about its entries, so that it need not read them all.

use std::collections::BTreeSet;

use super::entry::Entry;
use super::garbage::CUT_MAX;
use super::store::EntrySlot;
use crate::limits::{Limits, TOMBSTONE_OVERHEAD_BYTES};

#[derive(Debug, Default)]
pub struct Census {
    /// The memory that tombstones take.
    pub tombstone_bytes: usize,
    /// Entries whose key has changed its kind.
    pub with_generation: usize,
    /// Values with more writers than [`writers_tolerated`].
    pub crowded: BTreeSet<EntrySlot>,
    /// Values that concurrent writes have taken beyond the limit of one write.
    pub oversized: BTreeSet<EntrySlot>,
    /// Entries whose expiry rests on a wall clock.
    pub estimated: BTreeSet<EntrySlot>,
}

impl Census {
    pub(super) fn add(&mut self, slot: EntrySlot, entry: &Entry, limits: &Limits) {
        self.tombstone_bytes += tombstone_bytes(entry);
        self.with_generation += usize::from(entry.fields.generation() > 0);
        let writers = entry.merged.as_ref().map_or(0, |merged| merged.context().writers());
        if writers > writers_tolerated(entry, limits) {
            self.crowded.insert(slot);
        }
        if entry.merged.is_some() && entry.value_bytes() > limits.value_bytes {
            self.oversized.insert(slot);
        }
        if entry.has_estimated_ttl() {
            self.estimated.insert(slot);
        }
    }

    pub(super) fn remove(&mut self, slot: EntrySlot, entry: &Entry) {
        self.tombstone_bytes -= tombstone_bytes(entry);
        self.with_generation -= usize::from(entry.fields.generation() > 0);
        self.crowded.remove(&slot);
        self.oversized.remove(&slot);
        self.estimated.remove(&slot);
    }
}

/// The departed writers that a value keeps without being folded. A deleted value keeps fewer,
/// because the request to collect it has to name them all.
pub fn writers_tolerated(entry: &Entry, limits: &Limits) -> usize {
    let most = (limits.writers / 256).max(2);
    if entry.is_live() { most } else { most.min(CUT_MAX / 3) }
}

fn tombstone_bytes(entry: &Entry) -> usize {
    if entry.is_tombstone() { entry.bytes() + TOMBSTONE_OVERHEAD_BYTES } else { 0 }
}
