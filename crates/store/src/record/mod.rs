//! What is stored for a key, and how two copies of it merge.
//!
//! `SET`, `DEL` and expiry start a *generation*, and the latest generation wins. Counters, sets and
//! hashes merge. Each of their writers has a time of birth, and a generation removes what writers
//! that were born before it have written. A change of the deadline has a timestamp of its own.
//!
//! So a tombstone has no effect on anything that is stamped after it, and owners can remove it at
//! different moments.

mod codec;
mod merging;
mod shadow;
mod sorted;
mod split;
mod value;

use tidings_proto::wire::record::Bytes;

pub use self::codec::Encoded;
pub(crate) use self::codec::digest_of;
use self::merging::Merging;
pub(crate) use self::merging::Writer;
pub(crate) use self::shadow::{Intent, Shadow};
pub use self::sorted::{Score, SortedSet};
pub(crate) use self::split::Pieces;
use self::split::Split;
pub use self::split::{Excerpt, PIECES, Selection, piece_of};
pub(crate) use self::value::Shown;
pub use self::value::{ELEMENT_BYTES, Edit, EditError, Value, integer};

/// The time of a write, and a random number that orders writes of the same time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Stamp {
    /// 48 bits of milliseconds since 1970, and 16 bits of counter.
    pub time: u64,
    pub tie: u64,
}

/// The default is the record of a key that was never written.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Record {
    generation: Stamp,
    /// `None` after a delete, and if the key has only values that merge.
    plain: Option<Plain>,
    lease: Option<Lease>,
    merging: Option<Box<Merging>>,
    split: Option<Box<Split>>,
}

/// What `SET` has written.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Plain {
    bytes: Bytes,
    deadline_ms: Option<u64>,
    /// Whether the bytes are those of a [`SortedSet`]. The version of the record encodes this.
    is_sorted: bool,
}

/// The last change of the deadline. It never stamps the value, so it revives no older one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Lease {
    stamp: Stamp,
    deadline_ms: Option<u64>,
}

impl Record {
    pub(crate) fn tombstone(generation: Stamp) -> Record {
        Record { generation, ..Record::default() }
    }

    /// A new generation with this value.
    pub(crate) fn holding(generation: Stamp, value: &Value, deadline_ms: Option<u64>) -> Record {
        let birth = || Stamp { time: generation.time.saturating_add(1), ..generation };
        Record::born(generation, birth, value, deadline_ms)
    }

    /// The same with the birth of the writer that a set or a hash needs.
    pub(crate) fn born(
        generation: Stamp,
        birth: impl Fn() -> Stamp,
        value: &Value,
        deadline_ms: Option<u64>,
    ) -> Record {
        let mut record = Record::tombstone(generation);
        match value {
            Value::Bytes(bytes) | Value::Sorted(SortedSet(bytes)) => {
                let is_sorted = matches!(value, Value::Sorted(_));
                record.plain = Some(Plain { bytes: bytes.clone(), deadline_ms, is_sorted });
            }
            collection => {
                let birth = birth();
                record.merging = Some(Box::new(Merging::holding(birth, collection)));
                record.lease = deadline_ms.map(|_| Lease { stamp: birth, deadline_ms });
            }
        }
        record
    }

    /// Merges another copy. The order of merges does not matter, and neither do repetitions.
    pub fn join(&mut self, other: &Record) {
        if other.generation > self.generation {
            (self.generation, self.plain) = (other.generation, other.plain.clone());
        } else if other.generation == self.generation && other.plain < self.plain {
            self.plain = other.plain.clone(); // it has expired there
        }
        self.lease = self.lease.max(other.lease);
        self.join_splits(other);
        if let Some(theirs) = &other.merging {
            self.merging.get_or_insert_default().join(theirs);
        }
        self.forget_upto(self.generation);
    }

    pub(crate) fn is_sorted(&self) -> bool {
        self.plain.as_ref().is_some_and(|plain| plain.is_sorted)
    }

    pub(crate) fn generation(&self) -> Stamp {
        self.generation
    }

    /// The latest of its timestamps. A generation above it replaces the whole record.
    pub fn newest(&self) -> Stamp {
        let birth = self.merging.as_ref().and_then(|merging| merging.last_birth());
        self.generation.max(self.lease.map(|lease| lease.stamp).max(birth).unwrap_or_default())
    }

    /// The earliest timestamp of a value or a writer. Every tombstone that was removed before is
    /// older. That does not hold for a delete, because a restored owner can bring an old one back.
    pub(crate) fn oldest_write(&self) -> Option<Stamp> {
        let birth = self.merging.as_ref().and_then(|merging| merging.first_birth());
        self.plain.as_ref().map(|_| self.generation).into_iter().chain(birth).min()
    }

    /// Whether its value needs more space than that of the record which it replaces.
    pub(crate) fn outgrows(&self, old: Option<&Record>) -> bool {
        let bytes = |record: &Record| record.value().map(|value| value.bytes());
        bytes(self) > old.and_then(bytes)
    }

    pub fn deadline_ms(&self) -> Option<u64> {
        match self.lease {
            Some(lease) => lease.deadline_ms,
            None => self.plain.as_ref()?.deadline_ms,
        }
    }

    pub(crate) fn set_deadline(&mut self, stamp: Stamp, deadline_ms: Option<u64>) {
        self.lease = Some(Lease { stamp, deadline_ms });
    }

    /// Whether it is `old` with a new deadline.
    pub(crate) fn only_renews(&self, old: &Record) -> bool {
        self.lease > old.lease
            && self.generation == old.generation
            && self.plain == old.plain
            && self.merging == old.merging
            && self.split == old.split
    }

    /// The part that a change of the deadline has added.
    pub(crate) fn deadline_alone(&self) -> Record {
        Record { lease: self.lease, ..Record::default() }
    }

    pub fn has_expired(&self, wall_ms: u64) -> bool {
        self.deadline_ms().is_some_and(|deadline_ms| deadline_ms <= wall_ms)
    }

    /// Whether it has a value, which may have expired.
    pub fn has_value(&self) -> bool {
        self.plain.is_some()
            || self.merging.as_ref().is_some_and(|merging| !merging.is_empty())
            || self.split.as_ref().is_some_and(|split| !split.is_empty())
    }

    /// Whether it only records that something is gone.
    pub fn is_tombstone(&self) -> bool {
        !self.has_value() && self.deadline_ms().is_none()
    }

    /// The tombstone that ends an expired record. It is the same on every node.
    pub(crate) fn buried(&self) -> Record {
        Record::tombstone(self.newest())
    }

    /// Only the parts that are stamped after `time`; `None` if there are none.
    pub(crate) fn after(&self, time: u64) -> Option<Record> {
        let mut rest = self.clone();
        if rest.generation.time <= time {
            (rest.generation, rest.plain) = (Stamp::default(), None);
        }
        rest.forget_upto(Stamp { time, tie: u64::MAX });
        (rest != Record::default()).then_some(rest)
    }

    fn forget_upto(&mut self, stamp: Stamp) {
        self.lease = self.lease.filter(|lease| lease.stamp > stamp);
        self.merging = self.merging.take().and_then(|merging| merging.born_after(stamp));
        self.split.take_if(|split| self.merging.is_none() || split.born() <= self.generation);
    }
}

#[cfg(test)]
mod tests;
