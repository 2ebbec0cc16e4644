//! Sends the requests of a sync and dispatches their responses. A pending request holds the
//! progress of its sync, so a request that fails leaves nothing to clean up.

use std::collections::BTreeSet;

use crate::anti_entropy::comparison::Comparison;
use crate::anti_entropy::peer::Peer;
use crate::anti_entropy::scheduler::SyncPurpose;
use crate::base::id::NodeId;
use crate::flow::SYNC_TIMEOUT;
use crate::io::RequestId;
use crate::node::env::requests::PendingRequest;
use crate::node::env::requests::RequestKind;
use crate::node::replica::resync::Resync;
use crate::node::replica::{Replica, ReplicaCx};
use crate::state::epochs::Epochs;
use crate::wire::codec::Decoded;

/// What this node has requested from a peer.
#[derive(Debug)]
pub(crate) enum SyncRequest {
    /// The peer's version vectors.
    Vectors,
    /// The next sums, symbols, hashes or entries of a comparison.
    Comparison(Box<Comparison>),
    /// A page of the entries that this node's version vectors do not cover.
    Download(Download),
    /// The same for the keyspaces with room of their own, after so many pages.
    Essentials { pages: u32 },
    /// The next step after this node has missed a garbage collection.
    Resync(Box<Resync>),
}

#[derive(Debug)]
pub(crate) struct Download {
    pub(super) purpose: SyncPurpose,
    /// The GC epochs of the peer, if this node held nothing when it asked.
    pub(super) epochs: Option<Epochs>,
    /// The pages before the one that is awaited.
    pub(super) pages: u32,
    pub(super) coverage: Coverage,
    /// Groups of entries of which only a part has arrived. The limit on staged entries bounds this
    /// set.
    pub(super) groups: BTreeSet<(NodeId, u64)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Coverage {
    Complete,
    /// An entry could not be stored.
    Holes,
}

impl Download {
    pub(super) fn new(purpose: SyncPurpose) -> Download {
        let coverage = Coverage::Complete;
        Download { purpose, epochs: None, pages: 0, coverage, groups: BTreeSet::new() }
    }

    /// Whether a later sync needs none of the pages so far.
    pub(super) fn has_stored_all(&self) -> bool {
        self.coverage == Coverage::Complete && self.groups.is_empty()
    }
}

impl SyncRequest {
    fn is_comparison(&self) -> bool {
        matches!(self, SyncRequest::Comparison(_))
    }

    fn is_long_download(&self) -> bool {
        match self {
            SyncRequest::Download(download) => download.pages > 0,
            request => matches!(request, SyncRequest::Resync(_)),
        }
    }

    fn is_joining(&self) -> bool {
        matches!(self, SyncRequest::Download(download) if download.purpose == SyncPurpose::Joining)
    }
}

impl Replica {
    /// Ends a request that was answered or has failed. Returns `None` if it belongs to no sync.
    pub(crate) fn end_request(&mut self, id: RequestId) -> Option<SyncRequest> {
        self.sync_requests.remove(&id).map(|(_, request)| request)
    }

    /// Lets a sync wait for the next piece of its response.
    pub(crate) fn continue_request(&mut self, id: RequestId, peer: NodeId, request: SyncRequest) {
        self.sync_requests.insert(id, (peer, request));
    }

    pub(crate) fn on_sync_failed(&mut self) {
        self.scheduler.on_request_failed();
    }

    /// Whether a join or a long download runs, which brings all that a repair would.
    pub(crate) fn is_asking_for_state(&self) -> bool {
        let mut requests = self.sync_requests.values();
        requests.any(|(_, request)| request.is_joining() || request.is_long_download())
    }

    pub(super) fn has_long_download(&self) -> bool {
        self.sync_requests.values().any(|(_, request)| request.is_long_download())
    }

    /// The peer whose response a comparison waits for.
    pub(super) fn awaited_comparison(&self) -> Option<NodeId> {
        let mut requests = self.sync_requests.values();
        requests.find(|(_, request)| request.is_comparison()).map(|&(peer, _)| peer)
    }
}

impl ReplicaCx<'_> {
    /// Sends the packet that begins at `start`. Returns false if too many requests are pending.
    pub(super) fn send_request(&mut self, start: usize, request: SyncRequest, peer: Peer) -> bool {
        // Entries are only accepted from a peer in the same GC epoch, except in a resync.
        if !matches!(request, SyncRequest::Resync(_)) {
            self.replica.put_epoch(&mut self.env.out.bytes);
        }
        let ask = RequestKind::Sync { compares: request.is_comparison() };
        let asked = PendingRequest { ask, peer: Some(peer.id), addr: peer.addr };
        let Some(id) = self.gossip().ask(start, asked, SYNC_TIMEOUT) else { return false };
        self.replica.sync_requests.insert(id, (peer.id, request));
        true
    }

