//! Keeps a sync of many pages from fetching entries twice: only one runs at a time, and one that has
//! broken off goes on where it stopped.

use std::net::SocketAddr;

use crate::base::id::NodeId;
use crate::node::replica::requests::{SyncPurpose, SyncRequest};
use crate::node::replica::{Replica, ReplicaCx};

/// How far an unfinished download has read the apply order of a peer, without leaving out an entry.
/// The version vector does not show that, because it has a gap for each replaced write.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Bookmark {
    peer: NodeId,
    at: (u64, u64),
    /// A sync has gone back to this peer, and has not got another page yet.
    was_retried: bool,
}

impl SyncRequest {
    fn is_long_download(&self) -> bool {
        match self {
            SyncRequest::Delta(pages) => pages.count > 0,
            request => matches!(request, SyncRequest::Resync(_)),
        }
    }

    pub(super) fn is_joining(&self) -> bool {
        matches!(self, SyncRequest::Delta(pages) if pages.purpose == SyncPurpose::Joining)
    }
}

impl Replica {
    /// Whether a join or a long download runs, which brings all that a repair would.
    pub(crate) fn is_asking_for_state(&self) -> bool {
        let mut requests = self.sync.requests.values();
        requests.any(|(_, request)| request.is_joining() || request.is_long_download())
    }

    pub(super) fn has_long_download(&self) -> bool {
        self.sync.requests.values().any(|(_, request)| request.is_long_download())
    }

    pub(super) fn set_bookmark(&mut self, peer: NodeId, at: (u64, u64)) {
        // A full store may have dropped an entry that waited for its causes.
        if !self.has_skipped(peer) && self.store.shortage().is_none() {
            self.sync.bookmark = Some(Bookmark { peer, at, was_retried: false });
        }
    }

    pub(super) fn bookmark_at(&self, peer: NodeId) -> Option<(u64, u64)> {
        // After a refusal, the ordinary cursor is further.
        let bookmark = self.sync.bookmark.filter(|_| !self.has_skipped(peer))?;
        (bookmark.peer == peer).then_some(bookmark.at)
    }
}

impl ReplicaCx<'_> {
    /// The peer of a download that has broken off. It is named only once for each page, because its
    /// streams may stay broken.
    pub(super) fn interrupted_peer(&mut self) -> Option<(NodeId, SocketAddr)> {
        let table = self.swim.table();
        let bookmark = self.replica.sync.bookmark.as_mut().filter(|mark| !mark.was_retried)?;
        let slot = table.find(bookmark.peer).filter(|&slot| table.is_live(slot))?;

        bookmark.was_retried = true;
        Some((bookmark.peer, table.addr(slot)))
    }
}
