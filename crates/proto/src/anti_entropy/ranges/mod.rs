//! Finds out which entries of this node a peer holds too, by sums over ranges of keys.
//!
//! Unlike the other comparisons, it covers deletes and expiring entries, and sends no entry to the
//! peer. So a node may use it while it still holds entries that the others have deleted.

pub mod message;
#[cfg(test)]
mod tests;

use std::collections::{BTreeSet, VecDeque};

use self::message::{
    KeyBound, KeyRange, LISTED_MAX, RANGES_MAX, RangeAnswer, RangeContent, RangesRequest,
};
use crate::limits::PAGE_BYTES;
use crate::state::entry::Entry;
use crate::state::garbage::PeerEntries;
use crate::state::store::{EntrySlot, Kept, Store};
use crate::wire::codec::{DecodeError, Decoded};

/// The asker's side. A range that differs is divided until its entries can be listed.
#[derive(Debug, Default)]
pub struct RangeWalk {
    /// Each with the number of own entries in the parts to ask about.
    open: VecDeque<(KeyRange, usize)>,
    asked: Vec<AskedRange>,
    /// Fingerprints of own entries that the peer does not hold. Later walks leave them out, and so
    /// cost only what has changed since.
    only_here: BTreeSet<u64>,
}

#[derive(Debug)]
struct AskedRange {
    range: KeyRange,
    /// The own entries in the range, with those that were left out.
    size: usize,
    entries: Vec<AskedEntry>,
}

#[derive(Debug)]
struct AskedEntry {
    slot: EntrySlot,
    fingerprint: u64,
    /// A copy of a mergeable value, because gossip can still add deleted parts to the one here.
    mergeable: Option<Box<Entry>>,
}

/// The peer's answers, and the entries to send with them.
#[derive(Default)]
pub struct RangesPage<'a> {
    pub answers: Vec<RangeAnswer>,
    pub entries: Vec<&'a Entry>,
    pub examined: usize,
    bytes: usize,
}

impl RangeWalk {
    pub fn begin(&mut self) {
        assert!(self.is_complete(), "one walk runs at a time");
        self.open.push_back((KeyRange::default(), FIRST_PART));
    }

    pub fn is_complete(&self) -> bool {
        self.open.is_empty() && self.asked.is_empty()
    }

    pub fn next_request(&mut self, store: &Store, cursor: u64) -> RangesRequest {
        assert!(self.asked.is_empty(), "the last request was answered");

        let mut examined = 0;
        while self.asked.len() < RANGES_MAX
            && examined < EXAMINED_MAX / 2
            && let Some((range, size)) = self.open.pop_front()
        {
            let part = self.take_first_part(store, range, size);
            examined += part.size;
            self.asked.push(part);
        }

        let ranges = self.asked.iter().map(|part| (part.range.clone(), part.content())).collect();
        RangesRequest { cursor, ranges }
    }

    /// Adds the entries that both nodes have to `held`.
    pub fn on_answers(&mut self, answers: Vec<RangeAnswer>, held: &mut PeerEntries) -> Decoded<()> {
        if !(1..=self.asked.len()).contains(&answers.len()) {
            return Err(DecodeError::Invalid("number of answers"));
        }

        let mut answers = answers.into_iter();
        for part in std::mem::take(&mut self.asked) {
            let is_listed = part.is_listed();
            match answers.next() {
                None => self.open.push_back((part.range, part.size.max(LISTED_MAX))),
                Some(RangeAnswer::Equal) if !is_listed => {
                    held.extend(part.entries.into_iter().map(|own| (own.slot, own.mergeable)));
                }
                Some(RangeAnswer::Differs) if !is_listed => {
                    self.open.push_back((part.range, part.size.div_ceil(PARTS).max(LISTED_MAX)));
                }
                // Otherwise a peer could make the walk grow without end.
                Some(RangeAnswer::Listed { rest: Some(rest), .. })
                    if !part.is_divided_by(&rest) =>
                {
                    return Err(DecodeError::Invalid("rest of a range"));
                }
                Some(RangeAnswer::Listed { shared, rest }) if is_listed => {
                    self.on_listed(part, shared, rest, held);
                }
                Some(_) => return Err(DecodeError::Invalid("answer for a range")),
            }
        }
        Ok(())
    }

    fn take_first_part(&mut self, store: &Store, range: KeyRange, most: usize) -> AskedRange {
        let mut part = AskedRange { range: range.clone(), size: 0, entries: Vec::new() };
        for (slot, kept) in entries_in(store, &range) {
            if part.size == most {
                let start = KeyBound::of(&kept.entry);
                part.range.end = Some(start.clone());
                self.open.push_front((KeyRange { start, end: range.end.clone() }, most));
                break;
            }

            part.size += 1;
            let fingerprint = kept.fingerprint as u64;
            if !self.only_here.contains(&fingerprint) {
                let mergeable = kept.entry.merged.is_some().then(|| Box::new(kept.entry.clone()));
                part.entries.push(AskedEntry { slot, fingerprint, mergeable });
            }
        }
        part
    }

