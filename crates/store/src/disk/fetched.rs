//! Ranges of keys that are being fetched, or were a moment ago: pages, and what the cache refuses.
//!
//! A range is listed before the tree is read, and takes all commits from then on. What was read
//! fills only the gaps between those, so a value that a commit has overtaken is never shown.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::time::{Duration, Instant};

use super::excerpt::Excerpt;
use crate::Bytes;

#[derive(Default)]
pub(super) struct Fetched {
    loading: BTreeMap<u64, Excerpt>,
    /// The oldest first, each with the time at which it was complete.
    kept: VecDeque<(Excerpt, Instant)>,
    last_id: u64,
}

/// Beyond these, the oldest excerpts go, and their readers use the tree.
const KEPT_MAX: usize = 64;
const BYTES_MAX: usize = 16 << 20;
const LIFE: Duration = Duration::from_secs(2);

impl Fetched {
    pub(super) fn begin(&mut self, range: Range<Bytes>) -> u64 {
        self.last_id += 1;
        self.loading.insert(self.last_id, Excerpt::new(range));
        self.last_id
    }

    /// Brings what was read up to date. `None` if too much was committed meanwhile.
    pub(super) fn end(&mut self, id: u64, read: Option<Excerpt>) -> Option<Excerpt> {
        let (committed, mut read) = self.loading.remove(&id).zip(read)?;
        read.take_commits_of(&committed);
        Some(read)
    }

    pub(super) fn keep(&mut self, excerpt: Excerpt) {
        self.kept.push_back((excerpt, Instant::now()));
        self.trim();
    }

    pub(super) fn commit(&mut self, changes: &[(Bytes, Option<Bytes>)]) {
        let kept = self.kept.iter_mut().map(|(excerpt, _)| excerpt);
        for excerpt in kept.chain(self.loading.values_mut()) {
            changes.iter().for_each(|(key, value)| excerpt.commit(key, value.as_ref()));
        }
        self.loading.retain(|_, excerpt| excerpt.bytes() <= BYTES_MAX);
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
            || self.kept.iter().map(|(excerpt, _)| excerpt.bytes()).sum::<usize>() > BYTES_MAX
        {
            self.kept.pop_front();
        }
    }
}
