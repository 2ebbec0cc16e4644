//! Fetches what this node lacks from a peer: the roots that differ, and then the blobs of each. A
//! version counts only once it is complete, so nothing that a peer withholds or forges counts as seen.
//! A pull keeps to the version that it has begun with, and later ones wait as offers.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use crate::base::id::NodeId;
use crate::base::time::Time;
use crate::flow::SYNC_TIMEOUT;
use crate::flow::transfer::longest_time;
use crate::limits::{PAGE_BYTES, REPEATS_MAX, SIGNED_PAGE_BYTES};
use crate::membership::facts::Facts;
use crate::membership::table::{ME, Slot, name_hash};
use crate::node::env::requests::{PendingRequest, PullCause, PullLane, RequestKind};
use crate::node::signed::answering::{BLOBS_ASKED_MAX, checked_top, put_blob_request, read_root};
use crate::node::signed::countersigning::COUNTERSIGNED;
use crate::node::signed::holding::{CONTENT, Learned, MISMATCH};
use crate::node::signed::offers::{Offer, Offers};
use crate::node::signed::{Signed, SignedCx};
use crate::signed::collection::Collection;
use crate::signed::comparison::{PAGE_ITEMS_MAX, SignedComparison};
use crate::signed::content::{Blob, BlobHash, Blobs};
use crate::signed::inventory::Extent;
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
}

/// What has started a pull.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Occasion {
    Push,
    Client,
    Ping,
    Timer,
}

/// How a pull finds further roots.
enum Search {
    Spans(SignedComparison),
    /// A root could not be checked or fetched now, so this node lacks part of what the peer has.
    BrokenOff,
    Over,
}

/// A pull from one peer. It has one request under way.
struct SignedPull {
    peer: NodeId,
    addr: SocketAddr,
    occasion: Occasion,
    search: Search,
    /// The longest pause after it, in probe periods.
    pause_max: u32,
    is_peer_synced: bool,
    wanted: VecDeque<Arc<SignedRoot>>,
    /// The blobs that were requested last.
    asked: Vec<BlobHash>,
    asked_at: Time,
    /// How often the peer has named a later version in place of the first wanted one.
    restarts: u32,
    /// How many requests in a row have failed.
    failures: u32,
    /// Those that have arrived, for any of the wanted roots.
    blobs: BTreeMap<BlobHash, Arc<[u8]>>,
    bytes: usize,
    is_useful: bool,
    began_at: Time,
}

impl Pulls {
    pub(super) fn new() -> Pulls {
        let (running, offers, barren) = Default::default();
        Pulls { running, offers, offers_at: Time::NEVER, barren }
    }

    pub(super) fn next_deadline(&self) -> Time {
        self.offers_at
    }

    pub(super) fn has_room_for_pings(&self) -> bool {
        self.has_room_for(PullCause::Comparison)
    }

    /// Whether a comparison is under way that has neither stalled nor gone on for long.
    pub(super) fn has_young_comparison(&self, now: Time, period: Duration) -> bool {
        self.running_for(PullCause::Comparison).any(|pull| {
            now.since(pull.asked_at) < period && now.since(pull.began_at) < period * YOUNG_PERIODS
        })
    }

    pub(super) fn has_fruitful_comparison(&self) -> bool {
        self.running
            .values()
            .any(|pull| pull.occasion == Occasion::Timer && (pull.is_useful || pull.bytes > 0))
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
        !self.running.contains_key(&lane) && !self.is_barren(lane, now)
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
            occasion: Occasion::Push,
            search: Search::Over,
            pause_max: BARREN_PERIODS_MAX,
            is_peer_synced: false,
            wanted: VecDeque::new(),
            asked: Vec::new(),
            asked_at: now,
            restarts: 0,
            failures: 0,
            blobs: Blobs::new(),
            bytes: 0,
            is_useful: false,
            began_at: now,
        }
    }

    /// The peer no longer has the first wanted version, and keeps this one for us instead.
    fn restart_with(&mut self, root: Arc<SignedRoot>) {
        self.is_useful = true; // the peer is not to blame
        self.restarts += 1;

        // Otherwise a peer that keeps no version could hold up all other documents.
        if self.restarts > RESTARTS_MAX {
            self.next_root();
        } else {
            self.wanted.pop_front();
            self.wanted.push_front(root);
        }
    }

    /// Ends a page of roots. `next` is where the following one begins, or 0.
    fn end_page(&mut self, next: u64, is_full: bool) -> Decoded<()> {
        match &mut self.search {
            Search::Spans(comparison) => {
                comparison.on_end(next, is_full)?;
                if comparison.is_done() {
                    self.search = Search::Over;
                }
            }
            // It could go on without end.
            _ if next > 0 && !is_full => return Err(DecodeError::Invalid("page")),
            _ => self.search = Search::Over,
        }
        Ok(())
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
    /// The bytes that a pull holds of unfinished documents.
    pub(crate) fn pulled_bytes(&self, lane: PullLane) -> usize {
        self.pulls.running.get(&lane).map_or(0, |pull| pull.bytes)
    }
}

