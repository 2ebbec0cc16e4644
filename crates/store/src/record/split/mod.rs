//! A large set or hash, whose elements lie in further records: its *pieces*.
//!
//! It is still one value that merges. The record of its key, the *head*, keeps the writers and what
//! they have seen. Only batches move elements from there into pieces, so an unordered edit changes
//! just the head. `design/pieces.md` has the rules.

mod moving;
mod selection;
mod tally;

use std::collections::BTreeMap;

use tidings_proto::base::context::{Context, ShortDot};
use tidings_proto::base::operation::{Kind, OperationError};
use tidings_proto::state::crdt::Merged;
use tidings_proto::wire::record::{Bytes, Decoded, Reader, Wire, record};

pub use self::selection::{Excerpt, Selection};
use self::tally::{Tally, bytes_of};
use super::merging::{assignment, read_value};
use super::{Encoded, Record, Shown, Stamp};
use crate::key::Family;
use crate::slot::{Position, hash};

/// It never changes, so an element stays in its piece, and copies of a piece can always merge.
pub const PIECES: usize = 4096;

/// The pieces that were read, by their numbers.
pub(crate) type Pieces = BTreeMap<usize, Option<Encoded>>;

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Split {
    origin: Origin,
    tally: Tally,
    /// For each name in an unordered edit, the writes in its piece that the edit has replaced.
    replaced: Merged,
    /// The whole value, if it was edited by a node that had not seen the split. What it lacks is
    /// the only trace of the removals among those edits.
    late: Option<Merged>,
    /// The edits of the whole value that all pieces have followed.
    cleared: Context,
}

/// Of two different splits of a key, the greater one wins.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Origin {
    /// The first birth of a writer. A generation from there on removes all pieces.
    born: Stamp,
    /// It rises when an empty split makes way for one of the other kind.
    serial: u64,
    id: u64,
    ring_id: u64,
    is_hash: bool,
}

/// The number of the piece for an element or a field. Only who knows the ring can aim at one.
pub fn piece_of(name: &[u8], ring_id: u64) -> usize {
    hash(&[&ring_id.to_le_bytes(), name]) as usize % PIECES
}

impl Record {
    pub fn is_split(&self) -> bool {
        self.split.is_some()
    }

    /// Whether the value that readers see is the split one.
    pub(crate) fn shows_split(&self) -> bool {
        self.shown_split().is_some()
    }

    pub(crate) fn family(&self, name: &[u8]) -> Option<Family> {
        self.split.as_ref().map(|it| Family { head: Position::of(name), id: it.origin.id })
    }

    /// Whether it should be split, and can be.
    pub(crate) fn is_oversized(&self, parts_max: usize) -> bool {
        let Some(Shown::Set(all) | Shown::Hash(all)) = self.shown() else { return false };
        self.shown_split().is_none() && (all.parts() > parts_max || bytes_of(all) > WHOLE_BYTES)
    }

    /// How many elements, or other work, a batch has to move from the head into the pieces.
    pub(crate) fn backlog(&self) -> usize {
        self.split.as_ref().map_or(0, |split| {
            let waiting = self.content(split.kind()).map_or(0, Merged::parts);
            let needs_all = split.late.is_some() || split.tally.is_counting();
            if needs_all { PIECES } else { waiting.max(split.replaced.parts()) }
        })
    }

    /// The elements or fields in its pieces, and their bytes.
    pub(crate) fn size_of_pieces(&self) -> (usize, usize) {
        let tally = self.split.as_ref().map(|it| &it.tally).filter(|it| !it.is_empty());
        tally.map_or((0, 0), |it| (it.parts, it.bytes))
    }

    /// `None` also if a value of another kind hides the split one, or has followed it.
    pub(super) fn shown_split(&self) -> Option<&Split> {
        self.split.as_deref().filter(|split| {
            matches!(self.shown(), Some(Shown::Set(it) | Shown::Hash(it)) if it.kind() == split.kind())
        })
    }

    /// It has to run before the values are merged.
    pub(super) fn join_splits(&mut self, other: &Record) {
        let mut split = match (self.split.take(), &other.split) {
            (None, None) => return,
            (Some(ours), None) => ours.beside(other),
            (None, Some(theirs)) => theirs.clone().beside(self),
            (Some(ours), Some(theirs)) if ours.origin < theirs.origin => theirs.clone(),
            (Some(ours), Some(theirs)) if ours.origin > theirs.origin => ours,
            (Some(mut ours), Some(theirs)) => {
                ours.tally.join(&theirs.tally);
                ours.replaced.join(&theirs.replaced);
                ours.cleared.join(&theirs.cleared);
                ours.add_late(theirs.late.as_ref());
                ours
            }
        };
        split.drop_cleared();
        self.split = Some(split);
    }

    fn content(&self, kind: Kind) -> Option<&Merged> {
        self.merging.as_ref().map(|merging| merging.get(kind))
    }
}

impl Split {
    pub(super) fn kind(&self) -> Kind {
        if self.origin.is_hash { Kind::Map } else { Kind::Set }
    }

    pub(super) fn id(&self) -> u64 {
        self.origin.id
    }

    pub(super) fn born(&self) -> Stamp {
        self.origin.born
    }

    pub(super) fn is_empty(&self) -> bool {
        self.tally.is_empty()
    }

    /// Notes that an unordered edit of these names has replaced the writes that it has `seen`.
    pub(super) fn replace(
        &mut self,
        writer: u64,
        names: &[Bytes],
        seen: &Context,
    ) -> Result<(), OperationError> {
        names.iter().try_for_each(|name| {
            let mut seen = seen.clone();
            self.replaced_of(name).for_each(|earlier| seen.join(&earlier));
            let event = ShortDot { writer, seq: self.replaced.context().upto(writer) + 1 };
            self.replaced.apply(event, &assignment(&(name.clone(), seen.encode().into()))).map(drop)
        })
    }

    /// Only a faulty node writes bytes that are no context, and those replace nothing.
    fn replaced_of(&self, name: &[u8]) -> impl Iterator<Item = Context> {
        self.replaced.siblings_of(name).filter_map(|bytes| Context::decode(bytes).ok())
    }

    fn piece_of(&self, name: &[u8]) -> usize {
        piece_of(name, self.origin.ring_id)
    }

    fn beside(mut self: Box<Self>, whole: &Record) -> Box<Split> {
        self.add_late(whole.content(self.kind()));
        self
    }

    fn add_late(&mut self, whole: Option<&Merged>) {
        if let Some(whole) = whole.filter(|it| !self.cleared.includes(it.context())) {
            self.late.get_or_insert_with(|| Merged::new(whole.kind())).join(whole);
        }
    }

    fn drop_cleared(&mut self) {
        self.late.take_if(|late| self.cleared.includes(late.context()));
    }
}

impl Wire for Split {
    fn put(&self, out: &mut Vec<u8>) {
        self.origin.put(out);
        self.tally.put(out);
        self.cleared.put(out);
        self.replaced.put(out);
        self.late.is_some().put(out);
        self.late.iter().for_each(|late| late.put(out));
    }

    fn read(from: &mut Reader<'_>) -> Decoded<Split> {
        let ((origin, tally), cleared) = Wire::read(from)?;
        let replaced = read_value(Kind::Map, from)?;
        let mut split = Split { origin, tally, replaced, late: None, cleared };
        split.late = bool::read(from)?.then(|| read_value(split.kind(), from)).transpose()?;
        Ok(split)
    }
}

/// A longer set or hash is split however few elements it has.
const WHOLE_BYTES: usize = 64 << 10;

record!(Origin { born, serial, id, ring_id, is_hash });
