//! Remembers the parts of the indexes that listings of both kinds of keys have reported.
//!
//! Such an index is a sum. With its parts, a watcher waits without reading the Raft log first, and
//! also if the leader is of an older release, whose index rises with every write to the Raft log.

use std::collections::HashSet;
use std::sync::{Mutex, PoisonError};

/// Sums in one generation. A client whose sum is forgotten gets an answer without a change.
const GENERATION_MAX: usize = 8192;

/// The young and the old generation.
#[derive(Default)]
pub(crate) struct Sums(Mutex<[HashSet<blake3::Hash>; 2]>);

impl Sums {
    /// Returns the sum.
    pub(crate) fn report(&self, prefix: &[u8], gossip: u64, strong: u64) -> u64 {
        let [young, old] = &mut *self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if young.len() == GENERATION_MAX {
            *old = std::mem::take(young);
        }
        young.insert(name(prefix, gossip, strong));
        gossip + strong
    }

    /// The strong part of a sum, if it was reported with this part of gossip.
    pub(crate) fn strong_part(&self, prefix: &[u8], gossip: u64, sum: u64) -> Option<u64> {
        let strong = sum.checked_sub(gossip)?;
        let name = name(prefix, gossip, strong);
        let generations = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        generations.iter().any(|names| names.contains(&name)).then_some(strong)
    }
}

fn name(prefix: &[u8], gossip: u64, strong: u64) -> blake3::Hash {
    blake3::hash(&[&gossip.to_le_bytes(), &strong.to_le_bytes(), prefix].concat())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sum_is_split_only_while_gossip_has_not_changed() {
        let sums = Sums::default();
        let sum = sums.report(b"a/", 100, 7);
        assert_eq!(sums.strong_part(b"a/", 100, sum), Some(7));
        assert_eq!(sums.strong_part(b"a/", 101, sum), None);
        assert_eq!(sums.strong_part(b"a/", 200, sum), None);
        assert_eq!(sums.strong_part(b"b/", 100, sum), None);
    }

    #[test]
    fn old_sums_are_forgotten() {
        let (sums, last) = (Sums::default(), 2 * GENERATION_MAX as u64);
        (0..=last).for_each(|strong| assert_eq!(sums.report(b"", 0, strong), strong));
        assert_eq!(
            (sums.strong_part(b"", 0, 0), sums.strong_part(b"", 0, last)),
            (None, Some(last))
        );
    }
}
