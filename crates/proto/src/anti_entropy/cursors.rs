//! Remembers where a download from each peer resumes, and whether its version vector may be taken over.
//!
//! 1. A download reads the entries of a peer in pages, in the order in which the peer applied them.
//!    The peer leaves out those that our version vector covers.
//! 2. After each page, a *bookmark* notes the position. A download that breaks off goes on from there.
//! 3. The last page has the peer's version vector. A node that has stored every entry takes it over,
//!    and so also covers the writes that newer ones have replaced.
//! 4. The position of the end becomes the peer's *cursor*, where the next download begins.
//!
//! A node that is full has to refuse entries. Its cursors then skip those, so it must not take over
//! the vectors of these peers. Once it has room, it drops all cursors, and reads everything again.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::digest::SyncPosition;
use crate::base::id::NodeId;
use crate::base::time::Time;
use crate::limits::CURSORS_MAX;

#[derive(Debug, Default)]
pub(crate) struct SyncCursors {
    cursors: BTreeMap<NodeId, SyncPosition>,
    /// That of the long download, of which a node runs one at a time.
    bookmark: Option<Bookmark>,
    refusals: Refusals,
}

/// Whether the store has reached a limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum StoreRoom {
    #[default]
    Available,
    Exhausted,
}

/// Why a sync could not store an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum EntryRefusal {
    NoRoom,
    /// Its timestamp is too far ahead.
    FromTheFuture,
}

/// How far an unfinished download has come without leaving out an entry. The version vector does
/// not show that, because it has a gap for each replaced write.
#[derive(Clone, Copy, Debug)]
struct Bookmark {
    peer: NodeId,
    position: SyncPosition,
    retry: BookmarkRetry,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum BookmarkRetry {
    Unused,
    Used,
}

#[derive(Debug, Default)]
struct Refusals {
    /// When refused entries are requested again. `None` if there are none.
    retry_at: Option<Time>,
    retried_at: Time,
    /// `Exhausted` from a refusal for lack of room until a review finds room.
    room: StoreRoom,
    /// The peers whose cursors are beyond a refused entry.
    skipped: BTreeSet<NodeId>,
    /// Fingerprints of peers whose entries were all examined. A peer with the same fingerprint has
    /// nothing else to offer.
    examined: BTreeSet<u64>,
    /// When a full node may next ask for the keyspaces with room of their own.
    essentials_at: Time,
}

/// The usual course of a download, in its order.
impl SyncCursors {
    /// Step 1.
    pub(crate) fn start_of(&self, peer: NodeId) -> SyncPosition {
        let cursor = self.cursors.get(&peer).copied();
        self.bookmark_of(peer).or(cursor).unwrap_or(SyncPosition::START)
    }

    /// Step 2. All entries before `position` are stored.
    pub(crate) fn on_page_stored(&mut self, peer: NodeId, position: SyncPosition, room: StoreRoom) {
        // A full store may have dropped an entry that waited for its causes.
        if room == StoreRoom::Available && self.may_take_over(peer) {
            self.bookmark = Some(Bookmark { peer, position, retry: BookmarkRetry::Unused });
        }
    }

    /// Step 3. A refused write must never count as applied, or no sync would ask for it again.
    pub(crate) fn may_take_over(&self, peer: NodeId) -> bool {
        !self.refusals.skipped.contains(&peer)
    }

    /// If a limit now refuses an entry that was held back, the next download has to read it again.
    pub(crate) fn on_last_page(&mut self) {
        self.bookmark = None;
    }

    /// Step 4.
    pub(crate) fn on_finished(&mut self, peer: NodeId, end: SyncPosition) {
        // The next download from the peer that makes way begins at the start, which is only slower.
        if self.cursors.len() >= CURSORS_MAX && !self.cursors.contains_key(&peer) {
            self.cursors.pop_first();
        }

        self.cursors.insert(peer, end);
        assert!(self.cursors.len() <= CURSORS_MAX);
    }

    pub(crate) fn on_member_removed(&mut self, peer: NodeId) {
        self.cursors.remove(&peer);
    }

    /// Whether a download from this process of the peer has left a cursor.
    pub(crate) fn has_finished(&self, peer: NodeId, boot: u64) -> bool {
        self.cursors.get(&peer).is_some_and(|cursor| cursor.boot == boot)
    }

