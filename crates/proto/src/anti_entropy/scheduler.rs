//! Decides when a node syncs with a peer, and how (push-pull anti-entropy, Demers et al. 1987).
//!
//! 1. Each ping and its ack show a fingerprint of the peer's state. Usually it equals ours.
//! 2. If it differs, gossip gets the time that it needs to reach all members, the *spread time*.
//! 3. If it still differs, the node takes its turn, about once in a spread time, unless it is busy.
//! 4. While writes keep arriving, it only asks for the peer's version vector. It goes on if it still
//!    lacks some of those writes a spread time later.
//! 5. Then it repairs the difference. A `Comparison` finds the entries that differ, and exchanges
//!    them in both directions. A *download* reads all entries that our version vector lacks.
//!    A node that has seen the difference in a ping *delegates* the comparison: it puts a summary
//!    of its entries on its ack, and the peer compares.
//!
//! `node/replica/sync.rs` carries out the steps.

use std::collections::BTreeMap;
use std::time::Duration;

use super::comparison::{Comparison, PeerSummary};
use super::difference::Method;
use super::digest::Vectors;
use super::divergence::{Divergence, Persistence};
use super::mismatch::{FingerprintState, Mismatch};
use super::peer::Peer;
use crate::base::id::NodeId;
use crate::base::time::Time;
use crate::config::Reconciliation;
use crate::detection::message::{Fingerprints, StateSummary};
use crate::flow::aimd::SyncPace;
use crate::limits::BACKOFFS_MAX;

/// A sync that waits for a response has no state here. Its progress is stored with its request, so
/// nothing is left behind if that fails.
#[derive(Debug, Default)]
pub(crate) struct SyncScheduler {
    mismatch: Mismatch,
    divergence: Divergence,
    pace: SyncPace,
    /// When the newest update was written here or arrived by gossip.
    updated: Time,
    wait: Wait,
    /// Peers with which a sync made no progress, until both agree again.
    backoffs: BTreeMap<NodeId, Backoff>,
}

/// What a peer has shown of its state.
#[derive(Clone, Copy, Debug)]
pub(crate) enum PeerReport {
    /// With a ping, which this node acknowledges next.
    Ping(Fingerprints),
    /// An ack with a summary delegates the sync to this node.
    Ack(Fingerprints, Option<StateSummary>),
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct SyncTerms {
    pub now: Time,
    pub spread: Duration,
    pub probe_period: Duration,
    pub reconciliation: Reconciliation,
}

/// What the node is busy with.
#[derive(Clone, Debug)]
pub(crate) struct SyncLoad {
    /// Fewer than `syncs_max` syncs are running.
    pub has_free_slot: bool,
    /// The byte budget allows syncs.
    pub has_budget: bool,
    /// A join or a download of several pages is running, which brings all that a repair would.
    pub is_downloading: bool,
    /// Entries are arriving slowly. A further sync would bring them a second time.
    pub is_receiving_slowly: bool,
    /// A comparison waits for a response.
    pub is_comparing: bool,
    /// The peers from which any download is running.
    pub sources: Vec<NodeId>,
}

/// What this node could offer in a comparison.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OwnEntries {
    Ordinary,
    Empty,
    /// It has had to refuse entries. Each comparison would find those again.
    Incomplete,
}

/// Why a sync is wanted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reason {
    /// A probe has shown a difference.
    Difference,
    /// Gossip has not delivered the writes in a peer's version vector.
    Gap,
    /// A sync goes on to compare or to download.
    Repair,
    Download(SyncPurpose),
    /// It has missed a garbage collection.
    Resync,
    /// A client session, or this peer as it leaves, waits for writes of the peer.
    Awaited(NodeId),
    /// This peer may have records of access control, or writes of a node that was refused its name.
    Offered(NodeId),
    /// The node is full, and may have missed services.
    Essentials,
    /// Its start has skipped unreadable records.
    SkippedRecords,
}

/// What a download is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SyncPurpose {
    Repair,
    Joining,
    /// The version vector may cover entries that this node lacks, so all entries are read.
    Full,
    /// Perhaps only this peer has a write: a client session has seen it, or the peer is about to go.
    Reader,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DifferenceAge {
    /// Gossip may still remove it.
    Recent,
    Overdue(Persistence),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Turn {
    Ours,
    NotYet,
}

/// How a sync begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FirstStep {
    Repair,
    AskVectors,
    /// Send a summary with the ack. The peer compares from that, which saves a round trip.
    Delegate,
    Nothing,
}

