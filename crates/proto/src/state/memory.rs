//! Calculates the memory that entries take, and how much of its memory a process gives them.
//!
//! A measurement alone would not do: an allocator keeps the memory of deleted keys, and equal members
//! would refuse different entries.

use super::entry::{Entry, Range};
use crate::limits::TOMBSTONE_OVERHEAD_BYTES;

/// What the caller has measured, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProcessMemory {
    /// What the process may use.
    pub limit: usize,
    pub used: usize,
    /// What must stay free for the snapshots and backups of a voter.
    pub reserved: usize,
}

/// How much memory the entries may take.
#[derive(Clone, Copy, Debug)]
pub struct MemoryBudget {
    pub process: ProcessMemory,
    /// The most that they have taken at a measurement. What they have freed since can be used again.
    peak: usize,
}

impl MemoryBudget {
    /// `taken` is the memory that they take now.
    pub(super) fn after(last: Option<Self>, process: ProcessMemory, taken: usize) -> MemoryBudget {
        // If the process has shrunk, it has given that memory back to the system.
        let kept = |last: MemoryBudget| {
            last.peak.saturating_sub(last.process.used.saturating_sub(process.used))
        };
        MemoryBudget { process, peak: last.map_or(0, kept).max(taken) }
    }

    /// While all entries take less, clients may add keys. The rest is for what a node holds twice at
    /// times: the index of its keys in a renewal, and entries on their way to the disk or a peer.
    pub fn for_clients(self) -> usize {
        let ProcessMemory { limit, used, reserved } = self.process;
        let available = (self.peak + limit / 10 * 9).saturating_sub(used + reserved);
        available.min(limit / 5 * 2)
    }

    /// Peers get a little more. Otherwise members that fill up together would refuse each other's
    /// last writes.
    pub(super) fn for_peers(self) -> usize {
        self.for_clients() + self.process.limit / 32
    }

    /// For a keyspace with room of its own, while all other entries take `others`.
    pub(super) fn for_own_room(self, others: usize) -> usize {
        let limit = self.process.limit;
        (limit / 2).saturating_sub(others).max(limit / 16)
    }

    pub(crate) fn for_tombstones(self) -> usize {
        self.process.limit / 8
    }
}

/// For a key and a plain value of so many bytes together.
pub fn of_plain(bytes: usize) -> usize {
    ENTRY_OVERHEAD_BYTES + bytes
}

pub(super) fn of_entry(entry: &Entry) -> usize {
    let overhead =
        if entry.is_tombstone() { TOMBSTONE_OVERHEAD_BYTES } else { ENTRY_OVERHEAD_BYTES };
    let decoded = entry.merged.as_ref().map_or(0, |merged| merged.memory_bytes());
    overhead + entry.bytes() + decoded
}

/// For the optional fields and the list of replaced writes. These count, but are no reason to refuse
/// a write, so a full node can still overwrite its keys.
pub(super) fn of_history(entry: &Entry) -> usize {
    let ranges = match entry.superseded.ranges().count() {
        0 => 0,
        count => count.next_power_of_two().max(4),
    };
    ranges * size_of::<Range>() + entry.fields.memory_bytes()
}

/// What a shared allocation takes besides its content.
pub(super) const ALLOCATION_BYTES: usize = 32;
/// The slot, the allocations and the indexes of an entry, including those of the agent.
/// `bench/run room` compares the result with the resident memory.
const ENTRY_OVERHEAD_BYTES: usize = 640;
