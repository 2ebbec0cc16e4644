//! Garbage collection epochs: they show whether a node has missed the collection of deletes.
//!
//! An epoch identifies the set of garbage collection passes that a node has completed, in any
//! order. A node that sees an unknown epoch was away during a pass, so it may still have entries
//! that the others have deleted.

use std::collections::VecDeque;

use crate::base::clocks::Hlc;
use crate::base::hash::content_address;
use crate::wire::codec::{Decoded, Reader, put_u64, put_varint};
use crate::wire::frame::{kind, put_frame};

/// Epochs that a node remembers, enough for eleven days with one per minute. A member that was away
/// for longer counts as one with an independent history. Then both sides learn from each other,
/// which takes longer but loses nothing.
const KEPT_MAX: usize = 16_384;
/// Epochs kept on disk.
const STORED_MAX: usize = 1024;
/// Epochs sent to a peer.
const SENT_MAX: usize = 64;
/// Latest passes, which other nodes may complete in another order.
const RECENT_MAX: usize = 8;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Epochs {
    /// Newest first.
    known: VecDeque<u64>,
    /// The latest completed passes, newest first.
    recent: VecDeque<u64>,
    /// The highest timestamp of all collected deletes. New writes get higher ones.
    pub floor: Hlc,
}

impl Epochs {
    /// The present epoch; 0 if no delete was ever collected.
    pub fn head(&self) -> u64 {
        self.known.front().copied().unwrap_or(0)
    }

    /// Whether this node has completed every pass of a node at this epoch.
    pub fn knows(&self, epoch: u64) -> bool {
        epoch == 0
            || self.known.contains(&epoch)
            || subset(self.recent.iter().copied(), self.head() ^ epoch).is_some()
    }

    /// Records a completed pass.
    pub fn pass(&mut self, pass: u64) {
        if !self.recent.contains(&pass) {
            self.add(self.head() ^ pass);
            self.recent.push_front(pass);
            self.recent.truncate(RECENT_MAX);
        }
    }

    fn add(&mut self, epoch: u64) {
        if epoch != 0 && !self.known.contains(&epoch) {
            self.known.push_front(epoch);
            self.known.truncate(KEPT_MAX);
        }
    }

    /// Adds the epochs of a peer after this node has received its whole state. If the peer does not
    /// know this node's epoch, two histories are merged. The result is a new epoch, which is
    /// unknown to a node that has only one of the two histories.
    pub fn join(&mut self, other: &Epochs, knows_us: bool) {
        let (head, theirs) = (self.head(), other.head());
        for &epoch in other.known.iter().rev() {
            self.add(epoch);
        }
        self.floor = self.floor.max(other.floor);
        if !knows_us && !other.knows(head) {
            self.add(both(head, theirs));
        }
    }

    /// Ignores a floor that no delete can have had at this wall time, because new writes have to be
    /// above the floor.
    pub fn with_plausible_floor(mut self, wall_ms: u64) -> Epochs {
        if self.floor.is_too_far_ahead(wall_ms) {
            self.floor = Hlc(0);
        }
        self
    }

    /// Appends the epochs for a peer whose present epoch is `theirs`.
    pub fn put(&self, theirs: u64, out: &mut Vec<u8>) {
        put_frame(out, kind::EPOCHS, |out| {
            out.push(u8::from(self.knows(theirs)));
            self.put_body(SENT_MAX, out);
        });
    }

    /// Decodes the epochs of a peer, and whether it knows this node's epoch.
    pub fn read_from_peer(body: &[u8]) -> Decoded<(Epochs, bool)> {
        let mut r = Reader::new(body);
        let knows_us = r.u8("epoch known")? != 0;
        Ok((Epochs::read(&mut r, SENT_MAX)?, knows_us))
    }

    pub fn store(&self, out: &mut Vec<u8>) {
        self.put_body(STORED_MAX, out);
    }

    pub fn restore(bytes: &[u8]) -> Decoded<Epochs> {
        Epochs::read(&mut Reader::new(bytes), STORED_MAX)
    }

    fn put_body(&self, most: usize, out: &mut Vec<u8>) {
        put_u64(out, self.floor.0);
        put_varint(out, self.known.len().min(most) as u64);
        self.known.iter().take(most).for_each(|&epoch| put_u64(out, epoch));
    }

