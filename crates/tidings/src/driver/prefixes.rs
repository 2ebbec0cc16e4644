//! Copies of the prefixes that programs watch. They share their keys and values with the core.
//!
//! A copy remembers what its reader has last seen of each changed key, and no history. So a slow
//! reader loses nothing, and holds at most two values of a key.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard, Weak};
use std::task::{Context, Poll, Waker};

use tidings_proto::View;
use tidings_proto::io::Output;
use tidings_proto::node::EntryView;
use tidings_proto::state::crdt::Merged;

use super::changes::changed_key;
use crate::errors::Stopped;
use crate::mutex::locked;

/// Keys with their values. `None` stands for a key that does not exist.
pub(crate) type CopiedKeys = BTreeMap<Arc<[u8]>, Option<CopiedValue>>;

type CopiesByPrefix = BTreeMap<Vec<u8>, Vec<Weak<PrefixCopy>>>;

#[derive(Debug, Default)]
pub(crate) struct WatchedPrefixes {
    by_keyspace: Mutex<BTreeMap<String, CopiesByPrefix>>,
}

/// The loop keeps it up to date until it is dropped.
#[derive(Debug)]
pub(crate) struct PrefixCopy {
    all: Arc<WatchedPrefixes>,
    keyspace: String,
    pub(crate) prefix: Vec<u8>,
    /// With a mutex, threads that keep listing could hold the loop off for long.
    state: RwLock<PrefixState>,
}

#[derive(Clone, Debug)]
pub(crate) struct CopiedValue {
    pub(crate) bytes: Arc<[u8]>,
    pub(crate) merged: Option<Arc<Merged>>,
}

#[derive(Debug, Default)]
struct PrefixState {
    values: BTreeMap<Arc<[u8]>, CopiedValue>,
    /// What the reader has last seen of the keys that differ now. `None` before its first read, and
    /// once it is gone.
    seen: Option<BTreeMap<Arc<[u8]>, Option<Arc<[u8]>>>>,
    waker: Option<Waker>,
    has_ended: bool,
}

impl WatchedPrefixes {
    pub(crate) fn add(
        self: Arc<Self>,
        view: &View<'_>,
        keyspace: &str,
        prefix: Vec<u8>,
    ) -> Arc<PrefixCopy> {
        let copy = Arc::new(PrefixCopy {
            all: Arc::clone(&self),
            keyspace: keyspace.to_owned(),
            prefix: prefix.clone(),
            state: RwLock::default(),
        });
        copy.copy_all(view);

        let mut by_keyspace = locked(&self.by_keyspace);
        let by_prefix = by_keyspace.entry(keyspace.to_owned()).or_default();
        by_prefix.entry(prefix).or_default().push(Arc::downgrade(&copy));
        copy
    }

    /// Copies the changes of one input at once, so that readers see groups whole.
    pub(super) fn update(&self, view: &View<'_>, outputs: &[Output]) {
        let mut changes = BTreeMap::new();
        for (keyspace, key) in outputs.iter().filter_map(changed_key) {
            let by_keyspace = locked(&self.by_keyspace);
            let Some(by_prefix) = by_keyspace.get(&**keyspace) else { continue };

            for prefix in (0..=key.len()).map(|length| &key[..length]) {
                let Some(copies) = by_prefix.get(prefix) else { continue };
                let none = || (copies.clone(), CopiedKeys::new());
                let (_, keys) = changes.entry((keyspace, prefix)).or_insert_with(none);
                keys.insert(Arc::clone(key), view.entry(keyspace, key).and_then(value_of));
            }
        }

        for (copies, keys) in changes.into_values() {
            for copy in copies.iter().filter_map(Weak::upgrade) {
                copy.change(|state| state.put(keys.clone()));
            }
        }
    }

    /// Copies everything, because the core was replaced.
    pub(super) fn restart(&self, view: &View<'_>) {
        self.copies().iter().for_each(|copy| copy.copy_all(view));
    }

    pub(super) fn close(&self) {
        self.copies().iter().for_each(|copy| copy.change(|state| state.has_ended = true));
    }

