//! Clocks that order writes: hybrid logical clocks, dots and version vectors.
//!
//! A hybrid logical clock decides which of two concurrent writes wins, a dot names one write, and a
//! version vector says which writes a replica has applied.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use super::id::NodeId;

/// A hybrid logical timestamp (Kulkarni et al. 2014): 48 bits of wall clock milliseconds and a
/// 16-bit counter. If one write happened before another, its timestamp is the smaller integer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Hlc(pub u64);

/// The latest wall time that a node puts into its own timestamps: half of the range, in the year
/// 6429. Received timestamps may be higher.
pub const WALL_MS_MAX: u64 = (1 << 47) - 1;

/// How far a received timestamp may be ahead of the local wall clock: 100 years, so that a node
/// whose clock starts in 1970 still accepts everything. Entries and events with a later timestamp
/// are refused and counted, and so is a local write that would need one.
pub const TIMESTAMP_AHEAD_MS_MAX: u64 = 100 * 366 * 86_400_000;

impl Hlc {
    /// The timestamp with this wall time, in milliseconds since 1970 and at most in the year 6429.
    pub const fn new(wall_ms: u64, counter: u16) -> Hlc {
        let wall_ms = if wall_ms > WALL_MS_MAX { WALL_MS_MAX } else { wall_ms };
        Hlc(wall_ms << 16 | counter as u64)
    }

    /// Its wall time in milliseconds since 1970.
    pub const fn wall_ms(self) -> u64 {
        self.0 >> 16
    }

    #[doc(hidden)]
    pub const fn next(self) -> Hlc {
        Hlc(self.0.saturating_add(1))
    }

    /// Whether a node whose clock shows `wall_ms` refuses this timestamp. The limit leaves space
    /// above every stored timestamp, and it moves with time, so peers accept the next write too.
    #[doc(hidden)]
    pub const fn is_too_far_ahead(self, wall_ms: u64) -> bool {
        self.wall_ms() > wall_ms.saturating_add(TIMESTAMP_AHEAD_MS_MAX)
    }
}

/// A node's own hybrid clock. It follows received timestamps at most `bound` beyond wall time, so
/// one wrong clock cannot push the whole cluster forward for good.
#[derive(Clone, Debug)]
pub struct HybridClock {
    /// The highest timestamp issued or followed.
    last: Hlc,
    /// The highest received timestamp that was followed.
    followed: Hlc,
    /// The wall time of the last call.
    wall_ms: u64,
    bound_ms: u64,
}

impl HybridClock {
    pub fn new(bound: Duration) -> HybridClock {
        let bound_ms = bound.as_millis() as u64;
        HybridClock { last: Hlc(0), followed: Hlc(0), wall_ms: 0, bound_ms }
    }

    pub fn set_bound(&mut self, bound: Duration) {
        self.bound_ms = bound.as_millis() as u64;
    }

    /// Records the wall time. If the wall clock was set back by more than the bound, the clock
    /// gives up the timestamps that this node issued itself and continues from those received from
    /// peers. A write can still replace an entry with a later timestamp, because the caller passes
    /// that timestamp to [`timestamp`](Self::timestamp) as the floor.
    pub fn read(&mut self, wall_ms: u64) {
        self.wall_ms = wall_ms;
        if self.is_beyond_bound(self.last) {
            if self.is_beyond_bound(self.followed) {
                self.followed = Hlc(0);
            }
            self.last = self.followed;
        }
    }

    /// Issues a timestamp above every followed one and above `floor`, the timestamp of the entry
    /// that the write replaces.
    pub fn timestamp(&mut self, wall_ms: u64, floor: Hlc) -> Hlc {
        self.read(wall_ms);
        let next = Hlc::new(wall_ms, 0).max(self.last.next());
        self.last = next;
        next.max(floor.next())
    }

