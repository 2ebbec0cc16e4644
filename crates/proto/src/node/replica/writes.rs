//! Handles local writes and events, and those received from other members. With a data directory, a
//! local write becomes visible once it is on disk.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use crate::base::clocks::{Dot, Hlc};
use crate::base::id::NodeId;
use crate::base::operation::Operation;
use crate::base::policy::{Consistency, POLICIES, Policy, SERVICES};
use crate::base::time::Time;
use crate::config::Damping;
use crate::dissemination::events::{Received, StoredEvent};
use crate::dissemination::queue::Topic;
use crate::dissemination::tree::MemberRange;
use crate::io::{Alarm, CommandError, CommandId, Conflict, Event, Reply, UserEvent};
use crate::limits::{
    CONFLICTS_MAX, EVENT_NAME_BYTES_MAX, EVENT_PAYLOAD_BYTES_MAX, EVENTS_KEPT_MAX, KEY_BYTES_MAX,
    KEYSPACE_BYTES_MAX, LIFETIME_MS_MAX, Limits, PENDING_WRITES_MAX, VALUE_BYTES_MAX,
    WRITES_PER_COMMAND_MAX,
};
use crate::node::packets::Source;
use crate::node::replica::durability::Rewriting;
use crate::node::replica::merging::Deltas;
use crate::node::replica::{Replica, ReplicaCx};
use crate::node::reply;
use crate::state::causal::Causes;
use crate::state::crdt::{Delta, Merged};
use crate::state::delta::EntryDelta;
use crate::state::disk::{self, DiskChange, Reserved};
use crate::state::entry::{Entry, Superseded};
use crate::state::fields::Lifetime;
use crate::state::flag;
use crate::state::store::{EntrySlot, MergeResult, Store};

/// The number of entries that expire in one call.
const EXPIRATIONS_MAX: usize = 256;

/// Local writes that are not durable yet, and the sequence numbers.
#[derive(Debug)]
pub(crate) struct Writes {
    /// Local events: the next sequence number, and the last one that this process used.
    pub next_event: u64,
    last_event: u64,
    /// Local writes: the next sequence number, and the writes that are not durable yet, in order.
    next_seq: u64,
    pub pending: VecDeque<Pending>,
    /// The highest timestamp of a local write that replaced an entry from the future.
    floor: Hlc,
    pub failed: bool,
    /// When to write to the disk: for the first reservation, or to retry after a failure.
    pub retry_at: Time,
    pub retry_seq: u64,
    /// The disk has accepted a small transaction after a failure, so everything can be written
    /// again.
    pub answers: bool,
    pub rewriting: Rewriting,
    /// Disk keys of failed writes. They are written again from memory once the disk works.
    pub uncertain_keys: Vec<Vec<u8>>,
    /// Sequence numbers of failed writes. No entry has them, but other nodes may only treat them as
    /// applied after the disk has recorded that they are used.
    pub refused: Vec<u64>,
    /// The last local write to a keyspace with causal consistency, even if it is not durable yet.
    pub last_causal: Option<Dot>,
    /// Keyspace policies from this node's settings. They wait until this node is synced, because
    /// others may have declared the keyspaces already.
    pub expected: Vec<(String, Policy)>,
    pub deltas: Deltas,
}

#[derive(Debug)]
pub(crate) struct Pending {
    pub persist: u64,
    pub command: CommandId,
    pub entries: Vec<Entry>,
    /// The change that the first entry made, if its value merges.
    pub change: Option<Delta>,
}

impl Writes {
    pub(crate) fn new(reserved: Reserved, store: &Store, me: NodeId) -> Writes {
        Writes {
            next_event: reserved.event + 1,
            last_event: 0,
            next_seq: store.vector().upto(me) + 1,
            pending: VecDeque::new(),
            floor: Hlc(0),
            failed: false,
            retry_at: Time::NEVER,
            retry_seq: 0,
            answers: false,
            rewriting: Rewriting::default(),
            uncertain_keys: Vec::new(),
            refused: Vec::new(),
            last_causal: None,
            expected: Vec::new(),
            deltas: Deltas::default(),
        }
    }

    /// The sequence number of the next local write.
    pub(crate) fn next_seq(&self) -> u64 {
        self.next_seq
    }

