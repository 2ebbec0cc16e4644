//! Folds departed writers out of a value, so that restarts do not make it grow without end.
//!
//! A fold is a write. It replaces the parts of these writers in a counter, a max or a min with one
//! part, and takes the writers out of the causal context. The value lists them until the next fold,
//! so that it merges correctly with copies from before. A copy that has missed two folds has also
//! missed a garbage collection, and the version vector shows which of its parts are outdated.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::events::Events;
use super::survivors::Survivors;
use super::{Merged, codec, number};
use crate::base::context::{Context, ShortDot};
use crate::base::operation::Kind;
use crate::limits::FOLDED_MAX;
use crate::wire::codec::{DecodeError, Decoded, Reader, put_u64, put_varint};

/// The last fold of a value.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Fold {
    /// How often the value was folded. The higher round wins, and then the higher dot.
    round: u64,
    dot: ShortDot,
    /// The writer of the first fold. Two clusters that merge can have unrelated folds of one key.
    first: u64,
    /// The writes that it replaced, including the previous fold.
    folded: Context,
}

impl Merged {
    #[doc(hidden)]
    pub fn last_fold(&self) -> Option<ShortDot> {
        self.fold.as_ref().map(|fold| fold.dot)
    }

    /// Whether the context or the last fold includes this write.
    pub(crate) fn has_seen(&self, write: ShortDot) -> bool {
        self.context.covers(write) || self.fold.as_ref().is_some_and(|it| it.folded.covers(write))
    }

    /// The last writes of the writers that a fold can remove. An element or a sibling keeps its
    /// writer, because a concurrent remove names it by its dot.
    pub(crate) fn foldable(&self) -> impl Iterator<Item = ShortDot> {
        let mut needed = BTreeSet::new();
        let mut keep = |kind, holds: &Survivors| {
            if !matches!(kind, Some(Kind::Counter | Kind::Max | Kind::Min)) {
                holds.each_event(&mut |event| needed.extend([event.writer]));
            }
        };
        match self.kind {
            Kind::Map => self.survivors.named().for_each(|(name, it)| keep(kind_of(name), it)),
            kind => keep(Some(kind), &self.survivors),
        }
        self.context.dots().filter(move |dot| !needed.contains(&dot.writer))
    }

    /// The value after the write `dot`, of a new writer, has folded the `settled` writers. `None` if
    /// that gains nothing, if the previous fold is not settled, or if a sum would overflow.
    pub(crate) fn folded(&self, dot: ShortDot, settled: &BTreeSet<u64>) -> Option<Merged> {
        let mut folded = Context::default();
        self.foldable().filter(|it| settled.contains(&it.writer)).for_each(|it| folded.add(it));
        if folded.writers() < 2 || self.last_fold().is_some_and(|last| !folded.covers(last)) {
            return None;
        }
        let mut value = self.clone();
        match &mut value.survivors {
            Survivors::Named(fields) if self.kind == Kind::Map => {
                for (name, holds) in fields {
                    add_total(kind_of(name)?, holds, &folded, dot)?;
                }
            }
            holds => add_total(self.kind, holds, &folded, dot)?,
        }
        value.forget(&folded);
        value.context.add(dot);
        let (round, first) = self.fold.as_ref().map_or((0, dot.writer), |it| (it.round, it.first));
        value.fold = Some(Arc::new(Fold { round: round.checked_add(1)?, dot, first, folded }));
        Some(value)
    }

    /// The same value after a write that changes nothing.
    pub(crate) fn rewritten(&self, dot: ShortDot) -> Merged {
        let mut value = self.clone();
        value.context.add(dot);
        value
    }

