//! Finds the live entries in which this node and a peer differ, and exchanges them in both directions.
//!
//! 1. The node sends two *sums*: over the fingerprints of its live entries, and over its vectors.
//! 2. If one entry differs, the difference of the sums is its fingerprint. Its holder sends it.
//! 3. Otherwise the two estimate how many differ. Coded symbols find a few of them (`difference.rs`).
//!    If this node lacks very many, it first sends Bloom filters, or downloads instead.
//! 4. The node asks for the entries that it lacks, and sends those that the peer lacks.
//! 5. If the sums of the vectors still differ, deletes or events are missing. A download brings them.
//!
//! A walk through two Merkle trees (`merkle.rs`) replaces steps 1 to 3 if the settings ask for it, or
//! if the peer's symbols were invalid. `node/replica/answering.rs` is the peer's side.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use super::difference::{
    DifferenceSearch, InvalidPeerData, Method, Situation, choose, filter_bits, first_symbols,
};
use super::estimate::Folded;
use super::live::{LiveSet, Shard};
use super::merkle::{HashRange, Page, TreeWalk};
use super::messages::{Compare, Compared, Exchanged, Hint, Sums, SymbolRequest, Symbols};
use crate::base::hash::HashKey;
use crate::base::id::NodeId;
use crate::base::time::Time;
use crate::config::{Config, Reconciliation};
use crate::detection::message::{Fingerprints, StateSummary};
use crate::limits::{PAGE_BYTES, SYNC_REQUESTS_MAX};
use crate::state::entry::Entry;
use crate::state::store::{EntrySlot, Store};
use crate::wire::codec::{DecodeError, Decoded, Reader};
use crate::wire::frame::kind;

#[derive(Debug)]
pub(crate) struct Comparison {
    stage: ComparisonStage,
    difference: DifferenceSearch,
    /// Atomic groups of writes that have arrived only in part.
    groups: BTreeSet<(NodeId, u64)>,
    /// Our entries that have won over those of the peer. Each is sent back once.
    winners: BTreeSet<EntrySlot>,
    /// Received entries that our version vector covers, but the store lacks.
    lost: Vec<Entry>,
    /// Whether the present response had an entry that this node must refuse.
    has_refused: bool,
    /// Whether the symbols of the present response were those that this node has asked for.
    validity: Result<(), InvalidPeerData>,
}

/// What a comparison reads of this node. It changes no entry.
pub(crate) struct OwnState<'a> {
    pub live: &'a mut LiveSet,
    pub store: &'a mut Store,
    pub sums: Sums,
    pub config: &'a Config,
    pub key: HashKey,
    pub now: Time,
}

/// What a peer has shown of its live entries.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PeerSummary {
    sums: Sums,
    sketch: Folded,
}

#[derive(Debug)]
pub(crate) enum ComparisonStep {
    Send(ComparisonRequest),
    Done(ComparisonOutcome),
    /// Call [`Comparison::resume`] after this pause, in which a hash tree is built.
    Wait(Duration),
    /// A download is cheaper, or the only way.
    Download,
    /// The peer's data was invalid. Begin again with this method.
    FallBack(Method),
    /// The peer has declined.
    Busy,
    /// End without a result. The next probe starts another sync.
    Abandon,
}

#[derive(Debug)]
pub(crate) enum ComparisonRequest {
    Sums(Compare),
    /// The sums have shown that the peer lacks just this entry.
    OnlyEntry(Exchange),
    Exchange(Exchange),
    /// A Bloom filter of our entries in this part of the set.
    Filter(Shard),
    Tree(Page),
}

/// Asks for symbols and entries, and gives entries to the peer.
#[derive(Debug)]
pub(crate) struct Exchange {
    pub asked: SymbolRequest,
    pub encoded_entries: Vec<u8>,
    pub entry_count: usize,
}

