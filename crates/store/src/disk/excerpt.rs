//! A range of keys in memory: what was read from the tree, and what was committed since.

use std::collections::BTreeMap;
use std::ops::{Bound, Range};

use crate::Bytes;

pub(super) struct Excerpt {
    pub(super) range: Range<Bytes>,
    /// The keys and values that were read. An allocation for each would slow scans by half.
    text: Vec<u8>,
    /// Where they are in the text, in the order of the keys.
    read: Vec<Place>,
    /// These replace what was read. `None` was deleted.
    committed: BTreeMap<Bytes, Option<Bytes>>,
    committed_bytes: usize,
}

struct Place {
    key: Range<usize>,
    value: Range<usize>,
}

/// About what a committed entry takes besides its key and its value.
const ENTRY_BYTES: usize = 96;

impl Excerpt {
    pub(super) fn new(range: Range<Bytes>) -> Excerpt {
        let committed = BTreeMap::new();
        Excerpt { range, text: Vec::new(), read: Vec::new(), committed, committed_bytes: 0 }
    }

    /// Adds the next key of the tree.
    pub(super) fn push(&mut self, key: &[u8], value: &[u8]) {
        let key = self.append(key);
        let value = self.append(value);
        self.read.push(Place { key, value });
    }

    pub(super) fn commit(&mut self, key: &Bytes, value: Option<&Bytes>) {
        if self.covers(key) {
            self.committed_bytes += bytes_of(key, value);
            let old = self.committed.insert(key.clone(), value.cloned());
            self.committed_bytes -= old.map_or(0, |old| bytes_of(key, old.as_ref()));
        }
    }

    pub(super) fn take_commits_of(&mut self, other: &Excerpt) {
        other.committed.iter().for_each(|(key, value)| self.commit(key, value.as_ref()));
    }

    pub(super) fn covers(&self, key: &[u8]) -> bool {
        *self.range.start <= *key && *key < *self.range.end
    }

    pub(super) fn bytes(&self) -> usize {
        self.text.len() + size_of_val(&*self.read) + self.committed_bytes
    }

    pub(super) fn get(&self, key: &[u8]) -> Option<Bytes> {
        if let Some(value) = self.committed.get(key) {
            return value.clone();
        }

        let (found, value) = self.read_from(key).next()?;
        (found == key).then(|| value.into())
    }

    pub(super) fn entries_from(&self, start: &[u8]) -> impl Iterator<Item = (&[u8], &[u8])> {
        let current = self.read_from(start).filter(|(key, _)| !self.committed.contains_key(*key));
        let changes = self.committed.range::<[u8], _>((Bound::Included(start), Bound::Unbounded));
        let written = changes.filter_map(|(key, value)| Some((&**key, value.as_deref()?)));

        let mut current = current.peekable();
        let mut written = written.peekable();
        std::iter::from_fn(move || {
            let earlier = written.next_if(|entry| current.peek().is_none_or(|next| entry < next));
            earlier.or_else(|| current.next())
        })
    }

    fn read_from(&self, start: &[u8]) -> impl Iterator<Item = (&[u8], &[u8])> {
        let entry =
            |place: &Place| (&self.text[place.key.clone()], &self.text[place.value.clone()]);
        let first = self.read.partition_point(|place| entry(place).0 < start);
        self.read[first..].iter().map(entry)
    }

    fn append(&mut self, bytes: &[u8]) -> Range<usize> {
        let start = self.text.len();
        self.text.extend_from_slice(bytes);
        start..self.text.len()
    }
}

fn bytes_of(key: &[u8], value: Option<&Bytes>) -> usize {
    ENTRY_BYTES + key.len() + value.map_or(0, |value| value.len())
}
