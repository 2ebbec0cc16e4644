//! Calculates the memory that entries take, and how much of its memory a process gives them.
//!
//! A measurement alone would not do: an allocator keeps the memory of deleted keys, and equal members
//! would refuse different entries.

use super::entry::{Entry, Range};
use crate::base::policy::{ACL, EXTERNALS, SERVICES};
use crate::limits::TOMBSTONE_OVERHEAD_BYTES;
use crate::wire::codec::{Decoded, Reader};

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
    /// last writes. What the buffers of slow clients take for a while does not count against peers.
    pub(super) fn for_peers(self) -> usize {
        let ProcessMemory { limit, reserved, .. } = self.process;
        self.for_clients().max((limit / 5 * 2).saturating_sub(reserved)) + limit / 32
    }

    /// For a keyspace with room of its own, while all other entries take `others`.
    pub(super) fn for_own_room(self, others: usize) -> usize {
        let limit = self.process.limit;
        (limit / 2).saturating_sub(others).max(limit / 16)
    }

    /// For a keyspace of the catalog, while the other one takes `other`. An answer that lists the
    /// whole catalog needs about as much again.
    pub(super) fn for_catalog(self, other: usize) -> usize {
        let limit = self.process.limit;
        (limit / 3).saturating_sub(other).max(limit / 16)
    }

    /// How far peers may exceed the room of services with instances that the node holds already.
    pub(super) fn for_known_instances(self) -> usize {
        self.process.limit / 64
    }

    /// The same for the node's own services. They were admitted when they were registered, and must
    /// be able to enter maintenance mode after peers have taken all that they may.
    pub(super) fn for_own_instances(self) -> usize {
        2 * self.for_known_instances()
    }

    pub(crate) fn for_tombstones(self) -> usize {
        self.process.limit / 8
    }
}

/// For a key and a plain value of so many bytes together.
pub fn of_plain(bytes: usize) -> usize {
    ENTRY_OVERHEAD_BYTES + bytes
}

/// For the entry of an instance with this record, and its place in the catalog.
pub fn of_instance(record: &[u8]) -> usize {
    of_plain(record.len()) + in_catalog(SERVICES, &[], Some(record))
}

/// For a signed item that readers see, apart from its document.
pub(crate) fn of_shown(keyspace: &str, key: &[u8], value: Option<&[u8]>) -> usize {
    SHOWN_OVERHEAD_BYTES
        + key.len()
        + value.map_or(0, <[u8]>::len)
        + in_catalog(keyspace, key, value)
}

/// What the catalog keeps for the tags in the record of a service, if no other instance has them.
fn of_tags(record: &[u8]) -> usize {
    let read = |mut r: Reader<'_>| -> Decoded<usize> {
        r.bytes(usize::MAX, "name")?;
        let count = r.count(usize::MAX, 1, "tags")?;
        (0..count).map(|_| Ok(TAG_OVERHEAD_BYTES + r.bytes(usize::MAX, "tag")?.len())).sum()
    };
    // The catalog keeps nothing of a record that it cannot read.
    read(Reader::new(record)).unwrap_or(0)
}

/// What the catalog or the ACLs keep for an entry, beyond the overhead of every entry.
pub(crate) fn in_catalog(keyspace: &str, key: &[u8], value: Option<&[u8]>) -> usize {
    match (keyspace, value) {
        (SERVICES, Some(record)) => INSTANCE_BYTES + of_tags(record),
        // The catalog puts an external instance together from several entries, and so copies them.
        (EXTERNALS, Some(value)) => {
            let part = key.split(|byte| *byte == b'\t').nth(1).unwrap_or_default();
            let tags = if part.starts_with(b"s") { of_tags(value) } else { 0 };
            INSTANCE_BYTES + 2 * value.len() + tags
        }
        (ACL, Some(record)) if !is_acl_delete(keyspace, key) => ACL_COPIES * record.len(),
        _ => 0,
    }
}

/// Such an entry replaces a larger record. A node takes it at any limit, or a full node would go on
/// accepting a deleted token.
pub(crate) fn is_acl_delete(keyspace: &str, key: &[u8]) -> bool {
    keyspace == ACL && key.starts_with(b"deleted/")
}

/// What an entry of `bytes`, with `listed` more in the catalog, adds to the live entry `before`.
pub(crate) fn growth(bytes: usize, listed: usize, before: Option<&Entry>) -> usize {
    let taken = before.map_or(0, |before| of_plain(before.bytes()) + listed_for(before));
    (of_plain(bytes) + listed).saturating_sub(taken)
}

pub(crate) fn listed_for(entry: &Entry) -> usize {
    in_catalog(&entry.keyspace, &entry.key, entry.value.as_deref())
}

pub(super) fn of_entry(entry: &Entry) -> usize {
    let overhead =
        if entry.is_tombstone() { TOMBSTONE_OVERHEAD_BYTES } else { ENTRY_OVERHEAD_BYTES };
    let decoded = entry.merged.as_ref().map_or(0, |merged| merged.memory_bytes());
    overhead + entry.bytes() + decoded + listed_for(entry)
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
/// The place of a signed item among those that readers see.
const SHOWN_OVERHEAD_BYTES: usize = 256;
/// An instance in the catalog, if no other one has the name of its service.
const INSTANCE_BYTES: usize = 768;
/// The decoded form of a policy or a token, and the rights that follow from it.
const ACL_COPIES: usize = 8;
/// The allocation of a tag, its place in the catalog, and its place in an answer.
const TAG_OVERHEAD_BYTES: usize = 128;
