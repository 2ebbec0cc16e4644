//! Remembers which keys may differ between memory and disk, so that only these are written again
//! after a failure. A full disk has no room to rewrite everything.

use std::collections::BTreeMap;

use super::disk::{self, DiskChange};

/// For each disk key, the transaction that carries it, or `None` if it has to be sent again. Values
/// are only kept for the few keys that are neither entries nor parts of the version vector.
#[derive(Debug, Default)]
pub struct Unsaved(BTreeMap<Vec<u8>, (Option<u64>, Option<Vec<u8>>)>);

impl Unsaved {
    /// Records a transaction. Reservations need no record, because every retry makes a new one.
    pub fn sent(&mut self, seq: u64, changes: &[DiskChange]) {
        for (place, value) in changes.iter().filter(|(place, _)| *place != [disk::RESERVED]) {
            let in_store = disk::is_entry(place) || disk::origin_at(place).is_some();
            self.0
                .insert(place.clone(), (Some(seq), value.as_ref().filter(|_| !in_store).cloned()));
        }
    }

    /// Records a change that cannot be sent now.
    pub fn postpone(&mut self, (place, value): DiskChange) {
        self.0.insert(place, (None, value));
    }

    pub fn saved(&mut self, upto: u64) {
        self.0.retain(|_, (seq, _)| seq.is_none_or(|seq| seq > upto));
    }

    pub fn failed(&mut self) {
        self.0.values_mut().for_each(|(seq, _)| *seq = None);
    }

    pub fn contains(&self, place: &[u8]) -> bool {
        self.0.contains_key(place)
    }

    pub fn iter(&self) -> impl Iterator<Item = (&Vec<u8>, &Option<Vec<u8>>)> + Clone {
        self.0.iter().map(|(place, (_, value))| (place, value))
    }
}
