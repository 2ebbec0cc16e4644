//! Finds the live entries that differ from those of a peer, and exchanges them: sums first, then coded symbols,
//! a hash tree or filters. Deletes and vectors are left to `sync`, which reads the peer's apply order.

use std::collections::{BTreeSet, VecDeque};
use std::net::SocketAddr;
use std::time::Duration;

use crate::anti_entropy::compare::{
    Compare, Compared, Exchanged, Filtered, Hint, Sums, SymbolRequest, Symbols,
};
use crate::anti_entropy::difference::{
    DifferenceSearch, InvalidPeerData, Method, Situation, choose, filter_bits, first_symbols,
};
use crate::anti_entropy::estimate::Folded;
use crate::anti_entropy::live::Shard;
use crate::anti_entropy::merkle::{HashRange, Page, TreeWalk};
use crate::anti_entropy::mismatch::FingerprintState;
use crate::base::id::NodeId;
use crate::config::Reconciliation;
use crate::detection::message::{Fingerprints, StateSummary};
use crate::io::{Alarm, Event};
use crate::limits::{PAGE_BYTES, SYNC_REQUESTS_MAX};
use crate::node::env::Source;
use crate::node::replica::applying::Applied;
use crate::node::replica::requests::{SyncPurpose, SyncRequest};
use crate::node::replica::sync_state::SyncState;
use crate::node::replica::{Replica, ReplicaCx};
use crate::state::entry::Entry;
use crate::state::store::EntrySlot;
use crate::wire::codec::{DecodeError, Reader};
use crate::wire::frame::{Frames, kind, put_frame};

/// Entries that only this node has are sent with the first request up to this size, which saves a round trip.
/// Larger ones wait, because an entry of the peer may replace them.
const EAGER_PUSH_BYTES: usize = 64 * 1024;
/// Up to this many differences, the small sketch on an ack estimates them well enough.
const FEW: f64 = 30.0;
/// Ranges of a hash tree that are hashed in one step, at about 400 ns each. The node does other work between
/// two steps.
const TREE_STEP: usize = 8192;
const TREE_PAUSE: Duration = Duration::from_millis(1);
/// The delay before a peer whose hash tree is not ready is asked again.
const PEER_TREE_PAUSE: Duration = Duration::from_millis(50);
/// A sync requests sums at most this often. Then it uses symbols or vectors, which always finish.
const TURNS_MAX: u32 = 4;
/// Every so many syncs without agreement, one uses version vectors whatever they cost: they always work.
const VECTORS_EVERY: u32 = 4;
/// How long a peer that sent invalid data is synced with by another method.
const INVALID_BACKOFF: Duration = Duration::from_secs(600);
/// The same for a peer that was syncing with this node already.
const BUSY_BACKOFF: Duration = Duration::from_secs(10);

/// A comparison that is in progress.
#[derive(Debug)]
pub(crate) struct Comparison {
    difference: DifferenceSearch,
    /// Atomic groups of writes that have arrived only in part.
    groups: BTreeSet<(NodeId, u64)>,
    /// Entries sent to the peer because they win over the one it sent, each once.
    returned: BTreeSet<EntrySlot>,
    /// Received entries that the vector covers but the store lacks: a fault if the vectors are equal.
    lost: Vec<Entry>,
    search: Traversal,
}

/// How the differences are found.
#[derive(Debug)]
enum Traversal {
    /// The sums identified the only difference.
    Single,
    Symbols,
    Tree(TreeWalk),
    /// Filters of the entries of this node, for these parts of the key space, are still to be sent.
    Filters(VecDeque<Shard>),
}

impl Replica {
    /// Whether an atomic group has arrived only in part.
    fn is_waiting_for_parts(&self, comparison: &Comparison) -> bool {
        comparison.groups.iter().any(|&group| self.store.is_staged(group))
    }

    fn samples(&self) -> Hint {
        Hint::Samples(Box::new(*self.live.estimator()))
    }
}

