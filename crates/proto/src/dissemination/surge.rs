//! Notices when many members change at once, as when a partition heals.

use std::time::Duration;

use crate::base::time::Time;

/// Changes that come further apart than this are never a surge.
const SPACING: Duration = Duration::from_millis(125);
/// A surge begins after this many changes in a row.
const CHANGES_USUAL: u32 = 8;

/// A leaky bucket, whose level is the time that it needs to drain.
#[derive(Debug)]
pub struct Surge {
    drained: Time,
}

impl Default for Surge {
    fn default() -> Surge {
        Surge { drained: Time::ZERO }
    }
}

impl Surge {
    /// Counts a change. However many there were, a surge ends a second after the last one.
    pub fn note(&mut self, now: Time) {
        self.drained = (self.drained.max(now) + SPACING).min(now + SPACING * CHANGES_USUAL * 2);
    }

    pub fn is_on(&self, now: Time) -> bool {
        self.drained > now + SPACING * CHANGES_USUAL
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_surge_lasts_from_the_ninth_change_until_a_second_after_the_last() {
        let (mut surge, now) = (Surge::default(), Time::from_secs(100));
        (0..8).for_each(|_| surge.note(now));
        assert!(!surge.is_on(now));
        surge.note(now);
        assert!(surge.is_on(now));
        (0..1000).for_each(|_| surge.note(now));
        assert!(surge.is_on(now + Duration::from_millis(999)));
        assert!(!surge.is_on(now + Duration::from_secs(1)));
    }

    #[test]
    fn a_steady_trickle_is_no_surge() {
        let mut surge = Surge::default();
        for now in (0..1000).map(|step| Time::from_millis(step * 125)) {
            surge.note(now);
            assert!(!surge.is_on(now));
        }
    }
}
