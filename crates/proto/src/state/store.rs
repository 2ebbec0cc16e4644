//! The store of all entries. It merges received entries, and maintains the version vector, the
//! order in which syncs send entries, and the list of changes for the disk.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Bound;
use std::sync::Arc;

use super::causal::Causal;
use super::census::Census;
use super::disk;
use super::entry::{Entry, Range, Superseded};
use super::garbage::Agreed;
use super::holdings::Holdings;
use super::room::StateBounds;
use crate::base::clocks::{Dot, VersionVector};
use crate::base::hash::{Fingerprint, HashKey, domain};
use crate::base::id::NodeId;
use crate::base::time::Time;
use crate::io::Conflict;
use crate::limits::{CONFLICT_VALUE_BYTES_MAX, Limits, PRUNED_MAX};

/// The index of an entry. After the key is removed, it can be used for another key.
pub type EntrySlot = u32;

/// A stored entry and its position in the orders.
#[derive(Debug)]
pub struct Kept {
    pub entry: Entry,
    /// Position in the apply order. A write moves its key to the end.
    pub applied: u64,
    /// Position at which the key first appeared on this node.
    pub created: u64,
    /// The fingerprint of the entry when it was applied.
    pub fingerprint: u128,
}

/// An element was added to or removed from the state fingerprint.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LiveChange {
    pub fingerprint: u128,
    pub slot: EntrySlot,
    pub live: bool,
}

/// The result of merging a received entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MergeResult {
    /// It is now the value of the key.
    Won(EntrySlot),
    /// It is new, but another write wins. `discarded` says that the two were concurrent.
    Lost { discarded: bool },
    /// It was applied before.
    Stale,
    /// It waits for the rest of its atomic group.
    Staged,
    /// It waits for its causes.
    Held,
    /// A limit was reached. A sync brings the entry again.
    Full,
}

#[derive(Debug)]
pub struct Store {
    pub(super) key: HashKey,
    pub(super) limits: Limits,
    pub(super) keyspaces: BTreeMap<Arc<str>, BTreeMap<Arc<[u8]>, EntrySlot>>,
    pub(super) entries: Vec<Option<Kept>>,
    /// Free slots in `entries`.
    pub(super) vacant: Vec<EntrySlot>,
    pub(super) by_order: BTreeMap<u64, EntrySlot>,
    /// Entries with a lifetime, by the time at which they are hidden or deleted.
    pub(super) expirations: BTreeSet<(Time, EntrySlot)>,
    next_order: u64,
    pub(super) vector: VersionVector,
    /// Increases whenever the version vector covers more writes.
    coverings: u64,
    pub(super) holdings: Holdings,
    pub(super) bounds: StateBounds,
    /// Writes that lost to concurrent ones on this node and have not been reported yet.
    discarded: Vec<Conflict>,
    /// Deletes and cleared mergeable values.
    pub(super) dead: BTreeSet<EntrySlot>,
    census: Census,
    /// Deletes that all members have agreed to drop.
    pub(super) agreed: VecDeque<Agreed>,
    /// Number of entries by the origin of their last write.
    pub(super) by_origin: BTreeMap<NodeId, u32>,
    /// Departed writers that were removed recently, with their last writes. Members that still know
    /// them cannot bring them back.
    pub(super) pruned: BTreeMap<NodeId, u64>,
    pruned_order: VecDeque<NodeId>,
    /// Disk keys of removed entries.
    removed: Vec<Vec<u8>>,
    /// For each origin, its last write that was discarded here or that a newer entry no longer
    /// names. Some members may not know that it was replaced.
    pub(super) losers: BTreeMap<NodeId, u64>,
    /// Deletes and expiring entries that are temporarily part of the state fingerprint, because an
    /// earlier write is missing and the version vector does not show them yet.
    not_in_vector: BTreeSet<(NodeId, u64, EntrySlot)>,
    entry_fingerprint: Fingerprint,
    vector_fingerprint: Fingerprint,
    pub(super) staged: BTreeMap<(NodeId, u64), Vec<Entry>>,
    pub(super) staged_count: usize,
    pub(super) causal: Causal,
    /// Entries and origins that changed since they were last written to disk.
    dirty_entries: Vec<EntrySlot>,
    dirty_origins: Vec<NodeId>,
    track_dirty: bool,
    /// Changes of the live entries that have not been processed yet.
    live_changes: Vec<LiveChange>,
}

impl Store {
    pub fn new(key: HashKey, durable: bool) -> Store {
        Store::with_limits(key, durable, Limits::default())
    }