    /// Merges a copy whose last fold is another one.
    pub(super) fn join_across_folds(&mut self, other: &Merged) {
        let order = |value: &Merged| value.fold.as_ref().map(|fold| (fold.round, fold.dot));
        let mut older = other.clone();
        if order(self) < order(&older) {
            std::mem::swap(self, &mut older);
        }
        let fold = self.fold.clone().expect("the folds differ, so the newer copy has one");
        self.follow_removals(&fold, &older);
        if let Some(lost) = older.fold.take() {
            // The newer copy counts the same writes, in its own fold or one by one.
            if lost.first == fold.first || lost.folded.dots().any(|write| self.has_seen(write)) {
                older.survivors.remove_seen(&|event| event == lost.dot);
            }
        }
        older.forget(&fold.folded);
        self.survivors.join(&self.context, &older.survivors, &older.context);
        self.context.join(&older.context);
    }

    /// Applies removals that the older copy made under the dots from before `fold`.
    fn follow_removals(&mut self, fold: &Fold, older: &Merged) {
        let saw_all = fold.folded.dots().all(|write| older.has_seen(write));
        let rival = older.fold.as_deref().filter(|rival| rival.round == fold.round);
        self.survivors.remove_beside(Some(&older.survivors), &|event, theirs| {
            let mut theirs = theirs.into_iter().flat_map(Survivors::events).map(|(&dot, _)| dot);
            let is_rival = |dot| rival.is_some_and(|rival| rival.dot == dot);
            if event == fold.dot {
                saw_all && !theirs.any(|dot| fold.folded.covers(dot) || is_rival(dot))
            } else {
                rival.is_some_and(|rival| rival.folded.covers(event)) && !theirs.any(is_rival)
            }
        });
    }

    fn forget(&mut self, folded: &Context) {
        self.survivors.remove_seen(folded);
        self.context.remove(folded);
    }
}

impl Fold {
    pub(super) fn put(&self, out: &mut Vec<u8>) {
        put_varint(out, self.round);
        put_u64(out, self.dot.writer);
        put_varint(out, self.dot.seq);
        put_u64(out, self.first);
        codec::put_context(out, &self.folded);
    }

    /// `context` is that of the value.
    pub(super) fn read(r: &mut Reader<'_>, context: &Context) -> Decoded<Fold> {
        let round = r.varint("fold round")?;
        let dot = ShortDot { writer: r.u64("fold writer")?, seq: r.seq("fold seq")? };
        let (first, folded) = (r.u64("first fold")?, codec::read_context(r)?);
        let valid = context.covers(dot) && !folded.covers(dot) && folded.writers() <= FOLDED_MAX;
        valid.then_some(Fold { round, dot, first, folded }).ok_or(DecodeError::Invalid("fold"))
    }
}

/// Adds the part `dot`, which stands for the folded ones. `None` if it overflows.
fn add_total(kind: Kind, holds: &mut Survivors, folded: &Context, dot: ShortDot) -> Option<()> {
    let mut parts = Events::default();
    for (&event, part) in holds.events().filter(|(event, _)| folded.covers(**event)) {
        parts.insert(event, Arc::clone(part));
    }
    if !parts.is_empty() {
        let total = i64::try_from(number(kind, &Survivors::Events(parts))?).ok()?;
        holds.put_event(dot, &total.to_le_bytes());
    }
    Some(())
}

