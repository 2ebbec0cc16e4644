//! Writes changes to the disk. If the disk fails, the node refuses writes but stays a member.

use std::borrow::Cow;

use crate::base::time::Time;
use crate::flow::DISK_RETRY;
use crate::io::{Alarm, CommandError, Event};
use crate::membership::table::ME;
use crate::node::env::Env;
use crate::node::replica::{Replica, ReplicaCx};
use crate::node::swim::Swim;
use crate::node::{Phase, RESERVED_AT_START, RESERVED_BLOCK, reply};
use crate::state::disk::{self, DiskChange, Reserved};
use crate::state::entry::Entry;

/// Entries per transaction when everything is written again.
const REWRITTEN_AT_ONCE: usize = 4096;

/// The progress of writing everything again after a disk failure.
#[derive(Debug, Default)]
pub(crate) struct Rewriting {
    /// The position in the list of disk keys that failed transactions may or may not have changed.
    places: usize,
    /// The position in the apply order of the store.
    cursor: u64,
    /// The last part, with the version vectors, has been sent to the disk.
    ends: bool,
}

impl Replica {
    /// What to write to the disk for an entry that has changed. Local writes of its key reach the
    /// disk before the store, and must not be overwritten there.
    fn with_pending_writes<'a>(&'a self, entry: &'a Entry) -> Option<Cow<'a, Entry>> {
        let same = |e: &&Entry| e.key == entry.key && e.keyspace == entry.keyspace;
        let mut on_disk = Cow::Borrowed(entry);
        for own in self.writes.waiting().filter(same) {
            if own.merged.is_some() && entry.merged.is_some() {
                on_disk.to_mut().join(own);
            } else if own.beats(entry) {
                return None;
            }
        }
        Some(on_disk)
    }
}

