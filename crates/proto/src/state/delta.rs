//! Deltas of entries: for a write to a large mergeable value, gossip sends only the change.
//!
//! A delta names exactly the writes that it contains, so a receiver never counts others as applied.

use std::sync::Arc;

use super::crdt::{self, DeltaResult};
use super::entry::{Entry, Range, Superseded};
use super::fields::Fields;
use super::store::{EntrySlot, MergeResult, Store};
use crate::base::clocks::{Dot, Hlc};
use crate::base::context::{Context, ShortDot};
use crate::base::hash::{HashKey, domain};
use crate::limits::{DELTA_BYTES_MAX, GOSSIP_BYTES_MAX, KEY_BYTES_MAX, KEYSPACE_BYTES_MAX};
use crate::wire::codec::{DecodeError, Decoded, Reader, put_bytes, put_dot, put_u32, put_u64};
use crate::wire::frame::{kind, put_frame};

/// A delta is sent instead of the value if it is at most this part of its size.
const SHARE: usize = 4;

/// Some writes to one key, without the value to which they were applied.
#[derive(Clone, Debug, PartialEq)]
pub struct EntryDelta {
    pub keyspace: Arc<str>,
    pub key: Arc<[u8]>,
    /// Timestamp and dot of the latest write.
    pub timestamp: Hlc,
    pub dot: Dot,
    /// Exactly the writes in this delta, including the latest. The receiver counts them as applied.
    /// Writes that they replaced are not included, because the receiver may never have seen those.
    pub writes: Superseded,
    pub change: crdt::Delta,
    /// Encoded size of the change.
    size: usize,
}

impl EntryDelta {
    /// Creates the delta of one write; `None` if the entry has fields that a delta cannot carry.
    pub fn of_write(entry: &Entry, change: crdt::Delta) -> Option<EntryDelta> {
        if entry.fields != Fields::default() {
            return None;
        }
        let mut writes = Superseded::default();
        writes.add(entry.dot);
        Some(EntryDelta {
            keyspace: entry.keyspace.clone(),
            key: entry.key.clone(),
            timestamp: entry.timestamp,
            dot: entry.dot,
            writes,
            size: size_of(&change),
            change,
        })
    }

    /// Adds the writes of another delta of the same key. Returns false, and changes nothing, if
    /// there is a gap between the two or if the result would be too large for gossip.
    pub fn merge(&mut self, other: &EntryDelta) -> bool {
        if self.key != other.key || self.keyspace != other.keyspace {
            return false;
        }
        let mut both = self.clone();
        if !both.writes.join(&other.writes).is_empty() || !both.change.merge(&other.change) {
            return false;
        }
        both.size = size_of(&both.change);
        (both.timestamp, both.dot) = (both.timestamp, both.dot).max((other.timestamp, other.dot));
        let fits = both.size <= DELTA_BYTES_MAX;
        if fits {
            *self = both;
        }
        fits
    }

    /// Whether to send this delta instead of the entry. The entry is useful for every receiver, the
    /// delta only for those that have the earlier writes.
    pub fn can_replace(&self, entry: &Entry) -> bool {
        let value = entry.value.as_ref().map_or(0, |value| value.len());
        let same = self.key == entry.key && self.keyspace == entry.keyspace;

        // A longer entry is only announced, and each member would fetch all of it.
        let is_worthwhile = self.size * SHARE <= value || value > DELTA_BYTES_MAX;
        same && is_worthwhile && self.size <= GOSSIP_BYTES_MAX
    }

    pub fn put(&self, out: &mut Vec<u8>, key: &HashKey) {
        put_frame(out, kind::ENTRY_DELTA, |out| {
            let sum_at = out.len();
            put_u32(out, 0);
            put_bytes(out, self.keyspace.as_bytes());
            put_bytes(out, &self.key);
            put_u64(out, self.timestamp.0);
            put_dot(out, self.dot);
            self.writes.put(out);
            self.change.put(out);
            let sum = key.checksum(domain::ENTRY_DELTA, &[&out[sum_at + 4..]]) as u32;
            out[sum_at..sum_at + 4].copy_from_slice(&sum.to_le_bytes());
        });
    }