fn kind_of(field: &[u8]) -> Option<Kind> {
    Kind::from_code(*field.first()?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::operation::Operation;
    use crate::base::rng::Rng;

    fn after(value: &Merged, writer: u64, operation: Operation) -> Merged {
        let mut value = value.clone();
        value.apply(ShortDot { writer, seq: value.context.upto(writer) + 1 }, &operation).unwrap();
        value
    }

    /// Each writer has added its own number.
    fn counter(writers: impl Iterator<Item = u64>) -> Merged {
        writers.fold(Merged::new(Kind::Counter), |it, w| after(&it, w, Operation::Add(w as i64)))
    }

    fn fold(value: &Merged, writer: u64, settled: impl IntoIterator<Item = u64>) -> Merged {
        value.folded(ShortDot { writer, seq: 1 }, &settled.into_iter().collect()).unwrap()
    }

    fn joined(a: &Merged, b: &Merged) -> Merged {
        let (mut ab, mut ba, mut bytes) = (a.clone(), b.clone(), Vec::new());
        ab.join(b);
        ba.join(a);
        ab.put(&mut bytes);
        assert_eq!(Merged::read(&mut Reader::new(&bytes)), Ok(ba));
        assert!(ab.includes(a) && ab.includes(b));
        ab
    }

    #[test]
    fn concurrent_folds_and_writes_count_everything_once_in_any_order() {
        let mut rng = Rng::from_u64(1);
        for case in 0..2000 {
            let base = counter(1..=10);
            let base = if case % 2 == 0 { base } else { fold(&base, 50, [9, 10]) };
            let mut copies = vec![base.clone(), counter(1..=4)];
            for writer in 100..103 {
                let from = 1 + rng.below(7);
                copies.push(fold(&base, writer, (from..=from + 1 + rng.below(5)).chain([50])));
            }
            let mut expected = 55;
            for writer in 200..230 {
                let (a, b) = (rng.index(5), rng.index(5));
                copies[a] = joined(&copies[a], &copies[b]);
                if rng.chance(0.2) {
                    copies[a] = after(&copies[a], writer, Operation::Add(1000));
                    expected += 1000;
                }
            }
            let all = copies.iter().fold(base, |all, copy| joined(&all, copy));
            assert_eq!(all.number(), Some(expected), "case {case}");
        }
    }

    #[test]
    fn a_delete_during_a_fold_stays_a_delete() {
        let base = counter(1..=6);
        let copies = [fold(&base, 100, 1..=3), fold(&base, 101, 3..=5), base];
        for cleared in &copies {
            for other in &copies {
                let added = after(other, 8, Operation::Add(8));
                assert_eq!(joined(&after(cleared, 7, Operation::Clear), &added).number(), Some(8));
            }
        }
    }

    #[test]
    fn unrelated_folds_of_two_clusters_both_count() {
        let (a, b) = (fold(&counter(1..=3), 100, 1..=3), fold(&counter(4..=6), 101, 4..=6));
        assert_eq!(joined(&a, &b).number(), Some(21));
    }

    #[test]
    fn a_map_keeps_its_contents_and_the_writers_of_its_elements() {
        let field = |kind, it| Operation::Field { name: vec![0], kind, operation: Box::new(it) };
        let mut map =
            after(&Merged::new(Kind::Map), 1, field(Kind::Set, Operation::Insert(vec![1])));
        for writer in 1..=5 {
            map = after(&map, writer, field(Kind::Counter, Operation::Add(2)));
            map = after(&map, writer, field(Kind::Min, Operation::Offer(-(writer as i64))));
        }
        let folded = fold(&map, 100, 1..=5);
        assert_eq!((folded.to_text(), folded.context.writers()), (map.to_text(), 2));
        let removed = after(&map, 6, Operation::RemoveField { name: vec![0], kind: Kind::Min });
        assert_eq!(joined(&removed, &folded).to_text(), removed.to_text());
    }

    #[test]
    fn damaged_folds_are_refused_or_merge_without_a_panic() {
        let (value, mut rng) = (fold(&counter(1..=6), 7, 1..=3), Rng::from_u64(2));
        let mut refused = 0;
        for _ in 0..20_000 {
            let mut bytes = Vec::new();
            value.put(&mut bytes);
            let at = rng.index(bytes.len());
            bytes[at] = rng.below(9) as u8;
            match Merged::read(&mut Reader::new(&bytes)) {
                Ok(mut read) => {
                    read.join(&value);
                    assert!(read.size() > 0);
                }
                Err(_) => refused += 1,
            }
        }
        assert!((1000..19_000).contains(&refused), "{refused}");
    }
}
