//! Decides whether the store has room for an entry.
//!
//! Ordinary keyspaces share the limits. Those with room of their own, such as that of services, have
//! them once more each.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::entry::Entry;
use super::memory::{self, MemoryBudget, ProcessMemory};
use super::store::Store;
use crate::base::clocks::Hlc;
use crate::base::id::NodeId;
use crate::base::limited;
use crate::base::policy::{DEFAULT_KEYSPACE, EXTERNALS, SERVICES, WITH_OWN_ROOM, has_own_room};

/// Bytes of live keys and values that may be held.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Quota {
    /// In all.
    pub state: usize,
    /// In a single keyspace.
    pub keyspace: usize,
}

/// What a write adds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Growth {
    pub bytes: usize,
    pub memory: usize,
}

/// Who wants to add something.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Applicant {
    Client,
    Peer,
}

/// How much of one limit is in use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Occupancy {
    pub what: &'static str,
    pub used: usize,
    pub max: usize,
}

#[derive(Debug)]
pub(super) struct StateBounds {
    quota: Quota,
    /// `None` unless the caller measures the process.
    memory: Option<MemoryBudget>,
    /// What the caller keeps for the services of this node. It counts like their entries.
    registered: usize,
    /// What the signed state of each keyspace in [`CATALOG`] takes. It counts like their entries too.
    signed: [usize; 2],
    /// The keyspace and the growth of the last entry that was refused.
    refused: Option<(Arc<str>, Growth)>,
    /// For the instances whose latest record was refused: its time and its health.
    refused_health: BTreeMap<Arc<[u8]>, (Hlc, u8)>,
}

/// The keyspaces of the catalog.
pub(crate) const CATALOG: [&str; 2] = [SERVICES, EXTERNALS];

impl Default for StateBounds {
    fn default() -> StateBounds {
        let quota = Quota { state: usize::MAX, keyspace: usize::MAX };
        let (memory, registered, signed, refused, refused_health) = Default::default();
        StateBounds { quota, memory, registered, signed, refused, refused_health }
    }
}

impl Store {
    pub fn set_quota(&mut self, quota: Quota) {
        self.bounds.quota = quota;
    }

    pub fn set_memory(&mut self, process: ProcessMemory) {
        let taken = self.all_memory();
        self.bounds.memory = Some(MemoryBudget::after(self.bounds.memory, process, taken));
    }

    pub fn memory_budget(&self) -> Option<MemoryBudget> {
        self.bounds.memory
    }

    pub fn set_registered_memory(&mut self, bytes: usize) {
        self.bounds.registered = bytes;
    }

    pub fn registered_memory(&self) -> usize {
        self.bounds.registered
    }

    /// Counts a change of what the signed state of a keyspace takes, if it is one of the catalog.
    pub(crate) fn count_signed_memory(&mut self, keyspace: &str, before: usize, after: usize) {
        if let Some(number) = CATALOG.iter().position(|name| *name == keyspace) {
            self.bounds.signed[number] = self.bounds.signed[number] + after - before;
        }
    }

    pub(crate) fn signed_memory(&self, keyspace: &str) -> usize {
        CATALOG.iter().position(|name| *name == keyspace).map_or(0, |at| self.bounds.signed[at])
    }

    fn all_memory(&self) -> usize {
        let StateBounds { registered, signed: [services, externals], .. } = self.bounds;
        self.holdings.all.memory + registered + services + externals
    }

    pub(crate) fn refused_health(&self, key: &[u8]) -> Option<u8> {
        self.bounds.refused_health.get(key).map(|&(_, health)| health)
    }

    /// Keeps the health of a refused record, if it is the latest of a known instance or has the
    /// checks of a node. Returns whether the kept health has changed.
    pub(crate) fn keep_refused_health(&mut self, entry: &Entry, health: u8) -> bool {
        let held = self.find(SERVICES, &entry.key).map(|kept| &kept.entry);
        let is_owners = entry.key.first_chunk().is_some_and(|id| entry.dot.is_from(NodeId(*id)));
        let is_of_node = entry.key.len() == size_of::<NodeId>();
        let is_known = held.is_some_and(Entry::is_live)
            || is_of_node && self.with_prefix(SERVICES, &entry.key).next().is_some();

        let kept = self.bounds.refused_health.get(&entry.key).copied();
        let latest = kept.map(|(time, _)| time).max(held.map(|held| held.timestamp));
        if !is_owners || !is_known || latest >= Some(entry.timestamp) {
            return false;
        }

        self.bounds.refused_health.insert(Arc::clone(&entry.key), (entry.timestamp, health));
        kept.is_none_or(|(_, before)| before != health)
    }

    /// A record that is stored takes the place of an earlier one that was refused.
    pub(super) fn forget_refused_health(&mut self, entry: &Entry) {
        let kept = self.bounds.refused_health.get(&entry.key);
        if kept.is_some_and(|(time, _)| *time <= entry.timestamp) && *entry.keyspace == *SERVICES {
            self.bounds.refused_health.remove(&entry.key);
        }
    }

