//! The causal context of a value: for each writer of a key, its last write that the value includes.
//!
//! A writer's value includes all of its earlier writes, so one number for each writer is enough.

use super::clocks::Dot;

/// Names one write like a [`Dot`], with the short identity of the node. A
/// context of five writers then fits 60 bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ShortDot {
    pub writer: u64,
    pub seq: u64,
}

impl From<Dot> for ShortDot {
    fn from(dot: Dot) -> ShortDot {
        ShortDot { writer: dot.origin.short(), seq: dot.seq }
    }
}

/// A version vector over the writers of one key, ascending by writer.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Context(Vec<(u64, u64)>);

impl Context {
    #[doc(hidden)]
    pub fn upto(&self, writer: u64) -> u64 {
        self.0.binary_search_by_key(&writer, |w| w.0).map_or(0, |at| self.0[at].1)
    }

    #[doc(hidden)]
    pub fn covers(&self, dot: ShortDot) -> bool {
        dot.seq <= self.upto(dot.writer)
    }

    /// Whether `other` covers nothing that this context does not.
    pub fn includes(&self, other: &Context) -> bool {
        other.0.iter().all(|&(writer, seq)| self.upto(writer) >= seq)
    }

    #[doc(hidden)]
    pub fn add(&mut self, dot: ShortDot) {
        match self.0.binary_search_by_key(&dot.writer, |w| w.0) {
            Ok(at) => self.0[at].1 = self.0[at].1.max(dot.seq),
            Err(at) => self.0.insert(at, (dot.writer, dot.seq)),
        }
    }

    #[doc(hidden)]
    pub fn join(&mut self, other: &Context) {
        // Sorting merges the two ascending runs in linear time.
        self.0.extend_from_slice(&other.0);
        self.0.sort_by_key(|&(writer, seq)| (writer, std::cmp::Reverse(seq)));
        self.0.dedup_by_key(|pair| pair.0);
        self.0.shrink_to_fit();
    }

    #[doc(hidden)]
    pub fn dots(&self) -> impl Iterator<Item = ShortDot> + '_ {
        self.0.iter().map(|&(writer, seq)| ShortDot { writer, seq })
    }

    /// Removes the writers of which `other` covers all writes.
    pub(crate) fn remove(&mut self, other: &Context) {
        self.0.retain(|&(writer, seq)| other.upto(writer) < seq);
    }

    pub(crate) fn retain(&mut self, keeps: impl Fn(u64) -> bool) {
        self.0.retain(|&(writer, _)| keeps(writer));
    }

    /// Builds a context from pairs; `None` unless writers ascend and all numbers are above 0.
    #[doc(hidden)]
    pub fn from_pairs(pairs: Vec<(u64, u64)>) -> Option<Context> {
        let ascend = pairs.windows(2).all(|w| w[0].0 < w[1].0);
        (ascend && pairs.iter().all(|&(_, seq)| seq > 0)).then_some(Context(pairs))
    }

    /// The writer at this index, with its number.
    #[doc(hidden)]
    pub fn at(&self, place: usize) -> Option<(u64, u64)> {
        self.0.get(place).copied()
    }

    /// The index of a writer, with its number.
    #[doc(hidden)]
    pub fn place_of(&self, writer: u64) -> Option<(usize, u64)> {
        let place = self.0.binary_search_by_key(&writer, |w| w.0).ok()?;
        Some((place, self.0[place].1))
    }

    /// The number of writers.
    pub fn writers(&self) -> usize {
        self.0.len()
    }
}