    /// Follows a received timestamp. Returns false if it is beyond the bound: then the clock
    /// ignores it, but the entry that carried it is merged all the same.
    pub fn observe(&mut self, wall_ms: u64, remote: Hlc) -> bool {
        self.read(wall_ms);
        if self.is_beyond_bound(remote) {
            return false;
        }
        self.followed = self.followed.max(remote);
        self.last = self.last.max(remote);
        true
    }

    fn is_beyond_bound(&self, timestamp: Hlc) -> bool {
        timestamp.wall_ms() > self.wall_ms.saturating_add(self.bound_ms)
    }

    /// The wall time of the last call.
    pub fn wall_ms(&self) -> u64 {
        self.wall_ms
    }

    /// The clock's present value. A timestamp above it is ahead of this clock.
    pub fn last(&self) -> Hlc {
        self.last.max(Hlc::new(self.wall_ms, 0))
    }
}

/// Names one write: number `seq` of the writer `origin`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Dot {
    /// The writer: the id of the node in its first process, and another id after each restart.
    /// [`Dot::is_from`] recognises all of them.
    pub origin: NodeId,
    /// The number of the write among those of its writer.
    pub seq: u64,
}

impl fmt::Debug for Dot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}:{}", self.origin, self.seq)
    }
}

/// Consecutive writes of one node, such as an atomic group or a prefix of its history.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Run {
    /// The writer, as in [`Dot::origin`].
    pub origin: NodeId,
    /// The number of the first write.
    pub from: u64,
    /// The number of the last write.
    pub to: u64,
}

impl Run {
    /// Whether it contains no write.
    pub fn is_empty(self) -> bool {
        self.to < self.from
    }
}

impl From<Dot> for Run {
    fn from(dot: Dot) -> Run {
        Run { origin: dot.origin, from: dot.seq, to: dot.seq }
    }
}

impl fmt::Debug for Run {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}:{}..={}", self.origin, self.from, self.to)
    }
}

/// The applied writes of one origin: all up to `upto`, and at most [`INTERVALS_MAX`] disjoint
/// ascending intervals beyond it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AppliedWrites {
    pub upto: u64,
    beyond: Vec<(u64, u64)>,
}

/// Intervals kept beyond the contiguous prefix. Further ones are dropped; a later sync brings those
/// writes again.
pub const INTERVALS_MAX: usize = 64;

impl AppliedWrites {
    pub fn covers(&self, seq: u64) -> bool {
        seq <= self.upto || self.beyond.iter().any(|&(a, b)| a <= seq && seq <= b)
    }

    /// Whether all of `from..=to` were applied. Intervals never touch, so a single one has to cover
    /// the range.
    pub fn covers_range(&self, from: u64, to: u64) -> bool {
        to <= self.upto || self.beyond.iter().any(|&(a, b)| a <= from && to <= b)
    }

    /// Adds one write; returns whether the contiguous prefix moved.
    pub fn add(&mut self, seq: u64) -> bool {
        self.add_range(seq, seq)
    }

    /// Adds `from..=to`; returns whether the contiguous prefix moved.
    pub fn add_range(&mut self, from: u64, to: u64) -> bool {
        if to <= self.upto || from > to {
            return false;
        }
        if from <= self.upto + 1 {
            self.upto = to;
            self.absorb();
            return true;
        }
        let at = self.beyond.partition_point(|&(_, b)| b + 1 < from);
        let (mut from, mut to) = (from, to);
        let mut end = at;
        while end < self.beyond.len() && self.beyond[end].0 <= to + 1 {
            from = from.min(self.beyond[end].0);
            to = to.max(self.beyond[end].1);
            end += 1;
        }
        self.beyond.splice(at..end, [(from, to)]);
        self.beyond.truncate(INTERVALS_MAX);
        false
    }

    /// Adds all writes up to `upto`, as another replica's contiguous prefix. Returns whether the
    /// own prefix moved.
    pub fn join(&mut self, upto: u64) -> bool {
        if upto <= self.upto {
            return false;
        }
        self.upto = upto;
        self.absorb();
        true
    }

