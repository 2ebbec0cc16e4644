//! A summary of each slot, which every write keeps current.
//!
//! They are not stored. A sweep through the disk computes them after the start, and then again and
//! again to find damage.

use std::collections::BTreeMap;

use super::census::{Census, Share};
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
    /// No record expires earlier.
    first_deadline_ms: Option<u64>,
}

pub(crate) struct Sums {
    /// Only those that have had a record.
    partitions: BTreeMap<Partition, Box<[Summary; PARTITION_SLOTS]>>,
    is_loaded: bool,
    /// The sweep has seen everything before this position.
    swept: Position,
    /// What it has seen of the slot in which it is.
    partial: Summary,
    /// Of the slots that need one, and of `partial`.
    others: BTreeMap<u16, Census>,
    partial_others: Option<Census>,
    pub(crate) ring_id: u64,
}

impl Summary {
    pub(crate) fn records(&self) -> u64 {
        self.keys + self.pieces + self.tombstones
    }

    pub(crate) fn may_have_expired(&self, wall_ms: u64) -> bool {
        self.first_deadline_ms.is_some_and(|first| first <= wall_ms)
    }

    fn of(key: &[u8], record: &Encoded, ring_id: u64) -> Summary {
        let is_piece = Family::in_name(key, ring_id).is_some();
        Summary {
            sum: record.digest(key),
            keys: (record.has_value() && !is_piece).into(),
            pieces: (record.has_value() && is_piece).into(),
            tombstones: (!record.has_value()).into(),
            bytes: (key.len() + record.bytes().len()) as u64,
            first_deadline_ms: record.deadline_ms(),
        }
    }

    fn add(&mut self, other: &Summary) {
        self.sum = self.sum.wrapping_add(other.sum);
        self.keys += other.keys;
        self.pieces += other.pieces;
        self.tombstones += other.tombstones;
        self.bytes += other.bytes;
        let deadlines = self.first_deadline_ms.into_iter().chain(other.first_deadline_ms);
        self.first_deadline_ms = deadlines.min();
    }

    /// The counts saturate, because a damaged disk can return a record that was never added.
    fn subtract(&mut self, other: &Summary) {
        self.sum = self.sum.wrapping_sub(other.sum);
        self.keys = self.keys.saturating_sub(other.keys);
        self.pieces = self.pieces.saturating_sub(other.pieces);
        self.tombstones = self.tombstones.saturating_sub(other.tombstones);
        self.bytes = self.bytes.saturating_sub(other.bytes);
        self.first_deadline_ms = self.first_deadline_ms.filter(|_| self.records() > 0);
    }
}

impl Sums {
    pub(crate) fn new(ring_id: u64) -> Sums {
        let (partitions, swept, partial, others, partial_others) = Default::default();
        Sums { partitions, is_loaded: false, swept, partial, others, partial_others, ring_id }
    }

    pub(crate) fn is_loaded(&self) -> bool {
        self.is_loaded
    }

    /// The partitions that may have records.
    pub(crate) fn used(&self) -> impl Iterator<Item = Partition> {
        self.partitions.keys().copied()
    }

    pub(crate) fn slots(&self, partition: Partition) -> [Summary; PARTITION_SLOTS] {
        self.partitions.get(&partition).map(|slots| **slots).unwrap_or_default()
    }

    pub(crate) fn has_records(&self, partition: Partition) -> bool {
        self.partitions.get(&partition).is_some_and(|slots| slots.iter().any(|it| it.records() > 0))
    }

    pub(crate) fn partition(&self, partition: Partition) -> Summary {
        let mut total = Summary::default();
        if let Some(slots) = self.partitions.get(&partition) {
            slots.iter().for_each(|slot| total.add(slot));
        }
        total
    }

    /// The keys outside database 0.
    pub(crate) fn others(&self) -> BTreeMap<(Partition, Database), u64> {
        let mut all = BTreeMap::new();
        for (&slot, census) in &self.others {
            for (database, count) in Database::all().zip(&census.keys).filter(|(_, it)| **it > 0) {
                *all.entry((Partition::of_slot(slot), database)).or_default() += count;
            }
        }
        all
    }

    /// The slots that may have a record of this database. Tombstones are not counted by database.
    pub(crate) fn slots_with(&self, partition: Partition, database: Database) -> Vec<u16> {
        let may_have = |(slot, summary): &(u16, Summary)| {
            let keys = match database {
                Database::ZERO => summary.keys,
                _ => self.others.get(slot).map_or(0, |census| census.keys[database.index()]),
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
        self.others.values().flat_map(|it| it.families.keys().copied())
    }

    /// The elements or fields in this node's pieces.
    pub(crate) fn parts_of(&self, family: Family) -> usize {
        let census = self.others.get(&family.head.slot());
        census.and_then(|it| it.families.get(&family)).map_or(0, |held| held.parts)
    }

    pub(super) fn replace(&mut self, at: Position, key: &[u8], [old, new]: [Option<&Encoded>; 2]) {
        let shares = [old, new].map(|record| Share::of(key, record?, self.ring_id));
        let is_counted = shares.iter().any(Option::is_some);
        let [old, new] = [old, new].map(|record| Some(Summary::of(key, record?, self.ring_id)));
        let update = |summary: &mut Summary| {
            old.iter().for_each(|old| summary.subtract(old));
            new.iter().for_each(|new| summary.add(new));
        };
        if at.slot() == self.swept.slot() && at < self.swept {
            update(&mut self.partial);
            if is_counted {
                self.partial_others.get_or_insert_default().replace(shares);
            }
        }
        if self.is_loaded || at.slot() < self.swept.slot() {
            update(self.slot_mut(at.slot()));
            if is_counted {
                self.others.entry(at.slot()).or_default().replace(shares);
            }
        }
    }

    pub(crate) fn swept(&self) -> Position {
        self.swept
    }

    /// Takes the next records of the sweep, which are all before `end`. Returns the slots whose sums
    /// were wrong.
    pub(super) fn sweep(&mut self, records: &[super::Found], end: Position) -> Vec<u16> {
        let mut damaged = Vec::new();
        for found in records {
            self.sweep_to(found.position, &mut damaged);
            self.partial.add(&Summary::of(&found.key, &found.record, self.ring_id));
            if let Some(share) = Share::of(&found.key, &found.record, self.ring_id) {
                self.partial_others.get_or_insert_default().replace([None, Some(share)]);
            }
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
            let found = std::mem::take(&mut self.partial);
            if std::mem::replace(self.slot_mut(slot), found).sum != found.sum && self.is_loaded {
                damaged.push(slot);
            }
            match self.partial_others.take() {
                Some(counts) => self.others.insert(slot, counts),
                None => self.others.remove(&slot),
            };
            slot += 1;
        }
        self.swept = position;
    }

    fn slot_mut(&mut self, slot: u16) -> &mut Summary {
        let slots = self.partitions.entry(Partition::of_slot(slot)).or_default();
        &mut slots[usize::from(slot) % PARTITION_SLOTS]
    }
}
