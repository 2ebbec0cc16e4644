//! Causal keyspaces: an entry becomes visible only after everything that its writer had seen.
//!
//! An entry names its nearest causes (COPS, Lloyd et al. 2011). Their own causes were checked when
//! they were applied.
//!
//! A write that replaces another one inherits the causes of that one. Otherwise "applied" would not
//! mean "applied with everything before it".

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::entry::{Entry, Superseded};
use super::store::{EntrySlot, MergeResult, Store};
use crate::base::clocks::{Dot, VersionVector};
use crate::base::id::NodeId;
use crate::limits::{CAUSES_MAX, HELD_BYTES_MAX, HELD_MAX};
use crate::wire::codec::{DecodeError, Decoded, Reader, put_dot, put_varint};

/// The causes of a write. The latest one of each writer is enough, because the causal writes of a
/// writer depend on each other.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Causes {
    /// Sorted by origin.
    dots: Vec<Dot>,
    /// Whether there are more causes than fit. Then only a complete sync shows that all of them
    /// have been applied.
    many: bool,
}

impl Causes {
    pub fn add(&mut self, dot: Dot) {
        match self.dots.binary_search_by_key(&dot.origin, |d| d.origin) {
            Ok(at) => self.dots[at].seq = self.dots[at].seq.max(dot.seq),
            Err(_) if self.dots.len() == CAUSES_MAX => self.many = true,
            Err(at) => self.dots.insert(at, dot),
        }
    }

    pub fn dots(&self) -> &[Dot] {
        &self.dots
    }

    /// Adds the causes of another write that this one replaces, except the two writes themselves.
    fn inherit(&mut self, other: &Causes, superseded: &Superseded) {
        self.dots.retain(|&dot| !superseded.covers(dot));
        for &dot in other.dots.iter().filter(|&&dot| !superseded.covers(dot)) {
            self.add(dot);
        }
        self.many |= other.many;
    }

    pub fn put(&self, out: &mut Vec<u8>) {
        out.push(u8::from(self.many));
        put_varint(out, self.dots.len() as u64);
        self.dots.iter().for_each(|&dot| put_dot(out, dot));
    }

    pub(super) fn read(body: &[u8]) -> Decoded<Causes> {
        let mut r = Reader::new(body);
        let many = r.u8("many causes")? != 0;
        let count = r.count(CAUSES_MAX, 17, "causes")?;
        let dots = (0..count).map(|_| r.dot("cause")).collect::<Decoded<Vec<Dot>>>()?;
        let ascend = dots.windows(2).all(|pair| pair[0].origin < pair[1].origin);
        if !ascend || !r.is_empty() {
            return Err(DecodeError::Invalid("causes"));
        }
        Ok(Causes { dots, many })
    }
}

impl Entry {
    /// Takes over the causes of an entry that this one replaces.
    pub(super) fn inherit(&mut self, other: &Entry) {
        let Some(theirs) = other.fields.causes() else { return };
        let mut causes = self.fields.causes().cloned().unwrap_or_default();
        causes.inherit(theirs, &self.superseded);

        // A later write names only one write of a group. If this entry made that one count as
        // applied, the later write could appear without the rest of the group.
        let (first, len) = other.group;
        let group = (first..first + len).map(|seq| Dot { origin: other.dot.origin, seq });
        let is_needed = |&dot: &Dot| dot != other.dot && !self.superseded.covers(dot);
        if len > 1 && other.dot != self.dot {
            group.filter(is_needed).for_each(|dot| causes.add(dot));
        }
        self.fields.set_causes(Some(causes));
    }

    /// Lets this entry replace another one, including everything that the other one had replaced
    /// and its causes.
    pub fn overwrite(&mut self, other: &Entry) {
        self.superseded.join(&other.superseded);
        self.superseded.add(other.dot);
        self.inherit(other);
    }

    /// A cause that a node with this version vector has not applied. If the entry has too many
    /// causes to name them, this is the entry itself.
    fn awaits(&self, vector: &VersionVector) -> Option<Dot> {
        let causes = self.fields.causes()?;
        let in_group = |dot: Dot| dot.origin == self.dot.origin && dot.seq >= self.group.0;
        let lacking =
            |dot: &Dot| !vector.covers(*dot) && !self.superseded.covers(*dot) && !in_group(*dot);
        causes.dots.iter().copied().find(lacking).or(causes.many.then_some(self.dot))
    }
}

