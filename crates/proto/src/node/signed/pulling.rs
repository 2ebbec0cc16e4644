//! Fetches what this node lacks from a peer: the roots that differ, and then the blobs of each. A
//! version counts only once it is complete, so nothing that a peer withholds or forges counts as seen.
//! A pull keeps to the version that it has begun with, and later ones wait as offers.

use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use crate::anti_entropy::mismatch::{FingerprintState, Mismatch};
use crate::base::id::NodeId;
use crate::base::time::Time;
use crate::flow::SYNC_TIMEOUT;
use crate::limits::SIGNED_PAGE_BYTES;
use crate::membership::facts::Facts;
use crate::membership::table::{ME, Slot, name_hash};
use crate::node::env::requests::{PendingRequest, PullCause, PullLane, RequestKind};
use crate::node::signed::answering::{
    BLOBS_ASKED_MAX, PAGE_ITEMS_MAX, checked_top, put_blob_request, read_root,
};
use crate::node::signed::holding::{ROOT, has_own_keys};
use crate::node::signed::offers::{Offer, Offers};
use crate::node::signed::{Signed, SignedCx};
use crate::signed::content::{Blob, BlobHash, Blobs, Content};
use crate::signed::root::SignedRoot;
use crate::signed::{SignedDocument, Subject};
use crate::wire::codec::{DecodeError, Decoded, Reader};
use crate::wire::frame::{Frames, kind};

pub(super) struct Pulls {
    running: BTreeMap<PullLane, SignedPull>,
    offers: Offers,
    /// When to look for offers that can be fetched.
    offers_at: Time,
    /// Lanes whose last pull brought nothing: until when they are left alone, and for how long.
    barren: BTreeMap<PullLane, (Time, Duration)>,
    /// Roots that were properly signed, but whose content is invalid.
    rejected: VecDeque<u128>,
    mismatch: Mismatch,
    /// Whether this node has once fetched all that enough peers had, or has had no peer to ask.
    is_synced: bool,
    has_cluster: bool,
    /// Until then, those peers by the hash of their name: since when, and whether each was synced.
    sources: BTreeMap<u64, (Time, bool)>,
    /// When to pull from a random peer: until this node is synced, and if no ping brings a sum.
    unasked_at: Time,
}

/// A pull from one peer. It has one request under way.
struct SignedPull {
    peer: NodeId,
    addr: SocketAddr,
    /// The position of the next page of roots.
    cursor: Option<u64>,
    /// Whether it asks for all that differs, and not only for pushed roots.
    is_whole: bool,
    is_peer_synced: bool,
    wanted: VecDeque<Arc<SignedRoot>>,
    /// The blobs that were requested last.
    asked: Vec<BlobHash>,
    asked_at: Time,
    /// How often the peer has named a later version in place of the first wanted one.
    restarts: u32,
    /// Those that have arrived, for any of the wanted roots.
    blobs: BTreeMap<BlobHash, Arc<[u8]>>,
    bytes: usize,
    is_useful: bool,
    deadline: Time,
}

impl Pulls {
    pub(super) fn new(now: Time) -> Pulls {
        let (running, barren, rejected, mismatch, sources) = Default::default();
        Pulls {
            running,
            offers: Offers::default(),
            offers_at: Time::NEVER,
            barren,
            rejected,
            mismatch,
            is_synced: false,
            has_cluster: true,
            sources,
            unasked_at: now,
        }
    }

    pub(super) fn next_deadline(&self) -> Time {
        self.unasked_at.min(self.offers_at)
    }

    pub(super) fn is_synced(&self) -> bool {
        self.is_synced
    }

    pub(super) fn is_rejected(&self, root: &SignedRoot) -> bool {
        self.rejected.contains(&root.print)
    }

    /// Whether this root is being fetched, or waits for that.
    pub(super) fn has_checked(&self, root: &SignedRoot) -> bool {
        let wanted = self.running.values().flat_map(|pull| &pull.wanted);
        let mut roots = wanted.chain(self.offers.iter().map(|offer| &offer.root));
        roots.any(|known| known.print == root.print)
    }