impl ReplicaCx<'_> {
    /// The peer that this node compares live entries with, if there is one.
    pub(crate) fn comparing(&self) -> Option<NodeId> {
        if let SyncState::AwaitingTree { peer, .. } = self.replica.sync.state {
            return Some(peer);
        }
        self.pending_requests().find(|(_, request)| request.is_comparison()).map(|(peer, _)| peer)
    }

    /// Whether a comparison with this peer would be in the way of another one. Entries travel in both
    /// directions, so one is enough.
    pub(crate) fn is_comparing(&self, peer: NodeId) -> bool {
        self.replica.sync.state.is_serving(peer, self.env.now.mono) || self.comparing().is_some()
    }

    // The spread time is only computed if something differs.
    pub(crate) fn compare_state(&mut self, theirs: u64, lasting: bool) -> FingerprintState {
        if self.replica.state_mismatch.agrees(theirs) {
            return FingerprintState::Equal;
        }
        let spread = self.state_spread();
        self.replica.state_mismatch.compare(theirs, lasting, self.env.now.mono, spread)
    }

    /// Sums of the live entries and of the rest.
    pub(crate) fn sums(&self) -> Sums {
        let rest = self
            .replica
            .store
            .vector_fingerprint()
            .0
            .wrapping_add(self.replica.events.fingerprint().0);
        Sums { entries: self.replica.store.entry_fingerprint().low(), rest: rest as u32 }
    }

    /// Updates the set of live entries from the store.
    pub(crate) fn update_live_set(&mut self) {
        let changes = self.replica.store.live_changes();
        if !changes.is_empty() {
            self.replica.live.apply(changes);
        }
    }

    /// The summary of live entries that an ack carries.
    pub(crate) fn summary(&mut self, peer: NodeId) -> StateSummary {
        self.update_live_set();
        if self.method_with(peer) == Method::Merkle {
            self.build_tree();
        }
        let sketch = self.replica.live.estimator().all().folded().words();
        StateSummary { entries: self.sums().entries, sketch }
    }

    /// Whether a sync that the peer starts also repairs the peer.
    pub(crate) fn can_delegate_to(&self, peer: NodeId) -> bool {
        self.replica.store.counts().0 > 0 && self.method_with(peer) != Method::Digest
    }

    fn method_with(&self, peer: NodeId) -> Method {
        let fallback = self.replica.sync.backoffs.get(&peer).and_then(|backoff| backoff.fallback);
        let fallback = fallback.filter(|&(_, until)| until > self.env.now.mono);
        match (fallback, self.env.config.reconciliation) {
            (Some((method, _)), _) => method,
            (None, Reconciliation::Digest) => Method::Digest,
            (None, Reconciliation::Merkle) => Method::Merkle,
            (None, Reconciliation::Auto | Reconciliation::Sketch) => Method::Sketch,
        }
    }

    pub(crate) fn served(&mut self, peer: NodeId) {
        let until = self.env.now.mono + self.state_spread().max(self.env.config.probe_period);
        self.replica.sync.state.enter(SyncState::Serving { peer, until });
    }

    /// Starts a sync with a peer whose state differs. `set` is what the peer has shown of its live entries.
    pub(crate) fn start_repair(
        &mut self,
        peer: NodeId,
        addr: SocketAddr,
        set: Option<(Sums, Folded)>,
    ) {
        if self.replica.is_asking_for_state() {
            return;
        }
        if let Some((peer, addr)) = self.interrupted_peer() {
            return self.start_delta_sync(peer, addr, SyncPurpose::Repair);
        }

        self.update_live_set();
        let failed = self.replica.sync.pace.started();
        if self.has_refusals() {
            return self.start_delta_sync(peer, addr, SyncPurpose::Repair);
        }
        let method = self.method_with(peer);
        if failed.is_multiple_of(VECTORS_EVERY)
            || self.replica.live.is_empty()
            || method == Method::Digest
        {
            return self.start_delta_sync(peer, addr, SyncPurpose::Repair);
        }
        if self.is_comparing(peer) {
            return;
        }
        if method == Method::Merkle {
            self.env.stats.state_syncs += 1;
            let walk = TreeWalk::new(self.replica.live.tree(), HashRange::ALL);
            let comparison = self.comparison(Traversal::Tree(walk));
            return self.request_tree(peer, addr, comparison);
        }
        match set {
            Some((theirs, sketch)) => self.on_peer_summary(peer, addr, theirs, &sketch, 0),
            None => self.request_sums(peer, addr, Hint::None, 0),
        }
    }

    /// Continues with the peer's sums and small sketch.
    fn on_peer_summary(
        &mut self,
        peer: NodeId,
        addr: SocketAddr,
        theirs: Sums,
        sketch: &Folded,
        turn: u32,
    ) {
        let beyond = self.sums().entries.wrapping_sub(theirs.entries);
        if beyond == 0 {
            return self.start_delta_sync(peer, addr, SyncPurpose::Repair);
        }
        if let Some(slot) = self.replica.live.get(beyond) {
            // Since its ack, the peer may have begun to fetch this entry. It then answers as busy.
            if turn == 0 && self.replica.store.kept(slot).entry.bytes() > EAGER_PUSH_BYTES {
                return self.request_sums(peer, addr, Hint::None, turn);
            }

            self.env.stats.state_syncs += 1;
            let mut comparison = self.comparison(Traversal::Single);
            comparison.difference.add_found(&[], [(beyond, slot)].into_iter());
            return self.request_exchange(peer, addr, comparison);
        }
        let all = self.replica.live.estimator().all();
        let hint = match all.folded().difference(sketch) {
            Some(estimate) if estimate.differing < FEW => Hint::Symbols(first_symbols(estimate)),
            None if all.folded().is_noise(sketch) => self.replica.samples(),
            _ => Hint::Sketch(Box::new(*all)),
        };
        self.request_sums(peer, addr, hint, turn);
    }

    fn request_sums(&mut self, peer: NodeId, addr: SocketAddr, hint: Hint, turn: u32) {
        let request = SyncRequest::Compare { hinted: hint != Hint::None, turn: turn + 1 };
        let start = self.env.begin();
        Compare { sums: self.sums(), hint }.put(&mut self.env.out.bytes);
        let sent = self.send_request(start, request, peer, addr);
        self.env.stats.state_syncs += u64::from(sent);
    }

    pub(crate) fn on_compare_response(
        &mut self,
        peer: NodeId,
        addr: SocketAddr,
        (hinted, turn): (bool, u32),
        body: &[u8],
    ) -> Result<(), DecodeError> {
        self.update_live_set();
        let Some(frame) = Frames::new(body).next() else {
            // The peer does not know this kind of request.
            self.start_delta_sync(peer, addr, SyncPurpose::Repair);
            return Ok(());
        };
        match frame? {
            (kind::COMPARED, body) => match Compared::decode(body)? {
                Compared::Equal => self.env.stats.syncs_equal += 1,
                Compared::Busy => self.set_fallback(peer, Method::Digest, BUSY_BACKOFF),
                Compared::Unclear { .. } if turn >= TURNS_MAX => {
                    self.start_delta_sync(peer, addr, SyncPurpose::Repair);
                }
                Compared::Unclear { .. } if hinted => {
                    let hint = self.replica.samples();
                    self.request_sums(peer, addr, hint, turn);
                }
                Compared::Unclear { sums, sketch } => {
                    self.on_peer_summary(peer, addr, sums, &sketch, turn);
                }
                Compared::Differs { sums, count, differing } => {
                    let differing = differing.min(u64::from(u32::MAX)) as f64;
                    let count = count as usize;
                    self.sums_differ(peer, addr, sums, count, differing, turn);
                }
            },
            (kind::SYMBOLS, body) => {
                let symbols = Symbols::decode(body)?;
                let mut comparison = self.comparison(Traversal::Symbols);
                let begun = comparison.difference.begin_small(symbols.symbols);
                self.advance(peer, addr, comparison, begun, None);
            }
            // The only entry that this node lacks.
            (kind::ENTRY, body) => {
                let mut comparison = self.comparison(Traversal::Single);
                let applied = self.on_compared_entry(body, &mut comparison)?;
                if applied.is_refused() {
                    return Ok(());
                }
                let waits_for_causes = applied == Applied::Held;
                if waits_for_causes || self.replica.is_waiting_for_parts(&comparison) {
                    // Whatever is missing was deleted or replaced. Only the vectors show that.
                    self.start_delta_sync(peer, addr, SyncPurpose::Repair);
                } else if let Some(entry) = comparison.lost.pop() {
                    // This may be a fault. The next response with the peer's sums shows whether it is.
                    let fingerprint = entry.fingerprint(&self.env.key) as u64;
                    comparison.difference.add_found(&[fingerprint], std::iter::empty());
                    self.request_exchange(peer, addr, comparison);
                } else if !comparison.returned.is_empty() {
                    // A delete has won over it. The peer may leave every sync to this node.
                    self.request_exchange(peer, addr, comparison);
                } else {
                    self.env.stats.syncs_single += 1;
                }
            }
            _ => self.start_delta_sync(peer, addr, SyncPurpose::Repair),
        }
        Ok(())
    }

    fn comparison(&self, search: Traversal) -> Box<Comparison> {
        Box::new(Comparison {
            difference: DifferenceSearch::new(self.env.key),
            groups: BTreeSet::new(),
            returned: BTreeSet::new(),
            lost: Vec::new(),
            search,
        })
    }

    /// Chooses the method for more differences than the first sketch can show.
    fn sums_differ(
        &mut self,
        peer: NodeId,
        addr: SocketAddr,
        theirs: Sums,
        count: usize,
        differing: f64,
        turn: u32,
    ) {
        let situation = Situation {
            differing,
            ours: self.replica.live.len(),
            theirs: count,
            writers: self.replica.store.vector().len(),
            holes: self.replica.store.vector().has_holes(),
        };
        let forced = self.env.config.reconciliation == Reconciliation::Sketch;
        let same = theirs.entries == self.sums().entries;
        if same || !forced && choose(situation) == Method::Digest {
            return self.start_delta_sync(peer, addr, SyncPurpose::Repair);
        }
        if let Some(bits) = filter_bits(situation).filter(|_| !forced && turn < TURNS_MAX) {
            let parts = (0..1u32 << bits).map(|index| Shard { bits, index }).collect();
            let comparison = self.comparison(Traversal::Filters(parts));
            return self.request_filtered(peer, addr, comparison);
        }
        let mut comparison = self.comparison(Traversal::Symbols);
        comparison.difference.begin(differing, &self.replica.live, count);
        self.advance(peer, addr, comparison, Ok(()), None);
    }

    fn request_filtered(
        &mut self,
        peer: NodeId,
        addr: SocketAddr,
        mut comparison: Box<Comparison>,
    ) {
        let Traversal::Filters(parts) = &mut comparison.search else { return };
        let Some(part) = parts.pop_front() else {
            // Filters miss some entries, and those that the peer lacks. Symbols find them.
            let hint = self.replica.samples();
            return self.request_sums(peer, addr, hint, TURNS_MAX);
        };
        let filter = self.replica.live.filter(part, self.gossip.peer_rng().u64());
        let start = self.env.begin();
        Filtered { part, filter }.put(&mut self.env.out.bytes);
        self.send_request(start, SyncRequest::Exchange(comparison), peer, addr);
    }

    pub(crate) fn request_tree(
        &mut self,
        peer: NodeId,
        addr: SocketAddr,
        mut comparison: Box<Comparison>,
    ) {
        let Traversal::Tree(walk) = &mut comparison.search else { return };
        let tree = self.replica.live.tree();
        if !tree.settle(TREE_STEP) {
            return self.wait_for_tree(TREE_PAUSE, peer, addr, comparison);
        }
        let page = walk.request(tree, PAGE_BYTES);
        comparison.difference.requests += 1;
        let start = self.env.begin();
        put_frame(&mut self.env.out.bytes, kind::TREE, |out| page.put(out));
        self.send_request(start, SyncRequest::Exchange(comparison), peer, addr);
    }

    /// Continues a comparison of hash trees after a pause.
    fn wait_for_tree(
        &mut self,
        pause: Duration,
        peer: NodeId,
        addr: SocketAddr,
        comparison: Box<Comparison>,
    ) {
        let until = self.env.now.mono + pause;
        self.replica.sync.state.enter(SyncState::AwaitingTree { peer, addr, comparison, until });
    }

    /// Builds a part of the hash tree for a peer, and schedules the next part. Returns whether the
    /// tree is complete.
    pub(crate) fn build_tree(&mut self) -> bool {
        self.update_live_set();
        let complete = self.replica.live.tree().settle(TREE_STEP);
        self.replica.sync.next_tree_step = (!complete).then(|| self.env.now.mono + TREE_PAUSE);
        complete
    }

    /// Handles a page of the peer's hash tree. At the end, exchanges the entries that differ.
    fn on_tree_response(
        &mut self,
        peer: NodeId,
        addr: SocketAddr,
        mut comparison: Box<Comparison>,
        page: &Page,
    ) {
        let Traversal::Tree(walk) = &mut comparison.search else { return };
        let waits = page.handled == 0 && page.items.is_empty();
        let walked = if waits { Ok(()) } else { walk.answered(self.replica.live.tree(), page) };
        if walked.is_err() || comparison.difference.requests >= SYNC_REQUESTS_MAX {
            return self.fall_back(peer, addr, Method::Digest);
        }
        if waits {
            return self.wait_for_tree(PEER_TREE_PAUSE, peer, addr, comparison);
        }
        if !walk.is_done() {
            return self.request_tree(peer, addr, comparison);
        }
        let kept =
            |&slot: &EntrySlot| Some((self.replica.store.get(slot)?.fingerprint as u64, slot));
        let own = walk.ours().iter().filter_map(kept);
        comparison.difference.add_found(walk.theirs(), own);
        self.advance(peer, addr, comparison, Ok(()), None);
    }

    pub(crate) fn on_exchange_response(
        &mut self,
        peer: NodeId,
        addr: SocketAddr,
        mut comparison: Box<Comparison>,
        body: &[u8],
    ) -> Result<(), DecodeError> {
        self.update_live_set();
        let (mut taken, mut refused) = (Ok(()), false);
        for frame in Frames::new(body) {
            match frame? {
                (kind::SYMBOLS, body) => {
                    let Symbols { part, from, symbols } = Symbols::decode(body)?;
                    let difference = &mut comparison.difference;
                    taken = taken.and(difference.take_symbols(part, from, &symbols));
                }
                (kind::ENTRY, body) => {
                    refused |= self.on_compared_entry(body, &mut comparison)?.is_refused();
                }
                (kind::TREE, body) => {
                    let page = Page::read(&mut Reader::new(body))?;
                    self.on_tree_response(peer, addr, comparison, &page);
                    return Ok(());
                }
                (kind::EXCHANGED, _) if refused => {
                    // A limit was reached. Entries that still fit arrive in the peer's apply order.
                    self.start_delta_sync(peer, addr, SyncPurpose::Repair);
                    return Ok(());
                }
                (kind::EXCHANGED, _) if matches!(comparison.search, Traversal::Filters(_)) => {
                    self.request_filtered(peer, addr, comparison);
                    return Ok(());
                }
                (kind::EXCHANGED, body) => {
                    let Exchanged { sums, served } = Exchanged::decode(body)?;
                    let served = usize::try_from(served).unwrap_or(usize::MAX);
                    taken = taken.and(comparison.difference.served(served));
                    self.advance(peer, addr, comparison, taken, Some(sums));
                    return Ok(());
                }
                _ => self.env.stats.frame_unknown += 1,
            }
        }
        Err(DecodeError::Truncated("exchange"))
    }

    /// Applies an entry of the peer, and remembers what the peer needs in return.
    fn on_compared_entry(
        &mut self,
        body: &[u8],
        comparison: &mut Comparison,
    ) -> Result<Applied, DecodeError> {
        let Some(entry) = Entry::decode(body, &self.env.key, self.env.now)? else {
            self.env.stats.entry_checksum += 1;
            return Ok(Applied::Ignored);
        };
        self.env.stats.sync_entries_received += 1;
        let fingerprint = entry.fingerprint(&self.env.key) as u64;
        comparison.difference.received(fingerprint);
        let (applied, outcome) = self.take_entry(entry, fingerprint, &mut comparison.groups);
        match outcome {
            EntryOutcome::Stands => {}
            EntryOutcome::Replaced(slot) => {
                if comparison.returned.insert(slot) {
                    comparison.difference.send_later(0, slot);
                }
            }
            EntryOutcome::Lost(entry) => comparison.lost.push(entry),
        }
        Ok(applied)
    }

    /// Applies an entry that was received in a comparison.
    pub(crate) fn take_entry(
        &mut self,
        entry: Entry,
        fingerprint: u64,
        groups: &mut BTreeSet<(NodeId, u64)>,
    ) -> (Applied, EntryOutcome) {
        let (keyspace, key) = (entry.keyspace.clone(), entry.key.clone());
        let group = (entry.dot.origin, entry.group.0);
        let covered = self.replica.store.vector().covers(entry.dot);
        let missing = covered && self.replica.store.slot(&keyspace, &key).is_none();
        if missing {
            return (Applied::Stale, EntryOutcome::Lost(entry));
        }
        let applied = self.apply_entry(entry, Source::Sync, false);
        if self.replica.store.is_staged(group) {
            groups.insert(group);
            return (applied, EntryOutcome::Stands);
        }
        match self.replica.store.slot(&keyspace, &key) {
            Some(slot) if self.replica.store.kept(slot).fingerprint as u64 != fingerprint => {
                (applied, EntryOutcome::Replaced(slot))
            }
            _ => (applied, EntryOutcome::Stands),
        }
    }

    /// Requests what is still missing, or ends the comparison.
    fn advance(
        &mut self,
        peer: NodeId,
        addr: SocketAddr,
        mut comparison: Box<Comparison>,
        taken: Result<(), InvalidPeerData>,
        sums: Option<Sums>,
    ) {
        self.update_live_set();
        let decoded = taken.and_then(|()| comparison.difference.decode(&self.replica.live));
        if decoded.is_err() || comparison.difference.requests >= SYNC_REQUESTS_MAX {
            let next = match comparison.search {
                Traversal::Tree(_) => Method::Digest,
                Traversal::Single | Traversal::Symbols | Traversal::Filters(_) => Method::Merkle,
            };
            return self.fall_back(peer, addr, next);
        }
        if comparison.difference.is_done() {
            return self.compared(peer, addr, &mut comparison, sums);
        }
        self.request_exchange(peer, addr, comparison);
    }

    fn request_exchange(
        &mut self,
        peer: NodeId,
        addr: SocketAddr,
        mut comparison: Box<Comparison>,
    ) {
        let difference = &mut comparison.difference;
        let symbols = difference.next_symbols(&self.replica.live);
        let wants = difference.next_wants();
        let start = self.env.begin();
        let mut given = Vec::new();
        let at_once = wants.is_empty() && symbols.is_empty();
        let most = if at_once { PAGE_BYTES } else { EAGER_PUSH_BYTES };
        let mut entries = Vec::new();
        while entries.len() < most
            && let Some((fingerprint, slot)) = difference.next_to_send()
        {
            // Skip it if a received entry has replaced it, unless it is sent because it won.
            let wanted = fingerprint == 0 || self.replica.live.get(fingerprint) == Some(slot);
            let kept = self.replica.store.get(slot).filter(|_| wanted);

            // Only responses travel in pieces, so the peer gets such a value by a sync of its own.
            if let Some(kept) = kept.filter(|kept| !self.needs_pieces(&kept.entry)) {
                kept.entry.put(&mut entries, &self.env.key, self.env.now.mono);
                given.push((fingerprint, slot));
            }
        }
        if !at_once && difference.own().next().is_some() {
            // That is too much to send before the peer's entries are known.
            given
                .drain(..)
                .for_each(|(fingerprint, slot)| difference.send_later(fingerprint, slot));
            entries.clear();
        }
        self.env.stats.sync_entries_sent += given.len() as u64;
        difference.requests += 1;
        let last = difference.has_sent_all();
        SymbolRequest { last, symbols, wants }.put(&mut self.env.out.bytes);
        self.env.out.bytes.extend_from_slice(&entries);
        self.send_request(start, SyncRequest::Exchange(comparison), peer, addr);
    }

    /// The next syncs with this peer use `method`, until both agree or the time is over.
    fn set_fallback(&mut self, peer: NodeId, method: Method, lasts: Duration) {
        self.replica.sync.back_off(peer).fallback = Some((method, self.env.now.mono + lasts));
    }

    /// The peer sent invalid symbols, hashes or names. Ends this comparison and uses the next method with this
    /// peer for a while.
    fn fall_back(&mut self, peer: NodeId, addr: SocketAddr, next: Method) {
        match next {
            Method::Digest => self.env.stats.merkle_failures += 1,
            _ => self.env.stats.sketch_failures += 1,
        }
        self.set_fallback(peer, next, INVALID_BACKOFF);
        self.start_repair(peer, addr, None);
    }

    /// All live entries that differed were exchanged. If the vectors still differ, deletes or events are
    /// missing.
    fn compared(
        &mut self,
        peer: NodeId,
        addr: SocketAddr,
        comparison: &mut Comparison,
        theirs: Option<Sums>,
    ) {
        match comparison.search {
            Traversal::Tree(_) => self.env.stats.syncs_merkle += 1,
            Traversal::Single => self.env.stats.syncs_single += 1,
            Traversal::Symbols | Traversal::Filters(_) => self.env.stats.syncs_sketch += 1,
        }
        self.env.stats.sketch_symbols += comparison.difference.symbols_taken;
        // A comparison of trees that found nothing does not show whether the vectors are equal.
        let Some(theirs) = theirs else {
            return self.request_sums(peer, addr, Hint::None, TURNS_MAX);
        };
        let ours = self.sums();
        if ours.rest == theirs.rest && !comparison.lost.is_empty() {
            self.env.stats.state_faults += 1;
            self.env.out.event(Event::Alarm(Alarm::StateFault { peer }));
            for entry in std::mem::take(&mut comparison.lost) {
                self.apply_entry(entry, Source::Sync, true);
            }
        } else if ours.rest != theirs.rest || self.replica.is_waiting_for_parts(comparison) {
            // The missing parts of a group were deleted or replaced. Only the vectors show that.
            self.start_delta_sync(peer, addr, SyncPurpose::Repair);
        }
    }
}

/// What a peer's fingerprints and summary show of its live entries.
pub(crate) fn set_of(fingerprints: Fingerprints, summary: StateSummary) -> (Sums, Folded) {
    let rest = fingerprints.state.wrapping_sub(summary.entries) as u32;
    (Sums { entries: summary.entries, rest }, Folded::of_words(summary.sketch))
}

/// The result of applying a received entry.
pub(crate) enum EntryOutcome {
    /// The key has this entry now, or it waits for the rest of its group.
    Stands,
    /// Another entry won, which the peer may lack.
    Replaced(EntrySlot),
    /// The vector covers it, but the store does not have it.
    Lost(Entry),
}
