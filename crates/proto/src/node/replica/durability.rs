//! Writes changes to the disk. If the disk fails, the node refuses writes but stays a member.

use std::time::Duration;

use crate::base::clocks::Dot;
use crate::base::id::NodeId;
use crate::base::time::Time;
use crate::flow::DISK_RETRY;
use crate::io::{Alarm, CommandError, Event};
use crate::node::env::Phase;
use crate::node::env::journal::RESERVED_AT_START;
use crate::node::env::journal::RESERVED_BLOCK;
use crate::node::replica::{Replica, ReplicaCx};
use crate::node::swim::Swim;
use crate::state::disk::{self, DiskChange, Reserved};
use crate::state::entry::Entry;

/// The bytes of one transaction after a failure, give or take an entry. The engine copies on write,
/// so a transaction needs as much free room.
const REWRITTEN_BYTES: usize = 256 * 1024;
const ENTRY_HEAD_BYTES: usize = 64;

/// Received entries are committed after this time, or when there are this many.
const COMMIT_DELAY: Duration = Duration::from_millis(500);
const COMMIT_ENTRIES: usize = 1024;

/// How far the node has come after a disk failure.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Recovery {
    /// It tries a small transaction.
    Probing,
    /// It writes the unsaved entries.
    Rewriting,
    /// It has sent the last part, with the version vector.
    Ending,
}