/// Entries that wait for their causes, and the causes of the next local write.
#[derive(Debug)]
pub(super) struct Causal {
    /// For each writer the latest applied write that is not a cause of another applied write.
    nearest: BTreeMap<NodeId, u64>,
    /// Writers whose writes every member has. A long list of causes leaves them out.
    implied: BTreeSet<NodeId>,
    held: BTreeMap<Dot, Entry>,
    held_bytes: usize,
    /// Pairs of a missing write and the entry that waits for it.
    awaited: BTreeSet<(Dot, Dot)>,
    /// Origins of which more writes were applied since `awaited` was last checked.
    moved: Vec<NodeId>,
    /// Whether entries are held back. A node that is not in sync yet applies everything at once,
    /// and its causal keyspaces cannot be read.
    holding: bool,
    /// Keyspaces in which an entry was applied before its causes.
    early: BTreeSet<Arc<str>>,
}

impl Default for Causal {
    fn default() -> Causal {
        Causal {
            nearest: BTreeMap::new(),
            implied: BTreeSet::new(),
            held: BTreeMap::new(),
            held_bytes: 0,
            awaited: BTreeSet::new(),
            moved: Vec::new(),
            holding: true,
            early: BTreeSet::new(),
        }
    }
}

impl Causal {
    pub(super) fn applied(&mut self, entry: &Entry) {
        let Some(causes) = entry.fields.causes() else { return };
        for cause in &causes.dots {
            if self.nearest.get(&cause.origin).is_some_and(|&seq| seq <= cause.seq) {
                self.nearest.remove(&cause.origin);
            }
        }
        let newest = self.nearest.entry(entry.dot.origin).or_default();
        *newest = entry.dot.seq.max(*newest);
    }

    pub(super) fn covered_more(&mut self, origin: NodeId) {
        if !self.awaited.is_empty() && !self.moved.contains(&origin) {
            self.moved.push(origin);
        }
    }

    fn is_full(&self) -> bool {
        self.held.len() >= HELD_MAX || self.held_bytes >= HELD_BYTES_MAX
    }

    fn hold(&mut self, entry: Entry, awaited: Dot) {
        self.awaited.insert((awaited, entry.dot));
        self.held_bytes += weight(&entry);
        self.held.insert(entry.dot, entry);
    }

    fn take_held(&mut self, awaited: Dot, dot: Dot) -> Option<Entry> {
        self.awaited.remove(&(awaited, dot));
        let entry = self.held.remove(&dot)?;
        self.held_bytes -= weight(&entry);
        Some(entry)
    }

    /// Removes and returns an entry whose causes have all been applied.
    fn next_ready(&mut self, vector: &VersionVector) -> Option<Entry> {
        while let Some(&origin) = self.moved.last() {
            let newest = vector.beyond(origin).last().map_or(vector.upto(origin), |range| range.1);
            let zero = NodeId::from_u128(0);
            let from = (Dot { origin, seq: 0 }, Dot { origin: zero, seq: 0 });
            let to = (Dot { origin, seq: newest + 1 }, Dot { origin: zero, seq: 0 });
            let come = self.awaited.range(from..to).find(|(cause, _)| vector.covers(*cause));
            let Some(&(cause, dot)) = come else {
                self.moved.pop();
                continue;
            };
            let entry = self.take_held(cause, dot)?;
            match entry.awaits(vector) {
                Some(next) if !vector.covers(next) => self.hold(entry, next),
                _ => return Some(entry),
            }
        }
        None
    }
}

fn weight(entry: &Entry) -> usize {
    entry.key.len() + entry.value.as_ref().map_or(0, |value| value.len()) + 256
}

impl Store {
    /// The causes of a local write that is made now.
    pub fn nearest_causes(&self) -> Causes {
        let mut causes = Causes::default();
        for (&origin, &seq) in &self.causal.nearest {
            causes.add(Dot { origin, seq });
        }
        causes
    }

    /// Finds the writers that long lists of causes leave out. Otherwise the writers of past
    /// processes would fill these lists, and every write would have to wait for a sync.
    pub fn find_implied_causes(&mut self, is_long_gone: impl Fn(NodeId) -> bool) {
        if self.causal.nearest.is_empty() {
            return;
        }
        self.causal.implied = self.vector.origins().filter(|&it| is_long_gone(it)).collect();
        if self.causal.nearest.len() > CAUSES_MAX / 2 {
            self.causal.nearest.retain(|&origin, _| !is_long_gone(origin));
        }
    }

    /// Removes the implied causes of an entry that has many.
    pub(super) fn shorten_causes(&self, entry: &mut Entry) {
        if let Some(long) = entry.fields.causes().filter(|it| it.dots.len() > CAUSES_MAX / 2) {
            let mut causes = long.clone();
            causes.dots.retain(|dot| !self.causal.implied.contains(&dot.origin));
            entry.fields.set_causes(Some(causes));
        }
    }

    /// Sets whether entries wait for their causes. If they do not, causal keyspaces must not be
    /// read.
    pub fn hold_back(&mut self, holding: bool) {
        self.causal.holding = holding;
    }

    /// Whether the limit of entries that are held back has been reached.
    pub fn is_holding_all(&self) -> bool {
        self.causal.is_full()
    }