impl SignedCx<'_> {
    pub(super) fn run_pulls(&mut self) {
        if self.signed.pulls.offers_at <= self.env.now.mono {
            self.fetch_offers();
        }
    }

    /// Clients can cause this pull, so it must not make the node leave the peer alone afterwards.
    pub(crate) fn pull_on_demand(&mut self, slot: Slot) {
        let lane = self.lane_to(slot, PullCause::Comparison);
        self.signed.pulls.barren.remove(&lane);
        self.compare_with(slot, Extent::Live, Occasion::Client);
    }

    pub(super) fn compare_with(&mut self, slot: Slot, extent: Extent, occasion: Occasion) {
        let now = self.env.now.mono;
        let lane = self.lane_to(slot, PullCause::Comparison);
        let running = self.signed.pulls.running_for(lane.cause).count();
        let most = if occasion == Occasion::Timer { 2 * PULLS_MAX } else { PULLS_MAX };
        if slot == ME || running >= most || !self.signed.pulls.is_free(lane, now) {
            return;
        }

        self.env.stats.signed_syncs += 1;
        if occasion == Occasion::Ping {
            self.signed.lag.uncompared_since.get_or_insert(now);
        }

        let peer = self.swim.table().facts(slot);
        let authorities = &self.signed.filed_authorities;
        let search = Search::Spans(SignedComparison::new(extent, authorities));
        let pause_max = COMPARISON_PERIODS_MAX;
        let is_useful = occasion == Occasion::Client;
        let pull =
            SignedPull { occasion, search, pause_max, is_useful, ..SignedPull::new(peer, now) };
        self.go_on(lane, pull);
    }

    fn lane_to(&self, slot: Slot, cause: PullCause) -> PullLane {
        self.lane(cause, name_hash(&self.swim.table().facts(slot).name))
    }

    fn lane(&self, cause: PullCause, name: u64) -> PullLane {
        PullLane { collection: self.signed.collection, cause, name }
    }

    /// Takes a pushed root, whose content is then fetched from its sender or from another.
    pub(super) fn fetch_pushed(
        &mut self,
        sender: NodeId,
        root: Arc<SignedRoot>,
        top: Option<Blob>,
    ) {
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
            offers.retain(|offer| self.lacks(&offer.root) && !self.is_rejected(&offer.root));
            self.signed.pulls.offers = offers;
        }

        while let Some(offer) = self.next_offer() {
            self.signed.pulls.offers.take(&offer);
            let Some(slot) = self.swim.slot_of(offer.sender) else { continue };

            let mut pull = SignedPull::new(self.swim.table().facts(slot), now);
            pull.wanted.push_back(offer.root);
            offer.top.into_iter().for_each(|top| pull.add_blob(top));
            self.go_on(self.lane(PullCause::Push, offer.name), pull);
        }

        let pulls = &mut self.signed.pulls;
        pulls.offers_at = if pulls.offers.is_empty() { Time::NEVER } else { now + OFFERS_INTERVAL };
    }

    fn next_offer(&self) -> Option<Offer> {
        let now = self.env.now.mono;
        let pulls = &self.signed.pulls;
        // A node that joins would fetch the whole document for each change, beside its comparison.
        let is_joining_slowly = !self.signed.is_synced() && self.awaits_slow_comparison(now);
        if is_joining_slowly || !pulls.has_room_for(PullCause::Push) {
            return None;
        }

        let can_begin = |offer: &&Offer| {
            pulls.is_free(self.lane(PullCause::Push, offer.name), now)
                && !pulls.is_arriving(&offer.root.subject, now - self.env.config.probe_period)
                && !self.rests(&offer.root.subject)
        };
        pulls.offers.iter().find(can_begin).cloned()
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
        pull.failures = if body.is_some() { 0 } else { pull.failures + 1 };
        if pull.occasion == Occasion::Timer && !self.signed.is_synced() {
            self.env.waive_check_costs();
        }

        let read = match body {
            Some(body) if pull.asked.is_empty() => self.read_roots(&mut pull, body),
            Some(body) => self.read_blobs(&mut pull, body),
            // The pages of a large document that have arrived would be lost with the pull.
            None => {
                pull.asked.clear();
                Ok(pull.bytes >= PAGE_BYTES && pull.failures <= REPEATS_MAX)
            }
        };
        if read == Ok(true) {
            self.go_on(lane, pull);
        } else {
            self.end_pull(lane, &SignedPull { is_useful: false, ..pull });
        }
        read.map(drop)
    }

    /// Reads a page of a comparison. Returns whether the pull can go on.
    fn read_roots(&mut self, pull: &mut SignedPull, body: &[u8]) -> Decoded<bool> {
        let is_full =
            body.len() >= SIGNED_PAGE_BYTES || Frames::new(body).nth(PAGE_ITEMS_MAX).is_some();
        let mut is_wanted = false;
        let mut has_orphan = false;
        for frame in Frames::new(body) {
            match (frame?, &mut pull.search) {
                ((kind::DELEGATION | kind::REVOCATION, _), _)
                    if self.signed.collection == Collection::MemberKeys => {}
                ((kind::DELEGATION, body), _) => pull.is_useful |= self.on_delegation(body)?,
                ((kind::REVOCATION, body), _) => pull.is_useful |= self.on_revocation(body)?,
                ((kind::SIGNED_ROOT, body), _) => {
                    let (root, top) = read_root(self.signed.collection, body)?;
                    let root = self.share_certificate(root);
                    let is_orphan = self.awaits_author(&root);
                    has_orphan |= is_orphan;
                    is_wanted = !is_orphan && self.wants(&root);
                    if is_wanted {
                        let Some(top) = self.top_of(&root, top) else { return Ok(false) };
                        top.into_iter().for_each(|top| pull.add_blob(top));
                        pull.wanted.push_back(root);
                    }
                }
                ((kind::BLOB, leaf), _) if is_wanted && pull.blobs.len() < UNASKED_BLOBS_MAX => {
                    pull.add_blob(Blob::new(leaf));
                }
                ((kind::SIGNED_SPLIT, body), Search::Spans(comparison)) => {
                    comparison.on_split(&self.signed.inventory, body)?;
                }
                ((kind::SIGNED_END, body), _) => {
                    let mut r = Reader::new(body);
                    pull.end_page(r.varint("position")?, is_full)?;
                    pull.is_peer_synced |= r.rest().first() == Some(&1);
                    let has_deferred =
                        self.env.guard.as_ref().is_some_and(|guard| guard.has_deferred);
                    // A node that is still joining does not know all authors yet.
                    if has_deferred || !self.swim.is_synced() && has_orphan {
                        pull.search = Search::BrokenOff;
                    }
                    return Ok(true);
                }
                _ => {}
            }
        }
        Err(DecodeError::Truncated("signed state"))
    }

    /// Reads the blobs of the first wanted version. Returns whether the pull can go on.
    fn read_blobs(&mut self, pull: &mut SignedPull, body: &[u8]) -> Decoded<bool> {
        let asked = std::mem::take(&mut pull.asked);
        let fetched = Arc::clone(pull.wanted.front().expect("blobs are asked for a wanted root"));
        let mut has_blobs = false;
        let mut later_version = None;
        for frame in Frames::new(body) {
            match frame? {
                (kind::SIGNED_ROOT, body) => {
                    let (root, top) = read_root(self.signed.collection, body)?;
                    let root = self.share_certificate(root);
                    if root.subject == fetched.subject
                        && root.replaces(&fetched)
                        && self.wants(&root)
                    {
                        let Some(top) = self.top_of(&root, top) else { return Ok(false) };
                        top.into_iter().for_each(|top| pull.add_blob(top));
                        later_version = Some(root);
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
                (kind::SIGNED_END, _) => {
                    if let Some(root) = later_version {
                        pull.restart_with(root);
                    } else if !has_blobs {
                        pull.search = Search::BrokenOff;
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
        let now = self.env.now.mono;
        self.install_complete(&mut pull);
        let is_late = now.since(pull.began_at) >= PULL_TIME_MAX + longest_time(pull.bytes);
        let gives_way = !self.signed.is_synced()
            && lane.cause == PullCause::Comparison
            && pull.bytes < PAGE_BYTES
            && self.awaits_slow_comparison(pull.began_at);
        if is_late || gives_way || pull.bytes > PULL_BYTES_MAX {
            return self.end_pull(lane, &pull);
        }

        let inventory = &self.signed.inventory;
        let mut request = Vec::new();
        match (pull.wanted.front(), &mut pull.search) {
            (Some(root), _) => put_blob_request(&mut request, &root.subject, &pull.asked),
            (None, Search::Spans(comparison)) => comparison.put_request(inventory, &mut request),
            (None, Search::BrokenOff) => return self.end_pull(lane, &pull),
            (None, Search::Over) => {
                if pull.occasion == Occasion::Timer {
                    self.signed.repair.on_fetched_all(lane.name, pull.is_peer_synced, now);
                }
                self.signed.lag.uncompared_since.take_if(|_| lane.cause == PullCause::Comparison);
                return self.end_pull(lane, &pull);
            }
        }

        let start = self.env.begin();
        lane.collection.put(&mut self.env.out.bytes, |out| out.append(&mut request));
        let (ask, peer) = (RequestKind::Signed { lane }, Some(pull.peer));
        let asked = PendingRequest { ask, peer, addr: pull.addr };
        if self.gossip().ask(start, asked, SYNC_TIMEOUT).is_some() {
            pull.asked_at = now;
            let other = self.signed.pulls.running.insert(lane, pull);
            assert!(other.is_none(), "a lane has one pull at a time");
        }
    }

    /// Whether a node that joins leaves its link to the comparisons that began before this time.
    pub(super) fn awaits_slow_comparison(&self, before: Time) -> bool {
        self.signed.pulls.running_for(PullCause::Comparison).any(|pull| {
            pull.began_at < before
                && self.is_slow(pull)
                && self.env.slow_responses.may_wait_since(pull.began_at, self.env.now.mono)
        })
    }

    /// Whether another pull is receiving this document over a link without room for two. That it
    /// is slow is not enough, or a single member could hold a document back.
    fn is_on_its_way(&self, subject: &Subject) -> bool {
        self.env.slow_responses.is_crowded(self.env.now.mono)
            && self.signed.pulls.running.values().any(|pull| {
                pull.wanted.front().is_some_and(|root| share_leaves(&root.subject, subject))
                    && self.is_slow(pull)
            })
    }

    fn is_slow(&self, pull: &SignedPull) -> bool {
        self.env.slow_responses.is_worth_waiting_for(pull.addr, self.env.now.mono)
    }

    /// Goes through the wanted roots until one lacks blobs.
    fn install_complete(&mut self, pull: &mut SignedPull) {
        while let Some(root) = pull.wanted.front().cloned() {
            let subject = root.subject.clone();
            if self.rests(&subject) {
                pull.is_useful = true; // the peer is not to blame
            } else if self.lacks(&root) && !self.is_still_refused(&root) {
                self.borrow_leaves(&root, &mut pull.blobs);
                match self.missing(&root, &pull.blobs) {
                    Ok(top) => {
                        // A comparison can overtake a push, which must not end here for that.
                        let was_pushed = pull.occasion == Occasion::Push
                            || self.signed.pulls.was_pushed(&subject);
                        let learned = if was_pushed { Learned::Root } else { Learned::Comparison };
                        pull.is_useful |= self.complete(root, top, &pull.blobs, learned);
                        self.advance(&subject);
                        // No document shares the leaves of a refused version, so they would pile up.
                        if self.signed.refused.contains_key(&subject) {
                            pull.blobs.clear();
                        }
                    }
                    Err(_) if pull.bytes < PAGE_BYTES && self.is_on_its_way(&subject) => {
                        pull.is_useful |= pull.occasion == Occasion::Push;
                        pull.search = Search::BrokenOff;
                    }
                    Err(missing) => {
                        pull.asked = missing;
                        return;
                    }
                }
            } else if pull.occasion == Occasion::Push {
                pull.is_useful = true; // another peer was quicker
            }
            pull.next_root();
        }
        (pull.blobs, pull.bytes) = (BTreeMap::new(), 0);
    }

    /// Adds the leaves of a version that this node holds in the documents of other administrators.
    fn borrow_leaves(&self, root: &SignedRoot, arrived: &mut Blobs) {
        let keyspace = &*root.subject.keyspace;
        let Some(bytes) = arrived.get(&root.hash).filter(|_| COUNTERSIGNED.contains(&keyspace))
        else {
            return;
        };
        let top = Blob { hash: root.hash, bytes: Arc::clone(bytes) };
        let needed = BTreeSet::from_iter(top.children());

        for SignedDocument { content, .. } in self.signed.documents_of(keyspace) {
            for hash in content.hashes().filter(|hash| needed.contains(hash)) {
                arrived.entry(*hash).or_insert_with(|| content.blob(hash).expect("its own").bytes);
            }
        }
    }

    /// The top of a version if all its blobs are here, or else the next ones to request.
    fn missing(&self, root: &SignedRoot, arrived: &Blobs) -> Result<Blob, Vec<BlobHash>> {
        let before = self.signed.content(&root.subject);
        let held_top = || before.blob(&root.hash).map(|blob| blob.bytes);
        let bytes = arrived.get(&root.hash).cloned().or_else(held_top);
        let top = Blob { hash: root.hash, bytes: bytes.ok_or_else(|| vec![root.hash])? };

        let held = BTreeSet::from_iter(before.hashes());
        let is_missing = |hash: &&BlobHash| !held.contains(hash) && !arrived.contains_key(*hash);
        let missing = top.children().iter().filter(is_missing).take(BLOBS_ASKED_MAX);
        let missing = Vec::from_iter(missing.copied());
        if missing.is_empty() { Ok(top) } else { Err(missing) }
    }

    /// After each pull that brought nothing, the peer is left alone for twice as long.
    fn end_pull(&mut self, lane: PullLane, pull: &SignedPull) {
        let (now, period) = (self.env.now.mono, self.env.config.probe_period);
        self.signed.pulls.offers_at = Time::ZERO;

        let barren = &mut self.signed.pulls.barren;
        barren.retain(|_, (until, _)| now.since(*until) < period * BARREN_PERIODS_MAX);
        if pull.is_useful {
            barren.remove(&lane);
        } else {
            let before = barren.get(&lane).map_or(period / 8, |&(_, pause)| pause);
            let pause = (before * 2).min(period * pull.pause_max);
            barren.insert(lane, (now + pause, pause));
        }
    }
}

/// All administrators sign the same records, so their documents differ in few leaves.
fn share_leaves(one: &Subject, other: &Subject) -> bool {
    one == other || one.keyspace == other.keyspace && COUNTERSIGNED.contains(&&*one.keyspace)
}

/// For each cause.
const PULLS_MAX: usize = 8;
const RESTARTS_MAX: u32 = 3;
/// How often waiting offers are looked at, besides at each push and at the end of each pull.
const OFFERS_INTERVAL: Duration = Duration::from_millis(100);
/// Further leaves in a page of roots are requested later.
const UNASKED_BLOBS_MAX: usize = 1024;
/// A pull ends at these limits, which allow for the largest document twice. Its bytes add time.
const PULL_TIME_MAX: Duration = Duration::from_secs(120);
const PULL_BYTES_MAX: usize = 40 << 20;
const BARREN_PERIODS_MAX: u32 = 60;
/// A peer that was often behind may be the only honest one that has the next change.
const COMPARISON_PERIODS_MAX: u32 = 4;
const YOUNG_PERIODS: u32 = 10;
