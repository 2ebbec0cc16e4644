//! Applies what a sync brings: single entries, pages of them, and at last the peer's version vectors.

use std::collections::BTreeSet;

use super::ReplicaCx;
use super::applying::Applied;
use crate::anti_entropy::comparison::{EntryAdmission, EntryOutcome, ReceivedEntry};
use crate::anti_entropy::digest::{DeltaEnd, InSync, SyncPosition, Vectors};
use crate::base::clocks::Dot;
use crate::base::id::NodeId;
use crate::dissemination::events::StoredEvent;
use crate::limits::APPLIED_RUNS_MAX;
use crate::node::env::Source;
use crate::state::entry::Entry;
use crate::state::write_set::WriteSet;
use crate::wire::codec::{DecodeError, Decoded, Reader};
use crate::wire::frame::{Frames, kind};

/// What a page of entries ended with.
pub(crate) struct EntryPage {
    pub end: DeltaEnd,
    /// What the peer has applied beyond the gaps in its vector.
    pub beyond: WriteSet,
    /// Frames of unknown kinds.
    pub unknown: u64,
    /// Whether some event was delivered.
    pub delivered: bool,
}

impl ReplicaCx<'_> {
    /// Applies an entry from the response to a comparison. Returns `None` if its checksum is wrong.
    pub(super) fn take_encoded_entry(&mut self, body: &[u8]) -> Decoded<Option<ReceivedEntry>> {
        let Some(entry) = Entry::decode(body, &self.env.key, self.env.now)? else {
            self.env.stats.entry_checksum += 1;
            return Ok(None);
        };

        self.env.stats.sync_entries_received += 1;
        Ok(Some(self.take_entry(entry)))
    }

    /// Applies an entry of a comparison, on either side.
    pub(super) fn take_entry(&mut self, entry: Entry) -> ReceivedEntry {
        let fingerprint = entry.fingerprint(&self.env.key) as u64;
        let keyspace = entry.keyspace.clone();
        let key = entry.key.clone();
        let group = (entry.dot.origin, entry.group.0);

        let is_covered = self.replica.store.vector().covers(entry.dot);
        if is_covered && self.replica.store.slot(&keyspace, &key).is_none() {
            let outcome = EntryOutcome::Lost(entry);
            return ReceivedEntry { fingerprint, admission: EntryAdmission::Accepted, outcome };
        }

        let admission = match self.apply_entry(entry, Source::Sync, false) {
            Applied::Held => EntryAdmission::WaitsForCauses,
            applied if applied.is_refused() => EntryAdmission::Refused,
            _ => EntryAdmission::Accepted,
        };

        let store = &self.replica.store;
        let outcome = match store.slot(&keyspace, &key) {
            _ if store.is_staged(group) => EntryOutcome::Staged(group),
            Some(slot) if store.kept(slot).fingerprint as u64 != fingerprint => {
                EntryOutcome::Replaced(slot)
            }
            _ => EntryOutcome::Stands,
        };
        ReceivedEntry { fingerprint, admission, outcome }
    }

    /// Applies a page of entries and events. `apply` gets each entry, and `None` for one with a wrong
    /// checksum.
    pub(crate) fn take_entry_page(
        &mut self,
        body: &[u8],
        via: Source,
        mut apply: impl FnMut(&mut Self, Option<Entry>),
    ) -> Result<EntryPage, DecodeError> {
        let now = self.env.now;
        let (mut beyond, mut unknown, mut delivered) = (WriteSet::default(), 0, false);
        for frame in Frames::new(body) {
            let (kind, body) = frame?;
            match kind {
                kind::ENTRY => {
                    let entry = Entry::decode(body, &self.env.key, now)?;
                    apply(self, entry);
                }
                kind::EVENT => {
                    if let Some(event) = StoredEvent::decode(body, &self.env.key, now.mono)? {
                        delivered |= self.apply_event(event, via) == Applied::New;
                    }
                }
                kind::APPLIED => beyond = WriteSet::read(&mut Reader::new(body), APPLIED_RUNS_MAX)?,
                kind::DELTA_END => {
                    return Ok(EntryPage {
                        end: DeltaEnd::decode(body)?,
                        beyond,
                        unknown,
                        delivered,
                    });
                }
                _ => unknown += 1,
            }
        }
        Err(DecodeError::Truncated("entry page"))
    }

    /// All that the peer applied has arrived without a gap, so this node now covers the peer's vector and
    /// `beyond`.
    pub(crate) fn take_over_vectors(
        &mut self,
        peer: NodeId,
        at: SyncPosition,
        vectors: &Vectors,
        beyond: &WriteSet,
        groups: &BTreeSet<(NodeId, u64)>,
        in_sync: InSync,
    ) {
        self.replica.cursors.on_last_page();

        let last = vectors.entries.iter().copied().chain(beyond.runs().map(|r| (r.origin, r.to)));
        if self.is_cloned(last.map(|(origin, seq)| Dot { origin, seq }), None) {
            return;
        }
        let mut won = Vec::new();
        let joined = self.replica.store.join(&vectors.entries, groups, &mut |slot| won.push(slot));
        self.notify_conflicts();
        for slot in won {
            self.entry_won(slot, None, Source::Sync);
        }
        if !joined {
            self.on_entry_refused(false);
            return self.replica.taken.push((peer, in_sync));
        }
        self.replica.store.join_beyond(beyond);
        for &(origin, head) in &vectors.events {
            if let Some(last) = self.replica.store.pruned(origin) {
                if self.replica.store.vector().upto(origin) < last.max(1) {
                    continue;
                }

                // The sender's writes are back, so the peer keeps it. Without the number of its
                // last event, the two fingerprints would differ for good.
                let due = self.replica.events.restore_origin(origin);
                self.deliver(due);
            }
            let before = self.replica.events.head(origin);
            let due = self.replica.events.skip_to(origin, head);
            self.env.stats.events_expired += u64::from(head > before && due.is_empty());
            self.deliver(due);
        }
        self.skip_used_event_numbers();
        if self.replica.store.shortage().is_some() && !self.covers(vectors) {
            // There was no capacity for writers whose entries no longer exist.
            self.on_entry_refused(false);
        }
        self.replica.cursors.on_finished(peer, at);
        self.replica.taken.push((peer, in_sync));
    }
}
