//! Fetches what this node lacks from a peer: the roots that differ, and then the blobs of each. A
//! version counts only once it is complete, so nothing that a peer withholds or forges counts as seen.

use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use crate::anti_entropy::mismatch::{FingerprintState, Mismatch};
use crate::base::id::NodeId;
use crate::base::time::Time;
use crate::flow::SYNC_TIMEOUT;
use crate::limits::SIGNED_PAGE_BYTES;
use crate::membership::table::{ME, Slot, name_hash};
use crate::node::env::requests::{PendingRequest, RequestKind};
use crate::node::signed::answering::{
    BLOBS_ASKED_MAX, PAGE_ITEMS_MAX, checked_top, put_blob_request, read_root,
};
use crate::node::signed::holding::{ROOT, has_own_keys};
use crate::node::signed::{Signed, SignedCx};
use crate::signed::SignedDocument;
use crate::signed::content::{Blob, BlobHash, Content};
use crate::signed::root::SignedRoot;
use crate::wire::codec::{DecodeError, Decoded, Reader};
use crate::wire::frame::{Frames, kind};

pub(super) struct Pulls {
    /// By the hash of the peer's name, so that a member with many identities has only one.
    running: BTreeMap<u64, SignedPull>,
    /// Peers whose last pull brought nothing: until when they are left alone, and for how long.
    barren: BTreeMap<u64, (Time, Duration)>,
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
        self.unasked_at
    }

    pub(super) fn is_synced(&self) -> bool {
        self.is_synced
    }

    pub(super) fn is_rejected(&self, root: &SignedRoot) -> bool {
        self.rejected.contains(&root.print)
    }

    pub(super) fn is_fetching(&self, root: &SignedRoot) -> bool {
        self.running.values().flat_map(|pull| &pull.wanted).any(|it| it.print == root.print)
    }
}

