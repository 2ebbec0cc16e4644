//! Where things lie on the disk, for those who have them fetched before they read them.

use std::ops::Range;

use tidings_proto::wire::record::Bytes;

use super::{FRESH, NOTES, Note, Shelf, prefix, shadows, split};
use crate::slot::Position;

pub(crate) fn record(key: &[u8]) -> Vec<u8> {
    [&prefix(Position::of(key)), key].concat()
}

pub(crate) fn shadow(key: &[u8]) -> Vec<u8> {
    shadows::name(key)
}

pub(crate) fn fresh(key: &[u8]) -> Vec<u8> {
    [&FRESH, key].concat()
}

pub(crate) fn note(note: Note) -> [u8; 4] {
    note.name()
}

pub(crate) fn records(span: &Range<Position>) -> Range<Bytes> {
    prefix(span.start).into()..prefix(span.end).into()
}

pub(crate) fn shadows(span: &Range<Position>) -> Range<Bytes> {
    shadows::start_of(span.start).into()..shadows::start_of(span.end).into()
}

/// What `Shelf::clear_fresh` reads.
pub(crate) fn fresh_from(start: &[u8]) -> Range<Bytes> {
    start.max(&FRESH).into()..[NOTES, FRESH[1] + 1].into()
}

impl Shelf {
    /// Where the fetched records from this position on end, if there are any.
    pub(crate) fn fetched_until(&self, start: Position) -> Option<Position> {
        let (end, _) = split(&self.journal.fetched_until(&prefix(start))?)?;
        (end > start).then_some(end)
    }

    /// Ends a span where its fetched records do, so that a page does not go on into the disk.
    pub(crate) fn shorten(&self, span: Range<Position>) -> Range<Position> {
        span.start..self.fetched_until(span.start).map_or(span.end, |end| end.min(span.end))
    }
}