    /// Entries that are not on disk yet.
    pub(crate) fn waiting(&self) -> impl Iterator<Item = &Entry> {
        self.pending.iter().flat_map(|pending| &pending.entries)
    }

    pub(crate) fn in_flight(&self) -> usize {
        self.pending.len()
    }

    pub(crate) fn refused(&self) -> bool {
        self.failed
    }
}

impl Replica {
    /// The causal dependencies of a new write, including local writes that are not on disk yet.
    fn causes_of_write(&self, keyspace: &str) -> Option<Causes> {
        if self.policy(keyspace).consistency != Consistency::Causal {
            return None;
        }
        let mut causes = self.store.nearest_causes();
        self.writes.last_causal.into_iter().for_each(|dot| causes.add(dot));
        Some(causes)
    }

    /// The value of a key if it merges concurrent changes. It can be empty, or still be on its way
    /// to the disk.
    fn merged_value(&self, keyspace: &str, key: &[u8]) -> Option<&Merged> {
        let stored = self.store.find(keyspace, key).map(|kept| &kept.entry);
        let same = |e: &&Entry| e.merged.is_some() && *e.keyspace == *keyspace && *e.key == *key;
        stored.into_iter().chain(self.writes.waiting()).find(same)?.merged.as_deref()
    }

    fn overwrite_known(&self, entry: &mut Entry) {
        let (keyspace, key) = (entry.keyspace.clone(), entry.key.clone());
        if let Some(kept) = self.store.find(&keyspace, &key) {
            entry.overwrite(&kept.entry);
        }
        let same = |e: &&Entry| e.keyspace == keyspace && e.key == key;
        for pending in self.writes.waiting().filter(same) {
            entry.overwrite(pending);
        }
    }

    /// Whether a local write may add this many bytes, in addition to the writes that are not on
    /// disk yet.
    pub(crate) fn fits_quota(&self, keyspace: &str, bytes: usize) -> Result<(), CommandError> {
        if bytes == 0 {
            return Ok(());
        }
        let pending: usize = self.writes.waiting().map(Entry::bytes).sum();
        match self.store.over_quota(keyspace, bytes + pending) {
            Some((what, max)) => Err(CommandError::Full { what, max }),
            None => Ok(()),
        }
    }

    pub(crate) fn last_own_seq(&self) -> u64 {
        self.writes.next_seq - 1
    }
}

