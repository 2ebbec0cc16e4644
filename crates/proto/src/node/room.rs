//! Takes the measurements of the process's memory, and shows what uses the room of a node.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

use super::{Node, View};
use crate::base::policy::{MEMBER_KEYS, SERVICES};
use crate::membership::facts::{Facts, RecordRoom};
use crate::state::memory::{MemoryBudget, ProcessMemory};
use crate::state::room::{CATALOG, Occupancy};

/// What one keyspace takes on this node.
#[doc(hidden)]
#[derive(Clone, Debug, Default)]
pub struct KeyspaceUse {
    /// Of its live keys and values.
    pub bytes: usize,
    pub memory: usize,
    /// The names of the members whose writes take the most memory, each with that memory.
    pub writers: Vec<(String, usize)>,
}

impl Node {
    /// From now on, the node refuses entries for which the process lacks the memory.
    #[doc(hidden)]
    pub fn set_memory(&mut self, process: ProcessMemory) {
        self.replica.set_memory(process);
    }

    /// Counts what the caller keeps for the services of this node towards their limit.
    #[doc(hidden)]
    pub fn set_registered_memory(&mut self, bytes: usize) {
        self.replica.set_registered_memory(bytes);
    }
}

#[doc(hidden)]
impl<'a> View<'a> {
    pub fn memory_budget(&self) -> Option<MemoryBudget> {
        self.node.replica.store().memory_budget()
    }

    pub fn registered_memory(&self) -> usize {
        self.node.replica.store().registered_memory()
    }

    /// The memory of all services, including [`View::registered_memory`], and its limit.
    pub fn service_memory(&self) -> Occupancy {
        self.node.replica.store().service_memory()
    }

    /// The limits that clients meet in each keyspace. The one with the most memory comes first.
    pub fn occupancies(&self) -> impl Iterator<Item = (&'a str, Occupancy)> + use<'a> {
        let store = self.node.replica.store();
        let unsigned =
            store.holdings().keyspaces.iter().map(|(name, it)| (&**name, it.amount.memory));
        let signed = CATALOG.map(|name| (name, store.signed_memory(name)));
        let mut keyspaces =
            Vec::from_iter(unsigned.chain(signed.into_iter().filter(|it| it.1 > 0)));
        keyspaces.sort_by_key(|(_, memory)| Reverse(*memory));

        let names = keyspaces.into_iter().map(|(name, _)| name);
        names.flat_map(move |name| store.occupancies(name).map(move |limit| (name, limit)))
    }

    /// The worst status in the latest record of an instance, if this node holds only an earlier one.
    pub fn refused_health(&self, key: &[u8]) -> Option<u8> {
        match self.is_signed(SERVICES) {
            true => self.node.signed.as_ref()?.item(SERVICES, key)?.1.refused_health,
            false => self.node.replica.store().refused_health(key),
        }
    }

    pub fn keyspace_uses(&self) -> BTreeMap<Arc<str>, KeyspaceUse> {
        let swim = &self.node.swim;
        let mut found = BTreeMap::<Arc<str>, (usize, BTreeMap<String, usize>)>::new();
        for (keyspace, holding) in &self.node.replica.store().holdings().keyspaces {
            let (bytes, writers) = found.entry(keyspace.clone()).or_default();
            *bytes += holding.amount.bytes;
            for (&writer, memory) in &holding.writers {
                *writers.entry(swim.name_of(swim.author_of(writer))).or_default() += memory;
            }
        }

        for (keyspace, size) in self.node.signed.iter().flat_map(|signed| signed.sizes()) {
            let (bytes, writers) = found.entry(keyspace.clone()).or_default();
            *bytes += size.bytes;
            let mut unnamed = size.memory;
            for (memory, author) in size.authors.iter().rev().take(WRITERS_NAMED) {
                *writers.entry(author.to_string()).or_default() += memory;
                unnamed -= memory;
            }
            *writers.entry(String::new()).or_default() += unnamed;
        }

        for member in self.member_keys_since(0) {
            let Some(keys) = self.member_keys(member.id) else { continue };
            let (bytes, writers) = found.entry(MEMBER_KEYS.into()).or_default();
            *bytes += keys.bytes();
            *writers.entry(member.name.to_string()).or_default() += keys.memory_bytes();
        }

        let summed = found.into_iter().map(|(keyspace, (bytes, mut writers))| {
            // Signed items also take memory in the catalog, which no single document accounts for.
            let signed = self.node.replica.store().signed_memory(&keyspace);
            let memory = signed.max(writers.values().sum());
            writers.remove(""); // the smaller authors, or a protected keyspace
            let mut writers = Vec::from_iter(writers);
            writers.sort_by_key(|(_, memory)| Reverse(*memory));
            writers.truncate(WRITERS_NAMED);
            (keyspace, KeyspaceUse { bytes, memory, writers })
        });
        summed.collect()
    }

    /// The reserved tags that this node has refused for lack of room.
    pub fn refused_tags(&self) -> Vec<String> {
        self.node.swim.refused_tags().map(str::to_owned).collect()
    }

    /// The other live members whose records may lack the room for a status tag of so many bytes.
    pub fn crowded_members(&self, bytes: usize) -> impl Iterator<Item = &'a Facts> + use<'a> {
        let table = self.node.swim.table();
        let others = table.live().iter().map(|&slot| &**table.facts(slot));
        others.filter(move |facts| {
            !RecordRoom::Long.holds(facts.bytes.len() + bytes, facts.tags.len() + 1)
        })
    }
}

const WRITERS_NAMED: usize = 3;