    pub fn with_limits(key: HashKey, durable: bool, limits: Limits) -> Store {
        Store {
            key,
            limits,
            keyspaces: BTreeMap::new(),
            entries: Vec::new(),
            vacant: Vec::new(),
            expirations: BTreeSet::new(),
            by_order: BTreeMap::new(),
            next_order: 1,
            vector: VersionVector::default(),
            coverings: 0,
            holdings: Holdings::default(),
            bounds: StateBounds::default(),
            discarded: Vec::new(),
            losers: BTreeMap::new(),
            dead: BTreeSet::new(),
            census: Census::default(),
            agreed: VecDeque::new(),
            by_origin: BTreeMap::new(),
            pruned: BTreeMap::new(),
            pruned_order: VecDeque::new(),
            removed: Vec::new(),
            not_in_vector: BTreeSet::new(),
            entry_fingerprint: Fingerprint::default(),
            vector_fingerprint: Fingerprint::default(),
            staged: BTreeMap::new(),
            staged_count: 0,
            causal: Causal::default(),
            dirty_entries: Vec::new(),
            dirty_origins: Vec::new(),
            track_dirty: durable,
            live_changes: Vec::new(),
        }
    }

    /// Merges a received entry, unless the version vector shows that it was applied before.
    ///
    /// Entries may arrive in any order and more than once: nodes that have received the same ones
    /// have the same state. `won` gets each entry that becomes visible, in order. `force` ignores
    /// the version vector, for the comparison of all entries after a fault.
    pub fn receive(
        &mut self,
        mut entry: Entry,
        force: bool,
        won: &mut dyn FnMut(EntrySlot),
    ) -> MergeResult {
        if !force {
            // 1. Drop what this node has applied already.
            entry = self.without_folded(entry);
            if self.is_stale(&entry) {
                return MergeResult::Stale;
            }
            // 2. An entry of a causal keyspace waits for its causes.
            entry = match self.in_order(entry) {
                Ok(ready) => ready,
                Err(waiting) => return waiting,
            };
        }

        // 3. Merge it, and then the entries that have waited for it.
        let applied = self.merge_ready(entry, force, won);
        self.release_ready(won);
        applied
    }

    pub(super) fn is_stale(&self, entry: &Entry) -> bool {
        let Some(merged) = &entry.merged else { return self.vector.covers(entry.dot) };
        match self.find(&entry.keyspace, &entry.key) {
            // The value can contain writes of others besides the one that names it.
            Some(kept) if kept.entry.merges_with(entry) && kept.entry.kind() >= entry.kind() => {
                kept.entry.includes(entry)
            }
            Some(_) if merged.context().writers() == 0 => false,
            None if merged.is_empty() => false,
            // If all of its writes were applied, the value was cleared and garbage-collected.
            _ => self.has_all(merged, &|dot| self.vector.covers(dot)),
        }
    }

    /// Merges an entry that need not wait for its causes.
    pub(super) fn merge_ready(
        &mut self,
        entry: Entry,
        force: bool,
        won: &mut dyn FnMut(EntrySlot),
    ) -> MergeResult {
        if entry.group.1 > 1 && !force {
            return self.stage(entry, won);
        }
        let covered: Vec<_> = if self.staged.is_empty() {
            Vec::new()
        } else {
            entry
                .superseded
                .ranges()
                .chain([(entry.dot.origin, entry.dot.seq, entry.dot.seq)])
                .collect()
        };
        let applied = self.apply(entry);
        if let MergeResult::Won(slot) = applied {
            won(slot);
        }
        self.release_superseded(&covered, won);
        applied
    }

    /// Merges a local entry that is already on disk together with its version vector. It was
    /// accepted before, so limits do not apply.
    pub fn apply_durable(&mut self, entry: Entry) -> MergeResult {
        let track = std::mem::take(&mut self.track_dirty);
        let applied = self.merge(entry);
        self.track_dirty = track;
        applied
    }

    /// Merges an entry that can become visible now.
    pub fn apply(&mut self, entry: Entry) -> MergeResult {
        if !self.admits(&entry) {
            return MergeResult::Full;
        }
        self.merge(entry)
    }

