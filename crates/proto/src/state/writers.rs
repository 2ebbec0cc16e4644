//! What the store knows about each writer, and how it stops referring to departed ones.

use std::ops::Range;

use super::store::{EntrySlot, Store};
use crate::base::hash::content_address;
use crate::base::id::NodeId;

impl Store {
    /// The number of entries that this writer was the last to write.
    pub fn entries_of(&self, writer: NodeId) -> usize {
        self.by_origin.get(&writer).map_or(0, |&count| count as usize)
    }

    /// A hash of exactly which writes were applied of the writer with this short id.
    pub fn digest_of(&self, writer: u64) -> u32 {
        let origin = self.vector.origin_of(writer).into_iter();
        let runs = origin.flat_map(|origin| self.vector.runs(origin, u64::MAX));
        let ends = runs.flat_map(|run| [run.from, run.to]);
        content_address(&Vec::from_iter(ends.flat_map(u64::to_le_bytes))) as u32
    }

    /// Up to `most` slots from this one on, or from the first one if it is beyond the end.
    pub fn slots_from(&self, slot: EntrySlot, most: EntrySlot) -> Range<EntrySlot> {
        let end = self.entries.len() as EntrySlot;
        let start = if slot < end { slot } else { 0 };
        start..end.min(start + most)
    }

    /// Takes removed writers out of the replaced writes that these entries list. Otherwise every new
    /// member would add them to its version vector again.
    pub fn forget_removed_writers(&mut self, slots: Range<EntrySlot>) {
        for slot in slots {
            let Some(kept) = &mut self.entries[slot as usize] else { continue };
            if kept.entry.superseded.remove_writers(|origin| !self.vector.knows(origin)) {
                self.touch(slot);
            }
        }
    }
}
