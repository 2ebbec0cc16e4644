//! The recent entries of the log, in memory: all that are not durable yet, and some more.

use std::collections::VecDeque;
use std::ops::Range;

use crate::raft::format::Entry;

/// Its entries are consecutive and end the log. All entries before them are durable.
#[derive(Default)]
pub(super) struct Tail {
    entries: VecDeque<Recent>,
    /// An estimate of the memory that the entries take.
    weight: usize,
}

#[derive(Clone)]
pub(super) struct Recent {
    pub(super) entry: Entry,
    /// When it is encoded.
    pub(super) bytes: usize,
    /// The number of the write that stores it. Its position would not do, because it may be reused.
    pub(super) write: u64,
}

impl Tail {
    pub(super) fn first(&self) -> Option<u64> {
        self.entries.front().map(|recent| recent.entry.log_id.index)
    }

    pub(super) fn get(&self, range: Range<u64>) -> impl Iterator<Item = &Recent> {
        let start = self.offset(range.start);
        self.entries.range(start..self.offset(range.end).max(start))
    }

    /// The disk is so far behind that appending has to wait for it.
    pub(super) fn is_overfull(&self) -> bool {
        self.weight > WEIGHT_MAX
    }

    pub(super) fn is_half_full(&self) -> bool {
        self.weight > WEIGHT_MAX / 2
    }

    pub(super) fn push(&mut self, recent: Recent) {
        self.weight += recent.weight();
        self.entries.push_back(recent);
    }

    /// The range begins or ends the log.
    pub(super) fn remove(&mut self, range: Range<u64>) {
        let removed = self.entries.drain(self.offset(range.start)..self.offset(range.end));
        self.weight -= removed.map(|recent| recent.weight()).sum::<usize>();
    }

    /// This write and all earlier ones are durable, so their entries need not stay.
    pub(super) fn flushed(&mut self, write: u64) {
        while self.weight > WEIGHT_KEPT
            && let Some(oldest) = self.entries.pop_front_if(|oldest| oldest.write <= write)
        {
            self.weight -= oldest.weight();
        }
    }

    fn offset(&self, position: u64) -> usize {
        let after_first = position.saturating_sub(self.first().unwrap_or(0));
        after_first.min(self.entries.len() as u64) as usize
    }
}

impl Recent {
    fn weight(&self) -> usize {
        self.bytes + ENTRY_OVERHEAD
    }
}

/// Enough for the followers that keep up. Others are served from the disk.
const WEIGHT_KEPT: usize = 1024 * 1024;
const WEIGHT_MAX: usize = 32 * 1024 * 1024;
const ENTRY_OVERHEAD: usize = 512;