#[derive(Debug)]
pub(crate) struct ComparisonOutcome {
    pub found_by: FoundBy,
    pub symbols: u64,
    pub remainder: Remainder,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FoundBy {
    /// The nodes were equal.
    Nothing,
    Sums,
    Symbols,
    Trees,
}

/// What is left to do when the live entries have been exchanged.
#[derive(Debug, PartialEq)]
pub(crate) enum Remainder {
    Nothing,
    /// Deletes or events are missing.
    Download,
    /// The peer has not sent its sums since. Ask with [`Comparison::of_remainder`].
    Unknown,
    /// The vectors are equal, so the store has lost these entries through a fault.
    Lost(Vec<Entry>),
}

/// What a frame of a response has led to.
#[derive(Debug)]
pub(crate) enum Reading {
    Continue,
    UnknownFrame,
    Complete(ComparisonStep),
}

/// What the node has made of an entry of the peer.
#[derive(Debug)]
pub(crate) struct ReceivedEntry {
    pub fingerprint: u64,
    pub admission: EntryAdmission,
    pub outcome: EntryOutcome,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum EntryAdmission {
    Accepted,
    WaitsForCauses,
    /// The store is full, or the timestamp is too far ahead.
    Refused,
}

#[derive(Debug)]
pub(crate) enum EntryOutcome {
    /// The peer needs nothing in return.
    Stands,
    /// It waits for the rest of this atomic group.
    Staged((NodeId, u64)),
    /// This entry of ours has won, which the peer may lack.
    Replaced(EntrySlot),
    /// The version vector covers it, but the store does not have it.
    Lost(Entry),
}

#[derive(Debug)]
enum ComparisonStage {
    /// This node has sent its sums so many times.
    Sums {
        turn: u32,
        estimate: Estimation,
    },
    /// The sums have identified the only difference.
    OnlyEntry,
    Symbols,
    /// The filters of these parts are still to be sent.
    Filters(VecDeque<Shard>),
    Trees(TreeWalk),
}

/// Whether the peer has got data by which to estimate the number of differences.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Estimation {
    Possible,
    Impossible,
}

/// The ways to begin.
impl Comparison {
    /// Step 1. A summary from the peer's ack takes the place of its first answer.
    pub(crate) fn by_sums(
        theirs: Option<PeerSummary>,
        own: &mut OwnState<'_>,
    ) -> (Box<Comparison>, ComparisonStep) {
        let mut comparison = Box::new(Comparison::new(own.key));

        let step = match theirs {
            None => comparison.send_sums(Hint::None, 0, own),
            Some(theirs) => comparison.on_summary(theirs, 0, own),
        };
        (comparison, step)
    }

    pub(crate) fn by_trees(own: &mut OwnState<'_>) -> (Box<Comparison>, ComparisonStep) {
        let mut comparison = Box::new(Comparison::new(own.key));
        comparison.stage = ComparisonStage::Trees(TreeWalk::new(own.live.tree(), HashRange::ALL));

        let step = comparison.resume(own);
        (comparison, step)
    }

    /// Sends the sums for the last time, after [`Remainder::Unknown`].
    pub(crate) fn of_remainder(own: &mut OwnState<'_>) -> (Box<Comparison>, ComparisonStep) {
        let mut comparison = Box::new(Comparison::new(own.key));

        let step = comparison.send_sums(Hint::None, TURNS_MAX, own);
        (comparison, step)
    }

    fn new(key: HashKey) -> Comparison {
        Comparison {
            stage: ComparisonStage::Sums { turn: 0, estimate: Estimation::Impossible },
            difference: DifferenceSearch::new(key),
            groups: BTreeSet::new(),
            winners: BTreeSet::new(),
            lost: Vec::new(),
            has_refused: false,
            validity: Ok(()),
        }
    }
}

/// The frames of a response. The node applies each entry itself, and passes on all other frames.
impl Comparison {
    pub(crate) fn on_frame(
        &mut self,
        frame: u8,
        body: &[u8],
        own: &mut OwnState<'_>,
    ) -> Decoded<Reading> {
        assert_ne!(frame, kind::ENTRY, "entries go to `on_entry`");

        if let ComparisonStage::Sums { turn, estimate } = self.stage {
            let step = match frame {
                kind::COMPARED => self.on_compared(Compared::decode(body)?, turn, estimate, own),
                // Nobody has asked for these. If they show nothing, this turn would follow again.
                kind::SYMBOLS if turn > TURNS_MAX && estimate == Estimation::Impossible => {
                    ComparisonStep::Download
                }
                kind::SYMBOLS => self.on_first_symbols(Symbols::decode(body)?, own),
                _ => ComparisonStep::Download,
            };
            return Ok(Reading::Complete(step));
        }

        let step = match frame {
            kind::SYMBOLS => {
                let Symbols { part, from, symbols } = Symbols::decode(body)?;
                let taken = self.difference.take_symbols(part, from, &symbols);
                self.validity = self.validity.and(taken);
                return Ok(Reading::Continue);
            }
            kind::EXCHANGED => self.on_exchanged(body, own)?,
            kind::TREE => self.on_tree_page(&Page::read(&mut Reader::new(body))?, own),
            _ => return Ok(Reading::UnknownFrame),
        };

        self.has_refused = false;
        self.validity = Ok(());
        Ok(Reading::Complete(step))
    }

