//! What a node needs from its data directory. `files` is the real one; tests have one in memory.

#[cfg(feature = "disk")]
pub(crate) mod database;
#[cfg(feature = "disk")]
pub(crate) mod files;
#[cfg(feature = "disk")]
mod last_key;
#[cfg(feature = "disk")]
mod overlay;
#[cfg(feature = "disk")]
mod private;
#[cfg(any(feature = "disk", feature = "testing"))]
pub(crate) mod quota;
#[cfg(feature = "disk")]
mod sector;

use std::pin::Pin;
use std::task::{Context, Poll};

use tidings_proto::NodeId;
use tidings_proto::io::Persist;

use crate::errors::DataDirFault;
use crate::secure::LastKey;

/// An open data directory.
pub(crate) trait Disk: Send {
    /// Queues one transaction. Never waits.
    fn persist(&mut self, persist: Persist);

    /// Queues a change of identity after all previous transactions.
    fn renew(&mut self, id: NodeId, replaces: NodeId);

    /// Stores which key encrypts; `None`: this node sends plaintext.
    fn remember_key(&mut self, key: Option<LastKey>);

    /// The next result, or `None` if the writer died. After a failure, transactions that are queued
    /// from now on are stored again.
    fn poll_event(&mut self, cx: &mut Context<'_>) -> Poll<Option<DiskEvent>>;

    /// Completes all queued transactions and frees the directory.
    fn close(self: Box<Self>) -> Closing;
}

pub(crate) type Closing = Pin<Box<dyn Future<Output = ()> + Send>>;

/// Results that the writer sends to the loop.
#[derive(Debug)]
#[cfg_attr(not(feature = "disk"), allow(dead_code, reason = "only disks create them"))]
pub(crate) enum DiskEvent {
    Persisted {
        upto: u64,
    },
    Failed {
        seq: u64,
        fault: DataDirFault,
    },
    /// The new identity is on disk; these are all pairs.
    Renewed(Recovered),
}

/// The content of the directory.
#[derive(Debug)]
pub(crate) struct Recovered {
    pub(crate) id: NodeId,
    pub(crate) replaces: Option<NodeId>,
    pub(crate) pairs: Vec<(Vec<u8>, Vec<u8>)>,
    /// `None`: this node never encrypted a packet.
    pub(crate) last_key: Option<LastKey>,
}
