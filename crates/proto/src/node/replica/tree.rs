//! Broadcasts events along a tree. Each member acknowledges an event and forwards it to part of
//! the cluster. If it does not answer, another member takes its place.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use crate::base::id::NodeId;
use crate::config::Broadcast;
use crate::detection::coordinates::Coordinates;
use crate::dissemination::events::StoredEvent;
use crate::dissemination::trail::Provenance;
use crate::dissemination::tree::{BroadcastTree, Handover, Late, MemberRange, TreeAck};
use crate::membership::table::{Slot, Table};
use crate::node::replica::ReplicaCx;

/// The broadcast tree, and the sender of the event that is being handled.
#[derive(Debug)]
pub(crate) struct Branches {
    pub tree: BroadcastTree,
    pub handed: Option<(MemberRange, SocketAddr)>,
}

impl Branches {
    pub(crate) fn new(seed: &[u8; 32]) -> Branches {
        Branches { tree: BroadcastTree::new(seed), handed: None }
    }
}

/// An event that is sent to one member for a range of members.
#[derive(Clone, Copy)]
struct Forwarded {
    number: u64,
    event: (NodeId, u64),
    trail: Provenance,
    span: MemberRange,
    moves: u32,
}

/// The measured round trip to a member or, without one, the estimate from network coordinates.
fn expected_rtt(table: &Table, coordinates: &Coordinates, slot: Slot) -> Option<Duration> {
    let measured = table.rtt(slot).map(|(mean, _)| mean);
    measured.or_else(|| {
        let (from, to) = (coordinates.own()?, coordinates.of(slot)?);
        Some(from.round_trip(&to).estimate)
    })
}