    /// `None` is an entry with a wrong checksum.
    pub(crate) fn on_entry(
        &mut self,
        received: Option<ReceivedEntry>,
        own: &mut OwnState<'_>,
    ) -> Reading {
        let admission = received.as_ref().map_or(EntryAdmission::Accepted, |entry| entry.admission);
        if let Some(received) = received {
            self.remember(received);
        }

        if let ComparisonStage::Sums { .. } = self.stage {
            return Reading::Complete(self.on_only_entry(admission, own));
        }

        self.has_refused |= admission == EntryAdmission::Refused;
        Reading::Continue
    }

    /// The response has ended, and no frame has completed it.
    pub(crate) fn on_early_end(&self) -> Decoded<ComparisonStep> {
        match self.stage {
            // The peer does not know comparisons, is starting, or is over its byte budget.
            ComparisonStage::Sums { .. } => Ok(ComparisonStep::Download),
            _ => Err(DecodeError::Truncated("exchange")),
        }
    }

    fn remember(&mut self, received: ReceivedEntry) {
        self.difference.received(received.fingerprint);

        match received.outcome {
            EntryOutcome::Stands => {}
            EntryOutcome::Staged(group) => _ = self.groups.insert(group),
            EntryOutcome::Replaced(slot) => {
                if self.winners.insert(slot) {
                    self.difference.send_later(WINNER, slot);
                }
            }
            EntryOutcome::Lost(entry) => self.lost.push(entry),
        }
    }
}

/// Steps 1 to 3: the sums, and the choice of a method.
impl Comparison {
    /// Whatever was found before no longer counts, because the sums show all that still differs.
    fn send_sums(&mut self, hint: Hint, turn: u32, own: &OwnState<'_>) -> ComparisonStep {
        assert!(turn <= TURNS_MAX, "after so many turns, only symbols or a download follow");

        let estimate =
            if hint == Hint::None { Estimation::Impossible } else { Estimation::Possible };
        *self = Comparison::new(own.key);
        self.stage = ComparisonStage::Sums { turn: turn + 1, estimate };

        ComparisonStep::Send(ComparisonRequest::Sums(Compare { sums: own.sums, hint }))
    }

    /// Step 2: the peer has sent the only entry that this node lacks.
    fn on_only_entry(
        &mut self,
        admission: EntryAdmission,
        own: &mut OwnState<'_>,
    ) -> ComparisonStep {
        self.stage = ComparisonStage::OnlyEntry;

        if admission == EntryAdmission::Refused {
            return ComparisonStep::Abandon;
        }

        // What the entry waits for was deleted or replaced. Only the vectors show that.
        if admission == EntryAdmission::WaitsForCauses || self.has_incomplete_group(own) {
            return ComparisonStep::Download;
        }

        // Asking for it again brings the peer's sums, which show whether the loss is a fault.
        if let Some(entry) = self.lost.pop() {
            let fingerprint = entry.fingerprint(&own.key) as u64;
            self.difference.add_found(&[fingerprint], std::iter::empty());
            return ComparisonStep::Send(ComparisonRequest::Exchange(self.next_exchange(own)));
        }

        // A delete has won over it. The peer may leave every sync to this node, and never get that.
        if !self.winners.is_empty() {
            return ComparisonStep::Send(ComparisonRequest::Exchange(self.next_exchange(own)));
        }

        self.done(FoundBy::Sums, Remainder::Nothing)
    }

