//! A summary of each slot, which every write keeps current.
//!
//! The ledger stores them. A sweep through the disk computes them if it has none, and then again
//! and again to find damage.

use std::collections::{BTreeMap, BTreeSet};

use tidings_proto::wire::record::record;

use super::census::{self, Census, Shares, Subject};
use super::{Found, index};
use crate::key::{Database, Family};
use crate::record::Encoded;
use crate::slot::{PARTITION_SLOTS, Partition, Position, SLOTS};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Summary {
    /// Of the digests of all records.
    pub(crate) sum: u128,
    pub(crate) keys: u64,
    /// Records without a value.
    pub(crate) tombstones: u64,
    /// Pieces that hold something.
    pieces: u64,
    pub(crate) bytes: u64,
    /// Records with a deadline.
    pub(crate) deadlines: u64,
    pub(super) index_bytes: u64,
}

#[derive(Default)]
pub(crate) struct Sums {
    /// Only those that have had a record.
    partitions: BTreeMap<Partition, Box<Slots>>,
    pub(super) total: Summary,
    pub(super) census: Census,
    pub(super) unsaved: Unsaved,
    is_loaded: bool,
    /// The sweep has seen everything before this position.
    swept: Position,
    /// What it has seen of the slot in which it is.
    partial: Summary,
    partial_census: Census,
    pub(crate) ring_id: u64,
}

/// What has changed since the ledger was last written.
#[derive(Default)]
pub(super) struct Unsaved {
    pub(super) slots: BTreeSet<u16>,
    pub(super) subjects: BTreeSet<Subject>,
}

#[derive(Default)]
struct Slots {
    total: Summary,
    each: [Summary; PARTITION_SLOTS],
}

impl Summary {
    pub(crate) fn records(&self) -> u64 {
        self.keys + self.pieces + self.tombstones
    }

    fn of(key: &[u8], record: &Encoded, ring_id: u64) -> Summary {
        let is_piece = Family::in_name(key, ring_id).is_some();
        let has_value = record.has_value();
        let has_deadline = record.deadline_ms().is_some();
        let is_listed = has_deadline || !has_value;
        Summary {
            sum: record.digest(key),
            keys: (has_value && !is_piece).into(),
            pieces: (has_value && is_piece).into(),
            tombstones: (!has_value).into(),
            bytes: (key.len() + record.bytes().len()) as u64,
            deadlines: has_deadline.into(),
            index_bytes: if is_listed { (index::HEAD_BYTES + key.len()) as u64 } else { 0 },
        }
    }

    /// The counts saturate, because a damaged disk can return a record that was never added.
    fn replace(&mut self, old: &Summary, new: &Summary) {
        let count = |own: u64, old, new| own.saturating_sub(old).saturating_add(new);
        *self = Summary {
            sum: self.sum.wrapping_sub(old.sum).wrapping_add(new.sum),
            keys: count(self.keys, old.keys, new.keys),
            tombstones: count(self.tombstones, old.tombstones, new.tombstones),
            pieces: count(self.pieces, old.pieces, new.pieces),
            bytes: count(self.bytes, old.bytes, new.bytes),
            deadlines: count(self.deadlines, old.deadlines, new.deadlines),
            index_bytes: count(self.index_bytes, old.index_bytes, new.index_bytes),
        };
    }
}

impl Sums {
    pub(super) fn new(ring_id: u64) -> Sums {
        Sums { ring_id, ..Sums::default() }
    }

    /// For the ledger to fill. The sweep goes on at this partition.
    pub(super) fn loaded(ring_id: u64, swept: Partition) -> Sums {
        Sums { is_loaded: true, swept: swept.positions().start, ..Sums::new(ring_id) }
    }

    pub(crate) fn is_loaded(&self) -> bool {
        self.is_loaded
    }

    /// The partitions that may have records.
    pub(crate) fn used(&self) -> impl Iterator<Item = Partition> {
        self.partitions.keys().copied()
    }

    pub(crate) fn slot(&self, slot: u16) -> Summary {
        let slots = self.partitions.get(&Partition::of_slot(slot));
        slots.map(|slots| slots.each[usize::from(slot) % PARTITION_SLOTS]).unwrap_or_default()
    }

    pub(crate) fn slots(&self, partition: Partition) -> [Summary; PARTITION_SLOTS] {
        self.partitions.get(&partition).map(|slots| slots.each).unwrap_or_default()
    }

    pub(crate) fn has_records(&self, partition: Partition) -> bool {
        self.partition(partition).records() > 0
    }

    pub(crate) fn partition(&self, partition: Partition) -> Summary {
        self.partitions.get(&partition).map(|slots| slots.total).unwrap_or_default()
    }