    /// Whether an entry may have been applied before its causes, in this keyspace or, with `None`,
    /// in any.
    pub fn is_early(&self, keyspace: Option<&str>) -> bool {
        keyspace.map_or(!self.causal.early.is_empty(), |name| self.causal.early.contains(name))
    }

    /// Number of entries that wait for their causes.
    pub fn held_back(&self) -> usize {
        self.causal.held.len()
    }

    /// Returns the entry if it can be applied now. Otherwise holds it back and returns the result.
    pub(super) fn in_order(&mut self, entry: Entry) -> Result<Entry, MergeResult> {
        let Some(awaited) = entry.awaits(self.vector()) else { return Ok(entry) };
        if !self.causal.holding {
            self.causal.early.insert(entry.keyspace.clone());
            return Ok(entry);
        }
        if self.causal.held.contains_key(&entry.dot) {
            return Err(MergeResult::Held);
        }
        if self.causal.is_full() {
            return Err(MergeResult::Full);
        }
        self.causal.hold(entry, awaited);
        Err(MergeResult::Held)
    }

    pub(super) fn release_ready(&mut self, won: &mut dyn FnMut(EntrySlot)) {
        while let Some(entry) = self.causal.next_ready(&self.vector) {
            self.merge_ready(entry, false, won);
        }
    }

    /// After a complete sync with a peer that has applied all of `prefixes`: applies the waiting
    /// entries that they cover, because the peer has sent everything before them. Returns false if
    /// a limit was reached.
    pub(super) fn release_held(
        &mut self,
        prefixes: &[(NodeId, u64)],
        won: &mut dyn FnMut(EntrySlot),
    ) -> bool {
        if self.causal.held.is_empty() {
            return true;
        }
        let prefixes: BTreeMap<NodeId, u64> = prefixes.iter().copied().collect();
        let is_covered = |(_, dot): &(Dot, Dot)| {
            let (first, len) = self.causal.held[dot].group;
            prefixes.get(&dot.origin).is_some_and(|&upto| first + len - 1 <= upto)
        };
        let over: Vec<(Dot, Dot)> =
            self.causal.awaited.iter().copied().filter(is_covered).collect();
        let mut all_fit = true;
        for (awaited, dot) in over {
            let Some(entry) = self.causal.take_held(awaited, dot) else { continue };
            if !self.is_stale(&entry) {
                // Groups are not staged, because the whole group becomes visible in this step.
                all_fit &= self.merge_ready(entry, true, won) != MergeResult::Full;
            }
        }
        all_fit
    }

    /// After a sync: all entries of the peer are here, with their causes, if the peer claimed to
    /// have any.
    pub(super) fn mark_causes_complete(&mut self, claimed: &[(NodeId, u64)]) {
        if !claimed.is_empty() {
            self.assume_causes_complete();
        }
    }

    /// Records that causes which are still missing do not exist on any other node either.
    pub fn assume_causes_complete(&mut self) {
        self.causal.early.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn dot(origin: u128, seq: u64) -> Dot {
        Dot { origin: NodeId::from_u128(origin), seq }
    }

    proptest! {
        #[test]
        fn causes_round_trip_within_their_bound(dots in proptest::collection::vec((1u128..60, 1u64..1 << 40), 0..60)) {
            let mut causes = Causes::default();
            dots.iter().for_each(|&(origin, seq)| causes.add(dot(origin, seq)));
            let mut bytes = Vec::new();
            causes.put(&mut bytes);
            prop_assert_eq!(Causes::read(&bytes), Ok(causes.clone()));
            prop_assert!(causes.dots().len() <= CAUSES_MAX && bytes.len() <= 64 + 22 * CAUSES_MAX);
        }

        #[test]
        fn random_bytes_never_panic(bytes: Vec<u8>) {
            let _ = Causes::read(&bytes);
        }
    }

    /// The replacing write inherits the causes of the replaced one, but does not depend on that
    /// one.
    #[test]
    fn an_overwritten_write_passes_on_its_causes() {
        let mut superseded = Superseded::default();
        superseded.add(dot(1, 7));
        let (mut mine, mut theirs) = (Causes::default(), Causes::default());
        mine.add(dot(1, 7));
        mine.add(dot(2, 3));
        theirs.add(dot(1, 5));
        theirs.add(dot(2, 2));
        mine.inherit(&theirs, &superseded);
        assert_eq!(mine.dots(), [dot(1, 5), dot(2, 3)]);
    }

    /// If there are too many causes, the set says so, and only a complete sync satisfies it.
    #[test]
    fn too_many_causes_are_marked() {
        let mut causes = Causes::default();
        (0..=CAUSES_MAX as u128).for_each(|origin| causes.add(dot(origin, 1)));
        assert!(causes.many && causes.dots().len() == CAUSES_MAX);
    }
}
