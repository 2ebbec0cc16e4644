//! What reads and writes of the store return.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tidings_store::{io, record};

/// The value of a key.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Value {
    /// Plain bytes, or a counter as its number in decimal.
    Bytes(Vec<u8>),
    /// A set, which is never empty.
    Set(BTreeSet<Vec<u8>>),
    /// A hash: fields with their values. It is never empty.
    Hash(BTreeMap<Vec<u8>, Vec<u8>>),
    /// A sorted set of the Redis port: each member with its score as text, the lowest first.
    SortedSet(Vec<(Vec<u8>, String)>),
}

/// A value of any kind, with its lifetime.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Entry {
    /// The value.
    pub value: Value,
    /// The time until it expires; `None` if it stays.
    pub lifetime: Option<Duration>,
}

/// A write that has reached its quorum.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Written<T> {
    /// What the write yields; its method says what that is.
    pub outcome: T,
    /// Who has it.
    pub copies: Copies,
}

/// The disks that had a write when it returned. The other owners get it a moment later.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Copies {
    /// Owners of the key.
    pub owners: usize,
    /// Other members, which keep a sloppy write until the owners answer again.
    pub hints: usize,
}

impl Entry {
    pub(super) fn of(entry: io::Entry) -> Entry {
        let value = match entry.value {
            record::Value::Bytes(bytes) => Value::Bytes(bytes.to_vec()),
            record::Value::Set(all) => Value::Set(all.iter().map(|it| it.to_vec()).collect()),
            record::Value::Sorted(set) => Value::SortedSet(
                set.members().map(|(score, name)| (name.to_vec(), score.to_string())).collect(),
            ),
            record::Value::Hash(all) => {
                Value::Hash(all.iter().map(|(name, it)| (name.to_vec(), it.to_vec())).collect())
            }
        };
        Entry { value, lifetime: entry.left_ms.map(Duration::from_millis) }
    }
}

impl<T> Written<T> {
    pub(super) fn of(done: &io::Done, outcome: T) -> Written<T> {
        Written { outcome, copies: Copies { owners: done.copies.owners, hints: done.copies.hints } }
    }
}