    /// The keyspace in the body of a frame, without decoding the rest.
    pub fn keyspace_in(body: &[u8]) -> Option<&str> {
        let after_checksum = body.get(4..)?;
        Reader::new(after_checksum).text(KEYSPACE_BYTES_MAX, "keyspace").ok()
    }

    /// Returns `None` if the checksum is wrong.
    pub fn decode(body: &[u8], key: &HashKey) -> Decoded<Option<EntryDelta>> {
        let mut r = Reader::new(body);
        let sum = r.u32("delta checksum")?;
        if sum != key.checksum(domain::ENTRY_DELTA, &[r.rest()]) as u32 {
            return Ok(None);
        }
        let keyspace = r.text(KEYSPACE_BYTES_MAX, "keyspace")?;
        let entry_key = r.bytes(KEY_BYTES_MAX, "key")?;
        let timestamp = r.hlc("stamp")?;
        let dot = r.dot("dot")?;
        let writes = Superseded::decode(&mut r)?;
        let change = crdt::Delta::read(&mut r)?;
        let within =
            |dot: Dot| change.is_within(ShortDot { writer: dot.origin.short(), seq: dot.seq });
        let ends = |(origin, from, to)| {
            within(Dot { origin, seq: from }) && within(Dot { origin, seq: to })
        };
        if keyspace.is_empty() || entry_key.is_empty() || !r.is_empty() {
            return Err(DecodeError::Invalid("key"));
        }
        // The named writes have to be exactly those of the change, because the version vector will
        // cover them.
        if !writes.covers(dot) || !writes.ranges().all(ends) {
            return Err(DecodeError::Invalid("writes"));
        }
        let (keyspace, key) = (keyspace.into(), entry_key.into());
        let size = size_of(&change);
        Ok(Some(EntryDelta { keyspace, key, timestamp, dot, writes, change, size }))
    }
}

fn size_of(change: &crdt::Delta) -> usize {
    let mut bytes = Vec::new();
    change.put(&mut bytes);
    bytes.len()
}

impl Store {
    /// Merges a delta. Returns `None` if earlier writes are missing, so that the whole value is
    /// needed.
    ///
    /// The result is the same as after merging the complete values.
    pub fn receive_delta(
        &mut self,
        delta: &EntryDelta,
        won: &mut dyn FnMut(EntrySlot),
    ) -> Option<MergeResult> {
        // Only the whole entry shows whether its writer may use the reserve for deletes.
        if !self.has_room_for_writer(delta.dot.origin) {
            return None;
        }

        let slot = self.slot(&delta.keyspace, &delta.key)?;
        let standing = &self.kept(slot).entry;
        let mut value = (**standing.merged.as_ref()?).clone();
        // Only the first generation has deltas, and only whole values say what was folded.
        let is_folded = |write| value.has_seen(write) && !value.context().covers(write);
        if standing.fields.generation() > 0
            || delta.change.upto().dots().any(is_folded)
            || delta.writes.ranges().any(|range| self.is_over(range, value.context()))
        {
            return None;
        }
        match value.apply_delta(&delta.change) {
            DeltaResult::Gap => return None,
            DeltaResult::Stale => {
                self.cover_superseded(&delta.writes);
                return Some(MergeResult::Stale);
            }
            DeltaResult::Applied => {}
        }
        let mut joined = standing.clone();
        joined.set_merged(value);
        if !self.has_memory_for(&joined) {
            return None; // the whole value is then refused, like any other entry
        }
        let dropped = joined.superseded.join(&delta.writes);
        (joined.timestamp, joined.dot) =
            (joined.timestamp, joined.dot).max((delta.timestamp, delta.dot));
        joined.group = (joined.dot.seq, 1);
        self.note_dropped(dropped);
        self.cover_superseded(&delta.writes);
        self.replace(slot, joined);
        won(slot);
        self.release_ready(won);
        Some(MergeResult::Won(slot))
    }

    /// Whether this node applied writes of this range to an earlier value of the key that has been
    /// deleted and garbage-collected.
    fn is_over(&self, (origin, from, to): Range, history: &Context) -> bool {
        let known = history.upto(origin.short());
        let first_new = Dot { origin, seq: from.max(known + 1) };
        to > known && self.vector().covers(first_new)
    }
}
