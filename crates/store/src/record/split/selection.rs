//! What a read wants of a split value, which pieces it needs for that, and what it gets.

use std::collections::BTreeSet;
use std::ops::Range;

use tidings_proto::base::rng::Rng;
use tidings_proto::state::crdt::Merged;
use tidings_proto::wire::record::{Appended, Bytes, record, variants};

use super::{PIECES, Split};
use crate::limits::VALUE_BYTES_MAX;
use crate::record::{Record, Shown, Value};

/// A value that is not split may come whole, whatever was selected.
#[derive(Clone, Debug, PartialEq)]
pub enum Selection {
    /// No elements.
    Kind,
    /// No elements, but their number.
    Count,
    Names(Vec<Bytes>),
    /// About so many elements, from this piece on.
    Page {
        from: usize,
        count: usize,
    },
    /// At least so many elements, of pieces that the seed chooses.
    Sample {
        count: usize,
        seed: u64,
    },
    /// Outside a transaction, a large value yields only its first page.
    Whole,
}

/// It comes with a value that has only the selected elements or fields.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Excerpt {
    /// It differs after the value was replaced.
    pub id: u64,
    /// The number of all elements. Only [`Selection::Count`] makes sure of it.
    pub count: usize,
    /// Where the next page begins; [`PIECES`] after the last.
    pub next: usize,
    /// It is empty, and only keeps the place of the next field in a message.
    head: Bytes,
    /// That of the head before the pieces were read. Each write changes it.
    pub revision: Appended<u128>,
}

impl Selection {
    pub(crate) fn bytes(&self) -> usize {
        let Selection::Names(names) = self else { return 0 };
        names.iter().map(|name| name.len() + 1).sum()
    }
}

impl Record {
    /// Whether one request may read all its pieces.
    pub(crate) fn is_modest(&self) -> bool {
        let is_known = self.split.as_ref().is_none_or(|it| !it.tally.is_counting());
        is_known && self.size_of_pieces().1 <= VALUE_BYTES_MAX
    }

    pub(crate) fn pieces_for(&self, selection: &Selection) -> BTreeSet<usize> {
        let Some(split) = &self.split else { return BTreeSet::new() };
        let (tally, doubts) = (&split.tally, split.doubts());
        let mut pieces = match selection {
            Selection::Kind => BTreeSet::new(),
            Selection::Count if self.backlog() == 0 => BTreeSet::new(),
            // A sum over all pieces is also right while a batch moves elements into them.
            Selection::Count if self.is_modest() => tally.occupied().collect(),
            Selection::Count => self.pieces_behind().filter(|&it| tally.is_occupied(it)).collect(),
            Selection::Names(names) => names.iter().map(|name| split.piece_of(name)).collect(),
            Selection::Page { from, count } => {
                split.page(*from, *count).filter(|&it| tally.is_occupied(it)).collect()
            }
            Selection::Sample { count, seed } => {
                let (mut all, mut rng) = (Vec::from_iter(tally.occupied()), Rng::from_u64(*seed));
                let count = count.saturating_add(doubts).min(all.len());
                (0..count).map(|_| all.swap_remove(rng.index(all.len()))).collect()
            }
            Selection::Whole => tally.occupied().collect(),
        };
        // Only the pieces can show whether the key still has a value.
        if doubts > 0 && tally.occupied_count() <= doubts {
            pieces.extend(tally.occupied());
        }
        pieces
    }

    /// The pieces that a batch has to visit for the [`Record::backlog`]. Some may repeat.
    pub(crate) fn pieces_behind(&self) -> impl Iterator<Item = usize> {
        self.split.iter().flat_map(|split| {
            let waiting = self.content(split.kind()).into_iter().chain([&split.replaced]);
            let names = waiting.flat_map(|all| all.writes().map(|(place, ..)| all.name_at(place)));
            let counted = split.tally.counted.min(PIECES);
            let again = if split.late.is_some() { 0..counted } else { 0..0 };
            (counted..PIECES).chain(again).chain(names.map(|name| split.piece_of(name)))
        })
    }

    /// What a head shows that was opened for this selection. `closed` is that head as it was read.
    pub(crate) fn select(
        &self,
        selection: &Selection,
        closed: &Record,
    ) -> Option<(Value, Option<Excerpt>)> {
        let all = match self.shown()? {
            Shown::Bytes(bytes) => return Some((Value::Bytes(bytes), None)),
            Shown::Sorted(set) => return Some((Value::Sorted(set), None)),
            Shown::Set(all) | Shown::Hash(all) => all,
        };
        let split = self.shown_split().and(closed.split.as_ref());
        let (value, next) = match (selection, split) {
            (Selection::Names(names), _) => (named(all, names), 0),
            (Selection::Whole, _) | (_, None) => return Some((self.value()?, None)),
            (Selection::Kind | Selection::Count, _) => (named(all, &[]), 0),
            (Selection::Sample { .. }, _) => (self.value()?, 0),
            (Selection::Page { from, count }, Some(split)) => {
                let (mut value, page) = (self.value()?, split.page(*from, *count));
                value.retain(|name| page.contains(&split.piece_of(name)));
                (value, page.end)
            }
        };
        let count = all.parts().saturating_add(self.size_of_pieces().0);
        let (head, revision) = (Bytes::default(), closed.revision().into());
        Some((value, split.map(|it| Excerpt { id: it.id(), count, next, head, revision })))
    }
}

impl Split {
    /// At most so many elements in the pieces have been removed.
    fn doubts(&self) -> usize {
        let late = self.late.iter().flat_map(|it| it.context().dots());
        let edits = late.map(|last| last.seq.saturating_sub(self.cleared.upto(last.writer)));
        edits.fold(self.replaced.parts() as u64, u64::saturating_add).min(PIECES as u64) as usize
    }

    fn page(&self, from: usize, count: usize) -> Range<usize> {
        let (tally, from) = (&self.tally, from.min(PIECES));
        let share = |wanted: usize, all: usize| {
            wanted.saturating_mul(tally.occupied_count()).div_ceil(all.max(1))
        };
        let pieces = match tally.is_counting() {
            true => count.min(PAGE_PIECES_UNCOUNTED),
            false => share(count.min(PAGE_PARTS), tally.parts).min(share(PAGE_BYTES, tally.bytes)),
        };
        let mut rest = (from..PIECES).filter(|&it| tally.is_occupied(it));
        from..rest.nth(pieces.max(1)).unwrap_or(PIECES)
    }
}

fn named(all: &Merged, names: &[Bytes]) -> Value {
    let names = BTreeSet::from_iter(names).into_iter().cloned();
    match all.kind() == super::Kind::Set {
        true => Value::Set(names.filter(|name| all.has_element(name)).collect()),
        false => {
            let field = |name: Bytes| all.register(&name).map(|value| (name, value.clone()));
            Value::Hash(names.filter_map(field).collect())
        }
    }
}

/// About the most that a page has.
const PAGE_BYTES: usize = 128 << 10;
/// Without this, a page of tiny elements would keep the thread for a tenth of a second.
const PAGE_PARTS: usize = 2048;
const PAGE_PIECES_UNCOUNTED: usize = 64;

record!(Excerpt { id, count, next, head, revision });
variants!(Selection {
    1 Kind, 2 Count, 3 Names(names), 4 Page { from, count }, 5 Sample { count, seed }, 6 Whole,
});