    fn merge(&mut self, entry: Entry) -> MergeResult {
        self.cover(&entry);
        self.forget_refused_health(&entry);
        let Some(slot) = self.slot(&entry.keyspace, &entry.key) else {
            return MergeResult::Won(self.insert(entry));
        };
        let standing = &self.kept(slot).entry;
        if entry.merges_with(standing) {
            return self.merge_values(slot, entry);
        }
        if standing.dot == entry.dot {
            self.supersede(slot, &entry);
            return MergeResult::Stale;
        }
        if !entry.beats(standing) {
            let discarded = !standing.superseded.covers(entry.dot);
            if discarded {
                self.discard_loser(Loser::of(standing, &entry));
            }
            self.supersede(slot, &entry);
            return MergeResult::Lost { discarded };
        }
        if !entry.superseded.covers(standing.dot) {
            self.discard_loser(Loser::of(&entry, standing));
        }
        self.replace(slot, entry);
        MergeResult::Won(slot)
    }

    /// Merges two mergeable values.
    fn merge_values(&mut self, slot: EntrySlot, entry: Entry) -> MergeResult {
        let standing = &self.kept(slot).entry;
        if let Some(lost) = lost_by_kind(standing, &entry) {
            self.discard(lost);
        }
        let standing = &self.kept(slot).entry;
        if standing.includes(&entry) {
            self.supersede(slot, &entry);
            return MergeResult::Stale;
        }
        let mut joined = standing.clone();
        self.note_dropped(joined.join(&entry));
        self.replace(slot, joined);
        MergeResult::Won(slot)
    }

    /// Records that the stored entry replaces this one, or that this one is another copy of it.
    fn supersede(&mut self, slot: EntrySlot, other: &Entry) {
        let kept = self.entries[slot as usize].as_mut().expect("in use");
        let superseded = &mut kept.entry.superseded;
        let before = superseded.clone();
        let mut dropped = superseded.join(&other.superseded);
        if other.dot != kept.entry.dot {
            dropped.extend(superseded.add(other.dot));
        }
        let changed = *superseded != before;
        kept.entry.inherit(other);
        if changed {
            self.touch(slot);
        }
        self.note_dropped(dropped);
    }

    fn discard_loser(&mut self, loser: Loser) {
        match loser {
            Loser::Write(conflict) => self.discard(conflict),
            Loser::Copy(dot) => self.lost(dot),
        }
    }

    fn discard(&mut self, conflict: Conflict) {
        self.lost(conflict.discarded.0);
        self.discarded.push(conflict);
    }

    fn lost(&mut self, dot: Dot) {
        if self.losers.len() >= self.limits.writers && !self.losers.contains_key(&dot.origin) {
            return;
        }
        let last = self.losers.entry(dot.origin).or_default();
        *last = dot.seq.max(*last);
    }

    pub(super) fn note_dropped(&mut self, ranges: Vec<Range>) {
        for (origin, _, to) in ranges {
            self.lost(Dot { origin, seq: to });
        }
    }

    /// Returns the writes discarded since the last call.
    pub fn take_discarded(&mut self) -> Vec<Conflict> {
        std::mem::take(&mut self.discarded)
    }

    /// Completes a sync: the peer has applied all of `prefixes`, so this node now has too. Returns
    /// false if a group could not be applied because of a limit.
    ///
    /// Missing entries of `groups` were replaced, because the peer had applied those groups and had
    /// nothing else to send.
    pub fn join(
        &mut self,
        prefixes: &[(NodeId, u64)],
        groups: &BTreeSet<(NodeId, u64)>,
        won: &mut dyn FnMut(EntrySlot),
    ) -> bool {
        if !self.release_held(prefixes, won) {
            return false;
        }
        for &id in groups.iter().filter(|id| self.staged.contains_key(id)).collect::<Vec<_>>() {
            if self.release(id, won) == MergeResult::Full {
                return false;
            }
        }
        for &(origin, upto) in prefixes {
            if !self.has_room_for_writer(origin) || self.is_pruned(origin, upto) {
                continue;
            }
            let before = self.vector.upto(origin);
            self.vector.join_origin(origin, upto);
            self.vector_moved(origin, before);
        }
        self.mark_causes_complete(prefixes);
        self.release_ready(won);
        true
    }

    /// Marks local sequence numbers as applied that will never name a write, because the disk
    /// refused it.
    pub fn void(&mut self, origin: NodeId, from: u64, to: u64) {
        let before = self.vector.upto(origin);
        self.vector.add_range(origin, from, to);
        self.vector_moved(origin, before);
    }

    /// Restores an entry from disk.
    pub fn restore_entry(&mut self, entry: Entry) {
        let track = std::mem::take(&mut self.track_dirty);
        self.causal.applied(&entry);
        if self.slot(&entry.keyspace, &entry.key).is_none() {
            self.insert(entry);
        }
        self.track_dirty = track;
    }