    fn on_listed(
        &mut self,
        part: AskedRange,
        shared: u32,
        rest: Option<KeyBound>,
        held: &mut PeerEntries,
    ) {
        for (bit, own) in part.entries.into_iter().enumerate() {
            if shared >> bit & 1 == 1 {
                held.insert(own.slot, own.mergeable);
            } else if rest.is_none() {
                self.only_here.insert(own.fingerprint);
            }
        }

        if let Some(start) = rest {
            self.open.push_back((KeyRange { start, end: part.range.end }, LISTED_MAX));
        }
    }
}

impl AskedRange {
    fn is_listed(&self) -> bool {
        self.size <= LISTED_MAX
    }

    fn is_divided_by(&self, bound: &KeyBound) -> bool {
        self.range.start < *bound && self.range.end.as_ref().is_none_or(|end| bound < end)
    }

    fn content(&self) -> RangeContent {
        let fingerprints = self.entries.iter().map(|own| own.fingerprint);
        if self.is_listed() {
            RangeContent::List(fingerprints.collect())
        } else {
            RangeContent::Sum(fingerprints.fold(0, u64::wrapping_add))
        }
    }
}

impl<'a> RangesPage<'a> {
    /// Answers at least the first range.
    pub fn answering(request: &'a RangesRequest, store: &'a Store) -> RangesPage<'a> {
        let mut page = RangesPage::default();
        for (range, content) in &request.ranges {
            if page.is_full() {
                break;
            }

            let own = entries_in(store, range).map(|(_, kept)| kept);
            let answer = match content {
                RangeContent::Sum(sum) => page.compare_sum(own, *sum),
                RangeContent::List(listed) => page.compare_list(own, listed, request.cursor),
            };
            page.answers.push(answer);
        }
        page
    }

    fn compare_sum(&mut self, own: impl Iterator<Item = &'a Kept>, theirs: u64) -> RangeAnswer {
        let mut sum = 0u64;
        for kept in own {
            // This answer is always safe, and leads to smaller ranges.
            if self.is_full() {
                return RangeAnswer::Differs;
            }

            self.examined += 1;
            sum = sum.wrapping_add(kept.fingerprint as u64);
        }
        if sum == theirs { RangeAnswer::Equal } else { RangeAnswer::Differs }
    }

    fn compare_list(
        &mut self,
        own: impl Iterator<Item = &'a Kept>,
        listed: &[u64],
        cursor: u64,
    ) -> RangeAnswer {
        let mut shared = 0;
        for kept in own {
            if self.is_full() {
                return RangeAnswer::Listed { shared, rest: Some(KeyBound::of(&kept.entry)) };
            }

            self.examined += 1;
            match listed.iter().position(|&fingerprint| fingerprint == kept.fingerprint as u64) {
                Some(bit) => shared |= 1 << bit,
                // In the order of keys, it could arrive without the rest of its atomic group.
                None if kept.applied > cursor => {}
                None => {
                    self.bytes += kept.entry.bytes() + ENTRY_HEAD_BYTES;
                    self.entries.push(&kept.entry);
                }
            }
        }
        RangeAnswer::Listed { shared, rest: None }
    }

    fn is_full(&self) -> bool {
        self.bytes >= PAGE_BYTES || self.examined >= EXAMINED_MAX
    }
}

fn entries_in<'a>(
    store: &'a Store,
    range: &'a KeyRange,
) -> impl Iterator<Item = (EntrySlot, &'a Kept)> {
    let is_before_end = |entry: &Entry| {
        let place = (&entry.keyspace, &entry.key);
        range.end.as_ref().is_none_or(|end| place < (&end.keyspace, &end.key))
    };

    let slots = store.slots_by_key(&range.start.keyspace, &range.start.key);
    let entries = slots.map(|slot| (slot, store.kept(slot)));
    entries.take_while(move |(_, kept)| is_before_end(&kept.entry))
}

/// A range that differs is divided into this many.
const PARTS: usize = 16;
const FIRST_PART: usize = LISTED_MAX * PARTS * PARTS;
/// This bounds the work of an answer. The asker uses half of it, because the peer may hold more.
const EXAMINED_MAX: usize = 100_000;
/// About what the frame of an entry has besides its key and its value.
const ENTRY_HEAD_BYTES: usize = 64;
