//! Remembers the parts of the indexes that listings of both kinds of keys have reported.
//!
//! Such an index is a sum, or its hash. With its parts, a watcher waits without reading the Raft log
//! first.

use std::collections::HashMap;

use parking_lot::Mutex;

use crate::server::caches::indexes::{Position, hashed_index};

/// Sums in one generation. A client whose sum is forgotten gets an answer without a change.
const GENERATION_MAX: usize = 8192;

/// The strong parts, in the young and the old generation.
#[derive(Default)]
pub(crate) struct Sums(Mutex<[HashMap<blake3::Hash, u64>; 2]>);

impl Sums {
    /// Returns the sum.
    pub(crate) fn report(&self, prefix: &[u8], gossip: Position, strong: u64) -> u64 {
        let [young, old] = &mut *self.0.lock();
        if young.len() == GENERATION_MAX {
            *old = std::mem::take(young);
        }
        let sum = combined(gossip, strong);
        young.insert(name(prefix, gossip, sum), strong);
        sum
    }

    /// The strong part of a sum, if it was reported with this part of gossip.
    pub(crate) fn strong_part(&self, prefix: &[u8], gossip: Position, sum: u64) -> Option<u64> {
        let name = name(prefix, gossip, sum);
        let generations = self.0.lock();
        generations.iter().find_map(|parts| parts.get(&name).copied())
    }
}

pub(crate) fn combined(gossip: Position, strong: u64) -> u64 {
    gossip.hash.map_or(gossip.rising + strong, |hash| hashed_index(hash, &strong.to_le_bytes()))
}

fn name(prefix: &[u8], gossip: Position, sum: u64) -> blake3::Hash {
    blake3::hash(&[&gossip.shown().to_le_bytes(), &sum.to_le_bytes(), prefix].concat())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(rising: u64) -> Position {
        Position { rising, hash: None }
    }

    #[test]
    fn a_sum_is_split_only_while_gossip_has_not_changed() {
        let sums = Sums::default();
        let sum = sums.report(b"a/", at(100), 7);
        assert_eq!(sums.strong_part(b"a/", at(100), sum), Some(7));
        assert_eq!(sums.strong_part(b"a/", at(101), sum), None);
        assert_eq!(sums.strong_part(b"a/", at(200), sum), None);
        assert_eq!(sums.strong_part(b"b/", at(100), sum), None);
    }

    #[test]
    fn old_sums_are_forgotten() {
        let (sums, last) = (Sums::default(), 2 * GENERATION_MAX as u64);
        (0..=last).for_each(|strong| assert_eq!(sums.report(b"", at(0), strong), strong));
        assert_eq!(
            (sums.strong_part(b"", at(0), 0), sums.strong_part(b"", at(0), last)),
            (None, Some(last))
        );
    }
}
