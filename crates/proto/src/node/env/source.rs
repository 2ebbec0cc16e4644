//! How an update arrived, and what became of it.

use crate::base::id::NodeId;

/// How a record or an entry arrived. That decides how far it is trusted and whether it is
/// forwarded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Source {
    /// In a gossip packet from this sender.
    Gossip(NodeId),
    /// During a sync. It may be old, so only nodes that have been members for a while forward it.
    Sync,
    /// While this node joins. All others know it already, so it is not forwarded.
    Joining,
}

/// What became of a received update. It decides what its packet costs the sender.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Handled {
    Fresh,
    Duplicate,
    /// It exceeds a rate limit, or its timestamp is in the future.
    Refused,
}
