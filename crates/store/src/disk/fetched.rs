//! Ranges of keys that are being fetched, or were a moment ago: pages, and what the cache refuses.
//!
//! A range is listed before the tree is read, and takes all commits from then on. What was read
//! fills only the gaps between those, so a value that a commit has overtaken is never shown.

use std::collections::{BTreeMap, VecDeque};
use std::ops::{Bound, Range};
use std::time::{Duration, Instant};

use crate::Bytes;

#[derive(Default)]
pub(super) struct Fetched {
    loading: BTreeMap<u64, Excerpt>,
    /// The oldest first, each with the time at which it was complete.
    kept: VecDeque<(Excerpt, Instant)>,
    last_id: u64,
}

pub(super) struct Excerpt {
    pub(super) range: Range<Bytes>,
    /// `None` was deleted.
    entries: Entries,
    bytes: usize,
}

pub(super) type Entries = BTreeMap<Bytes, Option<Bytes>>;

/// Beyond these, the oldest excerpts go, and their readers use the tree.
const KEPT_MAX: usize = 64;
const BYTES_MAX: usize = 16 << 20;
const LIFE: Duration = Duration::from_secs(2);
/// About what an entry takes besides its key and its value.
const ENTRY_BYTES: usize = 96;

impl Fetched {
    pub(super) fn begin(&mut self, range: Range<Bytes>) -> u64 {
        self.last_id += 1;
        self.loading.insert(self.last_id, Excerpt { range, entries: Entries::new(), bytes: 0 });
        self.last_id
    }

    /// Brings what was read up to date. `None` if too much was committed meanwhile.
    pub(super) fn end(&mut self, id: u64, read: Option<Excerpt>) -> Option<Excerpt> {
        let (committed, mut read) = self.loading.remove(&id).zip(read)?;
        committed.entries.iter().for_each(|(key, value)| read.set(key, value.as_ref()));
        Some(read)
    }

    pub(super) fn keep(&mut self, excerpt: Excerpt) {
        self.kept.push_back((excerpt, Instant::now()));
        self.trim();
    }

    pub(super) fn commit(&mut self, changes: &[(Bytes, Option<Bytes>)]) {
        let kept = self.kept.iter_mut().map(|(excerpt, _)| excerpt);
        for excerpt in kept.chain(self.loading.values_mut()) {
            changes.iter().for_each(|(key, value)| excerpt.set(key, value.as_ref()));
        }
        self.loading.retain(|_, excerpt| excerpt.bytes <= BYTES_MAX);
        self.trim();
    }

    pub(super) fn expire(&mut self) {
        self.kept.retain(|(_, since)| since.elapsed() < LIFE);
    }

    /// The one that reaches furthest, of those whose range has this key.
    pub(super) fn around(&self, key: &[u8]) -> Option<&Excerpt> {
        let all = self.kept.iter().map(|(excerpt, _)| excerpt);
        all.filter(|excerpt| excerpt.covers(key)).max_by_key(|excerpt| &excerpt.range.end)
    }

    fn trim(&mut self) {
        while self.kept.len() > KEPT_MAX
            || self.kept.iter().map(|(excerpt, _)| excerpt.bytes).sum::<usize>() > BYTES_MAX
        {
            self.kept.pop_front();
        }
    }
}

impl Excerpt {
    pub(super) fn new(range: Range<Bytes>, entries: Entries) -> Excerpt {
        let bytes = entries.iter().map(|(key, value)| bytes_of(key, value.as_ref())).sum();
        Excerpt { range, entries, bytes }
    }

    pub(super) fn get(&self, key: &[u8]) -> Option<Bytes> {
        self.entries.get(key).cloned().flatten()
    }

    pub(super) fn entries_from(&self, start: &[u8]) -> impl Iterator<Item = (&[u8], &[u8])> {
        let entries = self.entries.range::<[u8], _>((Bound::Included(start), Bound::Unbounded));
        entries.filter_map(|(key, value)| Some((&**key, value.as_deref()?)))
    }

    fn covers(&self, key: &[u8]) -> bool {
        *self.range.start <= *key && *key < *self.range.end
    }

    fn set(&mut self, key: &Bytes, value: Option<&Bytes>) {
        if self.covers(key) {
            self.bytes += bytes_of(key, value);
            let old = self.entries.insert(key.clone(), value.cloned());
            self.bytes -= old.map_or(0, |old| bytes_of(key, old.as_ref()));
        }
    }
}

fn bytes_of(key: &[u8], value: Option<&Bytes>) -> usize {
    ENTRY_BYTES + key.len() + value.map_or(0, |value| value.len())
}