impl ReplicaCx<'_> {
    /// Writes a group of keys. Deleting a single value that merges clears it, so that changes which
    /// this node has not seen remain.
    pub(crate) fn write(
        &mut self,
        command: CommandId,
        keyspace: String,
        writes: Vec<(Vec<u8>, Option<Vec<u8>>)>,
        lifetime: Option<Duration>,
        client_flags: u64,
    ) {
        if let [(key, None)] = &writes[..]
            && let Some(merged) = self.replica.merged_value(&keyspace, key)
        {
            let (kind, key) = (merged.kind(), key.clone());
            return self.update(command, keyspace, key, kind, Operation::Clear);
        }
        let now = self.env.now;
        let usual = self.replica.policy(&keyspace).lifetime_ms.map(Duration::from_millis);
        let lifetime = lifetime.or(usual);
        let may = check_lifetime(lifetime).and_then(|()| self.may_write(&keyspace, &writes));
        if let Err(error) = may {
            self.count_refusal(&error);
            return reply(&mut self.env.out, command, Err(error));
        }
        let mut entries = self.number(&keyspace, writes, now.wall_ms);
        for entry in entries.iter_mut().filter(|entry| entry.value.is_some()) {
            entry.fields.set_lifetime(lifetime.map(|whole| Lifetime::from(now.mono, whole)));
            entry.fields.set_client_flags(client_flags);
        }
        self.make_durable(command, entries, None);
    }

    /// Writes keys in the keyspace of services.
    pub(crate) fn offer(&mut self, command: CommandId, writes: Vec<(Vec<u8>, Option<Vec<u8>>)>) {
        let allowed = |(key, value): &(Vec<u8>, Option<Vec<u8>>)| {
            let Some(owner) = key.first_chunk().map(|id| NodeId(*id)) else { return false };
            let is_live = |slot| self.swim.table.is_live(slot);
            owner == self.env.id
                || value.is_none() && !self.swim.table.find(owner).is_some_and(is_live)
        };
        let may = match writes.iter().all(allowed) {
            true => self.may_accept(SERVICES, &writes),
            false => Err(CommandError::Reserved { keyspace: SERVICES.to_owned() }),
        };
        if let Err(error) = may {
            self.count_refusal(&error);
            return reply(&mut self.env.out, command, Err(error));
        }
        let entries = self.number(SERVICES, writes, self.env.now.wall_ms);
        self.make_durable(command, entries, None);
    }

    pub(crate) fn count_refusal(&mut self, error: &CommandError) {
        self.env.stats.writes_refused += 1;
        let overloaded = matches!(error, CommandError::Overloaded { .. });
        self.env.stats.overloaded += u64::from(overloaded);
    }

    /// Publishes writes now or, with a data directory, once they are on disk.
    pub(crate) fn make_durable(
        &mut self,
        command: CommandId,
        entries: Vec<Entry>,
        change: Option<Delta>,
    ) {
        if !self.env.config.durable {
            return self.publish(command, entries, change);
        }
        let mut changes: Vec<DiskChange> =
            entries.iter().map(|e| disk::entry_change(e, &self.env.key, self.env.now)).collect();
        let upto = self.replica.last_own_seq();
        changes.push(disk::own_origin_change(self.replica.store.vector(), self.env.id, upto));
        let persist = self.env.persist(changes);
        self.replica.writes.pending.push_back(Pending { persist, command, entries, change });
    }

    fn may_write(
        &self,
        keyspace: &str,
        writes: &[(Vec<u8>, Option<Vec<u8>>)],
    ) -> Result<(), CommandError> {
        self.replica.policy_admits(keyspace, None)?;
        self.may_accept(keyspace, writes)?;
        for (key, _) in writes {
            if let Some(merged) = self.replica.merged_value(keyspace, key) {
                return Err(CommandError::Kind { holds: merged.kind().as_str() });
            }
        }
        Ok(())
    }

    pub(crate) fn may_accept(
        &self,
        keyspace: &str,
        writes: &[(Vec<u8>, Option<Vec<u8>>)],
    ) -> Result<(), CommandError> {
        if keyspace.is_empty() || keyspace.len() > KEYSPACE_BYTES_MAX {
            return Err(CommandError::Keyspace { name: keyspace.to_owned() });
        }
        if writes.is_empty() || writes.len() > WRITES_PER_COMMAND_MAX {
            return Err(CommandError::TooManyWrites { writes: writes.len() });
        }
        for (key, value) in writes {
            if key.is_empty() || key.len() > KEY_BYTES_MAX {
                return Err(CommandError::KeyLength { bytes: key.len() });
            }
            let bytes = value.as_ref().map_or(0, Vec::len);
            if bytes > VALUE_BYTES_MAX {
                return Err(CommandError::ValueLength { bytes });
            }
        }
        if self.replica.writes.failed {
            return Err(CommandError::DiskFailed);
        }
        if !self.swim.synced {
            return Err(self.swim.joins.not_synced_error());
        }
        if self.replica.writes.pending.len() >= PENDING_WRITES_MAX {
            return Err(CommandError::Busy);
        }
        self.check_backlog(Topic::State)?;
        for (key, _) in writes {
            let Some(kept) = self.replica.store.find(keyspace, key) else { continue };
            // The write needs a higher timestamp than the entry that it replaces.
            let timestamp = kept.entry.timestamp.next();
            if timestamp.is_too_far_ahead(self.replica.clock.wall_ms()) {
                let by = Duration::from_millis(timestamp.wall_ms() - self.replica.clock.wall_ms());
                return Err(CommandError::TimestampAhead { by });
            }
        }
        let growth = |(key, value): &(Vec<u8>, Option<Vec<u8>>)| {
            let before = self.replica.store.find(keyspace, key).filter(|k| k.entry.is_live());
            let after = value.as_ref().map_or(0, |value| key.len() + value.len());
            after.saturating_sub(before.map_or(0, |kept| kept.entry.bytes()))
        };
        self.replica.fits_quota(keyspace, writes.iter().map(growth).sum())?;
        let Limits { keyspaces, entries, .. } = self.env.config.limits;
        if self.exceeds_entries(keyspace, writes) {
            return Err(CommandError::Full { what: "entries", max: entries });
        }
        let vector = self.replica.store.vector();
        let with_value = writes.iter().any(|(_, value)| value.is_some());
        let writers = self.replica.store.writers_max(with_value);
        if vector.len() >= writers && !vector.knows(self.env.id) {
            return Err(CommandError::Full { what: "writers", max: writers });
        }
        if self.exceeds_keyspaces(keyspace, with_value) {
            return Err(CommandError::Full { what: "keyspaces", max: keyspaces });
        }
        Ok(())
    }

    /// Whether the writes would exceed the limit on entries, including those that are not on disk
    /// yet.
    fn exceeds_entries(&self, keyspace: &str, writes: &[(Vec<u8>, Option<Vec<u8>>)]) -> bool {
        let adds = |keyspace: &str, key: &[u8], value: bool| match self
            .replica
            .store
            .find(keyspace, key)
        {
            None => (usize::from(value), 1),
            Some(kept) => (usize::from(value && !kept.entry.is_live()), 0),
        };
        if writes.iter().all(|(key, value)| adds(keyspace, key, value.is_some()) == (0, 0)) {
            return false;
        }
        let most = self.env.config.limits.entries;
        let (mut live, mut held) = self.replica.store.counts();
        let in_flight: usize = self.replica.writes.pending.iter().map(|p| p.entries.len()).sum();
        if held + in_flight + writes.len() <= most {
            return false;
        }
        let in_flight =
            self.replica.writes.waiting().map(|e| ((&*e.keyspace, &*e.key), e.is_live()));
        let new = writes.iter().map(|(key, value)| ((keyspace, &**key), value.is_some()));
        let last: BTreeMap<(&str, &[u8]), bool> = in_flight.chain(new).collect();
        for ((keyspace, key), value) in last {
            let added = adds(keyspace, key, value);
            (live, held) = (live + added.0, held + added.1);
        }
        live > most || held > 2 * most
    }

    /// Whether the keyspace would exceed the limit, including those of writes that are not on disk
    /// yet. For a delete the limit is twice as high, so that a full node can still delete.
    fn exceeds_keyspaces(&self, keyspace: &str, with_value: bool) -> bool {
        let store = &self.replica.store;
        let is_open = |name: &str| match with_value {
            true => store.has_values(name),
            false => store.has_keyspace(name),
        };
        if is_open(keyspace) {
            return false;
        }
        let most = self.env.config.limits.keyspaces;
        let (open, most) = match with_value {
            true => (store.live_keyspaces(), most),
            false => (store.keyspaces().count(), 2 * most),
        };
        let in_flight = self.replica.writes.waiting().map(|e| &*e.keyspace);
        let opening: BTreeSet<&str> = in_flight.filter(|name| !is_open(name)).collect();
        !opening.contains(keyspace) && open + opening.len() >= most
    }

    /// Gives the writes of one command their sequence numbers, and a common timestamp above those
    /// of all entries that they replace.
    pub(crate) fn number(
        &mut self,
        keyspace: &str,
        writes: Vec<(Vec<u8>, Option<Vec<u8>>)>,
        wall_ms: u64,
    ) -> Vec<Entry> {
        let keyspace: Arc<str> = keyspace.into();
        let timestamp =
            self.timestamp(&keyspace, writes.iter().map(|(key, _)| key.as_slice()), wall_ms);
        let (first, len) = (self.replica.writes.next_seq, writes.len() as u64);
        self.replica.writes.next_seq += len;
        self.env.stats.writes += len;
        let mut causes = self.replica.causes_of_write(&keyspace);
        let mut entries = Vec::with_capacity(writes.len());
        for ((key, value), seq) in writes.into_iter().zip(first..) {
            let mut entry = Entry {
                keyspace: keyspace.clone(),
                key: key.into(),
                value: value.map(Into::into),
                merged: None,
                timestamp,
                dot: Dot { origin: self.env.id, seq },
                group: if len > 1 { (first, len) } else { (seq, 1) },
                superseded: Superseded::default(),
                fields: Default::default(),
            };
            entry.fields.set_causes(causes.clone());
            self.replica.overwrite_known(&mut entry);
            if let Some(causes) = &mut causes {
                causes.add(entry.dot);
                self.replica.writes.last_causal = Some(entry.dot);
            }
            entries.push(entry);
        }
        entries
    }

    fn timestamp<'a>(
        &mut self,
        keyspace: &str,
        keys: impl Iterator<Item = &'a [u8]>,
        wall_ms: u64,
    ) -> Hlc {
        // An unknown key may have had a tombstone that was garbage-collected, perhaps with a
        // timestamp from the future.
        let forgotten = self.replica.gc.epochs.floor;
        let mut floor = Hlc(0);
        for key in keys {
            floor = floor.max(
                self.replica.store.find(keyspace, key).map_or(forgotten, |k| k.entry.timestamp),
            );
            // Local writes that are not on disk yet are not in the store, but come before this one.
            let same = |e: &&Entry| *e.keyspace == *keyspace && *e.key == *key;
            let pending = self.replica.writes.waiting().filter(same);
            floor = pending.fold(floor, |floor, entry| floor.max(entry.timestamp));
        }
        let ahead = floor > self.replica.clock.last();
        if ahead {
            floor = floor.max(self.replica.writes.floor);
        }
        let timestamp = self.replica.clock.timestamp(wall_ms, floor);
        if ahead {
            self.replica.writes.floor = timestamp;
        }
        timestamp
    }

    /// Makes local writes visible as a group, and broadcasts them.
    pub(crate) fn publish(
        &mut self,
        command: CommandId,
        entries: Vec<Entry>,
        mut change: Option<Delta>,
    ) {
        self.replica.sync.updated = self.env.now.mono;
        let dots = entries.iter().map(|e| e.dot).collect();
        let timestamp = entries.first().map_or(Hlc(0), |e| e.timestamp);
        for entry in entries {
            let delta = change.take().and_then(|change| EntryDelta::of_write(&entry, change));
            if let MergeResult::Won(slot) = self.replica.store.apply_durable(entry) {
                self.entry_won(slot, delta, Source::Gossip(self.env.id));
            }
        }
        self.notify_conflicts();
        reply(&mut self.env.out, command, Ok(Reply::Written { dots, timestamp }));
    }

    /// Applies an entry from another member. Returns false if it could not be stored.
    pub(crate) fn apply_entry(&mut self, entry: Entry, via: Source, force: bool) -> bool {
        let unknown_own = |(origin, _, to): (NodeId, u64, u64)| {
            origin == self.env.id && to > self.replica.last_own_seq()
        };
        let own_dot = (entry.dot.origin, entry.dot.seq, entry.dot.seq);
        let in_value = entry.merged.as_ref().map_or(0, |m| m.context().upto(self.env.id.short()));
        if unknown_own(own_dot)
            || entry.superseded.ranges().any(unknown_own)
            || in_value > self.replica.last_own_seq()
        {
            // Peers know writes of ours that this node does not.
            let alarm = Alarm::IdentityTaken { id: self.env.id };
            self.env.out.event(Event::Alarm(alarm));
            return false;
        }
        let by_gossip = matches!(via, Source::Gossip(_));
        // The writer may have been dropped, or the sender may have missed a garbage collection.
        // Only a sync compares the GC epochs, so it has to deliver such entries.
        let outdated = || self.replica.store.without_collected(&entry).is_some();
        if by_gossip && (self.is_unknown_writer(entry.dot.origin) || outdated()) {
            self.env.stats.entries_ignored += 1;
            return false;
        }
        let writer = entry.dot.origin;
        if by_gossip && !self.is_within_write_limit(writer) {
            self.overrun();
            return false;
        }
        if !self.follow_clock(entry.timestamp, entry.dot.origin) {
            if !by_gossip {
                self.refused_by_sync();
            }
            return false;
        }
        if self.is_keyspace_reserved(&entry) {
            self.on_entry_refused(by_gossip);
            return false;
        }
        // If there is no space to hold back entries, a sync applies them anyway, and reads wait
        // until it is complete.
        let in_time = via != Source::Sync || !self.replica.store.is_holding_all();
        self.replica.store.hold_back(self.swim.synced && in_time);
        let known =
            if by_gossip { self.known_write(&entry.keyspace, &entry.key, entry.dot) } else { None };
        self.check_for_two_values(&entry);
        let mut won = Vec::new();
        let applied = self.replica.store.receive(entry, force, &mut |slot| won.push(slot));
        self.notify_conflicts();
        match applied {
            MergeResult::Stale => {
                self.env.stats.entries_stale += 1;
                if let Some(slot) = known {
                    self.gossip().on_duplicate(Topic::State, u64::from(slot));
                }
            }
            MergeResult::Full => self.on_entry_refused(by_gossip),
            MergeResult::Won(_) | MergeResult::Lost { .. } => self.env.stats.entries_applied += 1,
            MergeResult::Held => self.env.stats.entries_held += 1,
            MergeResult::Staged => {}
        }
        if by_gossip && !matches!(applied, MergeResult::Stale | MergeResult::Full) {
            self.count_write(writer);
        }
        for slot in won {
            self.entry_won(slot, None, via);
        }
        applied != MergeResult::Full
    }

    /// Whether local writes that are not on disk yet need the last free keyspaces.
    fn is_keyspace_reserved(&self, entry: &Entry) -> bool {
        let pending = !self.replica.writes.pending.is_empty();
        pending && entry.is_live() && self.exceeds_keyspaces(&entry.keyspace, true)
    }

    /// All copies of a write have the same value. If one differs, a member has sent a false copy,
    /// or two processes use one identity.
    fn check_for_two_values(&mut self, entry: &Entry) {
        if entry.merged.is_some() || !self.replica.store.vector().covers(entry.dot) {
            return;
        }
        let Some(kept) = self.replica.store.find(&entry.keyspace, &entry.key) else { return };
        let same = kept.entry.dot == entry.dot && kept.entry.is_live() && entry.is_live();
        if same && kept.entry.merged.is_none() && kept.entry.value != entry.value {
            self.env.stats.entries_contradicted += 1;
            let (keyspace, key) = (entry.keyspace.clone(), entry.key.clone());
            self.env.alarm(Alarm::TwoValues { keyspace, key, writer: entry.dot.origin });
        }
    }

    /// Finds this write in the store, if the configured damping counts duplicates.
    pub(crate) fn known_write(&self, keyspace: &str, key: &[u8], dot: Dot) -> Option<EntrySlot> {
        if matches!(self.env.config.damping, Damping::Sends | Damping::Age) {
            return None;
        }
        let slot = self.replica.store.slot(keyspace, key)?;
        (self.replica.store.kept(slot).entry.dot == dot).then_some(slot)
    }

    /// Adjusts the clock to a received timestamp. Returns false if the timestamp is too far ahead,
    /// because no later write could get a higher one then.
    pub(crate) fn follow_clock(&mut self, timestamp: Hlc, writer: NodeId) -> bool {
        let now = self.env.now;
        if !self.replica.clock.observe(now.wall_ms, timestamp) {
            self.env.stats.clock_alarms += 1;
            let by = Duration::from_millis(timestamp.wall_ms().saturating_sub(now.wall_ms));
            self.env.alarm(Alarm::ClockAhead { by, writer });
        }
        let refused = timestamp.is_too_far_ahead(now.wall_ms);
        self.env.stats.entry_future += u64::from(refused);
        !refused
    }

    /// Whether this node does not know the writer, which may have been dropped by garbage
    /// collection.
    pub(crate) fn is_unknown_writer(&self, origin: NodeId) -> bool {
        let known =
            self.replica.store.vector().knows(origin) || self.swim.table.find(origin).is_some();
        self.replica.gc.epochs.head() != 0 && !known && origin != self.env.id
    }

    /// Reports and broadcasts an entry that won. `delta` contains only the change, if it is known.
    pub(crate) fn entry_won(&mut self, slot: EntrySlot, delta: Option<EntryDelta>, via: Source) {
        self.key_event(slot);
        if *self.replica.store.kept(slot).entry.keyspace == *POLICIES {
            self.read_modes();
        }
        self.keep_delta(slot, delta);
        if via != Source::Joining {
            let entry = &self.replica.store.kept(slot).entry;
            let way =
                self.gossip.delivery_path(self.env.id, via, Some(entry.timestamp), self.env.now);
            self.gossip.delays.entry(&entry.keyspace, entry.dot, way);
            let writer = entry.dot.origin;
            if via != Source::Sync || self.may_broadcast_from_sync(writer) {
                self.broadcast_entry(slot);
            }
        }
    }

    pub(crate) fn key_event(&mut self, slot: EntrySlot) {
        let entry = &self.replica.store.kept(slot).entry;
        let event = Event::Key {
            keyspace: entry.keyspace.clone(),
            key: entry.key.clone(),
            value: entry.value.clone().filter(|_| entry.is_live()),
            kind: entry.merged.as_ref().map(|merged| merged.kind()),
            dot: entry.dot,
            timestamp: entry.timestamp,
        };
        let is_flag = *entry.keyspace == *flag::KEYSPACE;
        // This is an old delete of a key whose tombstone was collected here. It changes nothing for
        // users.
        let kept = self.replica.store.kept(slot);
        let new_here = kept.created == kept.applied;
        let late = !entry.is_live() && new_here && entry.timestamp <= self.replica.gc.epochs.floor;
        if !late {
            self.env.out.event(event);
        }
        if is_flag {
            self.flag_changed(slot);
        }
    }

    /// Counts and reports writes that lost against concurrent ones.
    pub(crate) fn notify_conflicts(&mut self) {
        for conflict in self.replica.store.take_discarded() {
            self.notify_conflict(conflict);
        }
    }

    pub(crate) fn notify_conflict(&mut self, conflict: Conflict) {
        self.env.stats.conflicts_discarded += 1;
        let conflict = Arc::new(conflict);
        if self.replica.conflicts.len() == CONFLICTS_MAX {
            self.replica.conflicts.pop_front();
        }
        self.replica.conflicts.push_back(Arc::clone(&conflict));
        self.replica.check_policy_conflict(&conflict, &mut self.env.out);
        self.env.out.event(Event::Conflict(conflict));
    }

    /// Expires entries. If there are more than the limit, the next call handles the rest at once.
    pub(crate) fn expire_entries(&mut self) {
        for _ in 0..EXPIRATIONS_MAX {
            let Some(slot) = self.replica.store.expire_next(self.env.now.mono) else { return };
            self.env.stats.entries_ended += 1;
            self.key_event(slot);
        }
    }

    pub(crate) fn emit(&mut self, name: String, payload: Vec<u8>) -> Result<Reply, CommandError> {
        let now = self.env.now;
        let limit = |what, bytes, max| {
            if bytes > max { Err(CommandError::EventLength { what, bytes, max }) } else { Ok(()) }
        };
        limit("name", name.len(), EVENT_NAME_BYTES_MAX)?;
        limit("payload", payload.len(), EVENT_PAYLOAD_BYTES_MAX)?;
        if self.replica.events.is_full_for(self.env.id) {
            return Err(CommandError::Full { what: "events", max: EVENTS_KEPT_MAX });
        }
        self.check_backlog(Topic::Event).inspect_err(|_| self.env.stats.overloaded += 1)?;
        let seq = self.replica.writes.next_event;
        if self.env.config.durable && seq > self.env.journal.durable.event {
            return Err(CommandError::DiskFailed);
        }
        let event = StoredEvent {
            origin: self.env.id,
            seq,
            // After a restart this is the last event of the earlier process, as far as other
            // members know it.
            previous: self.replica.writes.last_event.max(self.replica.events.head(self.env.id)),
            timestamp: self.replica.clock.timestamp(now.wall_ms, Hlc(0)),
            from: self.swim.me().name.clone(),
            name: name.into(),
            payload: payload.into(),
            born: now.mono,
        };
        self.replica.writes.next_event += 1;
        self.replica.writes.last_event = seq;
        self.env.stats.events_sent += 1;
        self.apply_event(event, Source::Gossip(self.env.id));
        self.env.reserve_events(self.replica.writes.next_event);
        Ok(Reply::Sent { seq })
    }

    pub(crate) fn apply_event(&mut self, event: StoredEvent, via: Source) {
        let now = self.env.now;
        let complete = !matches!(via, Source::Gossip(_));
        let written = (event.origin, event.seq);
        let handed = self.replica.branches.handed.take();
        if event.timestamp.is_too_far_ahead(now.wall_ms) {
            self.env.stats.entry_future += 1;
            return;
        }
        if self.replica.store.was_pruned(event.origin) {
            // The sender was dropped, and with it the record of its delivered events.
            self.env.stats.events_duplicate += 1;
            return;
        }
        if !complete && !self.is_within_write_limit(written.0) {
            self.overrun();
            return;
        }
        let due = match self.replica.events.receive(event, complete) {
            Received::Duplicate => {
                self.env.stats.events_duplicate += 1;
                if let Some(handed) = handed {
                    let number = self.replica.events.number_of(written);
                    self.on_tree_event(written, number, handed);
                } else if let (false, Some(number)) =
                    (complete, self.replica.events.number_of(written))
                {
                    self.gossip().on_duplicate(Topic::Event, number);
                }
                return;
            }
            Received::Full => {
                self.env.stats.event_limit += 1;
                return;
            }
            Received::Waits => Vec::new(),
            Received::Deliver(due) => due,
        };
        if !complete {
            self.count_write(written.0);
        }
        let number = self.replica.events.newest_number();
        let way = self.gossip.delivery_path(self.env.id, via, None, now);
        self.gossip.delays.events.add(way);
        match handed {
            Some(handed) => self.on_tree_event(written, Some(number), handed),
            None if !self.uses_tree() && via != Source::Joining => {
                self.gossip().broadcast(Topic::Event, number);
            }
            None if via == Source::Gossip(self.env.id) => {
                self.send_along_tree(written, number, MemberRange::ALL);
            }
            // This event came by gossip instead of the tree, so gossip passes it on. The tree has
            // delivered events from syncs to the others already.
            None if matches!(via, Source::Gossip(_)) => {
                self.gossip().broadcast(Topic::Event, number);
            }
            None => {}
        }
        self.deliver(due);
    }

    pub(crate) fn deliver(&mut self, due: Vec<Arc<StoredEvent>>) {
        for event in due {
            self.env.stats.events_delivered += 1;
            self.env.out.event(Event::User(Arc::new(user_event(&event))));
        }
    }
}