impl ReplicaCx<'_> {
    pub(crate) fn persisted(&mut self, upto: u64) {
        let now = self.env.now.mono;
        self.env.journal.durable_upto = self.env.journal.durable_upto.max(upto);
        self.env.journal.unsaved.saved(upto);
        while let Some(&(seq, reserved)) = self.env.journal.reservations.front() {
            if seq > upto {
                break;
            }
            self.env.journal.reservations.pop_front();
            self.env.journal.durable = reserved;
        }
        let tried = self.replica.writes.retry_seq > 0 && upto >= self.replica.writes.retry_seq;
        if self.replica.writes.failed && tried && self.replica.writes.recovery != Recovery::Ending {
            self.replica.writes.recovery = Recovery::Rewriting;
            self.replica.writes.retry_seq = 0;
            self.replica.writes.retry_at = now;
        } else if self.replica.writes.failed && tried {
            self.replica.writes.failed = false;
            self.replica.writes.retry_at = Time::NEVER;
            self.replica.writes.retry_seq = 0;
            for Dot { origin, seq } in std::mem::take(&mut self.replica.writes.refused) {
                self.replica.store.void(origin, seq, seq);
            }
            self.env.out.event(Event::Alarm(Alarm::DiskRecovered));
        }
        while self.replica.writes.pending.front().is_some_and(|p| p.persist <= upto) {
            let done = self.replica.writes.pending.pop_front().expect("checked above");
            self.publish(done.command, done.entries, done.change);
        }
    }

    /// Handles a failed transaction. The node refuses writes and keeps probing.
    pub(crate) fn persist_failed(&mut self, seq: u64) {
        self.env.stats.disk_failures += 1;
        self.replica.writes.retry_at = self.env.now.mono + DISK_RETRY;
        self.replica.writes.retry_seq = 0;
        self.replica.writes.recovery = Recovery::Probing;
        self.env.journal.unsaved.failed();
        self.env.journal.reservations.retain(|&(s, _)| s < seq);
        self.env.journal.asked =
            self.env.journal.reservations.back().map_or(self.env.journal.durable, |&(_, r)| r);
        if self.env.phase == Phase::Starting {
            return;
        }
        if !self.replica.writes.failed {
            self.replica.writes.failed = true;
            self.env.out.event(Event::Alarm(Alarm::DiskFailed));
        }
        // A failed write must not become a causal dependency.
        self.replica.writes.last_causal = None;
        let kept = self.replica.writes.pending.partition_point(|p| p.persist < seq);
        for failed in self.replica.writes.pending.split_off(kept) {
            self.env.stats.writes_refused += 1;
            self.env.reply(failed.command, Err(CommandError::OutcomeUnknown));
            self.replica.writes.refused.extend(failed.entries.iter().map(|entry| entry.dot));
        }
    }

    /// Makes the first reservation, or retries after a failure. A retry starts with a small
    /// transaction. If that works, the keys that may differ from memory are written again.
    pub(crate) fn retry_disk(&mut self) {
        let now = self.env.now.mono;
        if self.env.phase == Phase::Starting && self.env.journal.persist_seq == 0 {
            self.replica.writes.retry_at = now;
        }
        if self.replica.writes.retry_at > now {
            return;
        }
        self.replica.writes.retry_at = Time::NEVER;
        let starting = self.env.phase == Phase::Starting;
        let ahead = if starting { RESERVED_AT_START } else { RESERVED_BLOCK };
        self.env.journal.asked = Reserved {
            incarnation: self.swim.incarnation() + ahead,
            event: self.replica.writes.next_event + RESERVED_BLOCK,
        };
        let mut changes = vec![disk::reserved_change(self.env.journal.asked)];
        if !starting && self.replica.writes.recovery == Recovery::Rewriting {
            self.postpone_changes();
            changes.extend(self.next_unsaved());
        }
        let seq = self.env.persist(changes);
        self.env.journal.reservations.push_back((seq, self.env.journal.asked));
        self.replica.writes.retry_seq = seq;
    }

    /// The next part of what has to be written again. Deletes come first, because they make room.
    /// The version vector comes last, so that a crash cannot leave it covering missing entries.
    fn next_unsaved(&mut self) -> Vec<DiskChange> {
        let (store, unsaved) = (&self.replica.store, self.env.journal.unsaved.iter());
        let places = unsaved.clone().map(|(place, _)| place).filter(|place| disk::is_entry(place));
        let entries = places.map(|place| (place, disk::entry_at(store, place)));
        let is_delete = |(_, entry): &(_, Option<&Entry>)| !entry.is_some_and(Entry::is_live);
        let values = entries.clone().filter(|it| !is_delete(it));
        let (mut changes, mut bytes) = (Vec::new(), 0);
        for (place, entry) in entries.filter(is_delete).chain(values) {
            bytes += place.len() + entry.map_or(0, Entry::bytes) + ENTRY_HEAD_BYTES;
            if bytes > REWRITTEN_BYTES && !changes.is_empty() {
                return changes;
            }
            let change = entry.map(|entry| disk::entry_change(entry, &self.env.key, self.env.now));
            changes.push(change.unwrap_or((place.clone(), None)));
        }
        for (place, value) in unsaved.filter(|(place, _)| !disk::is_entry(place)) {
            let origin = disk::origin_at(place).map(|origin| self.origin_change(origin));
            changes.push(origin.unwrap_or((place.clone(), value.clone())));
        }
        self.replica.writes.recovery = Recovery::Ending;
        changes
    }

    /// Notes the changes since the last call, for when the disk works again.
    fn postpone_changes(&mut self) {
        let (store, journal) = (&mut self.replica.store, &mut self.env.journal);
        let ((slots, origins), removed) = (store.take_dirty(), store.take_removed());
        let entries =
            slots.iter().filter_map(|&slot| Some(disk::entry_key(&store.get(slot)?.entry)));
        let places = entries.chain(removed).chain(origins.into_iter().map(disk::origin_key));
        let others = std::mem::take(&mut journal.member_changes);
        places.map(|place| (place, None)).chain(others).for_each(|it| journal.unsaved.postpone(it));
    }

    /// Writes the changes in one transaction: the entries together with the version vectors that
    /// cover them. Updates that others have pushed are collected for a while, unless something
    /// waits for the disk. If a crash loses them, a sync brings them again.
    #[inline]
    pub(crate) fn flush_disk(&mut self, is_urgent: bool) {
        if !self.env.config.durable || self.env.phase == Phase::Starting {
            return;
        }
        let (now, writes) = (self.env.now.mono, &mut self.replica.writes);
        if writes.failed {
            writes.commit_at = Time::NEVER;
            if writes.recovery != Recovery::Ending {
                self.postpone_changes();
            }
            return;
        }
        let is_urgent = is_urgent || !self.env.journal.member_changes.is_empty();
        if is_urgent
            || writes.commit_at <= now
            || self.replica.store.dirty_entries() >= COMMIT_ENTRIES
        {
            writes.commit_at = Time::NEVER;
            self.persist_changes();
        } else if self.replica.store.is_dirty() {
            writes.commit_at = writes.commit_at.min(now + COMMIT_DELAY);
        }
    }

    fn persist_changes(&mut self) {
        let mut changes = Vec::from_iter(std::mem::take(&mut self.env.journal.member_changes));
        let (slots, origins) = self.replica.store.take_dirty();
        // Local writes reach the disk before the store, and must not be overwritten there.
        for place in self.replica.store.take_removed() {
            if !self.replica.writes.waiting().any(|own| disk::entry_key(own) == place) {
                changes.push((place, None));
            }
        }
        let stored = slots.iter().filter_map(|&slot| Some(&self.replica.store.get(slot)?.entry));
        let latest = stored.filter_map(|entry| self.replica.latest(&entry.keyspace, &entry.key));
        changes.extend(latest.map(|entry| disk::entry_change(&entry, &self.env.key, self.env.now)));
        changes.extend(origins.into_iter().map(|origin| self.origin_change(origin)));
        if !changes.is_empty() {
            self.env.persist(changes);
        }
    }

    fn origin_change(&self, origin: NodeId) -> DiskChange {
        let is_own = origin == self.env.writer;
        let ahead = is_own.then(|| self.replica.writes.ahead(origin)).flatten();
        disk::own_origin_change(self.replica.store.vector(), origin, ahead)
    }
}

/// Appends everything but the entries that a new identity takes over from memory.
pub(super) fn put_vectors(replica: &Replica, swim: &Swim, changes: &mut Vec<DiskChange>) {
    let vector = replica.store.vector();
    changes.extend(vector.origins().map(|id| disk::origin_change(vector, id)));
    if replica.gc.epochs.head() != 0 {
        changes.push(disk::epochs_change(&replica.gc.epochs));
    }
    let live = swim.table().live().iter().map(|&slot| &**swim.table().facts(slot));
    let members = live.chain(swim.absent().map(|(facts, _)| facts));
    changes.extend(members.map(|facts| disk::member_change(facts, true)));
}