    fn on_compared(
        &mut self,
        answer: Compared,
        turn: u32,
        estimate: Estimation,
        own: &mut OwnState<'_>,
    ) -> ComparisonStep {
        match answer {
            Compared::Equal => self.done(FoundBy::Nothing, Remainder::Nothing),
            Compared::Differs { sums, count, differing } => {
                let situation = Situation {
                    differing: differing.min(u64::from(u32::MAX)) as f64,
                    ours: own.live.len(),
                    theirs: count.min(ENTRIES_BELIEVED_MAX) as usize,
                    writers: own.store.vector().len(),
                    holes: own.store.vector().has_holes(),
                };
                self.choose_method(sums, situation, turn, own)
            }
            Compared::Unclear { .. } if turn >= TURNS_MAX => ComparisonStep::Download,
            // The sketch was too small for so many differences.
            Compared::Unclear { .. } if estimate == Estimation::Possible => {
                self.send_sums(own.samples(), turn, own)
            }
            Compared::Unclear { sums, sketch } => {
                self.on_summary(PeerSummary { sums, sketch }, turn, own)
            }
            Compared::Busy => ComparisonStep::Busy,
        }
    }

    fn on_summary(
        &mut self,
        theirs: PeerSummary,
        turn: u32,
        own: &mut OwnState<'_>,
    ) -> ComparisonStep {
        let surplus = own.sums.entries.wrapping_sub(theirs.sums.entries);

        // The live entries are equal, so only deletes or events differ.
        if surplus == 0 {
            return ComparisonStep::Download;
        }

        // Step 2: this node has the only entry that the peer lacks.
        if let Some(slot) = own.live.get(surplus) {
            // Since its ack, the peer may have begun to fetch this entry. It then answers as busy.
            if turn == 0 && own.store.kept(slot).entry.bytes() > EAGER_PUSH_BYTES {
                return self.send_sums(Hint::None, turn, own);
            }

            self.stage = ComparisonStage::OnlyEntry;
            self.difference.add_found(&[], [(surplus, slot)].into_iter());
            return ComparisonStep::Send(ComparisonRequest::OnlyEntry(self.next_exchange(own)));
        }

        // Step 3: the more entries differ, the more data the estimate needs.
        let sketch = own.live.estimator().all();
        let hint = match sketch.folded().difference(&theirs.sketch) {
            Some(estimate) if estimate.differing < FEW => Hint::Symbols(first_symbols(estimate)),
            None if sketch.folded().is_noise(&theirs.sketch) => own.samples(),
            _ => Hint::Sketch(Box::new(*sketch)),
        };
        self.send_sums(hint, turn, own)
    }

    /// Step 3 for few differences: the peer has sent symbols at once.
    fn on_first_symbols(&mut self, first: Symbols, own: &mut OwnState<'_>) -> ComparisonStep {
        self.stage = ComparisonStage::Symbols;

        let validity = self.difference.begin_small(first.symbols);
        self.advance(validity, None, own)
    }

    /// Step 3 for many differences.
    fn choose_method(
        &mut self,
        theirs: Sums,
        situation: Situation,
        turn: u32,
        own: &mut OwnState<'_>,
    ) -> ComparisonStep {
        let has_choice = own.config.reconciliation != Reconciliation::Sketch;

        let has_same_entries = theirs.entries == own.sums.entries;
        if has_same_entries || has_choice && choose(situation) == Method::Digest {
            return ComparisonStep::Download;
        }

        // Filters end with the last turn. A second round of them might find nothing, forever.
        if let Some(bits) = filter_bits(situation).filter(|_| has_choice && turn < TURNS_MAX) {
            let parts = (0..1u32 << bits).map(|index| Shard { bits, index });
            self.stage = ComparisonStage::Filters(parts.collect());
            return self.next_filter(own);
        }

        self.stage = ComparisonStage::Symbols;
        self.difference.begin(situation.differing, own.live, situation.theirs);
        self.advance(Ok(()), None, own)
    }

    fn next_filter(&mut self, own: &OwnState<'_>) -> ComparisonStep {
        let ComparisonStage::Filters(parts) = &mut self.stage else {
            unreachable!("only a comparison by filters sends one");
        };

        match parts.pop_front() {
            Some(part) => ComparisonStep::Send(ComparisonRequest::Filter(part)),
            // Filters miss some entries, and all that the peer lacks. Symbols find those.
            None => self.send_sums(own.samples(), TURNS_MAX, own),
        }
    }
}

/// Steps 4 and 5: the exchange, and its end.
impl Comparison {
    fn on_exchanged(&mut self, body: &[u8], own: &mut OwnState<'_>) -> Decoded<ComparisonStep> {
        // Symbols would find the refused entries again and again. A download skips them.
        if self.has_refused {
            return Ok(ComparisonStep::Download);
        }

        if let ComparisonStage::Filters(_) = self.stage {
            return Ok(self.next_filter(own));
        }

        let Exchanged { sums, served } = Exchanged::decode(body)?;
        let served = self.difference.served(usize::try_from(served).unwrap_or(usize::MAX));
        Ok(self.advance(self.validity.and(served), Some(sums), own))
    }

