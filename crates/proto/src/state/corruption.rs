//! Detection and repair of entries that were corrupted in memory.

use super::entry::Entry;
use super::store::{EntrySlot, Store};

/// The result of repairing an entry.
#[derive(Debug)]
pub enum Repair {
    Yes,
    /// The copy belongs to another write.
    Another(Box<Entry>),
}

impl Store {
    /// The highest slot that was ever used plus one.
    pub fn slots_end(&self) -> EntrySlot {
        self.entries.len() as EntrySlot
    }

    /// Whether an entry still has the fingerprint that it had when it was applied.
    pub fn is_intact(&self, slot: EntrySlot) -> bool {
        self.get(slot).is_none_or(|kept| kept.entry.fingerprint(&self.key) == kept.fingerprint)
    }

    /// Replaces a corrupt entry with a peer's copy. The key is kept, because the maps share it.
    pub fn repair(&mut self, slot: EntrySlot, mut copy: Entry) -> Repair {
        let fingerprint = copy.fingerprint(&self.key);
        let Some(kept) = self.entries.get_mut(slot as usize).and_then(Option::as_mut) else {
            return Repair::Another(Box::new(copy));
        };
        if fingerprint == kept.entry.fingerprint(&self.key) {
            kept.fingerprint = fingerprint; // the fingerprint was corrupt, not the entry
            return Repair::Yes;
        }
        if fingerprint != kept.fingerprint || copy.key != kept.entry.key {
            return Repair::Another(Box::new(copy));
        }
        copy.key = kept.entry.key.clone();
        copy.keyspace = kept.entry.keyspace.clone();
        copy.superseded = std::mem::take(&mut kept.entry.superseded);
        copy.fields.set_lifetime(kept.entry.fields.lifetime()); // the index of expiries has this one
        kept.entry = copy;
        self.touch(slot);
        Repair::Yes
    }

    /// Flips a bit of a value, for tests.
    pub fn flip_bit(&mut self, slot: EntrySlot) -> bool {
        let Some(kept) = self.entries.get_mut(slot as usize).and_then(Option::as_mut) else {
            return false;
        };
        let mut value = kept.entry.value.as_deref().unwrap_or_default().to_vec();
        let Some(byte) = value.first_mut() else { return false };
        *byte ^= 1;
        kept.entry.value = Some(value.into());
        true
    }
}
