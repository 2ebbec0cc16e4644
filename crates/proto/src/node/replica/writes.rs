//! Handles local writes. With a data directory, a write becomes visible once it is on disk.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use crate::base::clocks::{Dot, Hlc};
use crate::base::id::NodeId;
use crate::base::limited;
use crate::base::operation::{Kind, Operation};
use crate::base::policy::{ACL, Consistency, Policy, SERVICES, WITH_OWN_ROOM, has_own_room};
use crate::base::time::Time;
use crate::dissemination::queue::Topic;
use crate::io::{Alarm, CommandError, CommandId, Reply};
use crate::limits::{
    KEY_BYTES_MAX, KEYSPACE_BYTES_MAX, LIFETIME_MS_MAX, Limits, PENDING_RESERVE,
    PENDING_WRITES_MAX, VALUE_BYTES_MAX, WRITES_PER_COMMAND_MAX,
};
use crate::node::env::INTERNAL;
use crate::node::env::Source;
use crate::node::replica::durability::Recovery;
use crate::node::replica::merging::Deltas;
use crate::node::replica::{Replica, ReplicaCx};
use crate::state::causal::Causes;
use crate::state::crdt::Delta;
use crate::state::delta::EntryDelta;
use crate::state::disk::{self, DiskChange, Reserved};
use crate::state::entry::{Entry, Superseded};
use crate::state::fields::Lifetime;
use crate::state::holdings::Amount;
use crate::state::memory;
use crate::state::room::{Applicant, Growth};
use crate::state::store::{MergeResult, Store};

