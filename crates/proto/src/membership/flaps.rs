//! Finds members that leave and come back too often, so that their updates can be suppressed.
//!
//! Each return adds a penalty that halves with time, as BGP damps unstable routes (RFC 2439).

use std::collections::BTreeMap;
use std::time::Duration;

use crate::base::time::Time;
use crate::limits::FLAPPERS_MAX;

/// Penalty of one return. A refuted suspicion adds nothing, because the accuser may be faulty or
/// malicious.
const RETURN: f32 = 1.0;
/// Penalty of a return after a clean leave. An operator may restart a member ten times in a row,
/// but an endless loop is still damped.
const CLEAN_RETURN: f32 = 0.19;
/// A member is suppressed from this penalty on. Three returns within a half-life reach it, two
/// never do.
const SUPPRESS: f32 = 2.0;
/// Suppression ends below this penalty.
const REUSE: f32 = 1.0;
/// The highest penalty. It limits suppression to two half-lives after the last return.
const CEILING: f32 = 4.0;
/// Lower penalties are deleted.
const NOTHING: f32 = 0.1;

#[derive(Clone, Copy, Debug)]
struct Penalty {
    level: f32,
    at: Time,
    suppressed: bool,
}

impl Penalty {
    fn level(&self, half_life: Duration, now: Time) -> f32 {
        let halvings = now.since(self.at).as_secs_f32() / half_life.as_secs_f32();
        self.level * libm::exp2f(-halvings)
    }
}

/// The penalties of members, by the hash of their name: a process that restarts again and again has
/// a new identity each time.
#[derive(Debug, Default)]
pub struct Flaps {
    penalties: BTreeMap<u64, Penalty>,
}

impl Flaps {
    /// Records that a member came back: as another process, after a failure verdict, or at another
    /// address. Returns true if this starts its suppression. A half-life of zero turns suppression
    /// off.
    pub fn add(&mut self, name: u64, half_life: Duration, now: Time) -> bool {
        self.charge(name, RETURN, half_life, now)
    }

    /// The same for a member that had announced its leave.
    pub fn add_clean(&mut self, name: u64, half_life: Duration, now: Time) -> bool {
        self.charge(name, CLEAN_RETURN, half_life, now)
    }

    /// The same for a member that is known to flap, although its earlier returns were excused.
    pub fn add_relapse(&mut self, name: u64, half_life: Duration, now: Time) -> bool {
        self.charge(name, SUPPRESS, half_life, now)
    }

    fn charge(&mut self, name: u64, amount: f32, half_life: Duration, now: Time) -> bool {
        if half_life.is_zero() {
            return false;
        }
        if self.penalties.len() >= FLAPPERS_MAX && !self.penalties.contains_key(&name) {
            return false;
        }
        let none = Penalty { level: 0.0, at: now, suppressed: false };
        let penalty = self.penalties.entry(name).or_insert(none);
        let level = (penalty.level(half_life, now) + amount).min(CEILING);
        let was = penalty.suppressed && level - amount >= REUSE;
        *penalty = Penalty { level, at: now, suppressed: was || level >= SUPPRESS };
        penalty.suppressed && !was
    }

    pub fn is_suppressed(&self, name: u64, half_life: Duration, now: Time) -> bool {
        let penalty = self.penalties.get(&name).filter(|penalty| penalty.suppressed);
        penalty.is_some_and(|penalty| penalty.level(half_life, now) >= REUSE)
    }

    pub fn is_empty(&self) -> bool {
        self.penalties.is_empty()
    }

    /// Deletes low penalties, and returns the members whose suppression has ended.
    pub fn fade(&mut self, half_life: Duration, now: Time) -> Vec<u64> {
        let mut released = Vec::new();
        self.penalties.retain(|&name, penalty| {
            let level = penalty.level(half_life, now);
            if penalty.suppressed && level < REUSE {
                penalty.suppressed = false;
                released.push(name);
            }
            level >= NOTHING
        });
        released
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const HALF_LIFE: Duration = Duration::from_secs(1800);

    fn at(minutes: u64) -> Time {
        Time::from_secs(60 * minutes)
    }

    /// Three returns within 30 minutes are suppressed, whatever the intervals are. Two never are.
    #[test]
    fn three_returns_in_half_an_hour_are_suppressed_and_two_are_not() {
        for second in 0..=30 {
            let mut flaps = Flaps::default();
            assert!(!flaps.add(7, HALF_LIFE, at(0)));
            assert!(!flaps.add(7, HALF_LIFE, at(second) + Duration::from_secs(1)));
            assert!(flaps.add(7, HALF_LIFE, at(30)), "second after {second} min");
            assert!(flaps.is_suppressed(7, HALF_LIFE, at(30)));
            assert!(!flaps.is_suppressed(8, HALF_LIFE, at(30)));
        }
    }

    #[test]
    fn only_a_loop_of_clean_restarts_is_suppressed() {
        let mut flaps = Flaps::default();
        assert_eq!((1..99).find(|_| flaps.add_clean(7, HALF_LIFE, at(0))), Some(11));
    }

    #[test]
    fn suppression_ends_after_two_half_lives_and_the_penalty_is_deleted_later() {
        let mut flaps = Flaps::default();
        (0..100).for_each(|_| _ = flaps.add(7, HALF_LIFE, at(0)));
        assert!(flaps.fade(HALF_LIFE, at(59)).is_empty());
        assert!(flaps.is_suppressed(7, HALF_LIFE, at(59)));
        assert_eq!(flaps.fade(HALF_LIFE, at(61)), [7]);
        assert!(!flaps.is_suppressed(7, HALF_LIFE, at(61)) && !flaps.is_empty());
        flaps.fade(HALF_LIFE, at(300));
        assert!(flaps.is_empty());
    }

    #[test]
    fn memory_is_bounded_and_nothing_is_suppressed_without_a_half_life() {
        let mut flaps = Flaps::default();
        for name in 0..FLAPPERS_MAX as u64 + 10 {
            flaps.add(name, HALF_LIFE, at(0));
        }
        assert_eq!(flaps.penalties.len(), FLAPPERS_MAX);
        let mut off = Flaps::default();
        assert!((0..9).all(|_| !off.add(1, Duration::ZERO, at(0))));
        assert!(off.is_empty());
    }

    proptest! {
        /// No member is still suppressed two half-lives after its last return.
        #[test]
        fn two_quiet_half_lives_end_suppression(gaps in proptest::collection::vec(0u64..4000, 1..60)) {
            let (mut flaps, mut now) = (Flaps::default(), Time::from_secs(1));
            for gap in gaps {
                now += Duration::from_secs(gap);
                let began = flaps.add(1, HALF_LIFE, now);
                prop_assert!(!began || flaps.is_suppressed(1, HALF_LIFE, now));
            }
            prop_assert!(!flaps.is_suppressed(1, HALF_LIFE, now + HALF_LIFE * 2 + Duration::from_secs(1)));
        }
    }
}
