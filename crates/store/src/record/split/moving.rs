//! Moves the elements of some pieces into their head, and back.
//!
//! In between, the head is *open*. It stays in memory, and all actions on those elements work as
//! they do on a value that is not split.

use std::collections::BTreeMap;

use tidings_proto::base::operation::Kind;
use tidings_proto::state::crdt::Merged;

use super::{Origin, Pieces, Split, Tally};
use crate::record::merging::Merging;
use crate::record::{Encoded, Record, Shown};

impl Record {
    pub(crate) fn opened(&self, pieces: &Pieces) -> Record {
        let mut open = self.clone();
        open.open(pieces.iter());
        open
    }

    pub(crate) fn open<'a>(
        &mut self,
        pieces: impl Iterator<Item = (&'a usize, &'a Option<Encoded>)>,
    ) {
        let (Some(split), Some(merging)) = (&mut self.split, &mut self.merging) else { return };
        for (&number, piece) in pieces {
            let content = piece.as_ref().and_then(|it| it.content(split.kind()));
            split.tally.subtract(number, content);
            let Some(content) = content else { continue };
            for (place, event, bytes) in content.writes() {
                let is_gone = split.late.as_ref().is_some_and(|it| it.has_removed(place, event))
                    || !split.replaced.is_empty()
                        && split.replaced_of(content.name_at(place)).any(|it| it.covers(event));
                if !is_gone {
                    // A reader can find a piece that is later than its head.
                    merging.admit(event.writer, split.born().time.saturating_add(1));
                    merging.get_mut(split.kind()).put_write(place, event, bytes);
                }
            }
        }
    }

    /// Splits a value that [`Record::is_oversized`]. It is then open, with the pieces that this
    /// returns.
    pub(crate) fn begin_split(&mut self, id: u64, ring_id: u64) -> Pieces {
        let Some(Shown::Set(all) | Shown::Hash(all)) = self.shown() else { return Pieces::new() };
        let earlier = self.split.as_ref().map(|it| it.origin);
        let origin = Origin {
            born: earlier.map(|it| it.born).or(self.oldest_write()).unwrap_or_default(),
            serial: earlier.map_or(0, |it| it.serial.saturating_add(1)),
            id,
            ring_id,
            is_hash: all.kind() == Kind::Map,
        };
        let (replaced, cleared) = (Merged::new(Kind::Map), all.context().clone());
        let split = Split { origin, tally: Tally::new(), replaced, late: None, cleared };
        let pieces = all.writes().map(|(at, ..)| (split.piece_of(all.name_at(at)), None)).collect();
        self.split = Some(Box::new(split));
        pieces
    }

    /// The next batches will visit all pieces.
    pub(crate) fn recount(&mut self) {
        if let Some(split) = self.split.as_mut().filter(|it| !it.tally.is_counting()) {
            let late = split.late.as_ref().map(|it| it.context().clone());
            split.tally.restart(late.unwrap_or_default());
        }
    }

    /// Takes the pieces with which it was opened, and returns those that have changed. They are
    /// stamped with `time` at least, because a review judges each record by its own timestamps.
    pub(crate) fn close(&mut self, pieces: &Pieces, time: u64) -> Vec<(usize, Record)> {
        if self.split.as_ref().is_some_and(|it| it.late.is_some()) {
            self.recount();
        }
        let (Some(split), Some(merging)) = (&mut self.split, &mut self.merging) else {
            return Vec::new();
        };
        let (kind, ring_id) = (split.kind(), split.origin.ring_id);
        let (none, head) = (Merged::new(kind), merging.get_mut(kind));
        let old =
            |number| pieces[&number].as_ref().and_then(|it| it.content(kind)).unwrap_or(&none);
        let mut contents = BTreeMap::from_iter(pieces.keys().map(|&it| (it, old(it).emptied())));
        let open = std::mem::replace(head, head.emptied());
        for (place, event, bytes) in open.writes() {
            let piece = contents.get_mut(&split.piece_of(open.name_at(place)));
            piece.unwrap_or(head).put_write(place, event, bytes);
        }
        split.replaced.retain_names(|name| !pieces.contains_key(&super::piece_of(name, ring_id)));
        split.count(&contents, head);
        let changed = contents.into_iter().filter(|(number, content)| content != old(*number));
        let record = |(number, content): (usize, Merged)| {
            let last = pieces[&number].as_ref().map_or(0, |it| it.newest().time.saturating_add(1));
            let merging = Some(Box::new(Merging::of_piece(content, time.max(last))));
            (number, Record { merging, ..Record::default() })
        };
        changed.map(record).collect()
    }
}

impl Split {
    fn count(&mut self, contents: &BTreeMap<usize, Merged>, head: &Merged) {
        let tally = &mut self.tally;
        while contents.contains_key(&tally.counted) {
            tally.counted += 1;
        }
        contents.iter().for_each(|(&number, content)| tally.add(number, content));
        tally.step = tally.step.saturating_add(1);
        tally.seen.join(head.context());
        if !tally.is_counting() {
            self.cleared.join(&std::mem::take(&mut tally.clearing));
            self.drop_cleared();
        }
    }
}
