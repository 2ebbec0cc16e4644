//! Handles a node that has reached a limit and must reject entries that other members hold. It
//! raises an alarm, and its state differs from theirs for as long as that lasts. Syncs still fetch
//! what it can store, but request rejected entries again only rarely.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::base::id::NodeId;
use crate::base::time::Time;
use crate::dissemination::queue::Topic;
use crate::io::Alarm;
use crate::limits::CURSORS_MAX;
use crate::node::gossip::admission::STRANGER;
use crate::node::gossip::rates::Limit;
use crate::node::replica::{Replica, ReplicaCx};

/// When to request rejected entries again. If a limit rejected them and there is capacity again, they
/// are requested earlier, but at most once per [`SYNC_EVERY`].
const RETRY_AFTER: Duration = Duration::from_secs(300);
/// The minimum interval between syncs in the meantime.
pub(crate) const SYNC_EVERY: Duration = Duration::from_secs(60);
/// An additional wait per byte after a sync that brought nothing new, which limits the waste to a
/// kilobyte per second.
const WAIT_PER_BYTE: Duration = Duration::from_millis(1);

/// What this node had to reject during syncs.
#[derive(Debug, Default)]
pub(crate) struct Refusals {
    /// Until then, syncs skip rejected entries. Zero if there are none.
    until: Time,
    /// A limit was reached, and there has been no capacity since.
    pub(super) full: bool,
    /// When a full node may next ask for the keyspaces with room of their own.
    pub(super) next_essentials: Time,
    /// When syncs last began to request rejected entries again.
    asked_again: Time,
    /// Fingerprints of peers whose entries were all examined. A peer with the same fingerprint has
    /// nothing else to offer.
    examined: BTreeSet<u64>,
    /// Peers that hold rejected entries. Rejected writes never count as applied, so this node must
    /// not take over the version vectors of these peers.
    behind: BTreeSet<NodeId>,
}

impl Replica {
    pub(crate) fn has_skipped(&self, peer: NodeId) -> bool {
        self.sync.refusals.behind.contains(&peer)
    }
}

impl ReplicaCx<'_> {
    /// Records that an entry was rejected because of a limit. Only rejections during a sync affect
    /// later syncs.
    pub(crate) fn on_entry_refused(&mut self, by_gossip: bool) {
        self.env.stats.entry_limit += 1;
        if let Some((what, max)) = self.replica.store.shortage() {
            self.env.alarm(Alarm::Full { what, max });
            if !by_gossip {
                self.refused_by_sync();
                self.replica.sync.refusals.full = true;
            }
        }
    }

    pub(crate) fn refused_by_sync(&mut self) {
        self.replica.sync.refusals.until = self.env.now.mono + RETRY_AFTER;
    }

    /// Whether this node differs from others because it had to reject entries. Syncs cannot resolve
    /// that. They continue where the last one stopped instead of comparing all entries.
    pub(crate) fn has_refusals(&mut self) -> bool {
        let refusals = &mut self.replica.sync.refusals;
        if refusals.until == Time::ZERO {
            return false;
        }
        if refusals.full && self.replica.store.shortage().is_none() {
            refusals.full = false;
            refusals.until = refusals.until.min(refusals.asked_again + SYNC_EVERY);
        }
        if refusals.until <= self.env.now.mono {
            if self.replica.store.shortage().is_none() {
                let asked_again = self.env.now.mono;
                *refusals = Refusals { asked_again, ..Refusals::default() };
                self.replica.sync.cursors.clear();
                return false;
            }
            refusals.until = self.env.now.mono + RETRY_AFTER;
        }
        true
    }

    /// Records that a sync transferred bytes without anything new. Returns true if further syncs
    /// would be useless as well.
    pub(crate) fn on_wasted_bytes(&mut self, bytes: usize) -> bool {
        let short = self.has_refusals();
        if short {
            let paid = self.env.now.mono + WAIT_PER_BYTE * bytes as u32;
            self.replica.sync.pace.next = self.replica.sync.pace.next.max(paid);
        }
        short
    }

    /// Records that all entries of a peer with this fingerprint were examined.
    pub(crate) fn on_all_examined(&mut self, fingerprint: u64) {
        if self.has_refusals() {
            let examined = &mut self.replica.sync.refusals.examined;
            if examined.len() >= CURSORS_MAX {
                examined.pop_first();
            }
            examined.insert(fingerprint);
        }
    }

    /// Whether a sync with a peer that has this fingerprint would only bring rejected entries.
    pub(crate) fn was_examined(&mut self, fingerprint: u64) -> bool {
        self.has_refusals() && self.replica.sync.refusals.examined.contains(&fingerprint)
    }

    /// Stores where the next sync with this peer continues, and that rejected entries were skipped
    /// before that position.
    pub(crate) fn skip_refused(&mut self, peer: NodeId, at: (u64, u64)) {
        let behind = &mut self.replica.sync.refusals.behind;
        if behind.len() >= CURSORS_MAX && !behind.contains(&peer) {
            // The next sync with that peer starts from the beginning.
            let other = behind.pop_first();
            other.map(|other| self.replica.sync.cursors.remove(&other));
        }
        self.replica.sync.refusals.behind.insert(peer);
        self.keep_cursor(peer, at);
    }

    /// Stores where the next sync with this peer continues.
    pub(crate) fn keep_cursor(&mut self, peer: NodeId, at: (u64, u64)) {
        let cursors = &mut self.replica.sync.cursors;
        if cursors.len() >= CURSORS_MAX && !cursors.contains_key(&peer) {
            cursors.pop_first();
        }
        cursors.insert(peer, at);
    }
}

impl ReplicaCx<'_> {
    /// Whether the rate limit allows another entry or event of this member by gossip.
    pub(crate) fn is_within_write_limit(&self, writer: NodeId, topic: Topic) -> bool {
        self.gossip.allows(Limit::of_writes(topic), self.writer_key(writer), self.env)
    }

    /// Counts a new entry or event of this member.
    pub(crate) fn count_write(&mut self, writer: NodeId, topic: Topic) {
        let (key, config, now) = (self.writer_key(writer), &self.env.config, self.env.now.mono);
        self.replica.sync.updated = now;
        self.gossip.limits().take(Limit::of_writes(topic), key, 1.0, config, now);
    }

    /// Records that a member exceeded its rate limit. Syncs deliver the rest.
    pub(crate) fn overrun(&mut self) {
        self.env.stats.limited_writes += 1;
        self.replica.sync.pace.overrun();
    }

    /// Whether to broadcast an entry of this member that a sync has delivered.
    pub(crate) fn may_broadcast_from_sync(&mut self, writer: NodeId, topic: Topic) -> bool {
        let allowed = self.is_within_write_limit(writer, topic);
        if allowed {
            self.count_write(writer, topic);
        }
        allowed
    }

    fn writer_key(&self, writer: NodeId) -> u32 {
        self.swim.member_of(writer).unwrap_or(STRANGER)
    }
}
