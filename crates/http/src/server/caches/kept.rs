//! Keeps a few results, so that many viewers cost as much as one.

use std::collections::BTreeMap;

use parking_lot::Mutex;

/// When it has `MAX` results, it forgets all of them.
pub(crate) struct Kept<K, V, const MAX: usize>(Mutex<BTreeMap<K, V>>);

impl<K: Ord, V: Clone, const MAX: usize> Kept<K, V, MAX> {
    pub(crate) fn new() -> Self {
        Kept(Mutex::default())
    }

    pub(crate) fn get(&self, key: &K) -> Option<V> {
        self.0.lock().get(key).cloned()
    }

    pub(crate) fn put(&self, key: K, value: V) {
        let mut kept = self.0.lock();
        if kept.len() >= MAX && !kept.contains_key(&key) {
            kept.clear();
        }
        kept.insert(key, value);
    }
}