    /// The memory of services, and its limit.
    pub fn service_memory(&self) -> Occupancy {
        let [.., memory] = self.sizes(SERVICES, Applicant::Client);
        memory
    }

    pub fn has_too_many_tombstones(&self) -> bool {
        let taken = self.census().tombstone_bytes;
        self.bounds.memory.is_some_and(|budget| taken > budget.for_tombstones())
    }

    /// The ordinary keyspaces that have live entries.
    pub fn live_keyspaces(&self) -> usize {
        self.holdings.shared_keyspaces
    }

    /// Those, and the ones with only deletes.
    pub fn held_keyspaces(&self) -> usize {
        self.keyspaces.len() - WITH_OWN_ROOM.iter().filter(|name| self.has_keyspace(name)).count()
    }

    /// A limit that has been reached, with its name.
    pub fn shortage(&self) -> Option<(&'static str, usize)> {
        let refused = self.bounds.refused.as_ref();
        let room = refused.map_or(self.holdings.shared, |(name, _)| self.holdings.in_room_of(name));

        // Including deletes, twice as many are allowed.
        let keyspaces = self.live_keyspaces().max(self.held_keyspaces() / 2);
        let held = [
            ("keyspaces", keyspaces, self.limits.keyspaces),
            (limited::ENTRIES, room.live.max(room.held / 2), self.limits.entries),
            (limited::WRITERS, self.vector.len(), self.writers_max(true)),
        ];
        let full = held.into_iter().find(|(_, held, max)| held >= max);
        full.map(|(what, _, max)| (what, max)).or_else(|| {
            let (keyspace, growth) = refused?;
            self.over_quota(keyspace, *growth, Applicant::Peer)
        })
    }

    /// The limit of writers. The last quarter is reserved for writers that begin with a delete, so
    /// that every member can free capacity.
    pub fn writers_max(&self, with_value: bool) -> usize {
        let most = self.limits.writers;
        if with_value { most - most / 4 } else { most }
    }

    /// Whether the vector may take a writer that comes without an entry of its own. Each side of a
    /// cut admits writers up to the limit, so together they would use up the reserve for deletes.
    pub(super) fn has_room_for_writer(&self, origin: NodeId) -> bool {
        self.vector.len() < self.writers_max(true) || self.vector.knows(origin)
    }

    /// The limit that this growth of a keyspace exceeds, with its name.
    pub fn over_quota(
        &self,
        keyspace: &str,
        growth: Growth,
        applicant: Applicant,
    ) -> Option<(&'static str, usize)> {
        let added = [growth.bytes, growth.bytes, growth.memory];
        let mut limits = self.sizes(keyspace, applicant);
        if let (SERVICES, Applicant::Client, Some(budget)) =
            (keyspace, applicant, self.bounds.memory)
        {
            let [.., memory] = &mut limits;
            memory.max += budget.for_own_instances();
        }

        let mut limits = limits.into_iter().zip(added);
        let (exceeded, _) =
            limits.find(|(limit, added)| *added > 0 && limit.used + added > limit.max)?;
        Some((exceeded.what, exceeded.max))
    }

    /// The limits that a client meets who writes to this keyspace.
    pub fn occupancies(&self, keyspace: &str) -> impl Iterator<Item = Occupancy> {
        let entries = self.holdings.in_room_of(keyspace).live;
        let keyspaces = if has_own_room(keyspace) { 0 } else { self.live_keyspaces() };
        self.sizes(keyspace, Applicant::Client).into_iter().chain([
            Occupancy { what: limited::ENTRIES, used: entries, max: self.limits.entries },
            Occupancy { what: "keyspaces", used: keyspaces, max: self.limits.keyspaces },
        ])
    }

    /// Whether there is room for a received entry. If not, [`Store::shortage`] says why.
    pub(super) fn admits(&mut self, entry: &Entry) -> bool {
        let has_room = self.has_room(entry);
        if !has_room {
            self.bounds.refused = Some((entry.keyspace.clone(), self.growth(entry)));
        }
        has_room
    }

    /// The same for an atomic group, whose parts have to fit together.
    pub(super) fn admits_group(&mut self, parts: &[Entry]) -> bool {
        let mut total = Growth::default();
        for part in parts {
            if !self.admits(part) {
                return false;
            }

            let growth = self.growth(part);
            total.bytes += growth.bytes;
            total.memory += growth.memory;

            // Changes of services may exceed the limits, and `admits` has judged those.
            let exceeded = self.over_quota(&part.keyspace, total, Applicant::Peer);
            if exceeded.is_some() && *part.keyspace != *SERVICES {
                self.bounds.refused = Some((part.keyspace.clone(), total));
                return false;
            }
        }
        true
    }

    /// Whether what is stored explains a refusal at this limit, and not just the size of a request.
    pub fn is_short_of(&self, what: &str) -> bool {
        let keyspaces = self.keyspaces().map(|name| &**name).chain([DEFAULT_KEYSPACE]);
        let mut limits = keyspaces.flat_map(|name| self.occupancies(name));
        self.shortage().is_some()
            || limits.any(|limit| limit.what == what && limit.used >= limit.max / 2)
    }

