//! Remembers the indexes of deletes, so that the index of a missing key or a prefix never falls.
//!
//! This is independent of the node's tombstones, whose collection must not change an index. Only
//! the latest deletes are kept by name. An older one counts for its whole folder.

use std::collections::BTreeMap;
use std::ops::Bound;

/// Deletes kept by name. If there are more, the older half moves to their folders.
const KEYS_MAX: usize = 16_384;
/// If there are more folders, the deepest ones move to their parents.
const FOLDERS_MAX: usize = 1024;

/// Indexes by path, in which the keyspace is the first folder.
#[derive(Debug, Default)]
pub(super) struct Deleted {
    keys: BTreeMap<Box<[u8]>, u64>,
    folders: BTreeMap<Box<[u8]>, u64>,
}

impl Deleted {
    pub(super) fn insert(&mut self, path: &[u8], index: u64) {
        self.keys.insert(path.into(), index);
        if self.keys.len() > KEYS_MAX {
            self.forget_older_half();
        }
    }

    /// The key exists again, with a higher index.
    pub(super) fn remove(&mut self, path: &[u8]) {
        self.keys.remove(path);
    }

    /// At least the index of the last delete of this key.
    pub(super) fn of_key(&self, path: &[u8]) -> u64 {
        self.keys.get(path).copied().unwrap_or_else(|| self.of_folders_around(path))
    }

    /// At least the index of the last delete of any key with this prefix.
    pub(super) fn under(&self, prefix: &[u8]) -> u64 {
        let within = |indexes: &BTreeMap<Box<[u8]>, u64>| {
            let from = indexes.range::<[u8], _>((Bound::Included(prefix), Bound::Unbounded));
            let inside = from.take_while(|(path, _)| path.starts_with(prefix));
            inside.map(|(_, index)| *index).max().unwrap_or(0)
        };
        within(&self.keys).max(within(&self.folders)).max(self.of_folders_around(prefix))
    }

    fn of_folders_around(&self, path: &[u8]) -> u64 {
        let ends = (0..=path.len()).filter(|&end| end == 0 || path[end - 1] == b'/');
        ends.filter_map(|end| self.folders.get(&path[..end])).copied().max().unwrap_or(0)
    }

    fn forget_older_half(&mut self) {
        let mut indexes: Vec<u64> = self.keys.values().copied().collect();
        let median = *indexes.select_nth_unstable(KEYS_MAX / 2).1;
        let older: Vec<_> = self.keys.extract_if(.., |_, index| *index <= median).collect();
        self.move_to_parents(older);
        while self.folders.len() > FOLDERS_MAX {
            let deepest = self.folders.keys().map(|path| depth(path)).max();
            let deep = self.folders.extract_if(.., |path, _| Some(depth(path)) == deepest);
            let deep = deep.collect();
            self.move_to_parents(deep);
        }
    }

    fn move_to_parents(&mut self, indexes: Vec<(Box<[u8]>, u64)>) {
        for (path, index) in indexes {
            let name = path.strip_suffix(b"/").unwrap_or(&path);
            let end = name.iter().rposition(|&byte| byte == b'/').map_or(0, |at| at + 1);
            let known = self.folders.entry(path[..end].into()).or_default();
            *known = index.max(*known);
        }
    }
}

fn depth(path: &[u8]) -> usize {
    path.iter().filter(|&&byte| byte == b'/').count()
}
