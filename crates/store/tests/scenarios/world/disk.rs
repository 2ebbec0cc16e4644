//! A disk in memory, which outlives the process that uses it.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::ops::Bound;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};

use tidings_proto::base::rng::Rng;
use tidings_store::io::notes;
use tidings_store::{Bytes, Disk};

pub(crate) type Content = BTreeMap<Bytes, Bytes>;
pub(crate) type Changes = Vec<(Bytes, Option<Bytes>)>;

#[derive(Clone, Default)]
pub(crate) struct MemoryDisk {
    content: Arc<Mutex<Content>>,
    records_read: Arc<AtomicU64>,
}

impl MemoryDisk {
    pub(crate) fn content(&self) -> MutexGuard<'_, Content> {
        self.content.lock().unwrap()
    }

    pub(crate) fn records_read(&self) -> u64 {
        self.records_read.load(Ordering::Relaxed)
    }

    fn count_read(&self, key: &[u8]) {
        self.records_read.fetch_add((key[0] != 0xFF).into(), Ordering::Relaxed);
    }

    /// As salvaged files are: some keys are missing, and some have the values of an earlier state.
    pub(crate) fn damage(&self, earlier: &Content, rng: &mut Rng) {
        let mut content = self.content();
        let share = [0.05, 0.5, 1.0][rng.index(3)];
        let keys: BTreeSet<_> = content.keys().chain(earlier.keys()).cloned().collect();
        for key in keys {
            if notes::IDENTITY.iter().all(|it| *it != *key) && rng.chance(share) {
                match earlier.get(&key).filter(|_| rng.chance(0.5)) {
                    Some(value) => content.insert(key, value.clone()),
                    None => content.remove(&key),
                };
            }
        }
        content.insert(notes::DAMAGE_FOUND.into(), b"a file is cut"[..].into());
    }

    pub(crate) fn commit(&self, changes: Changes) {
        let mut content = self.content();
        for (key, value) in changes {
            match value {
                Some(value) => content.insert(key, value),
                None => content.remove(&key),
            };
        }
    }
}

impl Disk for MemoryDisk {
    fn get(&mut self, key: &[u8]) -> io::Result<Option<Bytes>> {
        self.count_read(key);
        Ok(self.content().get(key).cloned())
    }

    fn scan(
        &mut self,
        start: &[u8],
        end: &[u8],
        visit: &mut dyn FnMut(&[u8], &[u8]) -> bool,
    ) -> io::Result<()> {
        let span = (Bound::Included(start), Bound::Excluded(end));
        self.content().range::<[u8], _>(span).all(|(key, value)| {
            self.count_read(key);
            visit(key, value)
        });
        Ok(())
    }
}