    pub(super) fn has_memory_for(&self, entry: &Entry) -> bool {
        let growth = Growth { bytes: 0, ..self.growth(entry) };
        self.over_quota(&entry.keyspace, growth, Applicant::Peer).is_none()
    }

    pub fn has_room(&self, entry: &Entry) -> bool {
        let keyspace = &*entry.keyspace;
        let kept = self.find(keyspace, &entry.key);
        // An adoption frees writers, as a delete does.
        let adopts = kept.is_some_and(|kept| entry.timestamp == kept.entry.timestamp.next());
        let writers = self.writers_max(entry.is_live() && !adopts);
        if self.vector.len() >= writers && !self.vector.knows(entry.dot.origin) {
            return false;
        }

        let room = self.holdings.in_room_of(keyspace);
        let is_apart = has_own_room(keyspace);
        let has_place = kept.is_some()
            || room.held < 2 * self.limits.entries
                && (is_apart
                    || self.has_keyspace(keyspace)
                    || self.held_keyspaces() < 2 * self.limits.keyspaces);
        let is_counted = entry.is_tombstone() || kept.is_some_and(|kept| kept.entry.is_live());
        let has_room = room.live < self.limits.entries
            && (is_apart
                || self.live_keyspaces() < self.limits.keyspaces
                || self.has_values(keyspace));
        let fits = || self.over_quota(keyspace, self.growth(entry), Applicant::Peer).is_none();
        has_place && ((is_counted || has_room) && fits() || self.is_urgent(entry, is_counted))
    }

    /// Whether an entry may exceed the limits because it can take a service out of use: it replaces
    /// a service, or it has the checks of a node, whose key is only an identity. Services can grow
    /// to twice the quota in this way, but only a little beyond their memory.
    fn is_urgent(&self, entry: &Entry, replaces: bool) -> bool {
        let Quota { state, keyspace } = self.bounds.quota;
        let held = self.holdings.of(SERVICES).bytes;
        let is_of_node = || (*entry.key).try_into().is_ok_and(|id| entry.dot.is_from(NodeId(id)));
        if *entry.keyspace != *SERVICES || !(replaces || held > 0 && is_of_node()) {
            return false;
        }

        let (growth, Occupancy { used, max, .. }) = (self.growth(entry), self.service_memory());
        let margin = self.bounds.memory.map_or(0, MemoryBudget::for_known_instances);
        (held + growth.bytes) / 2 <= state.min(keyspace)
            && (growth.memory == 0 || used + growth.memory <= max + margin)
    }

    /// What the live entries gain if this one replaces the present one of its key.
    fn growth(&self, entry: &Entry) -> Growth {
        if entry.is_tombstone() || memory::is_acl_delete(&entry.keyspace, &entry.key) {
            return Growth::default();
        }

        let stored = self.find(&entry.keyspace, &entry.key).map(|kept| &kept.entry);
        let before = stored.filter(|stored| !stored.is_tombstone());
        let bytes = entry.bytes().saturating_sub(before.map_or(0, Entry::bytes));
        // Of a value that merges, the decoded part is counted once it is stored.
        Growth { bytes, memory: memory::growth(entry.bytes(), memory::listed_for(entry), before) }
    }

    fn own_room(&self, budget: MemoryBudget, keyspace: &str) -> usize {
        let memory_of = |name| self.holdings.of(name).memory + self.memory_beside(name);
        let room = budget.for_own_room(self.all_memory() - memory_of(keyspace));
        match keyspace {
            SERVICES => room.min(budget.for_catalog(memory_of(EXTERNALS))),
            EXTERNALS => room.min(budget.for_catalog(memory_of(SERVICES))),
            _ => room,
        }
    }

    /// What counts towards the limit of a keyspace besides its entries.
    fn memory_beside(&self, keyspace: &str) -> usize {
        self.signed_memory(keyspace) + if keyspace == SERVICES { self.bounds.registered } else { 0 }
    }

    fn sizes(&self, keyspace: &str, applicant: Applicant) -> [Occupancy; 3] {
        let StateBounds { quota, memory, .. } = self.bounds;
        let (mut all, mut own) = (self.holdings.all, self.holdings.of(keyspace));
        all.memory = self.all_memory();
        own.memory += self.memory_beside(keyspace);
        let shared = self.holdings.shared;

        let (bytes, taken, allowed) = match applicant {
            _ if has_own_room(keyspace) => {
                (own.bytes, own.memory, memory.map(|budget| self.own_room(budget, keyspace)))
            }
            Applicant::Client => (all.bytes, all.memory, memory.map(MemoryBudget::for_clients)),
            // If services counted here, a newcomer that gets them first would refuse the last keys.
            Applicant::Peer => (shared.bytes, all.memory, memory.map(MemoryBudget::for_peers)),
        };
        [
            Occupancy { what: limited::STATE_BYTES, used: bytes, max: quota.state },
            Occupancy { what: limited::KEYSPACE_BYTES, used: own.bytes, max: quota.keyspace },
            Occupancy { what: limited::MEMORY, used: taken, max: allowed.unwrap_or(usize::MAX) },
        ]
    }
}
