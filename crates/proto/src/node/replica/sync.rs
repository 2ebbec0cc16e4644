//! Syncs the replicated state with a peer. This file decides when, and reads entries in the order in which
//! the peer applied them; `reconciling` finds the entries that differ without that.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use crate::anti_entropy::difference::Method;
use crate::anti_entropy::digest::{DeltaEnd, DeltaRequest, InSync, Vectors};
use crate::anti_entropy::mismatch::FingerprintState;
use crate::base::clocks::Dot;
use crate::base::id::NodeId;
use crate::base::time::Time;
use crate::detection::message::{Fingerprints, StateSummary};
use crate::dissemination::events::StoredEvent;
use crate::dissemination::queue::Topic;
use crate::flow::SYNC_TIMEOUT;
use crate::flow::aimd::SyncPace;
use crate::flow::budget::Traffic;
use crate::io::{Alarm, Event, RequestId};
use crate::limits::{APPLIED_RUNS_MAX, BACKOFFS_MAX};
use crate::membership::record::Record;
use crate::node::env::Source;
use crate::node::env::requests::FETCHES_MAX;
use crate::node::env::requests::PendingRequest;
use crate::node::env::requests::RequestKind;
use crate::node::env::requests::SERVICE_FETCHES;
use crate::node::replica::ReplicaCx;
use crate::node::replica::applying::Applied;
use crate::node::replica::downloads::Bookmark;
use crate::node::replica::reconciling::set_of;
use crate::node::replica::refusals::{Refusals, SYNC_EVERY};
use crate::node::replica::requests::{SyncProgress, SyncPurpose, SyncRequest};
use crate::node::replica::sync_state::{Gap, SyncState};
use crate::node::swim::Replicated;
use crate::state::entry::{Advert, Entry};
use crate::state::write_set::WriteSet;
use crate::wire::codec::{DecodeError, Reader};
use crate::wire::frame::{Frames, kind, put_frame};

/// How long a node does not sync with a peer that had nothing new, in spread times.
const PAUSE_SPREADS: u32 = 16;
/// Syncs overtake the gossip of more queued entries than this. Such a backlog is dropped once the
/// writes have stopped and a peer has them all; members that still lack some will sync.
const LONG_BACKLOG: usize = 256;

/// Pages per sync. A longer sync is aborted, and the next one resumes where it stopped.
pub(super) const PAGES_MAX: u32 = 10_000;

/// How far syncing the replicated state has come.
#[derive(Debug, Default)]
pub(crate) struct Syncs {
    pub state: SyncState,
    /// The requests that wait for a response, each with its peer.
    pub requests: BTreeMap<RequestId, (NodeId, SyncRequest)>,
    pub pace: SyncPace,
    /// When the newest update was written here or arrived by gossip.
    pub updated: Time,
    /// How far this node has read the apply order of each peer: (the peer's boot number, position).
    pub cursors: BTreeMap<NodeId, (u64, u64)>,
    pub bookmark: Option<Bookmark>,
    pub refusals: Refusals,
    /// When to continue building the hash tree, if a peer needs it.
    pub next_tree_step: Option<Time>,
    /// Peers with which a sync made no progress, until both agree again.
    pub backoffs: BTreeMap<NodeId, PeerBackoff>,
}

/// How this node treats a peer after a sync without progress.
#[derive(Debug, Default)]
pub(crate) struct PeerBackoff {
    /// The peer was busy or sent invalid data. Syncs use this method until this time.
    pub fallback: Option<(Method, Time)>,
    /// The peer had nothing new, so it is the one that lacks something, perhaps because it is full.
    /// Until this time, this node starts no sync with it.
    paused_until: Time,
}

/// What a peer showed of its state.
#[derive(Clone, Copy, Debug)]
pub(crate) enum PeerReport {
    /// With a ping, which this node acknowledges next.
    Ping(Fingerprints),
    Ack(Fingerprints, Option<StateSummary>),
}

/// What a page of entries ended with.
pub(crate) struct EntryPage {
    pub end: DeltaEnd,
    /// What the peer has applied beyond the gaps in its vector.
    pub beyond: WriteSet,
    /// Frames of unknown kinds.
    pub unknown: u64,
    /// Whether some event was delivered.
    pub delivered: bool,
}

