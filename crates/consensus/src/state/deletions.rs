//! When keys were deleted, in bounded space, so that the index of a listing rises with a deletion.
//!
//! An answer may be later than the truth, but never earlier, and it never falls.

use std::collections::BTreeMap;
use std::ops::Bound;

use crate::limits::DELETIONS_MAX;
use crate::model::{Bytes, Scope};
use tidings_proto::wire::record::record;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Deletions {
    /// Up to this index, any key may have been deleted.
    horizon: u64,
    keys: BTreeMap<Bytes, u64>,
    /// What is left of older deletions. They are in order, and do not overlap.
    spans: Vec<Span>,
}

/// Some keys from `first` to `last` were deleted, the latest at `index`.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Span {
    first: Bytes,
    last: Bytes,
    index: u64,
}

record!(Deletions { horizon, keys, spans });
record!(Span { first, last, index });

impl Deletions {
    pub(super) fn after(horizon: u64) -> Deletions {
        Deletions { horizon, keys: BTreeMap::new(), spans: Vec::new() }
    }

    pub(super) fn note(&mut self, key: Bytes, index: u64) {
        self.keys.insert(key, index);
        if self.keys.len() > DELETIONS_MAX {
            self.condense();
        }
    }

    /// No key in the scope was deleted after this index.
    pub(super) fn last_in(&self, scope: &Scope) -> u64 {
        let keys = self.keys.range::<[u8], _>((Bound::Included(&*scope.key), Bound::Unbounded));
        let keys = keys.take_while(|(key, _)| scope.contains(key)).map(|(_, index)| *index);
        let spans = &self.spans[self.spans.partition_point(|span| span.last < scope.key)..];
        let spans =
            spans.iter().take_while(|it| it.first <= scope.key || scope.contains(&it.first));
        keys.chain(spans.map(|span| span.index)).fold(self.horizon, u64::max)
    }

    /// Whether a state with this index could have them.
    pub(super) fn are_possible(&self, index: u64) -> bool {
        self.last_in(&Scope { key: Bytes::default(), is_prefix: true }) <= index
            && self.keys.len().max(self.spans.len()) <= DELETIONS_MAX
            && self.spans.iter().all(|span| span.first <= span.last)
            && self.spans.is_sorted_by(|a, b| a.last < b.first)
    }

    /// Joins the neighbours with the longest common prefixes. So the many keys of one busy folder
    /// become one span before that can cover another folder.
    fn condense(&mut self) {
        let keys = std::mem::take(&mut self.keys).into_iter();
        self.spans.extend(keys.map(|(key, index)| Span { first: key.clone(), last: key, index }));
        self.spans.sort_by(|a, b| a.first.cmp(&b.first));
        self.join(|before, next| next.first <= before.last);
        let mut lengths: Vec<usize> =
            self.spans.windows(2).map(|it| shared(&it[0], &it[1])).collect();
        lengths.sort_unstable();
        if let Some(&length) = lengths.get(DELETIONS_MAX - 1) {
            self.join(|before, next| shared(before, next) >= length);
        }
    }

    fn join(&mut self, belong_together: impl Fn(&Span, &Span) -> bool) {
        self.spans.dedup_by(|next, before| {
            let joins = belong_together(before, next);
            if joins {
                before.last = (&before.last).max(&next.last).clone();
                before.index = before.index.max(next.index);
            }
            joins
        });
    }
}

/// The length of the prefix that neighbours have in common.
fn shared(before: &Span, next: &Span) -> usize {
    before.last.iter().zip(next.first.iter()).take_while(|(a, b)| a == b).count()
}

#[cfg(test)]
mod tests {
    use tidings_proto::base::rng::Rng;
    use tidings_proto::wire::record::Wire;

    use super::*;
    use crate::state::tests::{one, tree};

    #[test]
    fn no_deletion_is_lost_and_no_answer_falls_when_they_are_condensed() {
        let mut rng = Rng::from_u64(1);
        let mut word = |length: usize| -> String {
            (0..1 + rng.index(length)).map(|_| ['a', 'b', 'c', '/'][rng.index(4)]).collect()
        };
        let scopes: Vec<Scope> = (0..40).map(|at| [one, tree][at % 2](&word(6))).collect();
        let (mut deletions, mut least) = (Deletions::after(0), vec![0; scopes.len()]);
        for index in 1..=6 * DELETIONS_MAX as u64 {
            let key = word(16);
            deletions.note(key.as_bytes().into(), index);
            for (scope, least) in scopes.iter().zip(&mut least) {
                if scope.contains(key.as_bytes()) {
                    *least = index;
                }
                if index % 512 == 0 {
                    assert!(deletions.last_in(scope) >= *least, "{scope:?} at {index}");
                    *least = deletions.last_in(scope);
                }
            }
            assert!(index % 512 != 0 || deletions.are_possible(index));
        }
        assert!(!deletions.spans.is_empty() && !deletions.are_possible(1));
        assert_eq!(Deletions::decode(&deletions.encode()), Ok(deletions));
    }
}