    pub fn restore_origin(&mut self, origin: NodeId, upto: u64, beyond: &[(u64, u64)]) {
        let track = std::mem::take(&mut self.track_dirty);
        let before = self.vector.upto(origin);
        self.vector.join_origin(origin, upto);
        for &(from, to) in beyond {
            self.vector.add_range(origin, from, to);
        }
        self.vector_moved(origin, before);
        self.track_dirty = track;
    }

    /// Returns the entries and origins that changed since they were last written to disk.
    pub fn take_dirty(&mut self) -> (Vec<EntrySlot>, Vec<NodeId>) {
        let mut entries = std::mem::take(&mut self.dirty_entries);
        let mut origins = std::mem::take(&mut self.dirty_origins);
        entries.sort_unstable();
        entries.dedup();
        origins.sort_unstable();
        origins.dedup();
        (entries, origins)
    }

    pub fn dirty_entries(&self) -> usize {
        self.dirty_entries.len()
    }

    pub fn is_dirty(&self) -> bool {
        let dirty = !self.dirty_entries.is_empty() || !self.dirty_origins.is_empty();
        dirty || !self.removed.is_empty()
    }

    // Queries.

    pub fn find(&self, keyspace: &str, key: &[u8]) -> Option<&Kept> {
        self.slot(keyspace, key).map(|slot| self.kept(slot))
    }

    pub fn slot(&self, keyspace: &str, key: &[u8]) -> Option<EntrySlot> {
        self.keyspaces.get(keyspace)?.get(key).copied()
    }

    /// The entry in a slot that is in use.
    pub fn kept(&self, slot: EntrySlot) -> &Kept {
        self.get(slot).expect("the place is in use")
    }

    /// The entry in this slot, if any.
    pub fn get(&self, slot: EntrySlot) -> Option<&Kept> {
        self.entries.get(slot as usize)?.as_ref()
    }