impl Syncs {
    pub(crate) fn next_deadline(&self) -> Time {
        self.state.deadline().min(self.next_tree_step.unwrap_or(Time::NEVER))
    }

    pub(crate) fn back_off(&mut self, peer: NodeId) -> &mut PeerBackoff {
        if self.backoffs.len() >= BACKOFFS_MAX && !self.backoffs.contains_key(&peer) {
            self.backoffs.pop_first();
        }
        self.backoffs.entry(peer).or_default()
    }

    /// The peer has the same state as this node, so earlier failures with it no longer matter.
    #[inline(always)] // once for each ping
    fn on_equal(&mut self, peer: NodeId) {
        self.pace.settled();
        // This runs for nearly every ping, and the map is nearly always empty.
        if !self.backoffs.is_empty() {
            self.backoffs.remove(&peer);
        }
    }
}

impl ReplicaCx<'_> {
    /// Compares the fingerprints of a probe or an ack. A difference that gossip did not resolve in time
    /// starts a sync. If the peer should start it, returns the summary to send with the ack.
    pub(crate) fn compare(
        &mut self,
        peer: NodeId,
        addr: SocketAddr,
        report: PeerReport,
    ) -> Option<StateSummary> {
        let now = self.env.now.mono;
        let (theirs, summary) = match report {
            PeerReport::Ping(fingerprints) => (fingerprints, None),
            PeerReport::Ack(fingerprints, summary) => (fingerprints, summary),
        };
        self.replica.note_fingerprint(now);
        match self.compare_state(theirs.state, summary.is_some()) {
            FingerprintState::Equal => {
                self.replica.sync.on_equal(peer);
                self.replica.divergence.on_equal();
                if self.gossip.backlog() > LONG_BACKLOG && !self.is_gossip_due() {
                    self.gossip.withdraw_all(Topic::State);
                    if self.gossip.backlog() > LONG_BACKLOG {
                        self.gossip.withdraw_all(Topic::Service);
                    }
                }
            }
            FingerprintState::Late => {}
            FingerprintState::Differs => {
                self.env.stats.state_mismatches += 1;
                self.note_difference(peer);
                if self.may_sync_with(peer, summary.is_some())
                    && !self.was_examined(theirs.state)
                    && self.gossip().crosses(peer)
                {
                    let pinged = matches!(report, PeerReport::Ping(_));
                    return self.start_state_sync(peer, addr, pinged, theirs, summary);
                }
                self.repair_essentials(peer, addr, theirs.state);
            }
        }
        None
    }

    /// Whether it is this node's turn to sync. `invited` means that the peer has delegated the sync
    /// to this node, in order to learn what it lacks.
    fn may_sync_with(&mut self, peer: NodeId, invited: bool) -> bool {
        let (sync, now) = (&mut self.replica.sync, self.env.now.mono);
        if invited && sync.state.has_delegated_to(peer, now) && self.env.id < peer {
            // The pings of both nodes have crossed, so each would wait for the other.
            sync.state = SyncState::Idle;
            return true;
        }
        let paused = sync.backoffs.get(&peer).is_some_and(|backoff| now < backoff.paused_until);
        sync.pace.next <= now && !sync.state.is_waiting() && (invited || !paused)
    }

    pub(crate) fn run_sync_timers(&mut self) {
        let now = self.env.now.mono;
        if self.replica.sync.next_tree_step.take_if(|at| *at <= now).is_some() {
            self.build_tree();
        }
        if self.replica.sync.state.deadline() <= now {
            self.continue_sync();
        }
    }

    /// Ends the wait of the present state.
    fn continue_sync(&mut self) {
        match std::mem::take(&mut self.replica.sync.state) {
            SyncState::Idle | SyncState::Delegated { .. } | SyncState::Serving { .. } => {}
            SyncState::AwaitingGossip { gap, .. } if self.covers(&gap.vectors) => {
                self.replica.divergence.on_progress();
            }
            SyncState::AwaitingGossip { .. } if self.env.is_receiving_entries() => {}
            SyncState::AwaitingGossip { gap, .. } if gap.compared => {
                self.start_delta_sync(gap.peer, gap.addr, SyncPurpose::Repair);
            }
            SyncState::AwaitingGossip { gap, .. } => self.start_repair(gap.peer, gap.addr, None),
            SyncState::AwaitingTree { peer, addr, comparison, .. } => {
                self.update_live_set();
                self.request_tree(peer, addr, comparison);
            }
        }
    }

    /// Starts a sync of state. Under constant writes two replicas are hardly ever equal, so this node first
    /// asks for the peer's vector and checks it again later. If the peer just pinged, it starts the sync
    /// itself after the ack.
    fn start_state_sync(
        &mut self,
        peer: NodeId,
        addr: SocketAddr,
        pinged: bool,
        theirs: Fingerprints,
        summary: Option<StateSummary>,
    ) -> Option<StateSummary> {
        let now = self.env.now.mono;
        if self.env.syncs() >= self.env.config.syncs_max
            || self.replica.is_asking_for_state()
            || !self.gossip.budget_allows(Traffic::Syncs)
            || self.env.is_receiving_entries()
        {
            return None;
        }
        let spread = self.state_spread();
        let quiet = !self.is_gossip_due() || summary.is_some();
        let wait = self.replica.sync.pace.wait(spread);
        let short = self.has_refusals();
        self.replica.sync.pace.next = now + if short { wait.max(SYNC_EVERY) } else { wait };
        self.replica.state_mismatch.sync_started(now);
        if quiet && pinged && !short && self.can_delegate_to(peer) {
            // The peer ignores the summary if it has just synced with another node. With slow
            // gossip, that must not cost this node its whole turn.
            if !self.replica.sync.pace.is_slowed() {
                self.replica.sync.pace.next = now + wait.min(self.env.config.probe_period);
            }
            if self.is_comparing(peer) {
                return None;
            }
            let until = self.replica.sync.pace.next;
            self.replica.sync.state.enter(SyncState::Delegated { peer, until });
            return Some(self.summary(peer));
        }
        if quiet {
            let set = summary.map(|summary| set_of(theirs, summary));
            self.start_repair(peer, addr, set);
            return None;
        }
        let start = self.env.begin();
        put_frame(&mut self.env.out.bytes, kind::VECTOR_REQUEST, |_| {});
        self.send_request(start, SyncRequest::Vectors, peer, addr);
        None
    }

    pub(crate) fn start_delta_sync(
        &mut self,
        peer: NodeId,
        addr: SocketAddr,
        purpose: SyncPurpose,
    ) {
        let waited_for = matches!(purpose, SyncPurpose::Joining | SyncPurpose::Reader);
        let is_busy =
            self.env.syncs() >= self.env.config.syncs_max || self.replica.is_asking_for_state();
        if is_busy && !waited_for {
            return;
        }

        let takes_any_peer = matches!(purpose, SyncPurpose::Joining | SyncPurpose::Repair);
        let interrupted = if takes_any_peer && !is_busy { self.interrupted_peer() } else { None };
        let (peer, addr) = interrupted.unwrap_or((peer, addr));
        let finished_at = self.replica.sync.cursors.get(&peer).copied();

        self.env.stats.state_syncs += 1;
        self.env.stats.syncs_digest += 1;
        let (boot, cursor) = match purpose {
            SyncPurpose::Full => (0, 0),
            _ => self.replica.bookmark_at(peer).or(finished_at).unwrap_or((0, 0)),
        };
        let pages =
            SyncProgress { purpose, epochs: None, count: 0, holes: false, groups: BTreeSet::new() };
        self.request_delta(peer, addr, (boot, cursor), pages);
    }

    pub(crate) fn request_delta(
        &mut self,
        peer: NodeId,
        addr: SocketAddr,
        (boot, cursor): (u64, u64),
        pages: SyncProgress,
    ) {
        let full = pages.purpose == SyncPurpose::Full;
        let start = self.env.begin();
        DeltaRequest { boot, cursor, full, have: self.replica.vectors() }
            .put(&mut self.env.out.bytes);
        self.send_request(start, SyncRequest::Delta(pages), peer, addr);
    }

    /// Fetches the writes of a node that was refused its name. It accepts no more writes, but may
    /// hold acknowledged ones that no other node has. This happens once per process.
    pub(crate) fn take_over_writes(&mut self, record: &Record<'_>) {
        let Ok(facts) = self.swim.decode_facts(record.facts) else { return };
        let fetched = self.replica.sync.cursors.get(&facts.id).is_some_and(|at| at.0 == facts.boot);
        let has_room = self.env.syncs() < self.env.config.syncs_max;
        if !fetched && has_room && !self.is_syncing_from(facts.id) {
            self.start_delta_sync(facts.id, facts.addr, SyncPurpose::Reader);
        }
    }

    /// Whether this node is receiving entries from this peer.
    pub(crate) fn is_syncing_from(&self, peer: NodeId) -> bool {
        self.pending_requests()
            .any(|(to, request)| to == peer && matches!(request, SyncRequest::Delta(_)))
    }

    pub(crate) fn on_vectors_response(
        &mut self,
        peer: NodeId,
        addr: SocketAddr,
        body: &[u8],
    ) -> Result<(), DecodeError> {
        for frame in Frames::new(body) {
            let (kind, body) = frame?;
            if kind == kind::VECTOR {
                let vectors = Vectors::decode(body)?;
                if self.covers(&vectors) {
                    self.replica.divergence.on_progress();
                } else {
                    let until = self.env.now.mono + self.state_spread();
                    let gap = Gap { peer, addr, vectors, compared: false };
                    self.replica.sync.state.enter(SyncState::AwaitingGossip { gap, until });
                }
                return Ok(());
            }
        }
        Err(DecodeError::Truncated("vector"))
    }

    /// A peer that reads state from this node shows its vector. What this node lacks of that, and still lacks
    /// after gossip had time to deliver it, it requests in turn.
    pub(crate) fn note_gap(&mut self, peer: NodeId, vectors: Vectors) {
        let idle = self.env.config.anti_entropy && !self.replica.sync.state.is_waiting();
        let idle = idle && !self.has_refusals();
        let slot =
            self.swim.table().find(peer).filter(|&slot| idle && self.swim.table().is_live(slot));
        let Some(slot) = slot.filter(|_| !self.covers(&vectors)) else { return };
        let (now, next) = (self.env.now.mono, self.replica.sync.pace.next);
        let until = match self.is_gossip_due() {
            true if self.replica.sync.pace.is_slowed() => next.max(now + self.state_spread()),
            true => now + self.state_spread(),
            false => next.max(now),
        };
        let addr = self.swim.table().addr(slot);
        let gap = Gap { peer, addr, vectors, compared: true };
        self.replica.sync.state.enter(SyncState::AwaitingGossip { gap, until });
    }

    /// Whether gossip may still deliver what peers have and this node lacks. It does not deliver
    /// writes that newer ones have replaced.
    fn is_gossip_due(&self) -> bool {
        self.env.now.mono.since(self.replica.sync.updated) < self.state_spread()
    }

    pub(crate) fn on_delta_response(
        &mut self,
        peer: NodeId,
        addr: SocketAddr,
        mut pages: SyncProgress,
        body: &[u8],
    ) -> Result<(), DecodeError> {
        let purpose = pages.purpose;
        let via = if purpose == SyncPurpose::Joining { Source::Joining } else { Source::Sync };
        let full = purpose == SyncPurpose::Full;
        let had_all = purpose == SyncPurpose::Repair && pages.count == 0 && self.covers_page(body);
        let mut any_new = false;
        let page = self.take_entry_page(body, via, |replica, entry| {
            let Some(entry) = entry else {
                replica.env.stats.entry_checksum += 1;
                pages.holes = true;
                return;
            };
            replica.env.stats.sync_entries_received += 1;
            let group = (entry.dot.origin, entry.group.0);
            // A write that is new here still has to wait for its group and its causes.
            let force = full && replica.replica.store.vector().covers(entry.dot);
            let applied = replica.apply_entry(entry, via, force);
            pages.holes |= !applied.is_stored();
            any_new |= applied == Applied::New;
            if replica.replica.store.is_staged(group) {
                pages.groups.insert(group);
            }
        })?;
        self.drop_writers_with_peer(&page.beyond);
        self.replica.divergence.on_progress();
        // An unknown frame is state of a later version: it is not stored, so it is not covered.
        self.env.stats.frame_unknown += page.unknown;
        pages.holes |= page.unknown > 0;
        let nothing_new = !any_new && !page.delivered;
        if nothing_new && had_all {
            self.pause_with(peer);
        }
        let wasted = nothing_new && purpose != SyncPurpose::Joining && !full;
        let wasted = wasted && self.on_wasted_bytes(body.len());
        self.on_page_applied(peer, addr, pages, page, wasted)
    }

    /// Whether this node covers everything that the peer had applied, if this is its only page.
    fn covers_page(&self, body: &[u8]) -> bool {
        let end = Frames::new(body).flatten().find(|&(kind, _)| kind == kind::DELTA_END);
        let end = end.and_then(|(_, body)| DeltaEnd::decode(body).ok());
        end.and_then(|end| end.closed).is_some_and(|(theirs, _)| self.covers(&theirs))
    }

    fn pause_with(&mut self, peer: NodeId) {
        let until = self.env.now.mono + self.state_spread() * PAUSE_SPREADS;
        self.replica.sync.back_off(peer).paused_until = until;
    }

    /// Applies a page of entries and events. `apply` gets each entry, and `None` for one with a wrong
    /// checksum.
    pub(crate) fn take_entry_page(
        &mut self,
        body: &[u8],
        via: Source,
        mut apply: impl FnMut(&mut Self, Option<Entry>),
    ) -> Result<EntryPage, DecodeError> {
        let now = self.env.now;
        let (mut beyond, mut unknown, mut delivered) = (WriteSet::default(), 0, false);
        for frame in Frames::new(body) {
            let (kind, body) = frame?;
            match kind {
                kind::ENTRY => {
                    let entry = Entry::decode(body, &self.env.key, now)?;
                    apply(self, entry);
                }
                kind::EVENT => {
                    if let Some(event) = StoredEvent::decode(body, &self.env.key, now.mono)? {
                        delivered |= self.apply_event(event, via) == Applied::New;
                    }
                }
                kind::APPLIED => beyond = WriteSet::read(&mut Reader::new(body), APPLIED_RUNS_MAX)?,
                kind::DELTA_END => {
                    return Ok(EntryPage {
                        end: DeltaEnd::decode(body)?,
                        beyond,
                        unknown,
                        delivered,
                    });
                }
                _ => unknown += 1,
            }
        }
        Err(DecodeError::Truncated("entry page"))
    }

    /// All that the peer applied has arrived without a gap, so this node now covers the peer's vector and
    /// `beyond`.
    pub(crate) fn finish_delta_sync(
        &mut self,
        peer: NodeId,
        at: (u64, u64),
        vectors: &Vectors,
        beyond: &WriteSet,
        groups: &BTreeSet<(NodeId, u64)>,
        in_sync: InSync,
    ) {
        // If a limit refuses a held entry below, the next sync has to read it again.
        self.replica.sync.bookmark = None;

        let last = vectors.entries.iter().copied().chain(beyond.runs().map(|r| (r.origin, r.to)));
        if self.is_cloned(last.map(|(origin, seq)| Dot { origin, seq }), None) {
            return;
        }
        let mut won = Vec::new();
        let joined = self.replica.store.join(&vectors.entries, groups, &mut |slot| won.push(slot));
        self.notify_conflicts();
        for slot in won {
            self.entry_won(slot, None, Source::Sync);
        }
        if !joined {
            self.on_entry_refused(false);
            return self.replica.taken.push((peer, in_sync));
        }
        self.replica.store.join_beyond(beyond);
        for &(origin, head) in &vectors.events {
            if let Some(last) = self.replica.store.pruned(origin) {
                if self.replica.store.vector().upto(origin) < last.max(1) {
                    continue;
                }

                // The sender's writes are back, so the peer keeps it. Without the number of its
                // last event, the two fingerprints would differ for good.
                let due = self.replica.events.restore_origin(origin);
                self.deliver(due);
            }
            let before = self.replica.events.head(origin);
            let due = self.replica.events.skip_to(origin, head);
            self.env.stats.events_expired += u64::from(head > before && due.is_empty());
            self.deliver(due);
        }
        self.skip_used_event_numbers();
        if self.replica.store.shortage().is_some() && !self.covers(vectors) {
            // There was no capacity for writers whose entries no longer exist.
            self.on_entry_refused(false);
        }
        self.keep_cursor(peer, at);
        self.replica.taken.push((peer, in_sync));
    }

    /// Equal vectors with different fingerprints are a fault: reports it and reads all entries once.
    pub(crate) fn check_for_divergence(
        &mut self,
        peer: NodeId,
        addr: SocketAddr,
        purpose: SyncPurpose,
        theirs: &Vectors,
        fingerprint: u64,
    ) {
        let equal = *theirs == self.replica.vectors() && !self.replica.store.vector().has_holes();
        if equal && fingerprint != self.replica.fingerprint() && purpose == SyncPurpose::Repair {
            self.env.stats.state_faults += 1;
            self.env.out.event(Event::Alarm(Alarm::StateFault { peer }));
            self.start_delta_sync(peer, addr, SyncPurpose::Full);
        }
    }

    pub(crate) fn covers(&self, vectors: &Vectors) -> bool {
        vectors.entries.iter().all(|&(id, n)| self.replica.store.vector().upto(id) >= n)
            && vectors.events.iter().all(|&(id, n)| self.replica.events.head(id) >= n)
    }

    /// A page was applied: requests the next one, or ends the sync. `wasted`: the page had nothing new, and
    /// neither will the next ones.
    pub(crate) fn on_page_applied(
        &mut self,
        peer: NodeId,
        addr: SocketAddr,
        mut pages: SyncProgress,
        page: EntryPage,
        wasted: bool,
    ) -> Result<(), DecodeError> {
        let EntryPage { end, beyond, .. } = page;
        let (at, in_sync) = ((end.boot, end.cursor), end.in_sync);
        let needs_this_peer = pages.purpose == SyncPurpose::Reader && self.swim.is_synced();
        if let (SyncPurpose::Full, Some((theirs, _))) = (pages.purpose, &end.closed) {
            match pages.holes {
                false => self.replica.on_full_sync_ended(peer, &theirs.entries, self.env.now.mono),
                true => self.replica.on_incomplete_peer(peer, self.env.now.mono),
            }
        }
        match end.closed {
            None if pages.count >= PAGES_MAX => return Err(DecodeError::TooLong("session")),
            None if wasted => self.skip_refused(peer, at),
            // The other download brings the same entries.
            None if self.replica.has_long_download() && !needs_this_peer => {}
            None => {
                pages.count += 1;
                pages.groups.retain(|&group| self.replica.store.is_staged(group));
                if pages.has_stored_all() && !needs_this_peer {
                    self.replica.set_bookmark(peer, at);
                }
                self.request_delta(peer, addr, at, pages);
            }
            Some((vectors, fingerprint)) if !pages.holes && !self.replica.has_skipped(peer) => {
                if let Some(epochs) = &pages.epochs {
                    self.replica.gc.epochs.join(epochs, true);
                    self.epochs_changed();
                }
                self.finish_delta_sync(peer, at, &vectors, &beyond, &pages.groups, in_sync);
                self.on_all_examined(fingerprint);
                self.check_for_divergence(peer, addr, pages.purpose, &vectors, fingerprint);
            }
            Some((_, fingerprint)) => {
                if self.has_refusals() {
                    self.skip_refused(peer, at);
                    self.on_all_examined(fingerprint);
                }
                self.replica.taken.push((peer, in_sync));
            }
        }
        Ok(())
    }

    /// Fetches an entry that a peer announced because it is too large for a packet.
    pub(crate) fn advertised(&mut self, advert: &Advert<'_>, via: Source, from: SocketAddr) {
        let known = self.replica.store.vector().covers(advert.dot)
            || self.env.fetches().any(|dot| dot == advert.dot);
        let kept_free =
            if Topic::of_keyspace(advert.keyspace).is_urgent() { 0 } else { SERVICE_FETCHES };
        if known || self.env.fetches().count() + kept_free >= FETCHES_MAX {
            return;
        }
        let start = self.env.begin();
        advert.put(&mut self.env.out.bytes, kind::FETCH);
        let asked = PendingRequest {
            ask: RequestKind::Fetch { dot: advert.dot, trail: via.trail(self.env.now.mono) },
            peer: None,
            addr: from,
        };
        if self.gossip().ask(start, asked, SYNC_TIMEOUT).is_some() {
            self.env.stats.fetches += 1;
        }
    }
}