pub(crate) fn check_lifetime(lifetime: Option<Duration>) -> Result<(), CommandError> {
    match lifetime {
        Some(it) if !(1..=u128::from(LIFETIME_MS_MAX)).contains(&it.as_millis()) => {
            Err(CommandError::Lifetime { lifetime: it })
        }
        _ => Ok(()),
    }
}

pub(crate) fn user_event(event: &StoredEvent) -> UserEvent {
    UserEvent {
        origin: event.origin,
        from: event.from.to_string(),
        seq: event.seq,
        name: event.name.to_string(),
        payload: event.payload.to_vec(),
        timestamp: event.timestamp,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Config;
    use crate::io::{Output, Reply};
    use crate::node::Phase;
    use crate::node::alone::Alone;

    #[test]
    fn a_write_is_acknowledged_and_visible_when_it_is_on_disk() {
        let mut node = Alone::new(Config { durable: true, ..Config::lan() });
        node.env.phase = Phase::Running;
        let writes = vec![(b"k".to_vec(), Some(b"v".to_vec()))];
        node.replica().write(CommandId(1), "kv".to_owned(), writes, None, 0);
        let persists = |item: &Output| match item {
            Output::Persist(persist) => Some(persist.seq),
            _ => None,
        };
        let seq = node.env.out.items.iter().find_map(persists).expect("it goes to the disk first");
        let replied = |node: &Alone| {
            let reply = |item: &&Output| {
                matches!(item, Output::Reply { result: Ok(Reply::Written { .. }), .. })
            };
            node.env.out.items.iter().any(|item| reply(&item))
        };
        assert!(!replied(&node) && node.replica.store.find("kv", b"k").is_none());
        node.replica().persisted(seq);
        assert!(replied(&node) && node.replica.store.find("kv", b"k").is_some());
        assert!(node.gossip.queue.has(Topic::State, 0), "the write is broadcast");
    }
}