/// How a difference is repaired.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RepairStep {
    CompareSums,
    CompareTrees,
    Download,
    Nothing,
}

/// What follows the end of a wait.
#[derive(Debug)]
pub(crate) enum NextStep {
    Repair(Peer),
    Download(Peer),
    Resume(Peer, Box<Comparison>),
    Nothing,
}

/// What the scheduler waits for. Each wait ends at `until`.
#[derive(Debug, Default)]
enum Wait {
    #[default]
    Nothing,
    /// This node has delegated a sync to the peer.
    Delegated { peer: NodeId, until: Time },
    /// The peer compares its entries with ours, which repairs both nodes.
    Serving { peer: NodeId, until: Time },
    /// The peer has writes that this node lacks. Gossip gets time to deliver them.
    Gossip { peer: Peer, theirs: Vectors, starter: Starter, until: Time },
    /// One of the two nodes builds its hash tree.
    Tree { peer: Peer, comparison: Box<Comparison>, until: Time },
}

/// Who began the sync that has shown a peer's version vectors.
#[derive(Clone, Copy, Debug)]
enum Starter {
    ThisNode,
    Peer,
}

#[derive(Debug, Default)]
struct Backoff {
    /// The peer was busy or sent invalid data. Syncs use this method until this time.
    fallback: Option<(Method, Time)>,
    /// The peer had nothing new, so it is the one that lacks something, perhaps because it is full.
    paused_until: Time,
}

/// Whether a sync may start. A refusal loses nothing, because later probes show what still differs.
pub(crate) fn may_start(reason: Reason, load: &SyncLoad) -> bool {
    let SyncLoad { has_free_slot, has_budget, is_downloading, is_receiving_slowly, .. } = *load;

    match reason {
        Reason::Difference => {
            has_free_slot && has_budget && !is_downloading && !is_receiving_slowly
        }

        // These go on with a sync of either node, so they check only what may have begun since.
        Reason::Gap => !is_receiving_slowly,
        Reason::Repair => !is_downloading,
        Reason::Download(SyncPurpose::Repair | SyncPurpose::Full) => {
            has_free_slot && !is_downloading
        }

        // Somebody waits for these, so repairs that fill all slots must not hold them up.
        Reason::Download(SyncPurpose::Joining | SyncPurpose::Reader) => true,
        Reason::Resync => !is_downloading,
        Reason::Awaited(peer) => !load.sources.contains(&peer),

        // A long download comes from another peer, or crawls through keys that are refused.
        Reason::Offered(peer) => has_free_slot && !load.sources.contains(&peer),
        Reason::Essentials => has_free_slot && has_budget,

        Reason::SkippedRecords => has_free_slot && has_budget && !is_downloading,
    }
}

/// The usual course of a sync, in its order.
impl SyncScheduler {
    /// Step 1. Earlier failures with this peer no longer matter.
    #[inline(always)] // once for each ping
    pub(crate) fn on_equal(&mut self, peer: NodeId) {
        self.mismatch.on_equal();
        self.divergence.on_equal();
        self.pace.settled();

        // The map is nearly always empty.
        if !self.backoffs.is_empty() {
            self.backoffs.remove(&peer);
        }
    }

    /// Step 2.
    pub(crate) fn on_difference(&mut self, report: PeerReport, terms: SyncTerms) -> DifferenceAge {
        let SyncTerms { now, spread, probe_period, .. } = terms;

        // A peer that delegates has waited for gossip already.
        match self.mismatch.compare(report.fingerprint(), report.delegates(), now, spread) {
            FingerprintState::Equal => unreachable!("equal fingerprints go to `on_equal`"),
            FingerprintState::Late => DifferenceAge::Recent,
            FingerprintState::Differs => {
                let changed = self.mismatch.changed();
                DifferenceAge::Overdue(self.divergence.on_difference(changed, now, probe_period))
            }
        }
    }