    fn read(r: &mut Reader<'_>, most: usize) -> Decoded<Epochs> {
        let floor = r.hlc("floor")?;
        let count = r.count(most, 8, "epochs")?;
        let known = (0..count).map(|_| r.u64("epoch")).collect::<Decoded<_>>()?;
        Ok(Epochs { known, recent: VecDeque::new(), floor })
    }
}

/// The passes whose combination turns one epoch into the other.
pub fn subset(passes: impl Iterator<Item = u64>, difference: u64) -> Option<Vec<u64>> {
    let passes: Vec<u64> = passes.take(RECENT_MAX).collect();
    let chosen = |set: u32| {
        passes.iter().enumerate().filter(move |(at, _)| set >> at & 1 == 1).map(|(_, &pass)| pass)
    };
    let found = (0..1u32 << passes.len())
        .find(|&set| chosen(set).fold(0, |sum, pass| sum ^ pass) == difference);
    found.map(|set| chosen(set).collect())
}

/// The epoch of two merged histories. It does not depend on their order.
fn both(one: u64, other: u64) -> u64 {
    let (low, high) = (one.min(other), one.max(other));
    let bytes = [low.to_le_bytes(), high.to_le_bytes()].concat();
    content_address(&bytes) as u64 | 1 // 0 means no epoch
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn epochs_do_not_depend_on_order_and_show_a_missed_pass() {
        let carried_out = |passes: &[u64]| {
            let mut epochs = Epochs::default();
            passes.iter().for_each(|&pass| epochs.pass(pass));
            epochs
        };
        let mine = carried_out(&[1, 2, 4, 8]);
        assert_eq!(mine.head(), carried_out(&[2, 8, 1, 4]).head());
        let behind = carried_out(&[1, 8]);
        assert!(mine.knows(behind.head()) && !behind.knows(mine.head()));
        assert_eq!(subset([2, 4].into_iter(), mine.head() ^ behind.head()), Some(vec![2, 4]));
        assert!(mine.knows(0) && !behind.knows(64));
    }

    #[test]
    fn two_merged_histories_get_an_epoch_that_neither_knew() {
        let (mut mine, mut theirs) = (Epochs::default(), Epochs::default());
        mine.pass(7);
        theirs.pass(500);
        let (before, mut same) = (mine.clone(), theirs.clone());
        mine.join(&theirs, false);
        assert!(mine.knows(500) && !before.knows(mine.head()) && !theirs.knows(mine.head()));
        same.join(&before, false);
        assert_eq!(same.head(), mine.head(), "each learnt from the other at one time");
        // A node that was only behind does not create a new history.
        let mut returned = Epochs::default();
        returned.pass(9);
        returned.join(&mine, true);
        assert_eq!(returned.head(), mine.head());
    }

    #[test]
    fn sent_and_stored_epochs_are_read_back() {
        let mut epochs = Epochs::default();
        (1..=2000u64).for_each(|pass| epochs.pass(pass.wrapping_mul(0x9e37_79b9_7f4a_7c15)));
        let mut bytes = Vec::new();
        epochs.store(&mut bytes);
        let stored = Epochs::restore(&bytes).unwrap();
        assert_eq!((stored.head(), stored.known.len()), (epochs.head(), STORED_MAX));
        let mut frame = Vec::new();
        epochs.put(epochs.known[1999], &mut frame);
        let (_, body) = crate::wire::frame::Frames::new(&frame).next().unwrap().unwrap();
        let (received, knows) = Epochs::read_from_peer(body).unwrap();
        assert_eq!((received.head(), received.known.len(), knows), (epochs.head(), SENT_MAX, true));
        assert!(Epochs::read_from_peer(&body[..20]).is_err());
    }

    #[test]
    fn an_impossible_floor_is_ignored() {
        let now = 1_800_000_000_000;
        let floor = |floor| Epochs { floor, ..Epochs::default() }.with_plausible_floor(now).floor;
        assert_eq!(floor(Hlc::new(now + 5_000, 7)), Hlc::new(now + 5_000, 7));
        assert_eq!(floor(Hlc(u64::MAX)), Hlc(0));
    }
}