    pub fn has_holes(&self) -> bool {
        !self.beyond.is_empty()
    }

    fn absorb(&mut self) {
        let mut eaten = 0;
        for &(a, b) in &self.beyond {
            if a > self.upto + 1 {
                break;
            }
            self.upto = self.upto.max(b);
            eaten += 1;
        }
        self.beyond.drain(..eaten);
    }
}

/// For each origin, its writes that were applied here. The vector covers a dot only if that write,
/// or one that replaced it, was applied.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct VersionVector {
    origins: BTreeMap<NodeId, AppliedWrites>,
}

impl VersionVector {
    pub fn covers(&self, dot: Dot) -> bool {
        self.origins.get(&dot.origin).is_some_and(|a| a.covers(dot.seq))
    }

    /// Whether all writes of the run were applied.
    pub fn covers_run(&self, run: Run) -> bool {
        self.origins.get(&run.origin).is_some_and(|a| a.covers_range(run.from, run.to))
    }

    pub fn upto(&self, origin: NodeId) -> u64 {
        self.origins.get(&origin).map_or(0, |a| a.upto)
    }

    pub fn add(&mut self, dot: Dot) -> bool {
        self.origins.entry(dot.origin).or_default().add(dot.seq)
    }

    pub fn add_range(&mut self, origin: NodeId, from: u64, to: u64) -> bool {
        self.origins.entry(origin).or_default().add_range(from, to)
    }

    pub fn join_origin(&mut self, origin: NodeId, upto: u64) -> bool {
        upto > 0 && self.origins.entry(origin).or_default().join(upto)
    }

