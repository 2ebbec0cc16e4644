//! What a node needs from its data directory. `files` is the real one; tests have one in memory.

#[cfg(feature = "disk")]
pub(crate) mod database;
#[cfg(feature = "disk")]
pub(crate) mod files;
mod key_id;
#[cfg(feature = "disk")]
mod known;
#[cfg(feature = "disk")]
mod last_key;
mod pairs;
#[cfg(feature = "disk")]
mod private;
#[cfg(any(feature = "disk", feature = "testing"))]
pub(crate) mod quota;
#[cfg(feature = "disk")]
mod sector;

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use tidings_proto::NodeId;
use tidings_proto::io::Persist;
use tokio::sync::oneshot;

pub(crate) use self::key_id::{KEY_ID_BYTES, KeyId, LastKey};
pub(crate) use self::pairs::StoredPairs;
use crate::errors::DataDirFault;

/// An open data directory.
pub(crate) trait Disk: Send {
    /// Queues one transaction. Never waits.
    fn persist(&mut self, persist: Persist);

    /// Queues a change of identity after all previous transactions.
    fn renew(&mut self, id: NodeId, replaces: NodeId);

    /// Stores which key encrypts; `None`: this node sends plaintext.
    fn remember_key(&mut self, key: Option<LastKey>);

    /// Queues a new content for [`KNOWN_FILE`].
    fn remember(&mut self, remember: Remember);

    /// The next result, or `None` if the writer died. After a failure, transactions that are queued
    /// from now on are stored again.
    fn poll_event(&mut self, cx: &mut Context<'_>) -> Poll<Option<DiskEvent>>;

    /// Completes all queued transactions and frees the directory.
    fn close(self: Box<Self>) -> Closing;
}

pub(crate) type Closing = Pin<Box<dyn Future<Output = ()> + Send>>;

/// Holds what a node knows about the Raft log, whether or not it is a voter.
#[cfg_attr(not(any(feature = "disk", feature = "consensus")), allow(dead_code))]
pub(crate) const KNOWN_FILE: &str = "consensus.known";

/// A new content for [`KNOWN_FILE`], and who waits until it is durable.
#[derive(Debug)]
pub(crate) struct Remember {
    pub(crate) content: Vec<u8>,
    pub(crate) done: oneshot::Sender<io::Result<()>>,
}

impl Remember {
    pub(crate) fn store(self, write: impl FnOnce(Vec<u8>) -> io::Result<()>) {
        let _ = self.done.send(write(self.content)); // the caller gave up
    }
}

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
    Renewed {
        id: NodeId,
        pairs: StoredPairs,
    },
}

/// The content of the directory.
#[derive(Debug)]
pub(crate) struct Recovered {
    pub(crate) id: NodeId,
    pub(crate) replaces: Option<NodeId>,
    pub(crate) pairs: StoredPairs,
    /// Whether some of the pairs are signed state.
    pub(crate) has_signed: bool,
    /// `None`: this node never encrypted a packet.
    pub(crate) last_key: Option<LastKey>,
    /// The content of [`KNOWN_FILE`].
    pub(crate) known: Option<Vec<u8>>,
}
