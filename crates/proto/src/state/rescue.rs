//! Brings back the values that a release before 0.6 has stored, but was unable to read.
//!
//! That release skipped such a value at its start, and still counted its writes as applied. Peers
//! took that over, so to them the value looks deleted. Its *rescue* is one more write, which changes
//! nothing. A member that lacks this write fetches the value, and cannot have deleted it since.

use super::entry::Entry;
use super::store::{EntrySlot, Store};
use crate::base::clocks::Dot;
use crate::base::hash::content_address;
use crate::base::id::NodeId;
use crate::limits::MERGED_BYTES_MAX;

impl Store {
    pub(super) fn rescue(&mut self, slot: EntrySlot) {
        let kept = self.kept(slot);
        let mut entry = kept.entry.clone();
        let value = entry.merged.clone().expect("only values that merge grow beyond their limit");

        entry.dot = rescue_dot(hash_of_key(&entry), kept.fingerprint as u32);
        entry.group = (entry.dot.seq, 1);
        entry.timestamp = entry.timestamp.next();
        entry.set_merged(value.rewritten(entry.dot.into()));

        self.cover_dot(entry.dot);
        self.replace(slot, entry);
    }

    /// The writes that have rescued copies of this value, and that some member may still lack.
    pub(super) fn rescues_of(&self, entry: &Entry) -> Vec<Dot> {
        let key = hash_of_key(entry);
        let writes = entry.merged.iter().flat_map(|value| value.context().dots());
        let rescues = writes.filter_map(|write| {
            let rescue = rescue_dot(key, write.writer as u32);
            (rescue.origin.short() == write.writer).then_some(rescue)
        });

        // Once the value has shrunk, the writer is dropped in time, and all would seem to lack it.
        let is_oversized = entry.value_bytes() > MERGED_BYTES_MAX;
        rescues.filter(|rescue| is_oversized || self.vector.knows(rescue.origin)).collect()
    }
}

/// One half of the writer's short id follows from the key, so that every member recognises a rescue.
/// The other half names the copy, because members may have stored different parts of the value.
fn rescue_dot(key: u128, copy: u32) -> Dot {
    let mut id = key.to_be_bytes();
    id[4..8].copy_from_slice(&copy.to_be_bytes());
    Dot { origin: NodeId(id), seq: 1 }
}

fn hash_of_key(entry: &Entry) -> u128 {
    content_address(&[b"rescue\0", entry.keyspace.as_bytes(), b"\0", &entry.key].concat())
}

#[cfg(test)]
mod tests {
    use std::ops::Range;

    use super::*;
    use crate::base::clocks::{Hlc, Run};
    use crate::base::hash::HashKey;
    use crate::base::operation::{Kind, Operation};
    use crate::state::crdt::Merged;
    use crate::state::entry::Superseded;
    use crate::state::fields::Fields;
    use crate::state::garbage::PeerEntries;

    fn write_of(writer: u8) -> Dot {
        Dot { origin: NodeId([writer; 16]), seq: 1 }
    }

    /// It holds the elements of these writers, but counts those of all five as applied.
    fn rescued(writers: Range<u8>) -> Store {
        let mut value = Merged::new(Kind::Set);
        for writer in writers.clone() {
            value.apply(write_of(writer).into(), &Operation::Insert(vec![writer])).unwrap();
        }

        let mut entry = Entry {
            keyspace: "kv".into(),
            key: b"doc"[..].into(),
            value: None,
            merged: None,
            timestamp: Hlc(1),
            dot: write_of(writers.start),
            group: (1, 1),
            superseded: Superseded::default(),
            fields: Fields::default(),
        };
        entry.set_merged(value);

        let mut store = Store::new(HashKey::for_cluster("c"), false);
        store.restore_entry(entry);
        (1..6).for_each(|writer| store.restore_origin(write_of(writer).origin, 1, &[]));
        store.rescue(0);
        store
    }

    #[test]
    fn equal_copies_stay_equal() {
        assert_eq!(rescued(1..5).fingerprint().0, rescued(1..5).fingerprint().0);
    }

    #[test]
    fn a_resync_from_the_holder_of_another_copy_keeps_the_parts_of_both() {
        let peer = rescued(1..5);
        let theirs = peer.kept(0).entry.clone();
        let seen = peer.vector().prefixes().map(|(origin, to)| Run { origin, from: 1, to });

        let mut store = rescued(2..6);
        store.receive(theirs.clone(), false, &mut |_| {});
        store.follow(PeerEntries::from([(0, Some(Box::new(theirs)))]), &seen.collect());

        assert_eq!(store.kept(0).entry.merged.as_ref().unwrap().parts(), 5);
    }

    #[test]
    fn a_rescue_ends_when_its_writer_is_dropped() {
        let mut store = rescued(1..5);
        let entry = store.remove(0);
        store.prune(entry.dot.origin, 1);

        assert!(store.without_collected(&entry).is_some_and(|rest| !rest.is_live()));
    }
}
