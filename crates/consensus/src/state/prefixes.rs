//! The strong prefixes, and which keys they admit.
//!
//! A prefix may contain older ones. No closing prefix lies within an open one.

use super::text;
use crate::Error;
use crate::limits::PREFIXES_MAX;
use crate::model::{Bytes, Prefix};

/// In the order of their bytes, so each comes before those that it contains.
#[derive(Clone, Debug, Default)]
pub(super) struct Prefixes(Vec<Prefix>);

impl Prefixes {
    /// `None` if no commands could have made this list.
    pub(super) fn from_list(list: Vec<Prefix>) -> Option<Prefixes> {
        let all = Prefixes(list);
        let is_valid = all.0.len() <= PREFIXES_MAX
            && all.0.is_sorted_by(|a, b| a.bytes < b.bytes)
            && all.0.iter().all(|prefix| prefix.open == all.is_open(&prefix.bytes));
        is_valid.then_some(all)
    }

    pub(super) fn list(&self) -> &[Prefix] {
        &self.0
    }

    pub(super) fn covers(&self, key: &[u8]) -> bool {
        self.around(key).next().is_some()
    }

    pub(super) fn is_open(&self, key: &[u8]) -> bool {
        self.around(key).any(|prefix| prefix.open)
    }

    /// Prefixes that together contain exactly the open keys under this one, each key once, in order.
    pub(super) fn open_parts<'a>(&'a self, prefix: &'a [u8]) -> Vec<&'a [u8]> {
        if self.is_open(prefix) {
            return vec![prefix];
        }
        let open = self.within(prefix).filter(|part| part.open);
        let mut parts: Vec<&[u8]> = open.map(|part| &*part.bytes).collect();
        parts.dedup_by(|later, earlier| later.starts_with(earlier));
        parts
    }

    pub(super) fn admit(&self, key: &[u8]) -> Result<(), Error> {
        if self.is_open(key) {
            return Ok(());
        }
        Err(self.around(key).next().map_or_else(|| Error::NotStrong { key: text(key) }, not_open))
    }

    /// Admits a tree that contains open prefixes too, unless it touches a closing one: the import
    /// would bring back the keys that were deleted there.
    pub(super) fn admit_deletion(&self, tree: &[u8]) -> Result<(), Error> {
        if self.covers(tree) || self.within(tree).next().is_none() {
            return self.admit(tree);
        }
        self.within(tree).find(|prefix| !prefix.open).map_or(Ok(()), |it| Err(not_open(it)))
    }

    pub(super) fn admit_import(&self, key: &[u8]) -> Result<(), Error> {
        if self.covers(key) && !self.is_open(key) {
            return Ok(());
        }
        let reason = format!("cannot import {:?}: its prefix is open or was cancelled", text(key));
        Err(Error::Conflict { reason })
    }

    /// Like `cancel` and `open`, this returns whether the list has changed.
    pub(super) fn close(&mut self, bytes: &Bytes) -> Result<bool, Error> {
        if self.covers(bytes) {
            return Ok(false);
        }
        if self.0.len() >= PREFIXES_MAX {
            let reason =
                format!("the Raft log has {PREFIXES_MAX} strong prefixes, which is the limit");
            return Err(Error::Full { reason });
        }
        let at = self.0.partition_point(|prefix| prefix.bytes < *bytes);
        self.0.insert(at, Prefix { bytes: bytes.clone(), open: false });
        Ok(true)
    }

    pub(super) fn cancel(&mut self, bytes: &[u8]) -> Result<bool, Error> {
        if self.is_open(bytes) {
            let reason = format!("the prefix {:?} is open, so it stays strong", name(bytes));
            return Err(Error::Conflict { reason });
        }
        Ok(self.position(bytes).map(|at| self.0.remove(at)).is_some())
    }

    pub(super) fn open(&mut self, bytes: &[u8]) -> Result<bool, Error> {
        if self.is_open(bytes) {
            return Ok(false);
        }
        if self.position(bytes).is_none() {
            let reason = match self.around(bytes).next() {
                Some(wider) => format!(
                    "the prefix {:?} lies within {:?}, which is being added: finish or cancel that",
                    name(bytes),
                    name(&wider.bytes)
                ),
                None => format!("the addition of the prefix {:?} was cancelled", name(bytes)),
            };
            return Err(Error::Conflict { reason });
        }
        self.0.iter_mut().for_each(|prefix| prefix.open |= prefix.bytes.starts_with(bytes));
        Ok(true)
    }

    fn position(&self, bytes: &[u8]) -> Option<usize> {
        self.0.iter().position(|prefix| *prefix.bytes == *bytes)
    }

    fn around(&self, key: &[u8]) -> impl Iterator<Item = &Prefix> {
        self.0.iter().filter(move |prefix| key.starts_with(&prefix.bytes))
    }

    fn within(&self, tree: &[u8]) -> impl Iterator<Item = &Prefix> {
        self.0.iter().filter(move |prefix| prefix.bytes.starts_with(tree))
    }
}

fn not_open(prefix: &Prefix) -> Error {
    Error::NotOpen { prefix: name(&prefix.bytes) }
}

/// As users write it.
fn name(prefix: &[u8]) -> String {
    if prefix.is_empty() { "/".to_owned() } else { text(prefix) }
}