    /// Narrows the difference down with the peer's last answer, and exchanges what has been found.
    ///
    /// A walk through Merkle trees descends only where the hashes differ. Each call either ends the
    /// comparison or sends one request, of which there is a limited number.
    fn advance(
        &mut self,
        validity: Result<(), InvalidPeerData>,
        theirs: Option<Sums>,
        own: &mut OwnState<'_>,
    ) -> ComparisonStep {
        // Otherwise the entries that have just arrived would be found as differences again.
        own.update_live_set();

        let decoded = validity.and_then(|()| self.difference.decode(own.live));
        if decoded.is_err() || self.difference.requests >= SYNC_REQUESTS_MAX {
            let was_tree = matches!(self.stage, ComparisonStage::Trees(_));
            return ComparisonStep::FallBack(if was_tree {
                Method::Digest
            } else {
                Method::Merkle
            });
        }

        if !self.difference.is_done() {
            return ComparisonStep::Send(ComparisonRequest::Exchange(self.next_exchange(own)));
        }

        let found_by = match self.stage {
            ComparisonStage::OnlyEntry => FoundBy::Sums,
            ComparisonStage::Symbols => FoundBy::Symbols,
            ComparisonStage::Trees(_) => FoundBy::Trees,
            ComparisonStage::Sums { .. } | ComparisonStage::Filters(_) => {
                unreachable!("these exchange no entries")
            }
        };
        let remainder = self.take_remainder(theirs, own);
        self.done(found_by, remainder)
    }

    /// Step 4.
    fn next_exchange(&mut self, own: &OwnState<'_>) -> Exchange {
        let symbols = self.difference.next_symbols(own.live);
        let wants = self.difference.next_wants();

        // An entry of the peer may replace one of ours. So while some are to come, ours go along
        // only if they are few.
        let expects_entries = !wants.is_empty() || !symbols.is_empty();
        let bytes_max = if expects_entries { EAGER_PUSH_BYTES } else { PAGE_BYTES };
        let mut encoded_entries = Vec::new();
        let mut given = self.take_own_entries(bytes_max, &mut encoded_entries, own);
        if expects_entries && self.difference.own().next().is_some() {
            for (fingerprint, slot) in given.drain(..) {
                self.difference.send_later(fingerprint, slot);
            }
            encoded_entries.clear();
        }

        self.count_request();
        let asked = SymbolRequest { last: self.difference.has_sent_all(), symbols, wants };
        Exchange { asked, encoded_entries, entry_count: given.len() }
    }

    /// Encodes entries that the peer lacks, and returns them.
    fn take_own_entries(
        &mut self,
        bytes_max: usize,
        encoded: &mut Vec<u8>,
        own: &OwnState<'_>,
    ) -> Vec<(u64, EntrySlot)> {
        let mut taken = Vec::new();

        while encoded.len() < bytes_max
            && let Some((fingerprint, slot)) = self.difference.next_to_send()
        {
            // An entry of the peer may have replaced it since it was found.
            let is_current = fingerprint == WINNER || own.live.get(fingerprint) == Some(slot);
            let Some(kept) = own.store.get(slot).filter(|_| is_current) else { continue };

            // Only responses travel in pieces, so the peer gets a longer value by a sync of its own.
            if kept.entry.value_bytes() <= own.config.limits.merged_bytes() {
                kept.entry.put(encoded, &own.key, own.now);
                taken.push((fingerprint, slot));
            }
        }
        taken
    }

