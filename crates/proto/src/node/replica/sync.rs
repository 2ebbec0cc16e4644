//! Carries out the steps of anti-entropy: sends the requests, applies the entries, and counts.
//!
//! | type in `anti_entropy/` | decides |
//! |---|---|
//! | `SyncScheduler` | when a difference needs a sync, and whether that compares or downloads |
//! | `Comparison` | each request of a comparison |
//! | `SyncCursors` | where a download begins, and whether it may take over the peer's version vector |
//!
//! A sync begins in `on_peer_report`. `answering.rs` is the peer's side.

use super::applying::Applied;
use super::pages::EntryPage;
use super::requests::{Coverage, Download, SyncRequest};
use super::{Replica, ReplicaCx, covers};
use crate::anti_entropy::comparison::{
    Comparison, ComparisonOutcome, ComparisonRequest, ComparisonStep, Exchange, FoundBy,
    PeerSummary, Reading, Remainder,
};
use crate::anti_entropy::difference::Method;
use crate::anti_entropy::digest::{DeltaEnd, DeltaRequest, SyncPosition, Vectors};
use crate::anti_entropy::divergence::Persistence;
use crate::anti_entropy::messages::Filtered;
use crate::anti_entropy::peer::Peer;
use crate::anti_entropy::scheduler::{
    DifferenceAge, FirstStep, NextStep, PeerReport, Reason, RepairStep, SyncPurpose, Turn,
};
use crate::base::id::NodeId;
use crate::detection::message::StateSummary;
use crate::dissemination::queue::Topic;
use crate::io::{Alarm, Event};
use crate::node::env::Source;
use crate::node::swim::Replicated;
use crate::wire::codec::{DecodeError, Decoded};
use crate::wire::frame::{Frames, kind, put_frame};