    /// The keys outside database 0.
    pub(crate) fn others(&self) -> BTreeMap<(Partition, Database), u64> {
        let mut all = BTreeMap::new();
        for (subject, held) in self.census.within(0..SLOTS) {
            if let Subject::Keys { start, database } = subject {
                *all.entry((start.partition(), database)).or_default() += held.keys;
            }
        }
        all
    }

    /// The slots that may have a record of this database. Tombstones are not counted by database.
    pub(crate) fn slots_with(&self, partition: Partition, database: Database) -> Vec<u16> {
        let may_have = |(slot, summary): &(u16, Summary)| {
            let keys = match database {
                Database::ZERO => summary.keys,
                _ => self.census.get(Subject::keys(*slot, database)).keys,
            };
            keys + summary.tombstones > 0
        };
        partition
            .slots()
            .zip(self.slots(partition))
            .filter(may_have)
            .map(|(slot, _)| slot)
            .collect()
    }

    /// The split values of which this node has a record.
    pub(crate) fn families(&self) -> impl Iterator<Item = Family> {
        self.census.within(0..SLOTS).filter_map(|(subject, _)| match subject {
            Subject::Split(family) => Some(family),
            Subject::Keys { .. } => None,
        })
    }

    pub(crate) fn family_count(&self) -> usize {
        self.census.families
    }

    /// The elements or fields in this node's pieces.
    pub(crate) fn parts_of(&self, family: Family) -> usize {
        self.census.get(Subject::Split(family)).parts as usize
    }

    pub(super) fn replace(&mut self, at: Position, key: &[u8], records: [Option<&Encoded>; 2]) {
        let shares_of = |record| census::shares(at, key, record, self.ring_id);
        let shares = records.map(|record| record.map(shares_of).unwrap_or_default());
        let summary_of = |record| Summary::of(key, record, self.ring_id);
        let [old, new] = records.map(|record| record.map(summary_of).unwrap_or_default());

        if at.slot() == self.swept.slot() && at < self.swept {
            self.partial.replace(&old, &new);
            self.partial_census.replace(shares);
        }
        if self.is_loaded || at.slot() < self.swept.slot() {
            self.change_slot(at.slot(), |summary| summary.replace(&old, &new));
            if shares[0] != shares[1] {
                self.census.replace(shares);
                let subjects = shares.into_iter().flatten().flatten().map(|(subject, _)| subject);
                self.unsaved.subjects.extend(subjects);
            }
        }
    }

    pub(super) fn change_slot(&mut self, slot: u16, change: impl FnOnce(&mut Summary)) {
        let slots = self.partitions.entry(Partition::of_slot(slot)).or_default();
        let summary = &mut slots.each[usize::from(slot) % PARTITION_SLOTS];
        let before = *summary;
        change(summary);

        slots.total.replace(&before, summary);
        self.total.replace(&before, summary);
        self.unsaved.slots.insert(slot);
    }

    pub(crate) fn swept(&self) -> Position {
        self.swept
    }

    /// Takes the next records of the sweep, which are all before `end`. Returns the slots whose sums
    /// were wrong.
    pub(super) fn sweep(&mut self, records: &[Found], end: Position) -> Vec<u16> {
        let mut damaged = Vec::new();
        for Found { position, key, record } in records {
            self.sweep_to(*position, &mut damaged);
            self.partial.replace(&Summary::default(), &Summary::of(key, record, self.ring_id));
            let shares = census::shares(*position, key, record, self.ring_id);
            self.partial_census.replace([Shares::default(), shares]);
        }
        self.sweep_to(end, &mut damaged);
        if end == Position::END {
            (self.swept, self.is_loaded) = (Position::default(), true);
        }
        damaged
    }

    fn sweep_to(&mut self, position: Position, damaged: &mut Vec<u16>) {
        let mut slot = self.swept.slot();
        while slot < position.slot() {
            let partition = Partition::of_slot(slot);
            if self.partial.records() == 0 && !self.partitions.contains_key(&partition) {
                let next = self.partitions.range(partition..).next();
                slot = next.map_or(SLOTS, |(next, _)| next.slots().start);
                continue;
            }
            if self.is_loaded && self.slot(slot).sum != self.partial.sum {
                damaged.push(slot);
            }
            self.adopt_partial(slot);
            slot += 1;
        }
        self.swept = position;
    }

    fn adopt_partial(&mut self, slot: u16) {
        let found = std::mem::take(&mut self.partial);
        if self.slot(slot) != found {
            self.change_slot(slot, |summary| *summary = found);
        }

        let counted = std::mem::take(&mut self.partial_census);
        let both = self.census.within(slot..slot + 1).chain(counted.within(slot..slot + 1));
        for (subject, _) in Vec::from_iter(both) {
            if self.census.get(subject) != counted.get(subject) {
                self.census.set(subject, counted.get(subject));
                self.unsaved.subjects.insert(subject);
            }
        }
    }
}

record!(Summary { sum, keys, tombstones, pieces, bytes, deadlines, index_bytes });