    /// Step 5.
    fn take_remainder(&mut self, theirs: Option<Sums>, own: &OwnState<'_>) -> Remainder {
        let Some(theirs) = theirs else { return Remainder::Unknown };

        if theirs.rest != own.sums.rest {
            Remainder::Download
        } else if !self.lost.is_empty() {
            Remainder::Lost(std::mem::take(&mut self.lost))
        } else if self.has_incomplete_group(own) {
            // Its missing parts were deleted or replaced. Only the vectors show that.
            Remainder::Download
        } else {
            Remainder::Nothing
        }
    }

    fn done(&self, found_by: FoundBy, remainder: Remainder) -> ComparisonStep {
        assert!(self.difference.is_done(), "every difference that was found has been exchanged");
        ComparisonStep::Done(ComparisonOutcome {
            found_by,
            symbols: self.difference.symbols_taken,
            remainder,
        })
    }

    fn has_incomplete_group(&self, own: &OwnState<'_>) -> bool {
        self.groups.iter().any(|&group| own.store.is_staged(group))
    }

    fn count_request(&mut self) {
        self.difference.requests += 1;
        assert!(self.difference.requests <= SYNC_REQUESTS_MAX, "no peer keeps a comparison going");
    }
}

/// The walk through two Merkle trees.
impl Comparison {
    /// Asks for the next hashes, as soon as our own tree is built.
    pub(crate) fn resume(&mut self, own: &mut OwnState<'_>) -> ComparisonStep {
        let ComparisonStage::Trees(walk) = &mut self.stage else {
            unreachable!("only a comparison of trees waits");
        };

        let tree = own.live.tree();
        if !tree.settle(TREE_STEP) {
            return ComparisonStep::Wait(TREE_PAUSE);
        }

        let page = walk.request(tree, PAGE_BYTES);
        self.count_request();
        ComparisonStep::Send(ComparisonRequest::Tree(page))
    }

    fn on_tree_page(&mut self, page: &Page, own: &mut OwnState<'_>) -> ComparisonStep {
        let ComparisonStage::Trees(walk) = &mut self.stage else { return ComparisonStep::Abandon };

        let is_peer_building = page.handled == 0 && page.items.is_empty();
        let is_valid = is_peer_building || walk.answered(own.live.tree(), page).is_ok();
        if !is_valid || self.difference.requests >= SYNC_REQUESTS_MAX {
            return ComparisonStep::FallBack(Method::Digest);
        }

        if is_peer_building {
            return ComparisonStep::Wait(PEER_TREE_PAUSE);
        }

        if !walk.is_done() {
            return self.resume(own);
        }

        let with_fingerprint = |&slot| Some((own.store.get(slot)?.fingerprint as u64, slot));
        self.difference.add_found(walk.theirs(), walk.ours().iter().filter_map(with_fingerprint));
        self.advance(Ok(()), None, own)
    }
}

impl OwnState<'_> {
    fn update_live_set(&mut self) {
        self.live.follow(self.store);
    }

    /// The largest hint, which estimates any number of differences.
    fn samples(&self) -> Hint {
        Hint::Samples(Box::new(*self.live.estimator()))
    }
}

impl PeerSummary {
    pub(crate) fn of(fingerprints: Fingerprints, summary: StateSummary) -> PeerSummary {
        let rest = fingerprints.state.wrapping_sub(summary.entries) as u32;
        let sums = Sums { entries: summary.entries, rest };
        PeerSummary { sums, sketch: Folded::of_words(summary.sketch) }
    }
}

/// Ranges of a hash tree that are hashed in one step, at about 400 ns each. The node does other work
/// between two steps.
pub(crate) const TREE_STEP: usize = 8192;
pub(crate) const TREE_PAUSE: Duration = Duration::from_millis(1);
const PEER_TREE_PAUSE: Duration = Duration::from_millis(50);
/// Our entries go along with a request for those of the peer up to this size, which saves a round trip.
const EAGER_PUSH_BYTES: usize = 64 * 1024;
/// Up to this many differences, the small sketch of a summary estimates them well enough.
const FEW: f64 = 30.0;
/// After so many turns with sums, a comparison uses symbols or a download, which always finish.
const TURNS_MAX: u32 = 4;
/// A peer that claims more entries would get a filter for each few thousand of them.
const ENTRIES_BELIEVED_MAX: u64 = 1 << 25;
/// Stands for the fingerprint of an entry that is sent because it has won. That may be a delete,
/// which is not in the live set.
const WINNER: u64 = 0;

#[cfg(test)]
pub(super) mod tests;