    pub(crate) fn on_response(
        &mut self,
        request: SyncRequest,
        peer: Peer,
        body: &[u8],
    ) -> Decoded<()> {
        // A join can turn into a resync.
        let is_resync = matches!(request, SyncRequest::Resync(_));
        let is_joining = request.is_joining() || is_resync && !self.swim.is_synced();

        let result = match request {
            SyncRequest::Vectors => self.on_vectors(peer, body),
            SyncRequest::Comparison(comparison) => {
                self.on_comparison_response(peer, comparison, body)
            }
            SyncRequest::Download(download) => self.on_page(peer, download, body),
            SyncRequest::Essentials { pages } => self.on_essentials(peer, pages, body),
            SyncRequest::Resync(resync) => self.on_resync_response(peer, resync, body),
        };

        if is_joining {
            self.replica.events.take_gaps(); // they are from before its time
        }
        self.report_missed_events();
        result
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use crate::anti_entropy::cursors::EntryRefusal;
    use crate::anti_entropy::digest::{InSync, SyncPosition};
    use crate::anti_entropy::peer::Peer;
    use crate::anti_entropy::scheduler::SyncPurpose;
    use crate::config::{Config, Reconciliation};
    use crate::io::{Output, Stats};
    use crate::node::alone::{Alone, addr, identity};
    use crate::node::swim::Replicated;
    use crate::wire::packet::HEADER_BYTES;

    /// Two replicas that share 50 keys. The second one has `more` further keys.
    fn replicas(reconciliation: Reconciliation, more: usize) -> [Alone; 2] {
        let config = Config { reconciliation, ..Config::lan() };
        let [mut a, mut b] = [1, 2].map(|n| Alone::with_identity(config.clone(), &identity(n)));
        (0..50).for_each(|n| b.set(&format!("shared/{n}")));
        sync(&mut a, &mut b);
        (0..more).for_each(|n| b.set(&format!("more/{n}")));
        a.env.stats = Stats::default();
        [a, b]
    }

    /// Carries the requests of one sync from `a` to `b`, and the responses back.
    fn sync(a: &mut Alone, b: &mut Alone) {
        let peer = Peer { id: b.env.id, addr: addr(2) };
        a.replica().start_repair(peer, None);
        finish(a, b);
    }

    fn finish(a: &mut Alone, b: &mut Alone) {
        let peer = Peer { id: b.env.id, addr: addr(2) };
        for _ in 0..20 {
            let out = std::mem::take(&mut a.env.out);
            for item in out.items {
                let Output::Request { id, bytes, .. } = item else { continue };
                let (body, mut response) = (&out.bytes[bytes][HEADER_BYTES..], Vec::new());
                b.replica().serve(a.env.id, body, InSync::Yes, &mut response, &mut 0).unwrap();
                a.env.asked.remove(&id).unwrap();
                let request = a.replica.end_request(id).unwrap();
                a.replica().on_response(request, peer, &response).unwrap();
            }
        }
        assert_eq!(a.env.syncs(), 0, "the sync has ended");
    }

    #[test]
    fn each_method_transfers_only_the_missing_entries() {
        // The setting, the missing keys, and the counter of the method that must be used.
        let cases: [(Reconciliation, usize, fn(&Stats) -> u64); 5] = [
            (Reconciliation::Auto, 1, |stats| stats.syncs_single),
            (Reconciliation::Auto, 40, |stats| stats.syncs_digest), // one writer: a short vector
            (Reconciliation::Sketch, 40, |stats| stats.syncs_sketch),
            (Reconciliation::Merkle, 40, |stats| stats.syncs_merkle),
            (Reconciliation::Digest, 40, |stats| stats.syncs_digest),
        ];
        for (method, missing, used) in cases {
            let [mut a, mut b] = replicas(method, missing);
            sync(&mut a, &mut b);
            assert_eq!(a.replica.fingerprint(), b.replica.fingerprint(), "{method}, {missing}");
            assert_eq!(a.env.stats.sync_entries_received, missing as u64, "{method}");
            assert_eq!(used(&a.env.stats), 1, "{method}, {missing}");
        }
    }

    #[test]
    fn a_refused_write_does_not_count_as_applied_when_room_returns_during_a_download() {
        let [mut a, mut b] = replicas(Reconciliation::Auto, 1);
        let peer = Peer { id: b.env.id, addr: addr(2) };
        let end = SyncPosition { boot: b.env.boot, cursor: b.replica.store.head() };
        a.replica.cursors.on_refused(EntryRefusal::NoRoom, a.env.now.mono);
        a.replica.cursors.on_skipped(peer.id, end);
        a.wait(Duration::from_secs(61));

        for (keys, is_covered) in [(50, false), (51, true)] {
            a.replica().start_download(peer, SyncPurpose::Reader);
            finish(&mut a, &mut b);

            assert_eq!(a.replica.store.counts().0, keys);
            assert_eq!(a.replica().covers(&b.replica.vectors()), is_covered);
        }
    }

    #[test]
    fn one_comparison_repairs_both_replicas() {
        for method in [Reconciliation::Sketch, Reconciliation::Merkle] {
            let [mut a, mut b] = replicas(method, 5);
            a.set("only at a");
            sync(&mut a, &mut b);
            assert_eq!([&a, &b].map(|node| node.replica.store.counts().0), [56, 56], "{method}");
        }
    }
}
