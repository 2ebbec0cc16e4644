//! Data about the live entries that is kept up to date, so that the cost of a sync depends on the
//! differences and not on the number of entries.
//!
//! It consists of the entries by fingerprint, the first coded symbols, and sketches for estimates.
//! An element of the set is the lower half of an entry's fingerprint. Only live entries are
//! elements. So a missed write changes one or two elements, while the version vector is compared
//! separately.

use super::bloom::Filter;
use super::estimate::Estimator;
use super::merkle::{HashRange, MerkleTree, head};
use super::sketch::{Prefix, Symbol, symbols};
use crate::base::hash::HashKey;
use crate::limits::CODED_ELEMENTS_MAX;
use crate::state::store::{EntrySlot, LiveChange, Store};

/// Number of symbols that are kept up to date for large sets, for which computing them would take
/// too long. They find 1,400 differences in a set of any size.
const PREFIX: usize = 2048;
const PREFIX_FROM: usize = 16_384;

/// A range of elements: those whose first `bits` bits equal `index`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Shard {
    pub bits: u8,
    pub index: u32,
}

impl Shard {
    pub const ALL: Shard = Shard { bits: 0, index: 0 };

    pub fn holds(self, element: u64) -> bool {
        self.bits == 0 || element >> (64 - self.bits) == u64::from(self.index)
    }

    fn span(self) -> HashRange {
        HashRange::part(self.index, self.bits).expect("the index fits the bits")
    }
}

#[derive(Debug)]
pub struct LiveSet {
    key: HashKey,
    /// The entries by fingerprint, with the lower half first, and the hash tree over them.
    tree: MerkleTree,
    prefix: Prefix,
    estimator: Estimator,
}

impl LiveSet {
    pub fn new(key: HashKey) -> LiveSet {
        LiveSet {
            key,
            tree: MerkleTree::new(),
            prefix: Prefix::new(0),
            estimator: Estimator::default(),
        }
    }

    /// Takes over what has changed in the store since the last call.
    pub fn follow(&mut self, store: &mut Store) {
        let changes = store.live_changes();
        if !changes.is_empty() {
            self.apply(changes);
        }
    }

    /// Applies changes in their order and clears the list. They are sorted by element first,
    /// because neighbours in the tree are then close in memory.
    pub fn apply(&mut self, changes: &mut Vec<LiveChange>) {
        changes.sort_by_key(|change| element(change.fingerprint));
        if self.tree.is_empty() {
            self.tree = MerkleTree::of_sorted(
                net(changes).filter(|c| c.live).map(|c| (element(c.fingerprint), c.slot)),
            );
            net(changes)
                .filter(|c| c.live)
                .for_each(|c| self.estimator.toggle(c.fingerprint as u64));
        } else {
            net(changes).for_each(|change| self.apply_one(change));
        }
        changes.clear();
        let kept = !self.prefix.symbols().is_empty();
        if !kept && self.len() >= PREFIX_FROM {
            self.prefix = self.coded();
        } else if kept && self.len() < PREFIX_FROM / 2 {
            self.prefix = Prefix::new(0);
        }
    }

    fn apply_one(&mut self, LiveChange { fingerprint, slot, live }: LiveChange) {
        let was = if live {
            self.tree.insert(element(fingerprint), slot).is_some()
        } else {
            self.tree.remove(element(fingerprint)).is_none()
        };
        if !was {
            self.prefix.toggle(fingerprint as u64, &self.key);
            self.estimator.toggle(fingerprint as u64);
        }
    }

    fn coded(&self) -> Prefix {
        let mut prefix = Prefix::new(PREFIX);
        self.part(Shard::ALL).for_each(|(fingerprint, _)| prefix.toggle(fingerprint, &self.key));
        prefix
    }

    pub fn len(&self) -> usize {
        self.tree.len()
    }

    pub fn is_empty(&self) -> bool {
        self.tree.is_empty()
    }

    pub fn get(&self, fingerprint: u64) -> Option<EntrySlot> {
        self.tree.find(fingerprint).next().map(|(_, slot)| slot)
    }

