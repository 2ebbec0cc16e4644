//! What access control needs of a node beyond keys: a sync on demand, and the state of its disk.

use super::Node;
use super::env::Phase;
use super::view::View;
use crate::anti_entropy::peer::Peer;
use crate::anti_entropy::scheduler::{Reason, SyncPurpose};
use crate::base::id::NodeId;
use crate::base::policy::ACL;
use crate::base::time::Now;
use crate::io::{Input, Outbox};

impl Node {
    /// Fetches the records of access control that a member has and this node lacks, unless the node
    /// is busy with other syncs.
    #[doc(hidden)]
    pub fn sync_acl(&mut self, now: Now, peer: NodeId, out: &mut Outbox) {
        self.between_inputs(now, out, |node| {
            let is_ready = node.env.phase == Phase::Running && node.swim.is_synced();
            let Some(slot) = node.swim.slot_of(peer).filter(|_| is_ready) else { return };
            let addr = node.swim.table().addr(slot);
            if node.env.is_signed(ACL) {
                node.with_signed(|signed| signed.pull_on_demand(slot));
            } else if node.replica().may_start_sync(Reason::Offered(peer)) {
                node.replica().start_download(Peer { id: peer, addr }, SyncPurpose::Reader);
            }
        });
        self.handle(now, Input::Tick, out);
    }
}

#[doc(hidden)]
impl View<'_> {
    /// Whether a request to this member waits for its response.
    pub fn is_asking(&self, peer: NodeId) -> bool {
        self.node.env.asked.values().any(|asked| asked.peer == Some(peer))
    }

    /// The numbers of the last transaction that was begun, and of the last one that is on disk.
    /// `None` without a working disk.
    pub fn transactions(&self) -> Option<(u64, u64)> {
        let env = &self.node.env;
        let works = env.config.durable && !self.node.replica.has_disk_failed();
        works.then_some((env.journal.persist_seq, env.journal.durable_upto))
    }

    /// Whether the start has found a damaged record on the disk.
    pub fn has_found_damage(&self) -> bool {
        self.node.env.journal.unreadable > 0
    }

    /// The version of an author's document that this node holds, or 0.
    pub fn document_version(&self, keyspace: &str, author: &str) -> u64 {
        self.document(keyspace, author).map_or(0, |document| document.root.version)
    }

    /// Why an administrator cannot sign the records of access control now.
    pub fn acl_obstacle(&self) -> Option<String> {
        self.node
            .signed
            .as_ref()
            .filter(|_| self.is_signed(ACL))?
            .acl_obstacle(&self.node.swim, &self.node.majority)
    }
}