impl ReplicaCx<'_> {
    pub(crate) fn persisted(&mut self, upto: u64) {
        let now = self.env.now.mono;
        self.env.journal.durable_upto = self.env.journal.durable_upto.max(upto);
        while let Some(&(seq, reserved)) = self.env.journal.reservations.front() {
            if seq > upto {
                break;
            }
            self.env.journal.reservations.pop_front();
            self.env.journal.durable = reserved;
        }
        if self.env.phase == Phase::Starting
            && self.env.journal.durable.incarnation > self.swim.incarnation
        {
            self.env.phase = Phase::Running;
            self.swim.next_probe = self.swim.next_probe.max(now);
        }
        let tried = self.replica.writes.retry_seq > 0 && upto >= self.replica.writes.retry_seq;
        if self.replica.writes.failed && tried && !self.replica.writes.rewriting.ends {
            self.replica.writes.answers = true;
            self.replica.writes.retry_seq = 0;
            self.replica.writes.retry_at = now;
        } else if self.replica.writes.failed && tried {
            self.replica.writes.failed = false;
            self.replica.writes.retry_at = Time::NEVER;
            self.replica.writes.retry_seq = 0;
            self.replica.writes.uncertain_keys.clear();
            self.replica.writes.rewriting = Rewriting::default();
            for seq in std::mem::take(&mut self.replica.writes.refused) {
                self.replica.store.void(self.env.id, seq, seq);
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
        self.replica.writes.answers = false;
        self.replica.writes.rewriting = Rewriting::default();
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
            reply(&mut self.env.out, failed.command, Err(CommandError::DiskFailed));
            for entry in &failed.entries {
                self.replica.writes.refused.push(entry.dot.seq);
                self.replica.writes.uncertain_keys.push(disk::entry_key(entry));
            }
        }
    }

    /// Makes the first reservation, or retries after a failure. A retry starts with a small
    /// transaction. If that works, everything in memory is written again, because it is unknown
    /// what the failed transactions changed.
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
            incarnation: self.swim.incarnation + ahead,
            event: self.replica.writes.next_event + RESERVED_BLOCK,
        };
        let mut changes = vec![disk::reserved_change(self.env.journal.asked)];
        if !starting && self.replica.writes.answers {
            self.rewrite(&mut changes);
        } else if self.replica.writes.failed {
            // Everything will be written again, so the list of changes is not needed.
            self.replica.store.take_dirty();
        }
        let seq = self.env.persist(changes);
        self.env.journal.reservations.push_back((seq, self.env.journal.asked));
        self.replica.writes.retry_seq = seq;
    }

    /// Writes the next part of memory. The version vectors follow with the last part, so that a
    /// crash in between cannot leave a vector that covers missing entries.
    fn rewrite(&mut self, changes: &mut Vec<DiskChange>) {
        let now = self.env.now;
        let mut at = std::mem::take(&mut self.replica.writes.rewriting);
        if (at.places, at.cursor) == (0, 0) {
            self.replica.writes.uncertain_keys.extend(self.replica.store.take_removed());
            // All changes so far are included. Later ones are written at the end.
            self.replica.store.take_dirty();
            self.env.journal.member_changes.clear();
        }
        let places = self.replica.writes.uncertain_keys[at.places..].iter().take(REWRITTEN_AT_ONCE);
        for place in places {
            let held = disk::entry_at(&self.replica.store, place);
            changes.push(match held {
                Some(entry) => disk::entry_change(entry, &self.env.key, now),
                None => (place.clone(), None),
            });
            at.places += 1;
        }
        let room = (REWRITTEN_AT_ONCE + 1).saturating_sub(changes.len());
        for kept in self.replica.store.since(at.cursor).take(room) {
            changes.push(disk::entry_change(&kept.entry, &self.env.key, now));
            at.cursor = kept.applied;
        }
        at.ends = at.places == self.replica.writes.uncertain_keys.len()
            && at.cursor >= self.replica.store.last_applied();
        if at.ends {
            put_vectors(self.env, self.replica, self.swim, changes);
        }
        self.replica.writes.rewriting = at;
    }

    /// Writes all changes of this step in one transaction: the entries together with the version
    /// vectors that cover them.
    #[inline]
    pub(crate) fn flush_disk(&mut self) {
        if !self.env.config.durable
            || self.replica.writes.failed
            || self.env.phase == Phase::Starting
        {
            return;
        }
        if !self.replica.store.is_dirty() && self.env.journal.member_changes.is_empty() {
            return;
        }
        let (entries, origins) = self.replica.store.take_dirty();
        let mut changes: Vec<DiskChange> =
            std::mem::take(&mut self.env.journal.member_changes).into_iter().collect();
        for place in self.replica.store.take_removed() {
            let mut pending = self.replica.writes.waiting();
            if !pending.any(|own| disk::entry_key(own) == place) {
                changes.push((place, None));
            }
        }
        let on_disk = entries.iter().filter_map(|&slot| Some(&self.replica.store.get(slot)?.entry));
        let changed = on_disk.filter_map(|entry| self.replica.with_pending_writes(entry));
        changes
            .extend(changed.map(|entry| disk::entry_change(&entry, &self.env.key, self.env.now)));
        for origin in origins {
            // Own writes are already on disk, with the version vector that covers them.
            if origin == self.env.id && !self.replica.writes.pending.is_empty() {
                continue;
            }
            changes.push(disk::origin_change(self.replica.store.vector(), origin));
        }
        if !changes.is_empty() {
            self.env.persist(changes);
        }
    }
}

pub(crate) fn put_vectors(
    env: &Env,
    replica: &Replica,
    swim: &Swim,
    changes: &mut Vec<DiskChange>,
) {
    let vector = replica.store.vector();
    changes.extend(vector.prefixes().map(|(id, _)| disk::origin_change(vector, id)));
    if !replica.writes.refused.is_empty() {
        let upto = replica.last_own_seq();
        changes.push(disk::own_origin_change(replica.store.vector(), env.id, upto));
    }
    if replica.gc.epochs.head() != 0 {
        changes.push(disk::epochs_change(&replica.gc.epochs));
    }
    for slot in swim.table.slots().filter(|&s| s != ME && swim.table.is_live(s)) {
        changes.push(disk::member_change(swim.table.facts(slot), true));
    }
}
