//! Values by key, each of which lasts only while somebody holds it.

use std::collections::HashMap;
use std::hash::Hash;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;

pub(crate) struct InUse<K, V>(Mutex<HashMap<K, Weak<V>>>);

impl<K: Hash + Eq, V> InUse<K, V> {
    pub(crate) fn get_or(&self, key: K, make: impl FnOnce() -> V) -> Arc<V> {
        let mut all = self.0.lock();
        if let Some(value) = all.get(&key).and_then(Weak::upgrade) {
            return value;
        }

        if all.len() == all.capacity() {
            all.retain(|_, value| value.strong_count() > 0);
            let held = all.len();
            all.reserve(held);
        }
        let value = Arc::new(make());
        all.insert(key, Arc::downgrade(&value));
        value
    }
}

impl<K, V> Default for InUse<K, V> {
    fn default() -> Self {
        InUse(Mutex::default())
    }
}
