//! Creates the contexts of the components and delivers their notices.

use std::net::SocketAddr;

use super::Node;
use super::gossip::GossipCx;
use super::replica::ReplicaCx;
use super::replica::sync::PeerReport;
use super::swim::{MemberNotice, SwimCx};
use crate::base::id::NodeId;
use crate::detection::message::StateSummary;

impl Node {
    pub(super) fn gossip(&mut self) -> GossipCx<'_> {
        GossipCx {
            env: &mut self.env,
            gossip: &mut self.gossip,
            swim: &self.swim,
            replica: &self.replica,
        }
    }

    pub(super) fn swim(&mut self) -> SwimCx<'_> {
        SwimCx {
            env: &mut self.env,
            gossip: &mut self.gossip,
            swim: &mut self.swim,
            replica: &self.replica,
        }
    }

    /// Delivers the notices of `swim` and `replica` to the components that they concern.
    #[inline]
    pub(super) fn deliver_notices(&mut self) {
        if !self.replica.taken.is_empty() || !self.swim.notices.is_empty() {
            self.deliver_pending_notices();
        }
    }

    #[inline(never)] // keeps the check above small: it runs after every frame
    fn deliver_pending_notices(&mut self) {
        for (peer, in_sync) in std::mem::take(&mut self.replica.taken) {
            self.on_state_received(peer, in_sync);
        }
        for notice in std::mem::take(&mut self.swim.notices) {
            match notice {
                MemberNotice::Added(slot) => self.receipts.peer_fingerprints.clear(slot as usize),
                MemberNotice::MayWrite(id) => self.replica().restore_writer(id),
                MemberNotice::Failed(facts) => self.replica().on_member_failed(&facts),
                MemberNotice::Down(id) => self.remove_from_aggregates(id),
                MemberNotice::Removed(id) => {
                    self.replica.events.abandon(id);
                    self.replica.sync.cursors.remove(&id);
                }
                MemberNotice::NameLost(holder) => self.leave_after_conflict(holder),
            }
        }
    }

    pub(super) fn replica(&mut self) -> ReplicaCx<'_> {
        ReplicaCx {
            env: &mut self.env,
            gossip: &mut self.gossip,
            swim: &mut self.swim,
            replica: &mut self.replica,
        }
    }

    /// Compares the fingerprints that came with a ping or an ack with ours, and starts a sync if
    /// they differ for too long.
    pub(super) fn compare_fingerprints(
        &mut self,
        peer: NodeId,
        addr: SocketAddr,
        report: PeerReport,
    ) -> Option<StateSummary> {
        let (PeerReport::Ping(fingerprints) | PeerReport::Ack(fingerprints, _)) = report;
        self.note_peer_fingerprint(peer, fingerprints);
        self.replica().compare(peer, addr, report)
    }
}