/// The steps of the `SyncScheduler`.
impl ReplicaCx<'_> {
    /// Compares the fingerprint of a ping or an ack with ours. If the peer should start a sync, returns
    /// the summary to send with the ack.
    pub(crate) fn on_peer_report(
        &mut self,
        peer: Peer,
        report: PeerReport,
    ) -> Option<StateSummary> {
        self.replica.note_fingerprint(self.env.now.mono);
        if report.fingerprint() == self.replica.fingerprint() {
            self.replica.scheduler.on_equal(peer.id);
            self.replica.has_synced = true;
            self.drop_long_backlog();
            return None;
        }

        // A comparison would hand out the writes that the tree is still going to send.
        let terms = self.sync_terms();
        if self.gossip.holds_own_updates() {
            self.replica.scheduler.on_update(terms.now);
        }

        match self.replica.scheduler.on_difference(report, terms) {
            DifferenceAge::Recent => return None,
            DifferenceAge::Overdue(Persistence::Passing) => {}
            DifferenceAge::Overdue(Persistence::Lasting) => self.report_divergence(peer.id),
        }
        self.env.stats.state_mismatches += 1;

        if self.claim_turn(peer.id, report) == Turn::NotYet {
            self.repair_essentials(peer, report.fingerprint());
            return None;
        }

        let holdings = self.replica.holdings(self.replica.store.counts().0);
        let load = self.load();
        match self.replica.scheduler.start(peer.id, report, holdings, &load, terms) {
            FirstStep::Repair => self.start_repair(peer, report.summary()),
            FirstStep::AskVectors => self.ask_for_vectors(peer),
            FirstStep::Delegate => return Some(self.summarise_for(peer.id)),
            FirstStep::Nothing => {}
        }
        None
    }

    fn claim_turn(&mut self, peer: NodeId, report: PeerReport) -> Turn {
        let turn = self.replica.scheduler.claim_turn(self.env.id, peer, report, self.env.now.mono);
        if turn == Turn::NotYet {
            return turn;
        }

        // A full node has already read all that this peer has.
        self.review_refusals();
        if self.replica.cursors.was_examined(report.fingerprint()) {
            return Turn::NotYet;
        }

        // For a peer in another zone, chance decides.
        if self.gossip().crosses(peer) { Turn::Ours } else { Turn::NotYet }
    }

    pub(super) fn start_repair(&mut self, peer: Peer, theirs: Option<PeerSummary>) {
        if !self.may_start_sync(Reason::Repair) {
            return;
        }
        if let Some(interrupted) = self.retry_interrupted_peer() {
            return self.start_download(interrupted, SyncPurpose::Repair);
        }

        self.update_live_set();
        self.review_refusals();
        let holdings = self.replica.holdings(self.replica.live.len());
        let load = self.load();
        let terms = self.sync_terms();

        let (comparison, step) =
            match self.replica.scheduler.choose_repair(peer.id, holdings, &load, terms) {
                RepairStep::CompareSums => Comparison::by_sums(theirs, &mut self.own_state()),
                RepairStep::CompareTrees => {
                    self.env.stats.state_syncs += 1;
                    Comparison::by_trees(&mut self.own_state())
                }
                RepairStep::Download => return self.start_download(peer, SyncPurpose::Repair),
                RepairStep::Nothing => return,
            };
        self.continue_comparison(peer, comparison, step);
    }

    fn ask_for_vectors(&mut self, peer: Peer) {
        let start = self.env.begin();
        put_frame(&mut self.env.out.bytes, kind::VECTOR_REQUEST, |_| {});
        self.send_request(start, SyncRequest::Vectors, peer);
    }

    pub(super) fn on_vectors(&mut self, peer: Peer, response: &[u8]) -> Decoded<()> {
        for frame in Frames::new(response) {
            let (kind::VECTOR, body) = frame? else { continue };
            let theirs = Vectors::decode(body)?;

            if self.covers(&theirs) {
                self.replica.scheduler.on_progress();
            } else {
                let terms = self.sync_terms();
                self.replica.scheduler.on_peer_ahead(peer, theirs, terms);
            }
            return Ok(());
        }
        Err(DecodeError::Truncated("vector"))
    }

    pub(super) fn run_scheduler(&mut self) {
        if self.env.now.mono < self.replica.scheduler.deadline() {
            return;
        }

        let load = self.load();
        let Replica { scheduler, store, events, .. } = &mut *self.replica;
        match scheduler.on_deadline(&load, |theirs| covers(store, events, theirs)) {
            NextStep::Repair(peer) => self.start_repair(peer, None),
            NextStep::Download(peer) => self.start_download(peer, SyncPurpose::Repair),
            NextStep::Resume(peer, mut comparison) => {
                self.update_live_set();
                let step = comparison.resume(&mut self.own_state());
                self.continue_comparison(peer, comparison, step);
            }
            NextStep::Nothing => {}
        }
    }

    fn report_divergence(&mut self, peer: NodeId) {
        // A node that refuses entries has an alarm that says why.
        self.review_refusals();
        if !self.replica.cursors.has_refusals() {
            self.env.alarm(Alarm::Diverged { peer: self.swim.name_of(peer) });
        }
    }

    /// A sync gives a peer the keys that wait for the byte budget. Further syncs spread them from
    /// there, so the tree would bring each member a second copy.
    pub(super) fn leave_held_keys_to_syncs(&mut self) {
        if self.env.config.anti_entropy {
            self.gossip.leave_held_keys_to_syncs();
        }
    }

    /// The writes have stopped, and a peer has them all. Members that still lack some get them sooner
    /// by a sync than from the end of a long queue.
    fn drop_long_backlog(&mut self) {
        if self.gossip.backlog() <= LONG_BACKLOG
            || self.replica.scheduler.is_gossip_due(self.sync_terms())
        {
            return;
        }

        self.gossip.withdraw_all(Topic::State);
        if self.gossip.backlog() > LONG_BACKLOG {
            self.gossip.withdraw_all(Topic::Service);
        }
    }
}

