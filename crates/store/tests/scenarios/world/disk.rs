//! A disk in memory, which outlives the process that uses it.

use std::collections::BTreeMap;
use std::io;
use std::ops::Bound;
use std::sync::{Arc, Mutex, MutexGuard};

use tidings_store::{Bytes, Disk};

pub(crate) type Content = BTreeMap<Bytes, Bytes>;
pub(crate) type Changes = Vec<(Bytes, Option<Bytes>)>;

#[derive(Clone, Default)]
pub(crate) struct MemoryDisk(Arc<Mutex<Content>>);

impl MemoryDisk {
    pub(crate) fn content(&self) -> MutexGuard<'_, Content> {
        self.0.lock().unwrap()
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
        Ok(self.content().get(key).cloned())
    }

    fn scan(
        &mut self,
        start: &[u8],
        end: &[u8],
        visit: &mut dyn FnMut(&[u8], &[u8]) -> bool,
    ) -> io::Result<()> {
        let span = (Bound::Included(start), Bound::Excluded(end));
        self.content().range::<[u8], _>(span).all(|(key, value)| visit(key, value));
        Ok(())
    }
}