/// Local writes that are not durable yet, and the sequence numbers.
#[derive(Debug)]
pub(crate) struct Writes {
    /// Local events: the next sequence number, and the last one that this process used.
    pub next_event: u64,
    pub last_event: u64,
    /// Local writes: the next sequence number, and the writes that are not durable yet, in order.
    next_seq: u64,
    pub pending: VecDeque<Pending>,
    /// The highest timestamp of a local write that replaced an entry from the future.
    floor: Hlc,
    pub failed: bool,
    /// When to write to the disk: for the first reservation, or to retry after a failure.
    pub retry_at: Time,
    pub retry_seq: u64,
    /// When the received entries are committed.
    pub commit_at: Time,
    pub recovery: Recovery,
    /// The dots of failed writes. No entry has them, but other nodes may only treat them as
    /// applied after the disk has recorded that they are used.
    pub refused: Vec<Dot>,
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
    pub(crate) fn new(reserved: Reserved, store: &Store, writer: NodeId) -> Writes {
        Writes {
            next_event: reserved.event + 1,
            last_event: 0,
            next_seq: store.vector().last(writer) + 1,
            pending: VecDeque::new(),
            floor: Hlc(0),
            failed: false,
            retry_at: Time::NEVER,
            retry_seq: 0,
            commit_at: Time::NEVER,
            recovery: Recovery::Probing,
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

    /// Those that take the room which a write to this keyspace needs.
    fn competing_with(&self, keyspace: &str) -> impl Iterator<Item = &Entry> {
        let is_apart = has_own_room(keyspace);
        self.waiting().filter(move |entry| !is_apart || *entry.keyspace == *keyspace)
    }

    /// The first and the last number of this writer that were used, but that the store lacks.
    pub(crate) fn ahead(&self, writer: NodeId) -> Option<(u64, u64)> {
        let pending = self.pending.iter().flat_map(|it| &it.entries).map(|entry| &entry.dot);
        let mut dots = pending.chain(&self.refused).filter(|dot| dot.origin == writer);
        let first = dots.next()?;
        Some((first.seq, dots.next_back().unwrap_or(first).seq))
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

    /// The entry that a key has once the local writes are on disk.
    pub(super) fn latest(&self, keyspace: &str, key: &[u8]) -> Option<Cow<'_, Entry>> {
        let stored = self.store.find(keyspace, key).map(|kept| &kept.entry);
        let pending = self.writes.waiting().filter(|e| *e.keyspace == *keyspace && *e.key == *key);
        stored.into_iter().chain(pending).map(Cow::Borrowed).reduce(|mut latest, entry| {
            if latest.merges_with(&entry) {
                latest.to_mut().join(&entry);
            } else if entry.beats(&latest) {
                return entry;
            }
            latest
        })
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

    /// Whether a local write may add this much, in addition to the writes that are not on disk yet.
    pub(crate) fn fits_quota(&self, keyspace: &str, growth: Growth) -> Result<(), CommandError> {
        if growth == Growth::default() {
            return Ok(());
        }

        let mut total = growth;
        for entry in self.writes.competing_with(keyspace) {
            total.bytes += if growth.bytes > 0 { entry.bytes() } else { 0 };
            total.memory += memory::of_plain(entry.bytes()) + memory::listed_for(entry);
        }
        match self.store.over_quota(keyspace, total, Applicant::Client) {
            Some((what, max)) => Err(CommandError::Full { what, max }),
            None => Ok(()),
        }
    }

    fn growth_by(&self, keyspace: &str, writes: &[(Vec<u8>, Option<Vec<u8>>)]) -> Growth {
        let mut growth = Growth::default();
        for (key, value) in writes.iter().filter(|(key, _)| !memory::is_acl_delete(keyspace, key)) {
            let stored = self.store.find(keyspace, key).map(|kept| &kept.entry);
            let before = stored.filter(|entry| entry.is_live());
            if let Some(value) = value {
                let bytes = key.len() + value.len();
                let listed = memory::in_catalog(keyspace, key, Some(value));
                growth.bytes += bytes.saturating_sub(before.map_or(0, Entry::bytes));
                growth.memory += memory::growth(bytes, listed, before);
            } else if stored.is_none() && self.store.has_too_many_tombstones() {
                // Otherwise a loop that deletes keys which never existed would take all memory.
                growth.memory += memory::of_plain(key.len());
            }
        }
        growth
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
            && let Some(kind) = self.replica.latest(&keyspace, key).and_then(|it| it.kind())
        {
            let key = key.clone();
            return self.update(command, keyspace, key, kind, Operation::Clear);
        }
        let now = self.env.now;
        let usual = self.replica.policy(&keyspace).lifetime_ms.map(Duration::from_millis);
        let lifetime = lifetime.or(usual);
        let may = check_lifetime(lifetime).and_then(|()| self.may_write(&keyspace, &writes));
        if let Err(error) = may {
            self.count_refusal(&error);
            return self.env.reply(command, Err(error));
        }
        let mut entries = self.number(&keyspace, writes, None);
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
            let is_live = |slot| self.swim.table().is_live(slot);
            owner == self.env.id
                || value.is_none() && !self.swim.table().find(owner).is_some_and(is_live)
        };
        let is_allowed = writes.iter().all(allowed);
        self.write_reserved(command, SERVICES, writes, is_allowed);
    }

    /// Writes plain values to a keyspace that is closed to users.
    pub(crate) fn write_reserved(
        &mut self,
        command: CommandId,
        keyspace: &str,
        writes: Vec<(Vec<u8>, Option<Vec<u8>>)>,
        is_allowed: bool,
    ) {
        let may = match is_allowed {
            true => self.may_accept(keyspace, &writes),
            false => Err(CommandError::Reserved { keyspace: keyspace.to_owned() }),
        };
        if let Err(error) = may {
            self.count_refusal(&error);
            return self.env.reply(command, Err(error));
        }
        let entries = self.number(keyspace, writes, None);
        self.make_durable(command, entries, None);
    }

    /// Copies writes that were made elsewhere at these times. With the present time, a late copy would
    /// win against later writes that this node has yet to learn.
    pub(crate) fn write_copies(
        &mut self,
        keyspace: &str,
        writes: Vec<(Vec<u8>, Option<Vec<u8>>)>,
        written: impl Fn(&[u8]) -> Option<Hlc>,
    ) {
        if let Err(error) = self.may_accept(keyspace, &writes) {
            return self.count_refusal(&error);
        }

        let mut entries = self.number(keyspace, writes, None);
        for entry in &mut entries {
            let Some(written) = written(&entry.key) else { continue };
            let replaced = self.replica.latest(keyspace, &entry.key);
            let floor = replaced.map_or(self.replica.gc.epochs.floor, |known| known.timestamp);
            entry.timestamp = entry.timestamp.min(written.max(floor.next()));
        }
        self.make_durable(INTERNAL, entries, None);
    }

    pub(crate) fn count_refusal(&mut self, error: &CommandError) {
        // The library tries such a write again, so its writer only waits.
        if matches!(error, CommandError::Overloaded { .. }) {
            return self.on_overloaded();
        }

        self.env.stats.writes_refused += 1;
        if let CommandError::Full { what, max } = *error
            && self.replica.store.is_short_of(what)
        {
            self.env.alarm(Alarm::Full { what, max });
        }
    }

    /// Publishes writes now or, with a data directory, once they are on disk.
    pub(crate) fn make_durable(
        &mut self,
        command: CommandId,
        entries: Vec<Entry>,
        change: Option<Delta>,
    ) {
        self.count_unconfirmed(&entries, change.as_ref());
        if !self.env.config.durable {
            return self.publish(command, entries, change);
        }
        self.flush_disk(true); // the write may build on received entries
        let mut changes: Vec<DiskChange> =
            entries.iter().map(|e| disk::entry_change(e, &self.env.key, self.env.now)).collect();
        if let (Some(first), Some(last)) = (entries.first(), entries.last()) {
            let Dot { origin, seq } = first.dot;
            let from = self.replica.writes.ahead(origin).map_or(seq, |(from, _)| from);
            let ahead = Some((from, last.dot.seq));
            changes.push(disk::own_origin_change(self.replica.store.vector(), origin, ahead));
        }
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
        let mut standing = writes.iter().filter_map(|(key, _)| self.replica.latest(keyspace, key));
        standing.try_for_each(|entry| self.may_become(&entry, None))
    }

    /// Whether a write of this kind may follow the entry. The kind only changes after a delete.
    pub(super) fn may_become(&self, entry: &Entry, kind: Option<Kind>) -> Result<(), CommandError> {
        match entry.kind() {
            holds if holds == kind => Ok(()),
            holds if entry.is_live() => {
                Err(CommandError::Kind { holds: holds.map_or("value", |kind| kind.as_str()) })
            }
            _ => Ok(()),
        }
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
        if !self.swim.is_synced() {
            return Err(self.swim.not_synced_error());
        }
        let reserve = if has_own_room(keyspace) { PENDING_RESERVE } else { 0 };
        if self.replica.writes.pending.len() >= PENDING_WRITES_MAX + reserve {
            return Err(CommandError::Busy);
        }
        // A client that keeps the backlog full must not prevent the deletion of its token.
        if keyspace != ACL || writes.iter().all(|(_, value)| value.is_some()) {
            self.check_backlog(Topic::of_keyspace(keyspace))?;
        }
        for (key, _) in writes {
            let Some(kept) = self.replica.store.find(keyspace, key) else { continue };
            // The write needs a higher timestamp than the entry that it replaces.
            let timestamp = kept.entry.timestamp.next();
            if timestamp.is_too_far_ahead(self.replica.clock.wall_ms()) {
                let by = Duration::from_millis(timestamp.wall_ms() - self.replica.clock.wall_ms());
                return Err(CommandError::TimestampAhead { by });
            }
        }
        self.replica.fits_quota(keyspace, self.replica.growth_by(keyspace, writes))?;
        let Limits { keyspaces, entries, .. } = self.env.config.limits;
        if self.exceeds_entries(keyspace, writes) {
            return Err(CommandError::Full { what: limited::ENTRIES, max: entries });
        }
        let vector = self.replica.store.vector();
        let with_value = writes.iter().any(|(_, value)| value.is_some());
        let writers = self.replica.store.writers_max(with_value);
        if vector.len() >= writers
            && !vector
                .knows(Dot { origin: self.env.writer, seq: self.replica.writes.next_seq }.origin)
        {
            return Err(CommandError::Full { what: limited::WRITERS, max: writers });
        }
        if self.exceeds_keyspaces(keyspace, with_value) {
            return Err(CommandError::Full { what: "keyspaces", max: keyspaces });
        }
        self.check_unconfirmed(keyspace, writes)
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
        let holdings = self.replica.store.holdings();
        let Amount { mut live, mut held, .. } =
            if has_own_room(keyspace) { holdings.of(keyspace) } else { holdings.all };
        let in_flight: usize = self.replica.writes.pending.iter().map(|p| p.entries.len()).sum();
        if held + in_flight + writes.len() <= most {
            return false;
        }
        let in_flight = self
            .replica
            .writes
            .competing_with(keyspace)
            .map(|e| ((&*e.keyspace, &*e.key), e.is_live()));
        let new = writes.iter().map(|(key, value)| ((keyspace, &**key), value.is_some()));
        let last: BTreeMap<(&str, &[u8]), bool> = in_flight.chain(new).collect();
        for ((keyspace, key), value) in last {
            let added = adds(keyspace, key, value);
            (live, held) = (live + added.0, held + added.1);
        }
        live > most && writes.iter().any(|(_, value)| value.is_some()) || held > 2 * most
    }

    /// Whether the keyspace would exceed the limit, including those of writes that are not on disk
    /// yet. For a delete the limit is twice as high, so that a full node can still delete.
    pub(super) fn exceeds_keyspaces(&self, keyspace: &str, with_value: bool) -> bool {
        let store = &self.replica.store;
        let is_open = |name: &str| match with_value {
            true => store.has_values(name),
            false => store.has_keyspace(name),
        };
        if is_open(keyspace) || has_own_room(keyspace) {
            return false;
        }
        let most = self.env.config.limits.keyspaces;
        // The limit for clients covers these too.
        let apart = WITH_OWN_ROOM.iter().filter(|name| is_open(name)).count();
        let (open, most) = match with_value {
            true => (store.live_keyspaces() + apart, most),
            false => (store.keyspaces().count(), 2 * most),
        };
        let in_flight = self.replica.writes.waiting().filter(|e| e.is_live() || !with_value);
        let opening: BTreeSet<&str> =
            in_flight.map(|e| &*e.keyspace).filter(|name| !is_open(name)).collect();
        !opening.contains(keyspace) && open + opening.len() >= most
    }

    /// The generation of a write of this kind. It rises if the write replaces a deleted value that
    /// merges, which might otherwise win because of its kind.
    fn generation(&self, keyspace: &str, key: &[u8], kind: Option<Kind>) -> u64 {
        let stored = self.replica.store.find(keyspace, key).map(|kept| &kept.entry);
        let same = |e: &&Entry| *e.keyspace == *keyspace && *e.key == *key;
        let known = stored.into_iter().chain(self.replica.writes.waiting().filter(same));
        let (generation, holds) = known.map(Entry::rank).max().unwrap_or_default();
        generation.saturating_add(u64::from(holds.is_some() && holds != kind))
    }

    /// Gives the writes of one command their sequence numbers, and a common timestamp above those
    /// of all entries that they replace.
    pub(crate) fn number(
        &mut self,
        keyspace: &str,
        writes: Vec<(Vec<u8>, Option<Vec<u8>>)>,
        kind: Option<Kind>,
    ) -> Vec<Entry> {
        let wall_ms = self.env.now.wall_ms;
        let keyspace: Arc<str> = keyspace.into();
        let timestamp =
            self.timestamp(&keyspace, writes.iter().map(|(key, _)| key.as_slice()), wall_ms);
        let (origin, first) = (self.env.writer, self.replica.writes.next_seq);
        let len = writes.len() as u64;
        self.replica.writes.next_seq += len;
        if first == 1 {
            self.shorten_causes();
        }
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
                dot: Dot { origin, seq },
                group: if len > 1 { (first, len) } else { (seq, 1) },
                superseded: Superseded::default(),
                fields: Default::default(),
            };
            entry.fields.set_causes(causes.clone());
            entry.fields.set_generation(self.generation(&keyspace, &entry.key, kind));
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
        self.replica.scheduler.on_update(self.env.now.mono);
        let dots = entries.iter().map(|e| e.dot).collect();
        let timestamp = entries.first().map_or(Hlc(0), |e| e.timestamp);
        for entry in entries {
            let delta = change.take().and_then(|change| EntryDelta::of_write(&entry, change));
            if let MergeResult::Won(slot) = self.replica.store.apply_durable(entry) {
                self.entry_won(slot, delta, Source::Own);
            }
        }
        self.notify_conflicts();
        self.env.reply(command, Ok(Reply::Written { dots, timestamp }));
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Config;
    use crate::io::{Output, Reply};
    use crate::node::alone::Alone;
    use crate::node::env::Phase;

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
        let seq =
            node.env.out.items.iter().rev().find_map(persists).expect("it goes to the disk first");
        let replied = |node: &Alone| {
            let reply = |item: &&Output| {
                matches!(item, Output::Reply { result: Ok(Reply::Written { .. }), .. })
            };
            node.env.out.items.iter().any(|item| reply(&item))
        };
        assert!(!replied(&node) && node.replica.store.find("kv", b"k").is_none());
        node.replica().persisted(seq);
        assert!(replied(&node) && node.replica.store.find("kv", b"k").is_some());
        assert!(node.gossip.is_queued(Topic::State, 0), "the write is broadcast");
    }
}