/// The steps of a `Comparison`.
impl ReplicaCx<'_> {
    pub(super) fn on_comparison_response(
        &mut self,
        peer: Peer,
        mut comparison: Box<Comparison>,
        response: &[u8],
    ) -> Decoded<()> {
        self.update_live_set();

        let mut frames = Frames::new(response);
        let step = loop {
            let reading = match frames.next().transpose()? {
                Some((kind::ENTRY, body)) => {
                    let received = self.take_encoded_entry(body)?;
                    comparison.on_entry(received, &mut self.own_state())
                }
                Some((frame, body)) => comparison.on_frame(frame, body, &mut self.own_state())?,
                None => Reading::Complete(comparison.on_early_end()?),
            };

            match reading {
                Reading::Continue => {}
                Reading::UnknownFrame => self.env.stats.frame_unknown += 1,
                Reading::Complete(step) => break step,
            }
        };

        self.continue_comparison(peer, comparison, step);
        Ok(())
    }

    fn continue_comparison(
        &mut self,
        peer: Peer,
        comparison: Box<Comparison>,
        step: ComparisonStep,
    ) {
        let now = self.env.now.mono;

        match step {
            ComparisonStep::Send(request) => self.send_for_comparison(peer, comparison, request),
            ComparisonStep::Done(outcome) => self.end_comparison(peer, outcome),
            ComparisonStep::Wait(pause) => {
                self.replica.scheduler.on_comparison_paused(peer, comparison, now + pause);
            }
            ComparisonStep::Download => self.start_download(peer, SyncPurpose::Repair),
            ComparisonStep::FallBack(method) => {
                match method {
                    Method::Digest => self.env.stats.merkle_failures += 1,
                    Method::Merkle | Method::Sketch => self.env.stats.sketch_failures += 1,
                }
                self.replica.scheduler.on_invalid_data(peer.id, method, now);
                self.start_repair(peer, None);
            }
            ComparisonStep::Busy => self.replica.scheduler.on_peer_busy(peer.id, now),
            ComparisonStep::Abandon => {}
        }
    }

    fn send_for_comparison(
        &mut self,
        peer: Peer,
        comparison: Box<Comparison>,
        request: ComparisonRequest,
    ) {
        if matches!(request, ComparisonRequest::OnlyEntry(_) | ComparisonRequest::Exchange(_)) {
            self.leave_held_keys_to_syncs();
        }

        let start = self.env.begin();
        let out = &mut self.env.out.bytes;

        match &request {
            ComparisonRequest::Sums(compare) => compare.put(out),
            ComparisonRequest::OnlyEntry(exchange) | ComparisonRequest::Exchange(exchange) => {
                let Exchange { asked, encoded_entries, entry_count } = exchange;
                asked.put(out);
                out.extend_from_slice(encoded_entries);
                self.env.stats.sync_entries_sent += *entry_count as u64;
            }
            &ComparisonRequest::Filter(part) => {
                let filter = self.replica.live.filter(part, self.gossip.peer_rng().u64());
                Filtered { part, filter }.put(out);
            }
            ComparisonRequest::Tree(page) => put_frame(out, kind::TREE, |out| page.put(out)),
        }

        let is_sent = self.send_request(start, SyncRequest::Comparison(comparison), peer);
        match request {
            ComparisonRequest::Sums(_) => self.env.stats.state_syncs += u64::from(is_sent),
            ComparisonRequest::OnlyEntry(_) => self.env.stats.state_syncs += 1,
            ComparisonRequest::Exchange(_)
            | ComparisonRequest::Filter(_)
            | ComparisonRequest::Tree(_) => {}
        }
    }

    fn end_comparison(&mut self, peer: Peer, outcome: ComparisonOutcome) {
        self.replica.has_synced = true;
        let stats = &mut self.env.stats;
        stats.sketch_symbols += outcome.symbols;
        match outcome.found_by {
            FoundBy::Nothing => stats.syncs_equal += 1,
            FoundBy::Sums => stats.syncs_single += 1,
            FoundBy::Symbols => stats.syncs_sketch += 1,
            FoundBy::Trees => stats.syncs_merkle += 1,
        }

        match outcome.remainder {
            Remainder::Nothing => {}
            Remainder::Download => self.start_download(peer, SyncPurpose::Repair),
            Remainder::Unknown => {
                let (comparison, step) = Comparison::of_remainder(&mut self.own_state());
                self.continue_comparison(peer, comparison, step);
            }
            Remainder::Lost(entries) => {
                self.report_state_fault(peer.id);
                for entry in entries {
                    self.apply_entry(entry, Source::Sync, true);
                }
            }
        }
    }

    fn report_state_fault(&mut self, peer: NodeId) {
        self.env.stats.state_faults += 1;
        self.env.out.event(Event::Alarm(Alarm::StateFault { peer }));
    }
}

