//! Counts the entries, the bytes and the memory of each keyspace, and who has written them.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::entry::Entry;
use super::memory;
use super::store::EntrySlot;
use crate::base::id::NodeId;
use crate::base::policy::has_own_room;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Amount {
    /// Entries with a value.
    pub live: usize,
    /// Those and the deletes.
    pub held: usize,
    /// Of the live keys and values.
    pub bytes: usize,
    /// Of all entries.
    pub memory: usize,
}

#[derive(Debug, Default)]
pub struct KeyspaceHolding {
    pub amount: Amount,
    /// The memory of the entries, by their last writers.
    pub writers: BTreeMap<NodeId, usize>,
}

#[derive(Debug, Default)]
pub struct Holdings {
    pub all: Amount,
    /// Of the keyspaces without room of their own.
    pub shared: Amount,
    /// How many of those have a value.
    pub shared_keyspaces: usize,
    pub keyspaces: BTreeMap<Arc<str>, KeyspaceHolding>,
    /// The memory that was counted for each slot. An entry can change in place afterwards.
    counted: Vec<usize>,
}

impl Holdings {
    pub fn of(&self, keyspace: &str) -> Amount {
        self.keyspaces.get(keyspace).map(|holding| holding.amount).unwrap_or_default()
    }

    /// What takes the room that this keyspace uses.
    pub fn in_room_of(&self, keyspace: &str) -> Amount {
        if has_own_room(keyspace) { self.of(keyspace) } else { self.shared }
    }

    pub(super) fn add(&mut self, slot: EntrySlot, entry: &Entry) {
        let memory = memory::of_entry(entry) + memory::of_history(entry);
        self.counted.resize(self.counted.len().max(slot as usize + 1), 0);
        self.counted[slot as usize] = memory;

        self.count(entry, memory, |sum, part| *sum += part);
    }

    pub(super) fn remove(&mut self, slot: EntrySlot, entry: &Entry) {
        self.count(entry, self.counted[slot as usize], |sum, part| {
            *sum = sum.checked_sub(part).expect("the entry was counted in");
        });
    }

    fn count(&mut self, entry: &Entry, memory: usize, change: impl Fn(&mut usize, usize)) {
        let live = usize::from(entry.is_live());
        let change_amount = |amount: &mut Amount| {
            change(&mut amount.live, live);
            change(&mut amount.held, 1);
            change(&mut amount.bytes, if entry.is_tombstone() { 0 } else { entry.bytes() });
            change(&mut amount.memory, memory);
        };

        let holding = self.keyspaces.entry(entry.keyspace.clone()).or_default();
        let had_values = holding.amount.live > 0;
        change_amount(&mut holding.amount);
        change_amount(&mut self.all);
        if !has_own_room(&entry.keyspace) {
            let has_values = holding.amount.live > 0;
            change_amount(&mut self.shared);
            change(&mut self.shared_keyspaces, usize::from(has_values != had_values));
        }

        let written = holding.writers.entry(entry.dot.origin).or_default();
        change(written, memory);
        if *written == 0 {
            holding.writers.remove(&entry.dot.origin);
        }
        if holding.amount.held == 0 {
            self.keyspaces.remove(&entry.keyspace);
        }
    }
}
