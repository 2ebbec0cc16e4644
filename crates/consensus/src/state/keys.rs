//! The table of keys, with the keys that each session holds.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::{Arc, LazyLock};

use tidings_proto::base::hash::HashKey;

use crate::model::{Bytes, Entry, SessionId};

#[derive(Clone, Debug, Default)]
pub(super) struct Keys {
    entries: BTreeMap<Bytes, Arc<Entry>>,
    held: BTreeSet<(SessionId, Bytes)>,
    bytes: u64,
    /// The sum of the checksums of all entries.
    digest: u64,
}

impl Keys {
    pub(super) fn get(&self, key: &[u8]) -> Option<&Arc<Entry>> {
        self.entries.get(key)
    }

    pub(super) fn under<'a>(&'a self, prefix: &'a [u8]) -> impl Iterator<Item = &'a Arc<Entry>> {
        self.under_from(prefix, prefix)
    }

    pub(super) fn under_from<'a>(
        &'a self,
        prefix: &'a [u8],
        from: &[u8],
    ) -> impl Iterator<Item = &'a Arc<Entry>> + use<'a> {
        let first = Bound::Included(from.max(prefix));
        let rest = self.entries.range::<[u8], _>((first, Bound::Unbounded));
        rest.take_while(move |(key, _)| key.starts_with(prefix)).map(|(_, entry)| entry)
    }

    pub(super) fn held_by(&self, session: SessionId) -> impl Iterator<Item = &Arc<Entry>> {
        self.names_held_by(session).map(|key| &self.entries[key])
    }

    pub(super) fn names_held_by(&self, session: SessionId) -> impl Iterator<Item = &Bytes> {
        let rest = self.held.range((session, Bytes::default())..);
        rest.take_while(move |(holder, _)| *holder == session).map(|(_, key)| key)
    }

    pub(super) fn insert(&mut self, entry: Arc<Entry>) {
        if let Some(old) = self.entries.insert(entry.key.clone(), entry.clone()) {
            self.forget(&old);
        }
        self.bytes += weight(&entry);
        self.digest = self.digest.wrapping_add(checksum(&entry));
        if let Some(holder) = entry.holder {
            self.held.insert((holder.session, entry.key.clone()));
        }
    }

    /// Returns whether the key existed.
    pub(super) fn remove(&mut self, key: &[u8]) -> bool {
        self.entries.remove(key).inspect(|old| self.forget(old)).is_some()
    }

    pub(super) fn len(&self) -> usize {
        self.entries.len()
    }

    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }

    pub(super) fn digest(&self) -> u64 {
        self.digest
    }

    fn forget(&mut self, old: &Entry) {
        self.bytes -= weight(old);
        self.digest = self.digest.wrapping_sub(checksum(old));
        if let Some(holder) = old.holder {
            self.held.remove(&(holder.session, old.key.clone()));
        }
    }
}

/// A holder adds nothing, so that a full state still grants locks on the keys that it has.
pub(super) fn weight(entry: &Entry) -> u64 {
    (entry.key.len() + entry.value.len()) as u64 + BOOKKEEPING_BYTES
}

/// Voters of different releases compare these, so this must never change.
fn checksum(entry: &Entry) -> u64 {
    static KEY: LazyLock<HashKey> = LazyLock::new(|| HashKey::for_cluster("strong keys"));
    let token = entry.holder.map_or(0, |holder| holder.token);
    let numbers = [entry.flags, entry.modify_index, token].map(u64::to_le_bytes);
    KEY.checksum(0, &[&entry.key, &entry.value, numbers.as_flattened()])
}

/// All voters must refuse the same commands, so this is a fixed number and not a `size_of`.
pub(super) const BOOKKEEPING_BYTES: u64 = 192;
