//! The keys whose writes other owners have missed. They are kept in memory: comparisons find the rest.

use std::collections::{BTreeMap, BTreeSet};

use tidings_proto::wire::record::Bytes;

use crate::limits::HINT_BYTES_MAX;
use crate::ring::StoreId;

#[derive(Default)]
pub(crate) struct Hints(BTreeMap<StoreId, Missed>);

#[derive(Default)]
struct Missed {
    keys: BTreeSet<Bytes>,
    bytes: usize,
    has_overflowed: bool,
}

/// What a key costs in memory, apart from its bytes.
const KEY_OVERHEAD: usize = 48;

impl Hints {
    pub(crate) fn len(&self) -> usize {
        self.0.values().map(|missed| missed.keys.len()).sum()
    }

    pub(crate) fn owners(&self) -> Vec<StoreId> {
        self.0.keys().copied().collect()
    }

    pub(crate) fn note(&mut self, owner: StoreId, key: Bytes) {
        let (missed, bytes) = (self.0.entry(owner).or_default(), key.len() + KEY_OVERHEAD);
        if missed.bytes + bytes > HINT_BYTES_MAX {
            missed.has_overflowed = true;
        } else if missed.keys.insert(key) {
            missed.bytes += bytes;
        }
    }

    pub(crate) fn take(&mut self, owner: StoreId, count: usize) -> Vec<Bytes> {
        let Some(missed) = self.0.get_mut(&owner) else { return Vec::new() };
        let keys: Vec<_> = std::iter::from_fn(|| missed.keys.pop_first()).take(count).collect();
        missed.bytes -= keys.iter().map(|key| key.len() + KEY_OVERHEAD).sum::<usize>();
        if missed.keys.is_empty() && !missed.has_overflowed {
            self.0.remove(&owner);
        }
        keys
    }

    pub(crate) fn has_overflowed(&self, owner: StoreId) -> bool {
        self.0.get(&owner).is_some_and(|missed| missed.has_overflowed)
    }

    pub(crate) fn clear_overflow(&mut self, owner: StoreId) {
        self.0.entry(owner).and_modify(|missed| missed.has_overflowed = false);
    }

    pub(crate) fn forget(&mut self, owner: StoreId) {
        self.0.remove(&owner);
    }
}
