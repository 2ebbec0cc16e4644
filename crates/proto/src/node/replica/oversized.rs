//! Handles values that concurrent writes have taken beyond the limit of a single write. They stay
//! whole, raise an alarm, and are kept from older members that could not read them.

use std::sync::Arc;

use crate::base::clocks::{Hlc, WALL_MS_MAX};
use crate::base::id::NodeId;
use crate::io::Alarm;
use crate::limits::SUPERSEDED_MAX;
use crate::membership::facts::PIECES_SINCE;
use crate::node::replica::ReplicaCx;
use crate::state::entry::{Entry, Range, Superseded};
use crate::state::fields::Fields;
use crate::state::garbage::PeerEntries;
use crate::state::store::{EntrySlot, Store};

impl ReplicaCx<'_> {
    pub(crate) fn reads_pieces(&self, peer: NodeId) -> bool {
        self.protocol_of(peer).is_none_or(|protocol| protocol >= PIECES_SINCE)
    }

    /// Whether an entry may be too long for a message, and is too long for older members.
    pub(super) fn needs_pieces(&self, entry: &Entry) -> bool {
        entry.value_bytes() > self.env.config.limits.merged_bytes()
    }

    /// Appends an entry to a response.
    pub(super) fn put_entry_for(&self, peer: NodeId, entry: &Entry, response: &mut Vec<u8>) {
        if !self.needs_pieces(entry) || self.reads_pieces(peer) {
            return entry.put(response, &self.env.key, self.env.now.mono);
        }

        for placeholder in placeholders(entry, &self.replica.store) {
            placeholder.put(response, &self.env.key, self.env.now.mono);
        }
    }

    /// The member to resync from. An older one may have skipped a value at its start, so only a
    /// later one can show that such a value was deleted.
    pub(super) fn source_of_resync(&mut self, peer: NodeId) -> NodeId {
        if self.is_known_to_read_pieces(peer) || self.slots_in_pieces().next().is_none() {
            return peer;
        }

        let table = self.swim.table();
        let live = table.live().iter().copied();
        let later = Vec::from_iter(live.filter(|&slot| table.facts(slot).protocol >= PIECES_SINCE));

        // All later members may have missed the same collection, and would ask each other for good.
        let diverted = &mut self.replica.gc.diverted_resyncs;
        if later.is_empty() || *diverted >= DIVERTED_RESYNCS_MAX {
            return peer;
        }
        *diverted += 1;
        table.id(self.gossip.choose(&later))
    }

    /// Where a skipped value and a deleted one look the same, this may be the last copy.
    pub(super) fn keep_what_peer_cannot_read(&self, peer: NodeId, held: &mut PeerEntries) {
        if !self.is_known_to_read_pieces(peer) {
            held.extend(self.slots_in_pieces().map(|slot| (slot, None)));
        }
    }

    /// Names one oversized value. The next one follows when that has shrunk.
    pub(crate) fn report_oversized(&mut self) {
        let store = &self.replica.store;
        let entry_in = |&slot: &EntrySlot| &store.kept(slot).entry;
        let Some(entry) = store.census().oversized.first().map(entry_in) else { return };

        self.env.alarm(Alarm::ValueOversized {
            keyspace: Arc::clone(&entry.keyspace),
            key: Arc::clone(&entry.key),
            bytes: entry.value_bytes(),
        });
    }

    fn slots_in_pieces(&self) -> impl Iterator<Item = EntrySlot> {
        let store = &self.replica.store;
        let oversized = store.census().oversized.iter().copied();
        oversized.filter(|&slot| self.needs_pieces(&store.kept(slot).entry))
    }

    fn is_known_to_read_pieces(&self, peer: NodeId) -> bool {
        self.protocol_of(peer).is_some_and(|protocol| protocol >= PIECES_SINCE)
    }

    /// `None` for a newcomer whose record is still on its way.
    pub(super) fn protocol_of(&self, peer: NodeId) -> Option<u8> {
        let table = self.swim.table();
        table.find(peer).map(|slot| table.facts(slot).protocol)
    }
}

/// What an older member gets in place of a value: entries that name its writes, and that it refuses
/// because of their timestamp. Only after a refusal does it end its sync without counting those
/// writes as applied. If the value were just left out, a resync would delete its part of the value.
fn placeholders(entry: &Entry, store: &Store) -> Vec<Entry> {
    let last_writes = entry.merged.iter().flat_map(|merged| merged.context().dots());
    let writes: Vec<Range> = last_writes
        .filter_map(|last| Some((store.vector().origin_of(last.writer)?, 1, last.seq)))
        .chain([(entry.dot.origin, entry.dot.seq, entry.dot.seq)])
        .collect();

    let naming = |ranges: &[Range]| {
        let mut superseded = Superseded::default();
        for &(origin, first, last) in ranges {
            let dropped = superseded.add_range(origin, first, last);
            assert!(dropped.is_none(), "a placeholder names all of its writes");
        }

        Entry {
            value: Some(Arc::from([])),
            merged: None,
            timestamp: Hlc::new(WALL_MS_MAX, 0),
            superseded,
            fields: Fields::default(),
            ..entry.clone()
        }
    };
    writes.chunks(SUPERSEDED_MAX).map(naming).collect()
}

const DIVERTED_RESYNCS_MAX: u32 = 8;
