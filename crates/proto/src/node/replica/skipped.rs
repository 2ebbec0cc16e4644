//! Gets the records again that a start has skipped because they were unreadable.
//!
//! The version vector still covers such a record, so no ordinary sync asks for it, and the
//! fingerprint does not show that an entry with a TTL is missing. So the node reads all entries of a
//! peer once. Until then it does not pass its version vector on, which would give others the same gap.

use std::collections::BTreeSet;

use crate::anti_entropy::digest::Pairs;
use crate::base::id::NodeId;
use crate::base::time::Time;
use crate::flow::SYNC_TIMEOUT;
use crate::flow::budget::Traffic;
use crate::node::env::Phase;
use crate::node::replica::answering::upto;
use crate::node::replica::requests::SyncPurpose;
use crate::node::replica::{Replica, ReplicaCx};

/// The search for a peer that has the skipped records.
#[derive(Debug)]
pub(super) struct SkippedRecords {
    /// The version vector from the disk. A peer that covers it has applied every skipped write.
    stored: Pairs,
    /// Peers that have answered, but may lack a skipped write.
    incomplete_peers: BTreeSet<NodeId>,
    pub(super) next_try: Time,
}

impl Replica {
    pub(crate) fn on_records_skipped(&mut self, now: Time) {
        self.skipped = Some(SkippedRecords {
            stored: self.vectors().entries,
            incomplete_peers: BTreeSet::new(),
            next_try: now,
        });
    }

    /// Whether the version vector may cover entries that this node lacks.
    pub(crate) fn lacks_records(&self) -> bool {
        self.skipped.is_some()
    }

    /// A full sync has stored all entries of a peer with this version vector.
    pub(super) fn on_full_sync_ended(&mut self, peer: NodeId, theirs: &Pairs, now: Time) {
        let Some(skipped) = &self.skipped else { return };

        if skipped.stored.iter().all(|&(writer, seq)| upto(theirs, writer) >= seq) {
            self.skipped = None;
        } else {
            self.on_incomplete_peer(peer, now);
        }
    }

    pub(super) fn on_incomplete_peer(&mut self, peer: NodeId, now: Time) {
        let Some(skipped) = &mut self.skipped else { return };

        if skipped.incomplete_peers.insert(peer) {
            skipped.next_try = now;
        }
        if skipped.incomplete_peers.len() >= PEERS_MAX {
            self.skipped = None;
        }
    }
}

impl ReplicaCx<'_> {
    /// Starts a full sync with a live peer that has not answered yet.
    pub(super) fn fetch_skipped_records(&mut self) {
        let now = self.env.now.mono;
        let may_sync = self.env.phase == Phase::Running
            && self.swim.is_synced()
            && self.env.syncs() < self.env.config.syncs_max
            && !self.replica.is_asking_for_state();
        let Some(skipped) = self.replica.skipped.as_mut().filter(|skipped| skipped.next_try <= now)
        else {
            return;
        };

        let table = self.swim.table();
        let live = table.live().iter().copied();
        let unasked = Vec::from_iter(
            live.filter(|&slot| !skipped.incomplete_peers.contains(&table.id(slot))),
        );
        if unasked.is_empty() && !skipped.incomplete_peers.is_empty() {
            self.replica.skipped = None;
            return;
        }

        if unasked.is_empty() || !may_sync || !self.gossip.budget_allows(Traffic::Syncs) {
            skipped.next_try = now + self.env.config.probe_period;
            return;
        }

        skipped.next_try = now + SYNC_TIMEOUT;
        let peer = self.gossip.choose(&unasked);
        self.start_delta_sync(table.id(peer), table.addr(peer), SyncPurpose::Full);
    }
}

/// The search ends after so many incomplete peers. If this node has stopped before it could spread
/// its last writes, no peer covers its version vector, and it would otherwise read all of them.
const PEERS_MAX: usize = 3;