    /// Elements with these first 32 bits: usually one, rarely another one by chance.
    pub fn with_short(&self, short: u32) -> impl Iterator<Item = (u64, EntrySlot)> + '_ {
        self.part(Shard { bits: 32, index: short })
    }

    pub fn part(&self, part: Shard) -> impl Iterator<Item = (u64, EntrySlot)> + '_ {
        self.tree.range(part.span()).map(|(element, slot)| (head(element), slot))
    }

    pub fn tree(&mut self) -> &mut MerkleTree {
        &mut self.tree
    }

    /// A filter of the elements in this range.
    pub fn filter(&self, part: Shard, salt: u64) -> Filter {
        let count = self.part(part).count();
        let mut filter = Filter::new(salt, count);
        self.part(part).for_each(|(fingerprint, _)| filter.insert(fingerprint, &self.key));
        filter
    }

    pub fn estimator(&self) -> &Estimator {
        &self.estimator
    }

    /// Number of symbols that are available without a pass over the set.
    pub fn ready(&self) -> usize {
        self.prefix.symbols().len()
    }

    /// The symbols `from..to` of a range. Returns fewer if computing them would take a pass over
    /// more elements than `budget` allows; the elements used are subtracted from it.
    pub fn symbols(&self, part: Shard, from: u64, to: u64, budget: &mut usize) -> Vec<Symbol> {
        let ready = self.prefix.symbols();
        if part.bits == 0 && (to <= ready.len() as u64 || self.len() > *budget) {
            let at = |n: u64| n.min(ready.len() as u64) as usize;
            return ready[at(from)..at(to).max(at(from))].to_vec();
        }
        let elements = self.part(part).map(|(fingerprint, _)| fingerprint).take(*budget + 1);
        let mut count = 0;
        let coded = symbols(elements.inspect(|_| count += 1), from..to, &self.key);
        if count > *budget {
            return Vec::new();
        }
        *budget -= count;
        coded
    }

    /// Number of leading bits that divide the set into ranges small enough for one request, with
    /// about `each` differences in each.
    pub fn bits_for(elements: usize, differing: f64, each: f64) -> u8 {
        let by_size = (elements / (CODED_ELEMENTS_MAX / 4)).max(1);
        let by_difference = (differing / each).clamp(1.0, 1e6) as usize;
        by_size.max(by_difference).next_power_of_two().trailing_zeros().min(20) as u8
    }
}

/// The last change of each element. The input is sorted by element.
fn net(changes: &[LiveChange]) -> impl Iterator<Item = LiveChange> + '_ {
    let same = changes.chunk_by(|a, b| a.fingerprint == b.fingerprint);
    same.map(|changes| *changes.last().expect("a chunk has one"))
}

/// The tree's element for a fingerprint. It begins with the half that sketches and symbols use.
fn element(fingerprint: u128) -> u128 {
    fingerprint.rotate_left(64)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::rng::Rng;

    #[test]
    fn the_first_symbols_follow_all_changes() {
        let key = HashKey::for_cluster("live");
        let mut rng = Rng::from_u64(1);
        let mut set = LiveSet::new(key);
        let mut held: Vec<(u64, EntrySlot)> = Vec::new();
        let mut changes = Vec::new();
        for slot in 0..40_000u32 {
            if rng.chance(0.2) && !held.is_empty() {
                let (fingerprint, slot) = held.swap_remove(rng.index(held.len()));
                changes.push(LiveChange { fingerprint: fingerprint.into(), slot, live: false });
            } else {
                let fingerprint = rng.u64();
                held.push((fingerprint, slot));
                changes.push(LiveChange { fingerprint: fingerprint.into(), slot, live: true });
            }
            if rng.chance(0.01) {
                set.apply(&mut changes);
                assert_eq!(set.len(), held.len());
                assert!(
                    held.iter()
                        .take(10)
                        .all(|&(fingerprint, slot)| set.get(fingerprint) == Some(slot))
                );
            }
        }
        set.apply(&mut changes);
        assert_eq!((set.len(), set.ready()), (held.len(), PREFIX));
        let mut rebuilt = Estimator::default();
        held.iter().for_each(|&(fingerprint, _)| rebuilt.toggle(fingerprint));
        assert_eq!(*set.estimator(), rebuilt);
        let held: Vec<u64> = held.into_iter().map(|(fingerprint, _)| fingerprint).collect();
        let mut budget = usize::MAX - 1;
        for part in [Shard::ALL, Shard { bits: 3, index: 5 }] {
            let members = held.iter().copied().filter(|&e| part.holds(e));
            let expected = symbols(members, 100..3000, &key);
            assert_eq!(set.symbols(part, 100, 3000, &mut budget), expected);
        }
        assert!(set.symbols(Shard { bits: 1, index: 0 }, 0, 10, &mut 100).is_empty());
    }
}
