//! The other node of a sync.

use std::net::SocketAddr;

use crate::base::id::NodeId;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Peer {
    pub id: NodeId,
    pub addr: SocketAddr,
}