    fn was_pushed(&self, subject: &Subject) -> bool {
        self.is_arriving(subject, Time::ZERO)
            || self.offers.iter().any(|offer| offer.root.subject == *subject)
    }

    fn running_for(&self, cause: PullCause) -> impl Iterator<Item = &SignedPull> {
        self.running.iter().filter(move |(lane, _)| lane.cause == cause).map(|(_, pull)| pull)
    }

    fn has_room_for(&self, cause: PullCause) -> bool {
        self.running_for(cause).count() < PULLS_MAX
    }

    fn is_barren(&self, lane: PullLane, now: Time) -> bool {
        self.barren.get(&lane).is_some_and(|&(until, _)| until > now)
    }

    fn is_free(&self, lane: PullLane, now: Time) -> bool {
        !self.running.contains_key(&lane)
            && !self.is_barren(lane, now)
            && self.has_room_for(lane.cause)
    }

    /// Whether a pushed version of this document is on its way. A single pull that has had no answer
    /// since `late` does not count, or a dead peer would hold up the document until the timeout.
    fn is_arriving(&self, subject: &Subject, late: Time) -> bool {
        let is_for_it =
            |pull: &&SignedPull| pull.wanted.iter().any(|root| root.subject == *subject);
        let mut pulls = self.running_for(PullCause::Push).filter(is_for_it);
        pulls.next().is_some_and(|first| first.asked_at > late || pulls.next().is_some())
    }
}

impl SignedPull {
    fn new(peer: &Facts, now: Time) -> SignedPull {
        SignedPull {
            peer: peer.id,
            addr: peer.addr,
            cursor: None,
            is_whole: false,
            is_peer_synced: false,
            wanted: VecDeque::new(),
            asked: Vec::new(),
            asked_at: now,
            restarts: 0,
            blobs: Blobs::new(),
            bytes: 0,
            is_useful: false,
            deadline: now + PULL_TIME_MAX,
        }
    }

    /// The peer no longer has the first wanted version, and keeps this one for us instead.
    fn restart_with(&mut self, root: Arc<SignedRoot>) {
        self.is_useful = true; // the peer is not to blame
        self.restarts += 1;

        // An older release keeps no version, so its busy document would hold up all others.
        if self.restarts > RESTARTS_MAX {
            self.next_root();
        } else {
            self.wanted.pop_front();
            self.wanted.push_front(root);
        }
    }

    fn next_root(&mut self) {
        self.wanted.pop_front();
        self.restarts = 0;
    }

    fn add_blob(&mut self, blob: Blob) {
        self.bytes += blob.bytes.len();
        self.blobs.insert(blob.hash, blob.bytes);
    }
}

impl Signed {
    pub(crate) fn is_synced(&self) -> bool {
        self.pulls.is_synced
    }

    /// Follows whether the node has found its cluster. What it had found alone before is not all.
    pub(crate) fn on_cluster(&mut self, is_found: bool) {
        if std::mem::replace(&mut self.pulls.has_cluster, is_found) != is_found {
            self.pulls.is_synced &= is_found;
            self.pulls.unasked_at = Time::ZERO;
        }
    }
}

