//! The sums through which the slots of a partition pass, while a comparison watches them.

use std::collections::BTreeMap;

use super::{Shelf, Sums};
use crate::slot::Partition;

/// By the partition, and a number that the watcher chooses.
#[derive(Default)]
pub(super) struct Watches(BTreeMap<(Partition, u64), Vec<(u16, u128)>>);

impl Shelf {
    pub(crate) fn watch(&mut self, partition: Partition, watcher: u64) {
        let present = partition.slots().map(|slot| (slot, self.sums.slot(slot).sum));
        let earlier = self.watches.0.insert((partition, watcher), present.collect());
        assert!(earlier.is_none(), "each watch is ended");
    }

    /// Returns each slot with each sum that it has had.
    pub(crate) fn unwatch(&mut self, partition: Partition, watcher: u64) -> Vec<(u16, u128)> {
        self.watches.0.remove(&(partition, watcher)).expect("the watch has begun")
    }
}

impl Watches {
    pub(super) fn note(&mut self, slot: u16, sums: &Sums) {
        let partition = Partition::of_slot(slot);
        for (_, seen) in self.0.range_mut((partition, 0)..=(partition, u64::MAX)) {
            if seen.len() < SUMS_MAX {
                seen.push((slot, sums.slot(slot).sum));
            }
        }
    }
}

/// Further sums are not noted, so the comparison may read their slots.
const SUMS_MAX: usize = 8192;
