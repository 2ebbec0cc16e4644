//! The shadows that `node/shadows.rs` keeps beside the records of the same keys.

use std::io;
use std::ops::Range;

use tidings_proto::wire::record::{Bytes, Wire};

use super::{NOTES, Shelf, damaged, prefix, split};
use crate::record::Shadow;
use crate::slot::Position;

impl Shelf {
    pub(crate) fn shadow(&mut self, key: &[u8]) -> io::Result<Option<Shadow>> {
        self.journal.get(&name(key))?.map(|it| Shadow::decode(&it).map_err(damaged)).transpose()
    }

    pub(crate) fn set_shadow(&mut self, key: &[u8], shadow: Option<&Shadow>) {
        self.journal.put(name(key).into(), shadow.map(|shadow| shadow.encode().into()));
    }

    /// As `Journal::commit_of`.
    pub(crate) fn commit_of_shadow(&self, key: &[u8]) -> u64 {
        self.journal.commit_of(&name(key))
    }

    /// About `count` keys with a shadow at the start of a span, and where the next ones begin.
    pub(crate) fn shadowed(
        &mut self,
        span: Range<Position>,
        count: usize,
    ) -> io::Result<(Vec<Bytes>, Position)> {
        let (mut keys, mut last, mut end) = (Vec::new(), None, span.end);
        self.journal.scan(&start_of(span.start), &start_of(span.end), |name, _| {
            let Some((position, key)) = split(&name[SHADOWS.len()..]) else { return true };
            if keys.len() >= count && last != Some(position) {
                end = position;
                return false;
            }
            last = Some(position);
            keys.push(key.into());
            true
        })?;
        Ok((keys, end))
    }
}

pub(super) fn name(key: &[u8]) -> Vec<u8> {
    [&start_of(Position::of(key)), key].concat()
}

pub(super) fn start_of(position: Position) -> Vec<u8> {
    [&SHADOWS[..], &prefix(position)].concat()
}

const SHADOWS: [u8; 2] = [NOTES, b's'];