    /// Step 3.
    pub(crate) fn claim_turn(
        &mut self,
        me: NodeId,
        peer: NodeId,
        report: PeerReport,
        now: Time,
    ) -> Turn {
        // Two pings have crossed, and both nodes have delegated. Each would wait for the other.
        if report.delegates() && self.wait.has_delegated_to(peer, now) && me < peer {
            self.wait = Wait::Nothing;
            return Turn::Ours;
        }

        // A paused peer that delegates wants to learn what it lacks.
        let is_paused = self.backoffs.get(&peer).is_some_and(|backoff| now < backoff.paused_until);
        let is_worthwhile = !is_paused || report.delegates();

        let is_due = self.pace.next <= now && !self.is_waiting();
        if is_due && is_worthwhile { Turn::Ours } else { Turn::NotYet }
    }

    /// Step 4.
    pub(crate) fn start(
        &mut self,
        peer: NodeId,
        report: PeerReport,
        holdings: OwnEntries,
        load: &SyncLoad,
        terms: SyncTerms,
    ) -> FirstStep {
        assert!(!self.is_waiting(), "a node starts a sync only in its turn");
        if !may_start(Reason::Difference, load) {
            return FirstStep::Nothing;
        }

        let pause = self.pace.wait(terms.spread);
        let least =
            if holdings == OwnEntries::Incomplete { REFUSING_PAUSE } else { Duration::ZERO };
        self.pace.next = terms.now + pause.max(least);
        self.mismatch.sync_started(terms.now);

        // Under constant writes two replicas are hardly ever equal, and a repair would race gossip.
        if self.is_gossip_due(terms) && !report.delegates() {
            return FirstStep::AskVectors;
        }

        // Delegate only if the peer will compare. Its download would bring this node nothing.
        let can_compare =
            holdings == OwnEntries::Ordinary && self.method_with(peer, terms) != Method::Digest;
        match report {
            PeerReport::Ping(_) if can_compare => self.delegate(peer, pause, load, terms),
            PeerReport::Ping(_) | PeerReport::Ack(..) => FirstStep::Repair,
        }
    }

    /// The answer to [`FirstStep::AskVectors`] has writes that this node lacks.
    pub(crate) fn on_peer_ahead(&mut self, peer: Peer, theirs: Vectors, terms: SyncTerms) {
        let until = terms.now + terms.spread;
        self.enter(Wait::Gossip { peer, theirs, starter: Starter::ThisNode, until });
    }

    /// Ends the wait at its deadline. `covers` says whether this node has all writes in the vectors.
    pub(crate) fn on_deadline(
        &mut self,
        load: &SyncLoad,
        covers: impl FnOnce(&Vectors) -> bool,
    ) -> NextStep {
        match std::mem::take(&mut self.wait) {
            Wait::Gossip { peer, theirs, starter, .. } => {
                if covers(&theirs) {
                    self.divergence.on_progress();
                    return NextStep::Nothing;
                }

                match starter {
                    _ if !may_start(Reason::Gap, load) => NextStep::Nothing,
                    Starter::ThisNode => NextStep::Repair(peer),
                    // The peer has chosen to download, so a comparison is of no use between the two.
                    Starter::Peer => NextStep::Download(peer),
                }
            }
            Wait::Tree { peer, comparison, .. } => NextStep::Resume(peer, comparison),
            Wait::Nothing | Wait::Delegated { .. } | Wait::Serving { .. } => {
                unreachable!("only a wait within a sync of this node has a deadline")
            }
        }
    }

    /// Step 5.
    pub(crate) fn choose_repair(
        &mut self,
        peer: NodeId,
        holdings: OwnEntries,
        load: &SyncLoad,
        terms: SyncTerms,
    ) -> RepairStep {
        assert!(may_start(Reason::Repair, load), "a repair would repeat a running download");

        // Comparisons may keep failing for a cause that they cannot see. A download always works.
        let attempt = self.pace.started();
        if holdings != OwnEntries::Ordinary || attempt.is_multiple_of(DOWNLOAD_EVERY) {
            return RepairStep::Download;
        }

        match self.method_with(peer, terms) {
            Method::Digest => RepairStep::Download,
            _ if self.has_comparison(peer, load, terms.now) => RepairStep::Nothing,
            Method::Sketch => RepairStep::CompareSums,
            Method::Merkle => RepairStep::CompareTrees,
        }
    }