    /// A copy takes the lock when it is dropped, so none may be dropped in here.
    fn copies(&self) -> Vec<Arc<PrefixCopy>> {
        let by_keyspace = locked(&self.by_keyspace);
        let copies = by_keyspace.values().flat_map(BTreeMap::values).flatten();
        copies.filter_map(Weak::upgrade).collect()
    }
}

impl PrefixCopy {
    pub(crate) fn get(&self, key: &[u8]) -> Result<Option<CopiedValue>, Stopped> {
        let state = self.read();
        if state.has_ended { Err(Stopped) } else { Ok(state.values.get(key).cloned()) }
    }

    pub(crate) fn list(&self) -> Result<CopiedKeys, Stopped> {
        let state = self.read();
        if state.has_ended { Err(Stopped) } else { Ok(state.all()) }
    }

    /// All keys at first, and then those that have changed. `None` once the node has ended.
    pub(crate) fn poll_changes(&self, cx: &mut Context<'_>) -> Poll<Option<CopiedKeys>> {
        let mut state = self.write();
        let Some(seen) = state.seen.replace(BTreeMap::new()) else {
            return Poll::Ready(Some(state.all()));
        };

        if !seen.is_empty() {
            let with_value = |key: &Arc<[u8]>| (Arc::clone(key), state.values.get(key).cloned());
            return Poll::Ready(Some(seen.keys().map(with_value).collect()));
        }
        if state.has_ended {
            return Poll::Ready(None);
        }

        state.waker = Some(cx.waker().clone());
        Poll::Pending
    }

    pub(crate) fn forget_reader(&self) {
        self.write().seen = None;
    }

    fn read(&self) -> RwLockReadGuard<'_, PrefixState> {
        self.state.read().unwrap_or_else(PoisonError::into_inner)
    }

    fn write(&self) -> RwLockWriteGuard<'_, PrefixState> {
        self.state.write().unwrap_or_else(PoisonError::into_inner)
    }

    fn copy_all(&self, view: &View<'_>) {
        let entries = view.entries(&self.keyspace, &self.prefix);
        let mut keys =
            CopiedKeys::from_iter(entries.map(|entry| (Arc::clone(&entry.key), value_of(entry))));

        self.change(|state| {
            for key in state.values.keys() {
                keys.entry(Arc::clone(key)).or_insert(None);
            }
            state.put(keys);
        });
    }

    fn change(&self, change: impl FnOnce(&mut PrefixState)) {
        let mut state = self.write();
        change(&mut state);

        let waker = state.waker.take();
        drop(state);
        waker.into_iter().for_each(Waker::wake);
    }
}

impl Drop for PrefixCopy {
    fn drop(&mut self) {
        let mut by_keyspace = locked(&self.all.by_keyspace);
        let Some(by_prefix) = by_keyspace.get_mut(&self.keyspace) else { return };
        let Some(copies) = by_prefix.get_mut(&self.prefix) else { return };

        copies.retain(|copy| copy.strong_count() > 0);
        if copies.is_empty() {
            by_prefix.remove(&self.prefix);
        }
        if by_prefix.is_empty() {
            by_keyspace.remove(&self.keyspace);
        }
    }
}

impl PrefixState {
    fn all(&self) -> CopiedKeys {
        self.values.iter().map(|(key, value)| (Arc::clone(key), Some(value.clone()))).collect()
    }

    fn put(&mut self, keys: CopiedKeys) {
        for (key, value) in keys {
            let bytes = value.as_ref().map(|value| Arc::clone(&value.bytes));
            let replaced = match value {
                Some(value) => self.values.insert(Arc::clone(&key), value),
                None => self.values.remove(&key),
            };

            // Without this comparison, keys that come and go would pile up for a slow reader.
            let Some(seen) = &mut self.seen else { continue };
            let last_seen = seen.remove(&key).unwrap_or(replaced.map(|value| value.bytes));
            if last_seen != bytes {
                seen.insert(key, last_seen);
            }
        }
    }
}

fn value_of(entry: EntryView) -> Option<CopiedValue> {
    Some(CopiedValue { bytes: entry.value?, merged: entry.merged })
}