    /// Entries of a keyspace whose key starts with `prefix`, in key order, including deletes.
    pub fn with_prefix<'a>(
        &'a self,
        keyspace: &str,
        prefix: &[u8],
    ) -> impl Iterator<Item = &'a Kept> + 'a {
        let from: Arc<[u8]> = prefix.into();
        let wanted = from.clone();
        self.keyspaces
            .get(keyspace)
            .into_iter()
            .flat_map(move |keys| keys.range((Bound::Included(from.clone()), Bound::Unbounded)))
            .take_while(move |(key, _)| key.starts_with(&wanted))
            .map(|(_, &slot)| self.kept(slot))
    }

    /// The slots of all entries from this key on, in the order of keyspaces and keys.
    pub fn slots_by_key(&self, keyspace: &str, key: &[u8]) -> impl Iterator<Item = EntrySlot> {
        let later = self.keyspaces.range::<str, _>((Bound::Included(keyspace), Bound::Unbounded));
        later.flat_map(move |(name, keys)| {
            let start = if **name == *keyspace { Bound::Included(key) } else { Bound::Unbounded };
            keys.range::<[u8], _>((start, Bound::Unbounded)).map(|(_, &slot)| slot)
        })
    }

    pub fn keyspaces(&self) -> impl Iterator<Item = &Arc<str>> + '_ {
        self.keyspaces.keys()
    }

    /// Entries applied after `cursor`, in apply order.
    pub fn since(&self, cursor: u64) -> impl Iterator<Item = &Kept> + '_ {
        self.by_order
            .range((Bound::Excluded(cursor), Bound::Unbounded))
            .map(|(_, &slot)| self.kept(slot))
    }

    /// Position of the last entry in the apply order; 0 if there is none.
    pub fn last_applied(&self) -> u64 {
        self.by_order.last_key_value().map_or(0, |(&order, _)| order)
    }

    /// The highest position assigned so far in the apply order.
    pub fn head(&self) -> u64 {
        self.next_order - 1
    }

    pub fn holdings(&self) -> &Holdings {
        &self.holdings
    }

    pub fn census(&self) -> &Census {
        &self.census
    }

    pub fn vector(&self) -> &VersionVector {
        &self.vector
    }

    /// Increases whenever the version vector covers more writes.
    pub fn coverings(&self) -> u64 {
        self.coverings
    }

    /// The number of live entries, and the number of all entries including deletes.
    pub fn counts(&self) -> (usize, usize) {
        (self.holdings.all.live, self.holdings.all.held)
    }

    /// Including deletes.
    pub(crate) fn held_entries(&self, keyspace: &str) -> usize {
        self.holdings.of(keyspace).held
    }

    pub fn live_entries(&self, keyspace: &str) -> usize {
        self.holdings.of(keyspace).live
    }

    /// The state fingerprint. It covers the live entries and the contiguous prefixes of the version
    /// vector. A delete that the prefixes do not show yet is included like a live entry.
    pub fn fingerprint(&self) -> Fingerprint {
        Fingerprint(self.entry_fingerprint.0.wrapping_add(self.vector_fingerprint.0))
    }

    /// The part for live entries, and for deletes that the version vector does not show yet.
    pub fn entry_fingerprint(&self) -> Fingerprint {
        self.entry_fingerprint
    }

    /// The part for the contiguous prefixes of the version vector.
    pub fn vector_fingerprint(&self) -> Fingerprint {
        self.vector_fingerprint
    }

    /// Changes of the state fingerprint's elements since the caller last cleared this list, in
    /// order.
    pub fn live_changes(&mut self) -> &mut Vec<LiveChange> {
        &mut self.live_changes
    }

    pub fn has_keyspace(&self, keyspace: &str) -> bool {
        self.keyspaces.contains_key(keyspace)
    }

    /// Bytes of all live keys and values.
    pub fn bytes(&self) -> usize {
        self.holdings.all.bytes
    }

    /// Whether the keyspace has live entries.
    pub fn has_values(&self, keyspace: &str) -> bool {
        self.live_entries(keyspace) > 0
    }

    // Private.

    /// Marks the write of this entry, and those that it replaced, as applied.
    fn cover(&mut self, entry: &Entry) {
        self.causal.applied(entry);
        self.cover_dot(entry.dot);
        self.cover_superseded(&entry.superseded);
    }

    pub(super) fn cover_dot(&mut self, dot: Dot) {
        let before = self.vector.upto(dot.origin);
        self.vector.add(dot);
        self.vector_moved(dot.origin, before);
    }

    pub(super) fn cover_superseded(&mut self, superseded: &Superseded) {
        for (origin, from, to) in superseded.ranges() {
            if !self.has_room_for_writer(origin) || self.is_pruned(origin, to) {
                continue;
            }
            let before = self.vector.upto(origin);
            self.vector.add_range(origin, from, to);
            self.vector_moved(origin, before);
        }
    }

    fn is_pruned(&self, origin: NodeId, upto: u64) -> bool {
        self.pruned.get(&origin).is_some_and(|&known| upto <= known)
    }

    fn vector_moved(&mut self, origin: NodeId, before: u64) {
        self.coverings += 1;
        self.causal.covered_more(origin);
        if self.track_dirty {
            self.dirty_origins.push(origin);
        }
        let after = self.vector.upto(origin);
        if after == before {
            return;
        }
        let fingerprint = |upto: u64| {
            self.key.wide(domain::VECTOR_FINGERPRINT, &[&origin.0, &upto.to_le_bytes()])
        };
        if before > 0 {
            self.vector_fingerprint -= fingerprint(before);
        }
        if after > 0 {
            self.vector_fingerprint += fingerprint(after);
        }
        self.show_in_vector(origin, after);
    }

    /// Removes temporary elements from the fingerprint that the version vector shows now.
    fn show_in_vector(&mut self, origin: NodeId, upto: u64) {
        while let Some(&in_vector) =
            self.not_in_vector.range((origin, 0, 0)..=(origin, upto, u32::MAX)).next()
        {
            self.not_in_vector.remove(&in_vector);
            let (_, _, slot) = in_vector;
            let fingerprint = self.kept(slot).fingerprint;
            self.entry_fingerprint -= fingerprint;
            self.live_changes.push(LiveChange { fingerprint, slot, live: false });
        }
    }

    fn insert(&mut self, entry: Entry) -> EntrySlot {
        let slot = self.vacant.pop().unwrap_or(self.entries.len() as EntrySlot);
        let keys = self.keyspaces.entry(entry.keyspace.clone()).or_default();
        keys.insert(entry.key.clone(), slot);
        let fingerprint = self.count_in(slot, &entry);
        let order = self.append(slot);
        let kept = Some(Kept { entry, applied: order, created: order, fingerprint });
        match self.entries.get_mut(slot as usize) {
            Some(place) => *place = kept,
            None => self.entries.push(kept),
        }
        self.touch(slot);
        slot
    }

    pub(super) fn replace(&mut self, slot: EntrySlot, mut entry: Entry) {
        let kept = self.entries[slot as usize].take().expect("in use");
        let mut dropped = entry.superseded.join(&kept.entry.superseded);
        dropped.extend(entry.superseded.add(kept.entry.dot));
        entry.inherit(&kept.entry);
        self.shorten_causes(&mut entry);
        // The maps and all versions of the entry share one allocation of the key.
        entry.key = kept.entry.key.clone();
        entry.keyspace = kept.entry.keyspace.clone();
        self.note_dropped(dropped);
        self.count_out(slot, &kept);
        self.by_order.remove(&kept.applied);
        let fingerprint = self.count_in(slot, &entry);
        let applied = self.append(slot);
        self.entries[slot as usize] =
            Some(Kept { entry, applied, created: kept.created, fingerprint });
        self.touch(slot);
    }

    /// Updates counters and fingerprint for a new entry, and returns the entry's fingerprint.
    pub(super) fn count_in(&mut self, slot: EntrySlot, entry: &Entry) -> u128 {
        let fingerprint = entry.fingerprint(&self.key);
        self.holdings.add(slot, entry);
        if entry.is_tombstone() {
            self.dead.insert(slot);
        }
        self.census.add(slot, entry, &self.limits);
        *self.by_origin.entry(entry.dot.origin).or_default() += 1;
        let not_in_vector =
            !entry.is_in_fingerprint() && self.vector.upto(entry.dot.origin) < entry.dot.seq;
        if not_in_vector {
            self.not_in_vector.insert((entry.dot.origin, entry.dot.seq, slot));
        }
        if not_in_vector || entry.is_in_fingerprint() {
            self.entry_fingerprint += fingerprint;
            self.live_changes.push(LiveChange { fingerprint, slot, live: true });
        }
        if let Some(lifetime) = entry.fields.lifetime() {
            self.expirations.insert((lifetime.next_change(), slot));
        }
        fingerprint
    }

    pub(super) fn count_out(&mut self, slot: EntrySlot, kept: &Kept) {
        let Kept { entry, fingerprint, .. } = kept;
        self.holdings.remove(slot, entry);
        self.dead.remove(&slot);
        self.census.remove(slot, entry);
        let held = self.by_origin.get_mut(&entry.dot.origin).expect("counted in");
        *held -= 1;
        if *held == 0 {
            self.by_origin.remove(&entry.dot.origin);
        }
        let not_in_vector = self.not_in_vector.remove(&(entry.dot.origin, entry.dot.seq, slot));
        if not_in_vector || entry.is_in_fingerprint() {
            self.entry_fingerprint -= *fingerprint;
            self.live_changes.push(LiveChange { fingerprint: *fingerprint, slot, live: false });
        }
        if let Some(lifetime) = entry.fields.lifetime() {
            self.expirations.remove(&(lifetime.next_change(), slot));
        }
    }

    /// Removes a key. The version vector still covers its writes.
    pub(super) fn remove(&mut self, slot: EntrySlot) -> Entry {
        let kept = self.entries[slot as usize].take().expect("in use");
        self.count_out(slot, &kept);
        self.by_order.remove(&kept.applied);
        let entry = kept.entry;
        let keys = self.keyspaces.get_mut(&entry.keyspace).expect("it holds the key");
        keys.remove(&entry.key);
        if keys.is_empty() {
            self.keyspaces.remove(&entry.keyspace);
        }
        self.vacant.push(slot);
        if self.track_dirty {
            self.removed.push(disk::entry_key(&entry));
        }
        entry
    }

    /// Returns the disk keys of entries removed since the last call.
    pub fn take_removed(&mut self) -> Vec<Vec<u8>> {
        std::mem::take(&mut self.removed)
    }

    /// Removes an origin from the version vector.
    pub(super) fn uncover(&mut self, origin: NodeId) {
        let before = self.vector.upto(origin);
        self.vector.remove(origin);
        self.losers.remove(&origin);
        self.vector_moved(origin, before);
    }

    pub(super) fn remember_pruned(&mut self, origin: NodeId, upto: u64) {
        if self.pruned.insert(origin, upto).is_none() {
            self.pruned_order.push_back(origin);
        }
        if self.pruned_order.len() > PRUNED_MAX {
            let oldest = self.pruned_order.pop_front();
            oldest.map(|origin| self.pruned.remove(&origin));
        }
    }

    pub(super) fn append(&mut self, slot: EntrySlot) -> u64 {
        let order = self.next_order;
        self.next_order += 1;
        self.by_order.insert(order, slot);
        order
    }

    pub(super) fn touch(&mut self, slot: EntrySlot) {
        if self.track_dirty {
            self.dirty_entries.push(slot);
        }
    }
}

