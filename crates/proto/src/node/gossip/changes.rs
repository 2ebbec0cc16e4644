//! Sends joins and reports of closed ports along the broadcast tree while the cluster is calm.
//!
//! Both begin with an answer, so the network works. Silence may mean that it does not, and a lost
//! refutation harms a live member, so those keep the redundancy of gossip.

use std::sync::Arc;

use super::relay::uses_tree;
use super::{GossipCx, Update};
use crate::dissemination::forwarded::Forwarding;
use crate::dissemination::link::Parcel;
use crate::dissemination::queue::{Encoded, Topic};
use crate::dissemination::trail::Provenance;
use crate::dissemination::tree::MemberRange;
use crate::membership::table::Slot;

impl GossipCx<'_> {
    /// Takes a change that this node has just queued for gossip, and sends it along the tree if that
    /// is as sure.
    pub(crate) fn prefer_tree(&mut self, topic: Topic, member: Slot, trail: Provenance) {
        let key = u64::from(member);
        if self.gossip.queue.has(topic, key) && self.is_calm() {
            self.gossip.queue.remove(topic, key);
            // It does not wait behind the writes of this node, nor for their rate limit.
            self.send_own(Update { topic, key, trail }, Vec::new());
        }
    }

    /// Forwards all accusers of a suspect that this node knows, once for each `progress` of the
    /// suspicion. If it forwarded what it has received, each witness would cost a whole broadcast.
    pub(crate) fn forward_accusers(
        &mut self,
        suspect: Slot,
        progress: u64,
        range: Option<MemberRange>,
    ) -> Forwarding {
        let since = self.env.now.mono;
        let forwarding = self.gossip.relay.forwarded.decide(progress, range, true, since);
        if forwarding != Forwarding::Due {
            return forwarding;
        }

        let topic = Topic::Accusation;
        let trail = Provenance::NONE;
        let update = Update { topic, key: u64::from(suspect), trail };
        let mut frame = Vec::new();
        let encoded = self.members.encode(update, self.env, &mut frame);
        assert!(matches!(encoded, Encoded::Yes), "only open suspicions are forwarded");

        let parcel = Parcel { frame: Arc::from(frame), trail, topic, mode: None, range, since };
        self.send_direct_copies(&parcel, Vec::new());
        self.serve(&parcel, |_| {});
        forwarding
    }

    /// Counts a member that the tree has brought, so that many of them are a surge.
    pub(crate) fn on_relayed_join(&mut self) {
        self.gossip.surge.note(self.env.now.mono);
    }

    fn is_calm(&self) -> bool {
        // While many members change, the lists from which the nodes compute the tree are wrong.
        let is_changing = self.members.sees_outage() || self.surges();
        // Only a sync repairs what a relay has acknowledged just before its death.
        let is_repaired = self.env.config.anti_entropy;

        !is_changing && is_repaired && uses_tree(self.env) && self.can_forward(0)
    }
}