impl SignedPull {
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
        self.signed.pulls.barren.remove(&name_hash(&self.swim.table().facts(slot).name));
        let Some((name, pull)) = self.begin_pull(slot) else { return };
        self.env.stats.signed_syncs += 1;
        self.go_on(name, SignedPull { cursor: Some(0), is_useful: true, ..pull });
    }

    fn pull_all(&mut self, slot: Slot) {
        let Some((name, pull)) = self.begin_pull(slot) else { return };
        self.env.stats.signed_syncs += 1;
        self.go_on(name, SignedPull { cursor: Some(0), is_whole: true, ..pull });
    }

    fn begin_pull(&mut self, slot: Slot) -> Option<(u64, SignedPull)> {
        let (facts, now) = (self.swim.table().facts(slot), self.env.now.mono);
        let (name, pulls) = (name_hash(&facts.name), &self.signed.pulls);
        let is_barren = pulls.barren.get(&name).is_some_and(|&(until, _)| until > now);
        let is_busy = pulls.running.contains_key(&name) || pulls.running.len() >= PULLS_MAX;
        let (wanted, asked, blobs) = Default::default();
        let pull = SignedPull {
            peer: facts.id,
            addr: facts.addr,
            cursor: None,
            is_whole: false,
            is_peer_synced: false,
            wanted,
            asked,
            blobs,
            bytes: 0,
            is_useful: false,
            deadline: now + PULL_TIME_MAX,
        };
        (slot != ME && !is_barren && !is_busy).then_some((name, pull))
    }

    /// Takes a pushed root, and fetches what is missing from its sender. If that is not possible now,
    /// a later ping shows the difference.
    pub(super) fn fetch_pushed(&mut self, from: NodeId, root: Arc<SignedRoot>, top: Option<&[u8]>) {
        let Some(top) = self.top_of(&root, top) else { return };
        if let Some(top) = top.clone().filter(|top| top.children().is_empty()) {
            self.complete(root, top, &BTreeMap::new(), true);
            return;
        }
        let Some(slot) = self.swim.slot_of(from) else { return };
        let name = name_hash(&self.swim.table().facts(slot).name);
        let add = |pull: &mut SignedPull| {
            if pull.wanted.len() < WANTED_MAX {
                pull.wanted.push_back(root);
                top.into_iter().for_each(|top| pull.add_blob(top));
            }
        };
        if let Some(pull) = self.signed.pulls.running.get_mut(&name) {
            add(pull);
        } else if let Some((name, mut pull)) = self.begin_pull(slot) {
            add(&mut pull);
            self.go_on(name, pull);
        }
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
    pub(crate) fn on_response(&mut self, name: u64, body: Option<&[u8]>) -> Decoded<()> {
        let Some(mut pull) = self.signed.pulls.running.remove(&name) else { return Ok(()) };
        let read = body.map_or(Ok(false), |body| self.read_response(&mut pull, body));
        if read == Ok(true) {
            self.go_on(name, pull);
        } else {
            self.end_pull(name, false);
        }
        read.map(drop)
    }

    /// Returns whether the pull can go on.
    fn read_response(&mut self, pull: &mut SignedPull, body: &[u8]) -> Decoded<bool> {
        let (asked, mut has_blobs) = (std::mem::take(&mut pull.asked), false);
        let is_full =
            body.len() >= SIGNED_PAGE_BYTES || Frames::new(body).nth(PAGE_ITEMS_MAX).is_some();
        for frame in Frames::new(body) {
            match frame? {
                (kind::DELEGATION, body) => pull.is_useful |= self.on_delegation(body)?,
                (kind::REVOCATION, body) => pull.is_useful |= self.on_revocation(body)?,
                (kind::SIGNED_ROOT, body) => {
                    let (root, top) = read_root(body)?;
                    if pull.wanted.len() < WANTED_MAX && self.wants(&root) {
                        let Some(top) = self.top_of(&root, top) else { return Ok(false) };
                        top.into_iter().for_each(|top| pull.add_blob(top));
                        pull.wanted.push_back(root);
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
                    } else if !has_blobs {
                        pull.wanted.pop_front(); // the peer has another version by now
                    }
                    return Ok(true);
                }
                _ => {}
            }
        }
        Err(DecodeError::Truncated("signed state"))
    }

    /// Installs what is complete, and sends the next request.
    fn go_on(&mut self, name: u64, mut pull: SignedPull) {
        while let Some(root) = pull.wanted.front().cloned() {
            let rests = |held: &super::Held| held.fetch_at > self.env.now.mono;
            if self.lacks(&root) {
                match self.missing(&root, &pull.blobs) {
                    Ok(top) => {
                        pull.is_useful |= self.complete(root, top, &pull.blobs, !pull.is_whole);
                    }
                    Err(_) if self.signed.documents.get(&root.subject).is_some_and(rests) => {
                        pull.is_useful = true; // the peer is not to blame
                    }
                    Err(missing) => {
                        pull.asked = missing;
                        break;
                    }
                }
            }
            pull.wanted.pop_front();
        }
        if pull.wanted.is_empty() {
            (pull.blobs, pull.bytes) = (BTreeMap::new(), 0);
        }
        if pull.deadline <= self.env.now.mono || pull.bytes > PULL_BYTES_MAX {
            return self.end_pull(name, pull.is_useful);
        }
        if pull.wanted.is_empty() && pull.cursor.is_none() {
            let pulls = &mut self.signed.pulls;
            if pull.is_whole && !pulls.is_synced {
                let source = pulls.sources.entry(name).or_insert((self.env.now.mono, false));
                (source.1, pulls.unasked_at) = (pull.is_peer_synced, Time::ZERO);
            }
            return self.end_pull(name, pull.is_useful);
        }
        let start = self.env.begin();
        match pull.wanted.front() {
            Some(root) => put_blob_request(&mut self.env.out.bytes, &root.subject, &pull.asked),
            None => self.put_digest(pull.cursor.unwrap_or_default()),
        }
        let (ask, peer) = (RequestKind::Signed { name }, Some(pull.peer));
        let asked = PendingRequest { ask, peer, addr: pull.addr };
        if self.gossip().ask(start, asked, SYNC_TIMEOUT).is_some() {
            self.signed.pulls.running.insert(name, pull);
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
    fn end_pull(&mut self, name: u64, was_useful: bool) {
        let (now, period) = (self.env.now.mono, self.env.config.probe_period);
        let barren = &mut self.signed.pulls.barren;
        barren.retain(|_, (until, _)| now.since(*until) < period * BARREN_PERIODS_MAX);
        if was_useful {
            barren.remove(&name);
        } else {
            let before = barren.get(&name).map_or(period / 8, |&(_, pause)| pause);
            let pause = (before * 2).min(period * BARREN_PERIODS_MAX);
            barren.insert(name, (now + pause, pause));
        }
    }
}

type Blobs = BTreeMap<BlobHash, Arc<[u8]>>;

const CONTENT: &str = "the content of a signed document";
const MISMATCH: &str = "it does not match the signed root";
const PULLS_MAX: usize = 8;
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