impl ReplicaCx<'_> {
    /// Acknowledges an event. If this node had the event already, it only forwards it for a range
    /// that is new.
    pub(crate) fn on_tree_event(
        &mut self,
        (origin, seq): (NodeId, u64),
        number: Option<u64>,
        handed: (MemberRange, SocketAddr),
    ) {
        let (span, from) = handed;
        let start = self.env.begin();
        TreeAck { origin: origin.short(), seq, first: span.first }.put(&mut self.env.out.bytes);
        self.gossip().count_since(crate::node::env::BytesFor::Gossip, start);
        self.gossip().send_bare(start, from);
        if let Some(number) = number
            && self.replica.branches.tree.take(origin.short(), seq, span)
        {
            self.send_along_tree((origin, seq), number, span);
        }
    }

    /// Splits a range of members and sends the event to one member of each part.
    pub(crate) fn send_along_tree(&mut self, event: (NodeId, u64), number: u64, span: MemberRange) {
        if !self.env.config.gossip {
            return;
        }
        let trail = self.gossip.provenance.without_duplicates();
        let mut parts = std::mem::take(&mut self.replica.branches.tree.parts);
        self.replica.branches.tree.order.refresh(self.swim.table(), &self.env.key);
        self.replica.branches.tree.order.split(span, self.env.config.eager_fanout, &mut parts);
        for part in &parts {
            let forwarded = Forwarded { number, event, trail, span: part.span, moves: 0 };
            self.send_to_one(forwarded, None);
        }
        self.replica.branches.tree.parts = parts;
    }

    /// Sends the event to a member of the range, but not to `not`. Returns false if there is none.
    fn send_to_one(&mut self, forwarded: Forwarded, not: Option<Slot>) -> bool {
        let now = self.env.now.mono;
        let BroadcastTree { order, rng, .. } = &mut self.replica.branches.tree;
        order.refresh(self.swim.table(), &self.env.key);
        let (table, refused) = (self.swim.table(), &*self.gossip);
        let coordinates = self.swim.coordinates();
        let distance = |slot| expected_rtt(table, coordinates, slot);
        let never = |slot| Some(slot) == not || table.id(slot) == forwarded.event.0;
        let uncertain = |slot| table.is_suspect(slot) || refused.is_refusing(slot, now);
        let part = order.part(forwarded.span);
        let sound = order.pick(part, rng, distance, |slot| never(slot) || uncertain(slot));
        let Some(to) = sound.or_else(|| order.pick(part, rng, distance, never)) else {
            return false;
        };
        let wait = self.answer_time(to);
        let Forwarded { number, event, trail, span, moves } = forwarded;
        let (id, due) = (self.swim.table().id(to), now + wait);
        let handover = Handover { number, event, trail, span, to, id, due, wait, sends: 0, moves };
        self.send_handover(handover);
        true
    }

    /// Sends the event and waits for the acknowledgement.
    fn send_handover(&mut self, mut handover: Handover) {
        let now = self.env.now.mono;
        let Some(event) = self.replica.events.by_number(handover.number) else { return };
        let event: Arc<StoredEvent> = Arc::clone(event);
        let start = self.env.begin();
        handover.span.put(&mut self.env.out.bytes);
        handover.trail.put(&mut self.env.out.bytes, now);
        event.put(&mut self.env.out.bytes, &self.env.key, now);
        crate::wire::packet::seal(&mut self.env.out.bytes, start, &self.env.key);
        let to = self.swim.table().addr(handover.to);
        self.gossip().send_to_peer(start, to);
        self.env.stats.event_updates_sent += 1;
        handover.sends += 1;
        handover.due = now + handover.wait;
        if !self.replica.branches.tree.expect(handover) {
            self.env.stats.branches_untracked += 1;
        }
    }

    pub(crate) fn on_tree_ack(&mut self, taken: TreeAck, by: NodeId) {
        let Some(handover) = self.replica.branches.tree.answered(by, taken) else { return };
        // If the event was sent more than once, it is unclear which copy was acknowledged (Karn and
        // Partridge 1987).
        if handover.sends == 1 && self.swim.table().find(by) == Some(handover.to) {
            let sent = handover.due - handover.wait;
            self.swim.measured(handover.to, self.env.now.mono.since(sent));
        }
    }

    pub(crate) fn on_tree_refusal(&mut self, to: SocketAddr) {
        let at = |slot: &Slot| self.swim.table().addr(*slot) == to;
        if self.replica.branches.tree.waiting() > 0
            && let Some(slot) = self.swim.table().live().iter().copied().find(at)
        {
            self.replica.branches.tree.refused(slot, self.env.now.mono);
        }
    }

    pub(crate) fn run_branches(&mut self) {
        while let Some(handover) = self.replica.branches.tree.late(self.env.now.mono) {
            let gone = !self.swim.table().in_use(handover.to)
                || self.swim.table().id(handover.to) != handover.id
                || !self.swim.table().is_live(handover.to);
            match handover.late(gone) {
                Late::Again => {
                    self.env.stats.branches_retransmitted += 1;
                    self.send_handover(handover);
                }
                Late::Move => {
                    let Handover { number, event, trail, span, to, moves, .. } = handover;
                    let forwarded = Forwarded { number, event, trail, span, moves: moves + 1 };
                    let moved = self.send_to_one(forwarded, Some(to));
                    self.env.stats.branches_moved += u64::from(moved);
                }
                // The fingerprints will differ, and a sync delivers the event.
                Late::GiveUp => self.env.stats.branches_given_up += 1,
            }
        }
    }

    /// How long to wait for an acknowledgement. If round trips are short, three attempts and
    /// another member fit into one tick.
    fn answer_time(&self, to: Slot) -> Duration {
        let usual = match self.swim.mean_rtt() {
            Duration::ZERO => self.env.config.tick,
            usual => usual * 3,
        };
        let known = match self.swim.table().rtt(to) {
            Some((mean, deviation)) => mean + deviation * 4,
            None => {
                expected_rtt(self.swim.table(), self.swim.coordinates(), to).unwrap_or_default() * 2
            }
        };
        usual.max(known).max(self.env.config.tick / 4)
    }

    pub(crate) fn uses_tree(&self) -> bool {
        self.env.config.broadcast == Broadcast::Tree
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Config;
    use crate::node::alone::Alone;

    #[test]
    fn another_member_takes_over_a_broken_branch() {
        let mut node = Alone::new(Config { broadcast: Broadcast::Tree, ..Config::lan() });
        for number in 2..60 {
            node.add_member(number);
        }
        node.replica().emit("deploy".to_owned(), Vec::new()).expect("it is accepted");
        let branches = node.sent_to();
        node.replica().on_tree_refusal(branches[0]);
        node.replica().run_branches();
        assert!(matches!(node.sent_to()[..], [other] if !branches.contains(&other)));
    }
}
