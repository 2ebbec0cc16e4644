//! What state sync is waiting for, and which of two reasons to wait takes precedence.

use std::net::SocketAddr;

use crate::anti_entropy::digest::Vectors;
use crate::base::id::NodeId;
use crate::base::time::Time;
use crate::node::replica::reconciling::Comparison;

/// The state of sync between requests. Each state but `Idle` ends at the time `until`.
///
/// A sync that waits for a response has no state here: its progress is stored with the request
/// (`SyncRequest`), so nothing is left behind if the request fails.
#[derive(Debug, Default)]
pub(crate) enum SyncState {
    #[default]
    Idle,
    /// This node has asked the peer, with an ack, to start the sync.
    Delegated { peer: NodeId, until: Time },
    /// This peer compares its entries with ours. That repairs both nodes, so this node starts no
    /// comparison with it.
    Serving { peer: NodeId, until: Time },
    /// A peer has writes that this node lacks. Gossip gets time to deliver them before a sync does.
    AwaitingGossip { gap: Gap, until: Time },
    /// A comparison has paused while one of the two nodes builds its hash tree.
    AwaitingTree { peer: NodeId, addr: SocketAddr, comparison: Box<Comparison>, until: Time },
}

/// The version vectors of a peer, which this node does not cover.
#[derive(Debug)]
pub(crate) struct Gap {
    pub peer: NodeId,
    pub addr: SocketAddr,
    pub vectors: Vectors,
    /// The peer has compared the live entries already.
    pub compared: bool,
}

impl SyncState {
    /// Enters the next state, unless the present one is closer to a repair. Dropping a state is
    /// safe, because the next probe shows any difference that remains.
    pub(crate) fn enter(&mut self, next: SyncState) {
        if next.precedence() >= self.precedence() {
            *self = next;
        }
    }

    /// When this node has to continue its own sync.
    #[inline]
    pub(crate) fn deadline(&self) -> Time {
        match *self {
            SyncState::Idle | SyncState::Delegated { .. } | SyncState::Serving { .. } => {
                Time::NEVER
            }
            SyncState::AwaitingGossip { until, .. } | SyncState::AwaitingTree { until, .. } => {
                until
            }
        }
    }

    /// Whether this node has begun a sync that it continues later.
    pub(crate) fn is_waiting(&self) -> bool {
        self.deadline() != Time::NEVER
    }

    pub(crate) fn is_serving(&self, id: NodeId, now: Time) -> bool {
        matches!(*self, SyncState::Serving { peer, until } if peer == id && now < until)
    }

    pub(crate) fn has_delegated_to(&self, id: NodeId, now: Time) -> bool {
        matches!(*self, SyncState::Delegated { peer, until } if peer == id && now < until)
    }

    fn precedence(&self) -> u8 {
        match self {
            SyncState::Idle => 0,
            SyncState::Delegated { .. } | SyncState::Serving { .. } => 1,
            SyncState::AwaitingGossip { .. } => 2,
            SyncState::AwaitingTree { .. } => 3,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    #[test]
    fn serving_a_peer_ends_by_itself_and_does_not_cancel_an_own_sync() {
        let (peer, until) = (NodeId::from_u128(1), Time::ZERO + Duration::from_secs(1));
        let mut state = SyncState::Idle;
        state.enter(SyncState::Serving { peer, until });
        assert!(state.is_serving(peer, Time::ZERO) && !state.is_waiting());
        assert!(!state.is_serving(peer, until));
        assert!(!state.is_serving(NodeId::from_u128(2), Time::ZERO));

        let vectors = Vectors { entries: vec![(peer, 1)], events: Vec::new() };
        let gap = Gap { peer, addr: ([10, 0, 0, 1], 1).into(), vectors, compared: true };
        state.enter(SyncState::AwaitingGossip { gap, until });
        state.enter(SyncState::Serving { peer, until });
        assert_eq!(state.deadline(), until);
    }
}
