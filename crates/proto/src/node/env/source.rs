//! How an update arrived, and what became of it.

use crate::base::id::NodeId;
use crate::base::time::Time;
use crate::dissemination::trail::Provenance;

/// How a record or an entry arrived. That decides how far it is trusted and whether it is
/// forwarded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Source {
    /// This node has made it.
    Own,
    /// In a gossip packet from this sender, after this path.
    Gossip(NodeId, Provenance),
    /// Along the broadcast tree, which also forwards it.
    Tree(NodeId, Provenance),
    /// During a sync. It may be old, so only nodes that have been members for a while forward it.
    Sync,
    /// While this node joins. All others know it already, so it is not forwarded.
    Joining,
}

impl Source {
    /// In a request or a response of this peer. These carry no path.
    pub(crate) fn stream(peer: NodeId) -> Source {
        Source::Gossip(peer, Provenance::NONE)
    }

    /// Whether the update came by itself, and not as part of a peer's state.
    pub(crate) fn is_pushed(self) -> bool {
        !matches!(self, Source::Sync | Source::Joining)
    }

    pub(crate) fn sender(self) -> Option<NodeId> {
        match self {
            Source::Gossip(sender, _) | Source::Tree(sender, _) => Some(sender),
            Source::Own | Source::Sync | Source::Joining => None,
        }
    }

    pub(crate) fn trail(self, now: Time) -> Provenance {
        match self {
            Source::Own => Provenance::here(now),
            Source::Gossip(_, trail) | Source::Tree(_, trail) => trail,
            Source::Sync | Source::Joining => Provenance::NONE,
        }
    }
}

/// What became of a received update. It decides what its packet costs the sender.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Handled {
    Fresh,
    Duplicate,
    /// It is no duplicate, but this node cannot use it.
    Ignored,
    /// It exceeds a rate limit.
    Limited,
    /// Its timestamp is in the future.
    Refused,
}