/// If two values have different kinds, one of them is discarded. Returns it as a conflict if its
/// writer had not seen the other.
fn lost_by_kind(standing: &Entry, entry: &Entry) -> Option<Conflict> {
    let (kept, lost) = match standing.kind().cmp(&entry.kind()) {
        Ordering::Equal => return None,
        Ordering::Greater => (standing, entry),
        Ordering::Less => (entry, standing),
    };
    (!kept.superseded.covers(lost.dot)).then(|| conflict(kept, lost))
}

/// An entry that has lost to one whose writer did not know it.
enum Loser {
    Write(Conflict),
    /// A copy from a backup is meant to lose, so that is no conflict.
    Copy(Dot),
}

impl Loser {
    fn of(kept: &Entry, discarded: &Entry) -> Loser {
        match discarded.original() {
            Some(_) => Loser::Copy(discarded.dot),
            None => Loser::Write(conflict(kept, discarded)),
        }
    }
}

fn conflict(kept: &Entry, discarded: &Entry) -> Conflict {
    Conflict { kept: Some((kept.dot, kept.timestamp)), ..conflict_without_winner(discarded) }
}

/// A conflict for a discarded write when the winning write is not known.
pub fn conflict_without_winner(discarded: &Entry) -> Conflict {
    let readable = discarded.merged.as_ref().map(|merged| merged.to_text());
    let value = readable.as_deref().or(discarded.value.as_deref()).filter(|_| discarded.is_live());
    Conflict {
        keyspace: discarded.keyspace.clone(),
        key: discarded.key.clone(),
        kept: None,
        discarded: (discarded.dot, discarded.timestamp),
        value: value.map(|v| v[..v.len().min(CONFLICT_VALUE_BYTES_MAX)].into()),
        value_len: value.map_or(0, |v| v.len()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::clocks::Hlc;
    use crate::base::rng::Rng;

    fn store() -> Store {
        Store::new(HashKey::for_cluster("s"), false)
    }

    fn entry(origin: u128, seq: u64, key: u64, timestamp: u64, value: Option<u8>) -> Entry {
        Entry {
            keyspace: "kv".into(),
            key: key.to_le_bytes().as_slice().into(),
            value: value.map(|v| [v].as_slice().into()),
            merged: None,
            timestamp: Hlc(timestamp),
            dot: Dot { origin: NodeId::from_u128(origin), seq },
            group: (seq, 1),
            superseded: Superseded::default(),
            fields: Default::default(),
        }
    }

    fn apply_all(entries: &[Entry]) -> Store {
        let mut s = store();
        for e in entries {
            s.receive(e.clone(), false, &mut |_| {});
        }
        s
    }

    /// Any order and repetition of a log of writes, some with equal timestamps, gives the same
    /// state, version vector and fingerprint.
    #[test]
    fn merge_is_commutative_associative_and_idempotent() {
        let mut rng = Rng::from_u64(11);
        for _ in 0..400 {
            let mut seqs = [0u64; 3];
            let mut log: Vec<Entry> = (0..24)
                .map(|_| {
                    let origin = rng.index(3);
                    seqs[origin] += 1;
                    let value = rng.chance(0.7).then(|| rng.below(4) as u8);
                    entry(origin as u128, seqs[origin], rng.below(4), 1 + rng.below(6), value)
                })
                .collect();
            let reference = apply_all(&log);
            log.extend(log.clone());
            rng.shuffle(&mut log);
            let other = apply_all(&log);
            assert_eq!(reference.fingerprint(), other.fingerprint());
            assert_eq!(reference.vector(), other.vector());
            assert_eq!(reference.counts(), other.counts());
        }
    }

    #[test]
    fn an_entry_covers_the_writes_that_it_replaced() {
        let mut a = store();
        for seq in 1..=5 {
            a.receive(entry(1, seq, 9, seq, Some(1)), false, &mut |_| {});
        }
        let last = a.find("kv", &9u64.to_le_bytes()).unwrap().entry.clone();
        let mut b = store();
        b.receive(last, false, &mut |_| {});
        assert_eq!(a.vector(), b.vector());
        assert_eq!(a.fingerprint(), b.fingerprint());
        assert_eq!(b.receive(entry(1, 3, 9, 3, Some(1)), false, &mut |_| {}), MergeResult::Stale);
    }

    #[test]
    fn concurrent_writes_are_counted_causal_ones_are_not() {
        let mut a = store();
        a.apply(entry(1, 1, 9, 5, Some(1)));
        a.apply(entry(2, 1, 9, 6, Some(2)));
        assert_eq!(a.take_discarded().len(), 1);
        let mut causal = entry(1, 2, 9, 7, Some(3));
        causal.superseded.add(Dot { origin: NodeId::from_u128(2), seq: 1 });
        a.apply(causal);
        assert!(a.take_discarded().is_empty());
    }

    /// Earlier writes of the delete's writer are missing, so the contiguous prefix does not show
    /// the delete.
    #[test]
    fn a_delete_beyond_a_hole_is_part_of_the_fingerprint() {
        let (mut a, mut b) = (store(), store());
        a.apply(entry(1, 7, 9, 5, None));
        assert_ne!(a.fingerprint(), b.fingerprint());
        b.apply(entry(2, 1, 9, 4, None));
        a.apply(entry(2, 1, 9, 4, None));
        assert_ne!(a.fingerprint(), b.fingerprint(), "b has the older of two deletes");
        b.apply(entry(1, 7, 9, 5, None));
        assert_eq!(a.fingerprint(), b.fingerprint());
        for seq in 1..7 {
            a.apply(entry(1, seq, seq, seq, Some(1)));
        }
        assert_ne!(a.fingerprint(), b.fingerprint());
        for seq in (1..7).rev() {
            b.apply(entry(1, seq, seq, seq, Some(1)));
        }
        assert_eq!(a.fingerprint(), b.fingerprint());
        let in_vector = a.live_changes().iter().filter(|change| !change.live).count();
        assert_eq!(in_vector, 1, "the prefix shows the delete now");
    }

    #[test]
    fn a_deleted_key_stays_deleted_when_old_writes_arrive_late() {
        let mut a = store();
        a.apply(entry(1, 1, 9, 5, Some(1)));
        a.apply(entry(1, 2, 9, 6, None));
        assert_eq!(a.counts().0, 0);
        assert_eq!(a.receive(entry(1, 1, 9, 5, Some(1)), false, &mut |_| {}), MergeResult::Stale);
        assert_eq!(
            a.receive(entry(2, 1, 9, 4, Some(1)), false, &mut |_| {}),
            MergeResult::Lost { discarded: true }
        );
        assert_eq!(a.counts().0, 0);
    }

    #[test]
    fn a_group_becomes_visible_as_a_whole() {
        let part = |seq| Entry { group: (1, 3), ..entry(1, seq, seq, 5, Some(1)) };
        let mut a = store();
        let mut seen = Vec::new();
        for seq in [3, 1] {
            assert_eq!(a.receive(part(seq), false, &mut |s| seen.push(s)), MergeResult::Staged);
            assert_eq!((a.counts().0, a.vector().upto(NodeId::from_u128(1))), (0, 0));
        }
        a.receive(part(2), false, &mut |s| seen.push(s));
        assert_eq!((a.counts().0, seen.len(), a.vector().upto(NodeId::from_u128(1))), (3, 3, 3));
    }

    #[test]
    fn a_sync_sends_only_changes() {
        let mut a = store();
        for seq in 1..=10 {
            a.apply(entry(1, seq, seq, seq, Some(1)));
        }
        let head = a.head();
        a.apply(entry(1, 11, 4, 11, Some(2)));
        let changed: Vec<_> = a.since(head).map(|k| k.entry.dot.seq).collect();
        assert_eq!(changed, [11]);
        assert_eq!(a.since(0).count(), 10);
    }

    #[test]
    fn an_effect_waits_for_a_whole_group_although_its_last_write_is_overwritten() {
        let after = |cause: Option<Dot>, mut entry: Entry| {
            let mut causes = crate::state::causal::Causes::default();
            cause.into_iter().for_each(|dot| causes.add(dot));
            entry.fields.set_causes(Some(causes));
            entry
        };
        let in_group = |seq| Entry { group: (1, 2), ..after(None, entry(1, seq, seq, 1, Some(0))) };
        let [first, last] = [1, 2].map(in_group);
        let effect = after(Some(last.dot), entry(1, 3, 3, 2, Some(0)));
        let mut replacement = after(Some(last.dot), entry(2, 1, 2, 3, Some(1)));
        replacement.overwrite(&last);

        let mut store = Store::new(HashKey::for_cluster("test"), false);
        let mut shown = 0;
        for early in [replacement, effect] {
            assert_eq!(store.receive(early, false, &mut |_| shown += 1), MergeResult::Held);
        }
        for part in [first, last] {
            store.receive(part, false, &mut |_| shown += 1);
        }
        assert_eq!((shown, store.held_back()), (4, 0));
    }
}