/// What a page of a download has brought.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Gain {
    Something,
    Nothing,
    /// Nothing, because this node refuses entries. The next pages would be no better.
    OnlyRefusals,
}

/// The steps of a download, by the `SyncCursors`.
impl ReplicaCx<'_> {
    pub(crate) fn start_download(&mut self, peer: Peer, purpose: SyncPurpose) {
        if !self.may_start_sync(Reason::Download(purpose)) {
            return;
        }

        // A download that still runs is not interrupted, although it has a bookmark.
        let may_change_peer = matches!(purpose, SyncPurpose::Joining | SyncPurpose::Repair)
            && self.may_start_sync(Reason::Download(SyncPurpose::Repair));
        let interrupted = if may_change_peer { self.retry_interrupted_peer() } else { None };
        let peer = interrupted.unwrap_or(peer);

        let from = match purpose {
            SyncPurpose::Full => SyncPosition::START,
            _ => self.replica.cursors.start_of(peer.id),
        };

        // The refusals may end before the last page. The skipped entries would then count as applied.
        let mut download = Download::new(purpose);
        if from != SyncPosition::START && !self.replica.cursors.may_take_over(peer.id) {
            download.coverage = Coverage::Holes;
        }

        self.env.stats.state_syncs += 1;
        self.env.stats.syncs_digest += 1;
        self.ask_for_page(peer, from, download);
    }

    fn ask_for_page(&mut self, peer: Peer, from: SyncPosition, download: Download) {
        let full = download.purpose == SyncPurpose::Full;
        let have = self.replica.vectors();

        let start = self.env.begin();
        DeltaRequest { boot: from.boot, cursor: from.cursor, full, have }
            .put(&mut self.env.out.bytes);
        self.send_request(start, SyncRequest::Download(download), peer);
    }

    pub(super) fn on_page(
        &mut self,
        peer: Peer,
        mut download: Download,
        response: &[u8],
    ) -> Decoded<()> {
        let is_first_of_repair = download.purpose == SyncPurpose::Repair && download.pages == 0;
        let is_peer_behind = is_first_of_repair && self.covers_sender_of(response);

        let (page, mut gain) = self.apply_page(&mut download, response)?;
        self.replica.scheduler.on_progress();

        if gain == Gain::Nothing && is_peer_behind {
            let terms = self.sync_terms();
            self.replica.scheduler.on_peer_behind(peer.id, terms);
        }

        let needs_all_pages = matches!(download.purpose, SyncPurpose::Joining | SyncPurpose::Full);
        if gain == Gain::Nothing && !needs_all_pages {
            self.review_refusals();
            if self.replica.cursors.has_refusals() {
                self.replica.scheduler.on_useless_page(response.len(), self.env.now.mono);
                gain = Gain::OnlyRefusals;
            }
        }

        match &page.end.closed {
            Some((theirs, fingerprint)) => {
                self.end_download(peer, &download, &page, theirs, *fingerprint);
            }
            None if download.pages >= PAGES_MAX => return Err(DecodeError::TooLong("session")),
            None if gain == Gain::OnlyRefusals => {
                self.replica.cursors.on_skipped(peer.id, page.end.position());
            }
            None => self.continue_download(peer, download, page.end.position()),
        }
        Ok(())
    }

    fn apply_page(&mut self, download: &mut Download, body: &[u8]) -> Decoded<(EntryPage, Gain)> {
        let via =
            if download.purpose == SyncPurpose::Joining { Source::Joining } else { Source::Sync };
        let mut gain = Gain::Nothing;

        let page = self.take_entry_page(body, via, |node, entry| {
            let Some(entry) = entry else {
                node.env.stats.entry_checksum += 1;
                download.coverage = Coverage::Holes;
                return;
            };
            node.env.stats.sync_entries_received += 1;
            node.replica.downloaded += 1;

            // A write that is new here still has to wait for its group and its causes.
            let is_covered = node.replica.store.vector().covers(entry.dot);
            let force = download.purpose == SyncPurpose::Full && is_covered;
            let group = (entry.dot.origin, entry.group.0);

            match node.apply_entry(entry, via, force) {
                Applied::New => gain = Gain::Something,
                applied if applied.is_stored() => {}
                _ => download.coverage = Coverage::Holes,
            }
            if node.replica.store.is_staged(group) {
                download.groups.insert(group);
            }
        })?;
        self.drop_writers_with_peer(&page.beyond);

        // An unknown frame is state of a later version. It is not stored, so it is not covered.
        self.env.stats.frame_unknown += page.unknown;
        if page.unknown > 0 {
            download.coverage = Coverage::Holes;
        }

        let gain = if page.delivered { Gain::Something } else { gain };
        Ok((page, gain))
    }

    fn continue_download(&mut self, peer: Peer, mut download: Download, reached: SyncPosition) {
        // Another long download brings the same entries, except the writes that only this peer has.
        let needs_this_peer = download.purpose == SyncPurpose::Reader && self.swim.is_synced();
        if self.replica.has_long_download() && !needs_this_peer {
            return;
        }

        download.pages += 1;
        download.groups.retain(|&group| self.replica.store.is_staged(group));

        // There is one bookmark, and a download beside the long one must not take it.
        if download.has_stored_all() && !needs_this_peer {
            let room = self.replica.room();
            self.replica.cursors.on_page_stored(peer.id, reached, room);
        }

        self.ask_for_page(peer, reached, download);
    }

    fn end_download(
        &mut self,
        peer: Peer,
        download: &Download,
        last: &EntryPage,
        theirs: &Vectors,
        fingerprint: u64,
    ) {
        let now = self.env.now.mono;
        let end = last.end.position();

        match (download.purpose, download.coverage) {
            (SyncPurpose::Full, Coverage::Complete) => {
                self.replica.on_full_sync_ended(peer.id, &theirs.entries, now);
            }
            (SyncPurpose::Full, Coverage::Holes) => self.replica.on_incomplete_peer(peer.id, now),
            _ => {}
        }

        // The peer's version vector would claim the entries that were left out.
        if download.coverage == Coverage::Holes || !self.replica.cursors.may_take_over(peer.id) {
            self.review_refusals();
            if self.replica.cursors.has_refusals() {
                self.replica.cursors.on_skipped(peer.id, end);
                self.replica.cursors.on_examined(fingerprint);
            }
            // The router learns that the download has ended all the same.
            return self.replica.taken.push((peer.id, last.end.in_sync));
        }

        if let Some(epochs) = &download.epochs {
            self.replica.gc.epochs.join(epochs, true);
            self.epochs_changed();
        }
        let in_sync = last.end.in_sync;
        self.take_over_vectors(peer.id, end, theirs, &last.beyond, &download.groups, in_sync);
        self.review_refusals();
        self.replica.cursors.on_examined(fingerprint);

        // Equal vectors with different fingerprints are a fault, which only reading all entries repairs.
        let has_same_writes =
            *theirs == self.replica.vectors() && !self.replica.store.vector().has_holes();
        let is_damaged = has_same_writes && fingerprint != self.replica.fingerprint();
        if is_damaged && download.purpose == SyncPurpose::Repair {
            self.report_state_fault(peer.id);
            self.start_download(peer, SyncPurpose::Full);
        }
    }

    /// The live peer of a download that has broken off, if it has not been asked again yet.
    pub(super) fn retry_interrupted_peer(&mut self) -> Option<Peer> {
        let peer = self.live_peer(self.replica.cursors.interrupted_peer()?)?;
        self.replica.cursors.on_retry();
        Some(peer)
    }

    /// Whether this is the last page, and this node has all that its sender has applied.
    fn covers_sender_of(&self, page: &[u8]) -> bool {
        let end = Frames::new(page).flatten().find(|&(frame, _)| frame == kind::DELTA_END);
        let end = end.and_then(|(_, body)| DeltaEnd::decode(body).ok());
        end.and_then(|end| end.closed).is_some_and(|(theirs, _)| self.covers(&theirs))
    }
}

/// Syncs overtake the gossip of more queued entries than this.
const LONG_BACKLOG: usize = 256;
/// Pages per download. A longer one is aborted, and the next one resumes where it stopped.
pub(super) const PAGES_MAX: u32 = 10_000;