    /// The contiguous prefix of each origin. This is the part that peers receive.
    pub fn prefixes(&self) -> impl Iterator<Item = (NodeId, u64)> + '_ {
        self.origins.iter().filter(|(_, a)| a.upto > 0).map(|(&id, a)| (id, a.upto))
    }

    /// The applied writes of this origin up to `upto`, as runs.
    pub fn runs(&self, origin: NodeId, upto: u64) -> impl Iterator<Item = Run> + '_ {
        let prefix = (self.upto(origin) > 0).then_some((1, self.upto(origin)));
        let all = prefix.into_iter().chain(self.beyond(origin).iter().copied());
        let within = all.take_while(move |&(from, _)| from <= upto);
        within.map(move |(from, to)| Run { origin, from, to: to.min(upto) })
    }

    /// The highest applied write of this origin.
    pub fn last(&self, origin: NodeId) -> u64 {
        self.beyond(origin).last().map_or_else(|| self.upto(origin), |&(_, to)| to)
    }

    /// The applied intervals of this origin beyond its contiguous prefix.
    pub fn beyond(&self, origin: NodeId) -> &[(u64, u64)] {
        self.origins.get(&origin).map_or(&[], |a| &a.beyond)
    }

    /// The origin with this short identity, and its contiguous prefix.
    pub fn find_short(&self, short: u64) -> Option<(NodeId, u64)> {
        let (&id, applied) = self.origins.range(NodeId::first_with_short(short)..).next()?;
        (id.short() == short).then_some((id, applied.upto))
    }

    pub fn origins(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.origins.keys().copied()
    }

    pub fn remove(&mut self, origin: NodeId) {
        self.origins.remove(&origin);
    }

    pub fn has_holes(&self) -> bool {
        self.origins.values().any(AppliedWrites::has_holes)
    }

    /// The origin with this short identity.
    pub fn origin_of(&self, short: u64) -> Option<NodeId> {
        let from = NodeId::from_u128(u128::from(short) << 64);
        let (&id, _) = self.origins.range(from..).next()?;
        (id.short() == short).then_some(id)
    }

    pub fn knows(&self, origin: NodeId) -> bool {
        self.origins.contains_key(&origin)
    }

    pub fn len(&self) -> usize {
        self.origins.len()
    }

    pub fn is_empty(&self) -> bool {
        self.origins.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::rng::Rng;
    use std::collections::BTreeSet;

    #[test]
    fn applied_matches_a_set_of_sequences() {
        let mut rng = Rng::from_u64(2);
        for _ in 0..300 {
            let mut applied = AppliedWrites::default();
            let mut model = BTreeSet::new();
            for _ in 0..60 {
                let from = 1 + rng.below(80);
                let to = from + rng.below(3);
                applied.add_range(from, to);
                model.extend(from..=to);
                if rng.chance(0.05) {
                    let upto = rng.below(30);
                    applied.join(upto);
                    model.extend(1..=upto);
                }
                let (a, b) = (1 + rng.below(80), rng.below(6));
                let all = (a..=a + b).all(|s| model.contains(&s));
                assert_eq!(applied.covers_range(a, a + b), all, "{applied:?} {a} {b}");
                for seq in 1..=90 {
                    assert_eq!(applied.covers(seq), model.contains(&seq), "{applied:?} at {seq}");
                }
                let prefix = (1..).take_while(|s| model.contains(s)).count() as u64;
                assert_eq!(applied.upto, prefix);
            }
        }
    }

    /// Timestamps respect happened-before under 500 ms of clock skew and stay near the fastest
    /// clock, as Kulkarni et al. (2014) promise.
    #[test]
    fn hybrid_clock_orders_messages_under_skew() {
        let mut rng = Rng::from_u64(3);
        let skew = [0u64, 500, 1000, 250];
        let mut clocks = vec![HybridClock::new(Duration::from_secs(10)); 4];
        let mut last = [Hlc(0); 4];
        let mut wall = 1_000_000;
        for _ in 0..100_000 {
            wall += rng.below(3);
            let (from, to) = (rng.index(4), rng.index(4));
            let sent = clocks[from].timestamp(wall + skew[from], Hlc(0));
            assert!(sent > last[from]);
            last[from] = sent;
            assert!(clocks[to].observe(wall + skew[to], sent));
            let received = clocks[to].timestamp(wall + skew[to], Hlc(0));
            assert!(received > sent);
            last[to] = last[to].max(received);
            assert!(received.wall_ms() <= wall + 1000);
        }
    }

    #[test]
    fn a_runaway_stamp_is_not_followed_but_a_write_still_goes_above_it() {
        let mut clock = HybridClock::new(Duration::from_secs(10));
        let runaway = Hlc::new(u64::from(u32::MAX), 0);
        assert!(!clock.observe(1_000, runaway));
        let over = clock.timestamp(1_000, runaway);
        assert!(over > runaway);
        assert!(clock.timestamp(1_001, Hlc(0)) < runaway);
    }

    #[test]
    fn a_corrected_clock_issues_timestamps_of_the_correct_time() {
        let mut clock = HybridClock::new(Duration::from_secs(10));
        let (right, wrong) = (1_000_000, 4_600_000);
        assert!(clock.observe(right, Hlc::new(right + 5_000, 0)));
        assert_eq!(clock.timestamp(wrong, Hlc(0)), Hlc::new(wrong, 0));
        assert_eq!(
            clock.timestamp(right + 1_000, Hlc(0)),
            Hlc::new(right + 5_000, 1),
            "still followed"
        );
        assert_eq!(clock.timestamp(right + 9_000, Hlc(0)), Hlc::new(right + 9_000, 0));
        let over = clock.timestamp(right + 9_000, Hlc::new(wrong, 0));
        assert_eq!(
            over,
            Hlc::new(wrong, 1),
            "a write that replaces an entry of the wrong clock wins"
        );
        // Timestamps keep rising while the clock is set back by less than the bound.
        assert_eq!(clock.timestamp(right, Hlc(0)), Hlc::new(right + 9_000, 2));
    }
}
