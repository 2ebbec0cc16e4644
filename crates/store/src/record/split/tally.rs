//! What a head knows about its pieces: which of them hold something, and how much in all.

use std::cmp::Reverse;

use tidings_proto::base::context::Context;
use tidings_proto::state::crdt::Merged;
use tidings_proto::wire::record::{Wire, record};

use super::PIECES;
use crate::record::value::ELEMENT_BYTES;

/// Only batches change it, so the later one wins.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Tally {
    pub(super) step: u64,
    /// The writes of which its batch knew.
    pub(super) seen: Context,
    /// `parts` and `bytes` include the pieces below this one. That is all, except in a recount.
    pub(super) counted: usize,
    pub(super) parts: usize,
    pub(super) bytes: usize,
    /// The late writes that the recount applies to each piece.
    pub(super) clearing: Context,
    occupied: [u8; PIECES / 8],
}

impl Tally {
    pub(super) fn new() -> Tally {
        let (step, seen, parts, bytes, clearing) = Default::default();
        Tally { step, seen, counted: PIECES, parts, bytes, clearing, occupied: [0; _] }
    }

    pub(super) fn is_counting(&self) -> bool {
        self.counted < PIECES
    }

    pub(super) fn is_empty(&self) -> bool {
        self.occupied == [0; PIECES / 8]
    }

    pub(super) fn is_occupied(&self, piece: usize) -> bool {
        self.occupied[piece / 8] >> (piece % 8) & 1 == 1
    }

    pub(super) fn occupied(&self) -> impl Iterator<Item = usize> {
        (0..PIECES).filter(|&piece| self.is_occupied(piece))
    }

    pub(super) fn occupied_count(&self) -> usize {
        self.occupied.iter().map(|bits| bits.count_ones() as usize).sum()
    }

    pub(super) fn restart(&mut self, clearing: Context) {
        (self.counted, self.parts, self.bytes, self.clearing) = (0, 0, 0, clearing);
    }

    pub(super) fn subtract(&mut self, piece: usize, content: Option<&Merged>) {
        self.occupied[piece / 8] &= !(1 << (piece % 8));
        if let Some(content) = content.filter(|_| piece < self.counted) {
            self.parts = self.parts.saturating_sub(content.parts());
            self.bytes = self.bytes.saturating_sub(bytes_of(content));
        }
    }

    pub(super) fn add(&mut self, piece: usize, content: &Merged) {
        self.occupied[piece / 8] |= u8::from(!content.is_empty()) << (piece % 8);
        if piece < self.counted {
            self.parts = self.parts.saturating_add(content.parts());
            self.bytes = self.bytes.saturating_add(bytes_of(content));
        }
    }

    /// After a rollback, each side may have batches that the other lacks. Their pieces merge, and
    /// have to be counted again.
    pub(super) fn join(&mut self, other: &Tally) {
        let rank = |it: &Tally| (it.step, Reverse(it.counted));
        let order = rank(self).cmp(&rank(other)).then_with(|| self.encode().cmp(&other.encode()));
        let mut loser = other.clone();
        if order.is_lt() {
            std::mem::swap(self, &mut loser);
        }
        if !self.seen.includes(&loser.seen) {
            self.seen.join(&loser.seen);
            self.occupied.iter_mut().zip(loser.occupied).for_each(|(ours, theirs)| *ours |= theirs);
            self.restart(Context::default());
        }
    }
}

/// As `Value::bytes`.
pub(super) fn bytes_of(content: &Merged) -> usize {
    content.writes().map(|(at, _, it)| content.name_at(at).len() + it.len() + ELEMENT_BYTES).sum()
}

record!(Tally { step, seen, counted, parts, bytes, clearing, occupied });
