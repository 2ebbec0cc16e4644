//! Keeps the pending batch of each partition beside the memtable, until that is sealed.
//!
//! Each ordered write replaces such a batch. The memtable would copy and sort all of them, although
//! a table gets only the latest. The journal has them all, so a start needs nothing of this.

use std::collections::BTreeMap;

use fjall::{AbstractTree, AnyTree, SeqNo};

use crate::Bytes;
use crate::io::notes::PENDING;

#[derive(Default)]
pub(super) struct PendingBatches {
    latest: BTreeMap<Bytes, Version>,
    skipped_bytes: u64,
}

struct Version {
    /// `None` deletes.
    value: Option<Bytes>,
    seqno: SeqNo,
}

/// About what a memtable counts for an entry, besides its key and its value.
const ENTRY_BYTES: usize = 64;

impl PendingBatches {
    pub(super) fn keeps(key: &[u8]) -> bool {
        key.starts_with(&PENDING)
    }

    pub(super) fn may_be_within(start: &[u8], end: &[u8]) -> bool {
        (start < &PENDING[..] || Self::keeps(start)) && end > &PENDING[..]
    }

    /// `None` if the tree has the latest version.
    pub(super) fn get(&self, key: &[u8]) -> Option<Option<Bytes>> {
        self.latest.get(key).map(|version| version.value.clone())
    }

    /// The commit with this number has to be visible already. Otherwise a move would hide the new
    /// version, and readers would find one from before the version that it has replaced here.
    pub(super) fn put(&mut self, key: &Bytes, value: Option<&Bytes>, seqno: SeqNo) {
        let version = Version { value: value.cloned(), seqno };
        self.skipped_bytes += version.bytes(key);

        let replaced = self.latest.insert(key.clone(), version);
        assert!(replaced.is_none_or(|earlier| earlier.seqno <= seqno), "commits keep their order");
    }

    /// By how much the memtable is smaller than the one that a start would make of its journal.
    pub(super) fn skipped_bytes(&self) -> u64 {
        self.skipped_bytes
    }

    /// Adds the batches to the active memtable, under the numbers of their commits.
    pub(super) fn move_to(&mut self, tree: &AnyTree) {
        for (key, version) in std::mem::take(&mut self.latest) {
            self.skipped_bytes -= version.bytes(&key);
            match version.value {
                Some(value) => tree.insert(&*key, &*value, version.seqno),
                None => tree.remove(&*key, version.seqno),
            };
        }
    }

    /// The journal goes once its memtable is in a table, so that memtable needs the batches now.
    pub(super) fn end_journal(&mut self, tree: &AnyTree) {
        self.move_to(tree);
        self.skipped_bytes = 0;
    }
}

impl Version {
    fn bytes(&self, key: &[u8]) -> u64 {
        let value_bytes = self.value.as_ref().map_or(0, |value| value.len());
        (ENTRY_BYTES + key.len() + value_bytes) as u64
    }
}
