//! Gets the records again that a start has skipped because they were unreadable.
//!
//! The version vector still covers such a record, so no ordinary sync asks for it, and the
//! fingerprint does not show that an entry with a TTL is missing. So the node reads all entries of a
//! peer once. Until then it does not pass its version vector on, which would give others the same gap.

use std::collections::BTreeSet;

use crate::anti_entropy::digest::Pairs;
use crate::anti_entropy::peer::Peer;
use crate::anti_entropy::scheduler::{Reason, SyncPurpose};
use crate::base::id::NodeId;
use crate::base::time::Time;
use crate::flow::SYNC_TIMEOUT;
use crate::membership::facts::Facts;
use crate::membership::table::Slot;
use crate::node::env::Phase;
use crate::node::replica::answering::upto;
use crate::node::replica::{Replica, ReplicaCx};
use crate::node::swim::Swim;

/// The search for a peer that has the skipped records.
#[derive(Debug)]
pub(super) struct SkippedRecords {
    /// The version vector from the disk. A peer that covers it has applied every skipped write.
    stored: Pairs,
    /// The members from the disk. A later one may have nothing but what this node has given it.
    former_peers: BTreeSet<NodeId>,
    /// Peers that have answered, but may lack a skipped write.
    incomplete_peers: BTreeSet<NodeId>,
    pub(super) next_try: Time,
}

impl SkippedRecords {
    fn is_worth_asking(&self, peer: NodeId) -> bool {
        let is_promising =
            self.former_peers.contains(&peer) || self.incomplete_peers.len() < PEERS_MAX;
        is_promising && !self.incomplete_peers.contains(&peer)
    }

    fn live_sources<'a>(&'a self, swim: &'a Swim) -> impl Iterator<Item = Slot> + 'a {
        let live = swim.table().live().iter().copied();
        live.filter(|&slot| self.is_worth_asking(swim.table().id(slot)))
    }

    /// Silence is not enough: a member that is down may have the last copy.
    fn is_hopeless(&self, swim: &Swim) -> bool {
        let is_unasked_former =
            |id: NodeId| self.former_peers.contains(&id) && !self.incomplete_peers.contains(&id);
        let has_source = self.live_sources(swim).next().is_some()
            || swim.absent().any(|(facts, _)| is_unasked_former(facts.id));

        let former_answers = self.incomplete_peers.intersection(&self.former_peers).count();
        former_answers >= PEERS_MAX || !has_source && !self.incomplete_peers.is_empty()
    }
}

impl Replica {
    pub(crate) fn on_records_skipped(&mut self, members: &[Facts], now: Time) {
        self.skipped = Some(SkippedRecords {
            stored: self.vectors().entries,
            former_peers: members.iter().map(|facts| facts.id).collect(),
            incomplete_peers: BTreeSet::new(),
            next_try: now,
        });
    }

    /// Whether the version vector may cover entries that this node lacks.
    pub(crate) fn lacks_records(&self) -> bool {
        self.skipped.is_some()
    }

    /// Whether it lacks them, and knows a member that could have them. A lone node has lost them.
    pub(crate) fn awaits_records(&self, swim: &Swim) -> bool {
        self.lacks_records() && (!swim.table().live().is_empty() || swim.absent().next().is_some())
    }

    /// Whether a live peer has yet to be asked for them, so that they may arrive in a moment.
    pub(crate) fn is_fetching_records(&self, swim: &Swim) -> bool {
        self.skipped.as_ref().is_some_and(|skipped| skipped.live_sources(swim).next().is_some())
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
        if let Some(skipped) = &mut self.skipped
            && skipped.is_worth_asking(peer)
        {
            skipped.incomplete_peers.insert(peer);
            skipped.next_try = now;
        }
    }
}

impl ReplicaCx<'_> {
    /// Starts a full sync with a live peer that has not answered yet.
    pub(super) fn fetch_skipped_records(&mut self) {
        let now = self.env.now.mono;
        let may_sync = self.replica.lacks_records()
            && self.env.phase == Phase::Running
            && self.swim.is_synced()
            && self.may_start_sync(Reason::SkippedRecords);
        let Some(skipped) = self.replica.skipped.as_mut().filter(|skipped| skipped.next_try <= now)
        else {
            return;
        };

        if skipped.is_hopeless(self.swim) {
            self.replica.skipped = None;
            return;
        }

        let sources = Vec::from_iter(skipped.live_sources(self.swim));
        if sources.is_empty() || !may_sync {
            skipped.next_try = now + self.env.config.probe_period;
            return;
        }

        skipped.next_try = now + SYNC_TIMEOUT;
        let slot = self.gossip.choose(&sources);
        let table = self.swim.table();
        self.start_download(Peer { id: table.id(slot), addr: table.addr(slot) }, SyncPurpose::Full);
    }
}

/// The search ends after so many incomplete former peers. If this node has stopped before it could
/// spread its last writes, no peer covers its version vector, and it would otherwise read all of them.
const PEERS_MAX: usize = 3;