    fn delegate(
        &mut self,
        peer: NodeId,
        pause: Duration,
        load: &SyncLoad,
        terms: SyncTerms,
    ) -> FirstStep {
        // The peer ignores the summary if it has just synced with another node. With slow gossip,
        // that must not cost this node its whole turn.
        if !self.pace.is_slowed() {
            self.pace.next = terms.now + pause.min(terms.probe_period);
        }

        if self.has_comparison(peer, load, terms.now) {
            return FirstStep::Nothing;
        }

        self.enter(Wait::Delegated { peer, until: self.pace.next });
        FirstStep::Delegate
    }
}

/// What else the node reports.
impl SyncScheduler {
    /// Remembers our fingerprint, to recognise peers that are only a little behind.
    #[inline]
    pub(crate) fn on_own_fingerprint(&mut self, fingerprint: u64, now: Time) {
        self.mismatch.update(fingerprint, now);
    }

    /// An update was written here, or has arrived by gossip.
    pub(crate) fn on_update(&mut self, now: Time) {
        self.updated = now;
    }

    /// Updates were dropped, so syncs have to slow down too.
    pub(crate) fn on_overrun(&mut self) {
        self.pace.overrun();
    }

    /// A sync has brought a page, or has shown that nothing is missing.
    pub(crate) fn on_progress(&mut self) {
        self.divergence.on_progress();
    }

    pub(crate) fn on_request_failed(&mut self) {
        self.divergence.on_sync_failed();
    }

    /// A resync shares the pace of syncs. Returns when the next one may begin.
    pub(crate) fn on_resync(&mut self, terms: SyncTerms) -> Time {
        terms.now + self.pace.wait(terms.spread)
    }

    /// This node has answered a comparison of the peer.
    pub(crate) fn on_served(&mut self, peer: NodeId, terms: SyncTerms) {
        let until = terms.now + terms.spread.max(terms.probe_period);
        self.enter(Wait::Serving { peer, until });
    }

    /// A peer that downloads from this node has shown writes that this node lacks. A download works
    /// in one direction only, so this node fetches them in turn.
    pub(crate) fn on_reader_ahead(&mut self, peer: Peer, theirs: Vectors, terms: SyncTerms) {
        let after_gossip = terms.now + terms.spread;
        let until = match (self.is_gossip_due(terms), self.pace.is_slowed()) {
            (false, _) => self.pace.next.max(terms.now),
            (true, false) => after_gossip,
            (true, true) => self.pace.next.max(after_gossip),
        };

        self.enter(Wait::Gossip { peer, theirs, starter: Starter::Peer, until });
    }

    pub(crate) fn on_comparison_paused(
        &mut self,
        peer: Peer,
        comparison: Box<Comparison>,
        until: Time,
    ) {
        assert!(self.paused_comparison().is_none(), "a node runs one comparison at a time");
        self.enter(Wait::Tree { peer, comparison, until });
    }

    /// The peer has declined a comparison. It serves a download also while it is busy.
    pub(crate) fn on_peer_busy(&mut self, peer: NodeId, now: Time) {
        self.back_off(peer).fallback = Some((Method::Digest, now + BUSY_BACKOFF));
    }

    /// The peer has sent invalid symbols or hashes.
    pub(crate) fn on_invalid_data(&mut self, peer: NodeId, fallback: Method, now: Time) {
        self.back_off(peer).fallback = Some((fallback, now + INVALID_BACKOFF));
    }

    /// Without a pause, all members would keep downloading from one that is full.
    pub(crate) fn on_peer_behind(&mut self, peer: NodeId, terms: SyncTerms) {
        self.back_off(peer).paused_until = terms.now + terms.spread * BEHIND_SPREADS;
    }

    /// A page had nothing but entries that this node holds or must refuse.
    pub(crate) fn on_useless_page(&mut self, bytes: usize, now: Time) {
        self.pace.next = self.pace.next.max(now + PAUSE_PER_USELESS_BYTE * bytes as u32);
    }

    /// Keeps the wait that is closer to a repair. Dropping one is safe, because the next probe shows
    /// any difference that remains.
    fn enter(&mut self, wait: Wait) {
        if wait.precedence() >= self.wait.precedence() {
            self.wait = wait;
        }
    }

