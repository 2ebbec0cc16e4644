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

impl Store {
    pub(super) fn rescue(&mut self, slot: EntrySlot) {
        let mut entry = self.kept(slot).entry.clone();
        let value = entry.merged.clone().expect("only values that merge grow beyond their limit");

        let origin = rescuer_of(&entry);
        let seq = value.context().upto(origin.short()).max(self.vector.last(origin)) + 1;
        entry.dot = Dot { origin, seq };
        entry.group = (seq, 1);
        entry.timestamp = entry.timestamp.next();
        entry.set_merged(value.rewritten(entry.dot.into()));

        self.cover_dot(entry.dot);
        self.replace(slot, entry);
    }
}

/// The write that has rescued this value, if there was one.
pub(super) fn rescue_of(entry: &Entry) -> Option<Dot> {
    let origin = rescuer_of(entry);
    let seq = entry.merged.as_ref()?.context().upto(origin.short());
    (seq > 0).then_some(Dot { origin, seq })
}

/// The writer follows from the key, so every member recognises it, and equal copies stay equal.
fn rescuer_of(entry: &Entry) -> NodeId {
    let name = [b"rescue\0", entry.keyspace.as_bytes(), b"\0", &entry.key].concat();
    NodeId::from_u128(content_address(&name))
}