    pub(crate) fn count(&self) -> usize {
        self.cursors.len()
    }
}

/// A download that has broken off.
impl SyncCursors {
    /// The peer to go back to. Any other would send the same pages again.
    pub(crate) fn interrupted_peer(&self) -> Option<NodeId> {
        let bookmark = self.bookmark.filter(|bookmark| bookmark.retry == BookmarkRetry::Unused)?;
        Some(bookmark.peer)
    }

    /// A sync goes back to that peer. It does so once for each page, because the peer's streams may
    /// stay broken, and then no other peer would ever be asked.
    pub(crate) fn on_retry(&mut self) {
        let bookmark = self.bookmark.as_mut().expect("only an interrupted download is retried");
        assert_eq!(bookmark.retry, BookmarkRetry::Unused, "one retry for each page");
        bookmark.retry = BookmarkRetry::Used;
    }

    pub(crate) fn bookmark_of(&self, peer: NodeId) -> Option<SyncPosition> {
        // After a refusal, the cursor is further.
        let bookmark = self.bookmark.filter(|_| self.may_take_over(peer))?;
        (bookmark.peer == peer).then_some(bookmark.position)
    }
}

/// A node that has to refuse entries.
impl SyncCursors {
    pub(crate) fn on_refused(&mut self, refusal: EntryRefusal, now: Time) {
        self.refusals.retry_at = Some(now + RETRY_AFTER);
        if refusal == EntryRefusal::NoRoom {
            self.refusals.room = StoreRoom::Exhausted;
        }
    }

    /// A download has come to `position`, but could not store all entries before it.
    pub(crate) fn on_skipped(&mut self, peer: NodeId, position: SyncPosition) {
        let skipped = &mut self.refusals.skipped;

        // A cursor without its mark would let this node take over a vector with refused writes.
        if skipped.len() >= CURSORS_MAX
            && !skipped.contains(&peer)
            && let Some(forgotten) = skipped.pop_first()
        {
            self.cursors.remove(&forgotten);
        }

        skipped.insert(peer);
        self.on_finished(peer, position);
    }

    /// A download has read all entries of a peer with this fingerprint.
    pub(crate) fn on_examined(&mut self, fingerprint: u64) {
        if !self.has_refusals() {
            return;
        }

        let examined = &mut self.refusals.examined;
        if examined.len() >= CURSORS_MAX {
            examined.pop_first();
        }
        examined.insert(fingerprint);
    }

    /// Ends the refusals if their time is over and there is room. No timer does that.
    pub(crate) fn review_refusals(&mut self, room: StoreRoom, now: Time) {
        let refusals = &mut self.refusals;
        let Some(retry_at) = &mut refusals.retry_at else { return };

        // New room brings the retry forward. Without a floor, a node at its limit would read
        // everything again after each delete.
        if refusals.room == StoreRoom::Exhausted && room == StoreRoom::Available {
            refusals.room = StoreRoom::Available;
            *retry_at = (*retry_at).min(refusals.retried_at + RETRY_INTERVAL_MIN);
        }

        match room {
            _ if now < *retry_at => {}
            StoreRoom::Exhausted => *retry_at = now + RETRY_AFTER,
            StoreRoom::Available => {
                *refusals = Refusals { retried_at: now, ..Refusals::default() };
                self.cursors.clear();
            }
        }
    }

    /// Whether this node differs from its peers because it has refused entries. No sync removes
    /// that difference.
    pub(crate) fn has_refusals(&self) -> bool {
        self.refusals.retry_at.is_some()
    }

    /// Whether a peer with this fingerprint has only entries that were refused.
    pub(crate) fn was_examined(&self, fingerprint: u64) -> bool {
        self.refusals.examined.contains(&fingerprint)
    }

    /// Whether this node is full, and may ask for the keyspaces with room of their own.
    pub(crate) fn are_essentials_due(&self, now: Time) -> bool {
        self.refusals.room == StoreRoom::Exhausted && self.refusals.essentials_at <= now
    }

    pub(crate) fn delay_essentials(&mut self, delay: Duration, now: Time) {
        self.refusals.essentials_at = self.refusals.essentials_at.max(now) + delay;
    }
}

const RETRY_AFTER: Duration = Duration::from_secs(300);
const RETRY_INTERVAL_MIN: Duration = Duration::from_secs(60);

#[cfg(test)]
mod tests;