    fn back_off(&mut self, peer: NodeId) -> &mut Backoff {
        if self.backoffs.len() >= BACKOFFS_MAX && !self.backoffs.contains_key(&peer) {
            self.backoffs.pop_first();
        }
        self.backoffs.entry(peer).or_default()
    }
}

/// Questions, which change nothing.
impl SyncScheduler {
    /// When to call [`SyncScheduler::on_deadline`].
    #[inline]
    pub(crate) fn deadline(&self) -> Time {
        match self.wait {
            Wait::Nothing | Wait::Delegated { .. } | Wait::Serving { .. } => Time::NEVER,
            Wait::Gossip { until, .. } | Wait::Tree { until, .. } => until,
        }
    }

    /// Whether this node has begun a sync that it continues later.
    pub(crate) fn is_waiting(&self) -> bool {
        self.deadline() != Time::NEVER
    }

    /// Whether gossip may still deliver what peers have and this node lacks.
    pub(crate) fn is_gossip_due(&self, terms: SyncTerms) -> bool {
        terms.now.since(self.updated) < terms.spread
    }

    /// When our fingerprint last changed.
    pub(crate) fn changed(&self) -> Time {
        self.mismatch.changed()
    }

    /// The peer of a comparison that waits for a hash tree.
    pub(crate) fn paused_comparison(&self) -> Option<NodeId> {
        match self.wait {
            Wait::Tree { peer, .. } => Some(peer.id),
            _ => None,
        }
    }

    pub(crate) fn method_with(&self, peer: NodeId, terms: SyncTerms) -> Method {
        let fallback = self.backoffs.get(&peer).and_then(|backoff| backoff.fallback);

        match (fallback, terms.reconciliation) {
            (Some((method, until)), _) if terms.now < until => method,
            (_, Reconciliation::Auto | Reconciliation::Sketch) => Method::Sketch,
            (_, Reconciliation::Merkle) => Method::Merkle,
            (_, Reconciliation::Digest) => Method::Digest,
        }
    }

    /// Entries travel in both directions, so a second comparison would send them twice.
    fn has_comparison(&self, peer: NodeId, load: &SyncLoad, now: Time) -> bool {
        load.is_comparing || self.paused_comparison().is_some() || self.wait.is_serving(peer, now)
    }
}

impl PeerReport {
    pub(crate) fn fingerprint(self) -> u64 {
        let (PeerReport::Ping(theirs) | PeerReport::Ack(theirs, _)) = self;
        theirs.state
    }

    pub(crate) fn summary(self) -> Option<PeerSummary> {
        match self {
            PeerReport::Ack(theirs, Some(summary)) => Some(PeerSummary::of(theirs, summary)),
            PeerReport::Ack(_, None) | PeerReport::Ping(_) => None,
        }
    }

    fn delegates(self) -> bool {
        matches!(self, PeerReport::Ack(_, Some(_)))
    }
}

impl Wait {
    fn is_serving(&self, id: NodeId, now: Time) -> bool {
        matches!(*self, Wait::Serving { peer, until } if peer == id && now < until)
    }

    fn has_delegated_to(&self, id: NodeId, now: Time) -> bool {
        matches!(*self, Wait::Delegated { peer, until } if peer == id && now < until)
    }

    fn precedence(&self) -> u8 {
        match self {
            Wait::Nothing => 0,
            Wait::Delegated { .. } | Wait::Serving { .. } => 1,
            Wait::Gossip { .. } => 2,
            Wait::Tree { .. } => 3,
        }
    }
}

/// Of so many repairs without agreement, one is a download whatever it costs.
const DOWNLOAD_EVERY: u32 = 4;
/// How long a peer that had nothing new is left alone, in spread times.
const BEHIND_SPREADS: u32 = 16;
const BUSY_BACKOFF: Duration = Duration::from_secs(10);
const INVALID_BACKOFF: Duration = Duration::from_secs(600);
/// The least time between the syncs of a node that refuses entries, and so never agrees with a peer.
const REFUSING_PAUSE: Duration = Duration::from_secs(60);
/// This limits the waste of such a node to a kilobyte per second.
const PAUSE_PER_USELESS_BYTE: Duration = Duration::from_millis(1);

#[cfg(test)]
mod tests;