impl SignedCx<'_> {
    /// Compares the sum that came with a ping. A difference that lasts starts a pull.
    pub(crate) fn on_sum(&mut self, body: &[u8], sender: NodeId) -> Decoded<()> {
        let (theirs, ours, now) =
            (Reader::new(body).u64("sum")?, self.guard().sum, self.env.now.mono);
        let (pulls, spread) = (&mut self.signed.pulls, self.swim.spread_time(&self.env.config));
        if pulls.is_synced {
            pulls.unasked_at = now + self.env.config.probe_period * UNPINGED_PERIODS;
        }
        if theirs == ours {
            self.signed.agreed_at = now;
        }
        pulls.mismatch.update(ours, now);
        let differs =
            pulls.mismatch.compare(theirs, false, now, spread) == FingerprintState::Differs;
        if let Some(slot) = self.swim.slot_of(sender).filter(|_| differs) {
            self.pull_all(slot);
        }
        if theirs == ours {
            self.on_compared();
        }
        Ok(())
    }

    pub(super) fn run_pulls(&mut self) {
        let (now, period) = (self.env.now.mono, self.env.config.probe_period);
        if self.signed.pulls.offers_at <= now {
            self.fetch_offers();
        }

        let sum = self.guard().sum;
        self.signed.pulls.mismatch.update(sum, now);
        if self.signed.pulls.unasked_at > now {
            return;
        }
        let is_synced = self.signed.pulls.is_synced;
        self.signed.pulls.unasked_at =
            now + if is_synced { period * UNPINGED_PERIODS } else { period / 4 };
        let live = self.swim.table().live().iter().copied();
        let peers: Vec<Slot> = live.filter(|&it| self.swim.is_certified(it, self.env)).collect();
        let name = |slot| name_hash(&self.swim.table().facts(slot).name);
        let is_asked = |&slot: &Slot| self.signed.pulls.sources.contains_key(&name(slot));
        let unasked: Vec<Slot> = peers.into_iter().filter(|it| !is_asked(it)).collect();
        if !is_synced && self.swim.is_synced() && self.has_enough_sources(unasked.is_empty()) {
            self.set_synced();
        } else if !unasked.is_empty() {
            let slot = self.gossip.choose(&unasked);
            self.pull_all(slot);
        }
    }

    /// One peer may withhold documents, or have just started too. This node would then replace its own
    /// earlier document by one without its keys. So it asks two that are synced, if it can find them.
    fn has_enough_sources(&self, has_asked_all: bool) -> bool {
        let (sources, now) = (&self.signed.pulls.sources, self.env.now.mono);
        let patience = self.env.config.probe_period * SOURCES_PERIODS;
        sources.values().filter(|(_, is_synced)| *is_synced).count() >= 2
            || sources.len() >= SOURCES_MAX
            || sources.values().any(|&(since, _)| now.since(since) >= patience)
            || has_asked_all && (sources.is_empty() || !self.swim.is_searching())
    }

    fn set_synced(&mut self) {
        let (pulls, now) = (&mut self.signed.pulls, self.env.now.mono);
        (pulls.is_synced, pulls.sources) = (true, BTreeMap::new());
        pulls.unasked_at = now + self.env.config.probe_period * UNPINGED_PERIODS;
        self.signed.review_soon();
        self.signed.mirror_soon(now);
        self.on_first_sync();
        self.on_compared();
    }

    /// Clients can cause this pull, so it must not make the node leave the peer alone afterwards.
    pub(crate) fn pull_on_demand(&mut self, slot: Slot) {
        let lane = self.lane_to(slot, PullCause::Comparison);
        self.signed.pulls.barren.remove(&lane);
        let Some(pull) = self.begin_comparison(lane, slot) else { return };
        self.go_on(lane, SignedPull { is_useful: true, ..pull });
    }

    fn pull_all(&mut self, slot: Slot) {
        let lane = self.lane_to(slot, PullCause::Comparison);
        let Some(pull) = self.begin_comparison(lane, slot) else { return };
        self.go_on(lane, SignedPull { is_whole: true, ..pull });
    }

    fn begin_comparison(&mut self, lane: PullLane, slot: Slot) -> Option<SignedPull> {
        let now = self.env.now.mono;
        if slot == ME || !self.signed.pulls.is_free(lane, now) {
            return None;
        }

        self.env.stats.signed_syncs += 1;
        Some(SignedPull { cursor: Some(0), ..SignedPull::new(self.swim.table().facts(slot), now) })
    }

    fn lane_to(&self, slot: Slot, cause: PullCause) -> PullLane {
        PullLane { cause, name: name_hash(&self.swim.table().facts(slot).name) }
    }

    /// Takes a pushed root, whose content is then fetched from its sender or from another.
    pub(super) fn fetch_pushed(
        &mut self,
        sender: NodeId,
        root: Arc<SignedRoot>,
        top: Option<&[u8]>,
    ) {
        let Some(top) = self.top_of(&root, top) else { return };
        if let Some(top) = top.clone().filter(|top| top.children().is_empty()) {
            self.complete(root, top, &BTreeMap::new(), true);
            return;
        }

        let Some(slot) = self.swim.slot_of(sender).filter(|&slot| slot != ME) else { return };
        let name = self.lane_to(slot, PullCause::Push).name;
        self.signed.pulls.offers.add(Offer { sender, name, root, top });
        self.signed.pulls.offers_at = Time::ZERO;
    }

    /// Starts a pull for each offered document that need not wait.
    fn fetch_offers(&mut self) {
        let now = self.env.now.mono;
        if self.signed.pulls.has_room_for(PullCause::Push) {
            let mut offers = std::mem::take(&mut self.signed.pulls.offers);
            offers.retain(|offer| {
                self.lacks(&offer.root) && !self.signed.pulls.is_rejected(&offer.root)
            });
            self.signed.pulls.offers = offers;
        }

        while let Some(offer) = self.next_offer() {
            self.signed.pulls.offers.take(&offer);
            let Some(slot) = self.swim.slot_of(offer.sender) else { continue };

            let mut pull = SignedPull::new(self.swim.table().facts(slot), now);
            pull.wanted.push_back(offer.root);
            offer.top.into_iter().for_each(|top| pull.add_blob(top));
            self.go_on(PullLane { cause: PullCause::Push, name: offer.name }, pull);
        }

        let pulls = &mut self.signed.pulls;
        pulls.offers_at = if pulls.offers.is_empty() { Time::NEVER } else { now + OFFERS_INTERVAL };
    }

    fn next_offer(&self) -> Option<Offer> {
        let now = self.env.now.mono;
        let pulls = &self.signed.pulls;
        if !pulls.has_room_for(PullCause::Push) {
            return None;
        }

        let can_begin = |offer: &&Offer| {
            pulls.is_free(PullLane { cause: PullCause::Push, name: offer.name }, now)
                && !pulls.is_arriving(&offer.root.subject, now - self.env.config.probe_period)
                && !self.rests(&offer.root.subject)
        };
        pulls.offers.iter().find(can_begin).cloned()
    }

    /// Whether the last change of a document was so large that the next one has to wait.
    fn rests(&self, subject: &Subject) -> bool {
        self.signed.documents.get(subject).is_some_and(|held| held.fetch_at > self.env.now.mono)
    }

    /// The top that came with a root, if any. `None` if it does not match.
    fn top_of(&mut self, root: &SignedRoot, top: Option<&[u8]>) -> Option<Option<Blob>> {
        let checked = top.map_or(Some(None), |top| checked_top(root, top).map(Some));
        if checked.is_none() {
            self.env.reject(CONTENT, MISMATCH);
        }
        checked
    }

    /// Handles the response to the request of a pull. `None` if the request has failed.
    pub(crate) fn on_response(&mut self, lane: PullLane, body: Option<&[u8]>) -> Decoded<()> {
        let Some(mut pull) = self.signed.pulls.running.remove(&lane) else { return Ok(()) };
        let read = body.map_or(Ok(false), |body| self.read_response(&mut pull, body));
        if read == Ok(true) {
            self.go_on(lane, pull);
        } else {
            self.end_pull(lane, false);
        }
        read.map(drop)
    }

    /// Returns whether the pull can go on.
    fn read_response(&mut self, pull: &mut SignedPull, body: &[u8]) -> Decoded<bool> {
        let (asked, mut has_blobs) = (std::mem::take(&mut pull.asked), false);
        let mut later_version = None;
        let is_full =
            body.len() >= SIGNED_PAGE_BYTES || Frames::new(body).nth(PAGE_ITEMS_MAX).is_some();
        for frame in Frames::new(body) {
            match frame? {
                (kind::DELEGATION, body) => pull.is_useful |= self.on_delegation(body)?,
                (kind::REVOCATION, body) => pull.is_useful |= self.on_revocation(body)?,
                (kind::SIGNED_ROOT, body) => {
                    let (root, top) = read_root(body)?;
                    let is_expected = match pull.wanted.front().filter(|_| !asked.is_empty()) {
                        Some(fetched) => root.subject == fetched.subject && root.replaces(fetched),
                        None => pull.wanted.len() < WANTED_MAX,
                    };
                    if is_expected && self.wants(&root) {
                        let Some(top) = self.top_of(&root, top) else { return Ok(false) };
                        top.into_iter().for_each(|top| pull.add_blob(top));
                        if asked.is_empty() {
                            pull.wanted.push_back(root);
                        } else {
                            later_version = Some(root);
                        }
                    }
                }
                (kind::BLOB, body) => {
                    let blob = Blob::new(body);
                    if !asked.contains(&blob.hash) {
                        self.env.reject(CONTENT, MISMATCH);
                        return Ok(false);
                    }
                    has_blobs = true;
                    pull.add_blob(blob);
                }
                (kind::SIGNED_END, body) => {
                    let mut r = Reader::new(body);
                    let next = r.varint("position")?;
                    pull.is_peer_synced |= r.rest().first() == Some(&1);
                    if next > 0 && !is_full {
                        return Err(DecodeError::Invalid("page")); // it could go on without end
                    } else if asked.is_empty() {
                        pull.cursor = pull.cursor.filter(|&cursor| next > cursor).map(|_| next);
                    } else if let Some(root) = later_version {
                        pull.restart_with(root);
                    } else if !has_blobs {
                        pull.next_root();
                    }
                    return Ok(true);
                }
                _ => {}
            }
        }
        Err(DecodeError::Truncated("signed state"))
    }

    /// Installs what is complete, and sends the next request.
    fn go_on(&mut self, lane: PullLane, mut pull: SignedPull) {
        while let Some(root) = pull.wanted.front().cloned() {
            if self.lacks(&root) {
                match self.missing(&root, &pull.blobs) {
                    Ok(top) => {
                        // A comparison can overtake a push, which must not end here for that.
                        let push = !pull.is_whole || self.signed.pulls.was_pushed(&root.subject);
                        pull.is_useful |= self.complete(root, top, &pull.blobs, push);
                    }
                    Err(_) if self.rests(&root.subject) => {
                        pull.is_useful = true; // the peer is not to blame
                    }
                    Err(missing) => {
                        pull.asked = missing;
                        break;
                    }
                }
            } else if lane.cause == PullCause::Push {
                pull.is_useful = true; // another peer was quicker
            }
            pull.next_root();
        }
        if pull.wanted.is_empty() {
            (pull.blobs, pull.bytes) = (BTreeMap::new(), 0);
        }
        if pull.deadline <= self.env.now.mono || pull.bytes > PULL_BYTES_MAX {
            return self.end_pull(lane, pull.is_useful);
        }
        if pull.wanted.is_empty() && pull.cursor.is_none() {
            let pulls = &mut self.signed.pulls;
            if pull.is_whole && !pulls.is_synced {
                let source = pulls.sources.entry(lane.name).or_insert((self.env.now.mono, false));
                (source.1, pulls.unasked_at) = (pull.is_peer_synced, Time::ZERO);
            }
            return self.end_pull(lane, pull.is_useful);
        }
        let start = self.env.begin();
        match pull.wanted.front() {
            Some(root) => put_blob_request(&mut self.env.out.bytes, &root.subject, &pull.asked),
            None => self.put_digest(pull.cursor.unwrap_or_default()),
        }
        let (ask, peer) = (RequestKind::Signed { lane }, Some(pull.peer));
        let asked = PendingRequest { ask, peer, addr: pull.addr };
        if self.gossip().ask(start, asked, SYNC_TIMEOUT).is_some() {
            pull.asked_at = self.env.now.mono;
            let other = self.signed.pulls.running.insert(lane, pull);
            assert!(other.is_none(), "a lane has one pull at a time");
        }
    }

    /// A blob that has arrived, or that the version before had too.
    fn find_blob(&self, root: &SignedRoot, arrived: &Blobs, hash: &BlobHash) -> Option<Arc<[u8]>> {
        let held = || self.signed.document(&root.subject)?.content.blobs.get(hash);
        arrived.get(hash).or_else(held).cloned()
    }

    /// The top of a version if all its blobs are here, or else the next ones to request.
    fn missing(&self, root: &SignedRoot, arrived: &Blobs) -> Result<Blob, Vec<BlobHash>> {
        let bytes = self.find_blob(root, arrived, &root.hash).ok_or_else(|| vec![root.hash])?;
        let top = Blob { hash: root.hash, bytes };
        let lacking =
            top.children().iter().filter(|it| self.find_blob(root, arrived, it).is_none());
        let missing: Vec<BlobHash> = lacking.take(BLOBS_ASKED_MAX).copied().collect();
        if missing.is_empty() { Ok(top) } else { Err(missing) }
    }

    /// Installs a version whose blobs are all here. Returns false if it is invalid.
    fn complete(&mut self, root: Arc<SignedRoot>, top: Blob, arrived: &Blobs, push: bool) -> bool {
        // A revocation may have arrived since the root.
        let is_revoked = self.is_revoked(&root);
        if !is_revoked && root.screen(&self.guard().verifier, self.env.now.wall_ms).is_err() {
            return false;
        }
        let leaf = |hash: &BlobHash| self.find_blob(&root, arrived, hash);
        let content = Content::assemble(top, leaf, root.authorship.limits());
        let Some(content) = content.ok().filter(|content| has_own_keys(&root, content)) else {
            let rejected = &mut self.signed.pulls.rejected;
            rejected.truncate(REJECTED_MAX - 1);
            rejected.push_front(root.print);
            self.env.reject(ROOT, "its content is invalid, or not its author's to write");
            return false;
        };

        let document = SignedDocument { root, content: Arc::new(content) };
        if is_revoked {
            self.keep_revoked(document);
            return true;
        }
        if push {
            self.signed.fresh.add(document.root.subject.clone());
        }
        self.install(document);
        true
    }

    /// After each pull that brought nothing, the peer is left alone for twice as long.
    fn end_pull(&mut self, lane: PullLane, was_useful: bool) {
        let (now, period) = (self.env.now.mono, self.env.config.probe_period);
        self.signed.pulls.offers_at = Time::ZERO;

        let barren = &mut self.signed.pulls.barren;
        barren.retain(|_, (until, _)| now.since(*until) < period * BARREN_PERIODS_MAX);
        if was_useful {
            barren.remove(&lane);
        } else {
            let before = barren.get(&lane).map_or(period / 8, |&(_, pause)| pause);
            let pause = (before * 2).min(period * BARREN_PERIODS_MAX);
            barren.insert(lane, (now + pause, pause));
        }
    }
}

const CONTENT: &str = "the content of a signed document";
const MISMATCH: &str = "it does not match the signed root";
/// For each cause.
const PULLS_MAX: usize = 8;
const RESTARTS_MAX: u32 = 3;
/// How often waiting offers are looked at, besides at each push and at the end of each pull.
const OFFERS_INTERVAL: Duration = Duration::from_millis(100);
/// Further roots are left to a later pull.
const WANTED_MAX: usize = 1024;
/// A pull ends at these limits, which allow for the largest document twice.
const PULL_TIME_MAX: Duration = Duration::from_secs(120);
const PULL_BYTES_MAX: usize = 40 << 20;
/// A node that finds no two synced peers goes on after this many others, or this many probe periods.
const SOURCES_MAX: usize = 5;
const SOURCES_PERIODS: u32 = 5;
const REJECTED_MAX: usize = 256;
const BARREN_PERIODS_MAX: u32 = 60;
/// A node whose datagrams are blocked gets no sums, so it asks by itself.
const UNPINGED_PERIODS: u32 = 15;
