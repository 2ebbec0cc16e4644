//! Decides whether the fingerprint of a peer is equal, temporarily behind, or shows a difference
//! that needs a sync.

use std::collections::VecDeque;
use std::time::Duration;

use crate::base::time::Time;

/// Number of earlier local fingerprints that are remembered. Older ones count as different.
const RING_MAX: usize = 256;

/// Watches one fingerprint: of the members or of the state.
#[derive(Debug, Default)]
pub struct Mismatch {
    /// Earlier local fingerprints, each with the time at which it was replaced.
    ring: VecDeque<(u64, Time)>,
    current: u64,
    changed: Time,
    /// The time since which all peers have differed.
    since: Option<Time>,
}

/// The result of a comparison.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FingerprintState {
    Equal,
    /// The peer has a recent earlier state of this node, or updates may still be on their way.
    Late,
    /// The difference has lasted longer than gossip needs, so a sync is necessary.
    Differs,
}

impl Mismatch {
    /// Records the present local fingerprint.
    pub fn update(&mut self, fingerprint: u64, now: Time) {
        if fingerprint == self.current {
            return;
        }
        self.ring.push_back((self.current, now));
        if self.ring.len() > RING_MAX {
            self.ring.pop_front();
        }
        self.current = fingerprint;
        self.changed = now;
    }

    /// Whether the peer has the same fingerprint. If so, earlier differences are resolved.
    pub fn agrees(&mut self, theirs: u64) -> bool {
        let equal = theirs == self.current;
        if equal {
            self.on_equal();
        }
        equal
    }

    /// Records that a peer has the same fingerprint.
    pub fn on_equal(&mut self) {
        self.since = None;
    }

    /// Compares a peer's fingerprint. `lasting` means that the peer has already seen the difference
    /// last longer than gossip needs.
    pub fn compare(
        &mut self,
        theirs: u64,
        lasting: bool,
        now: Time,
        spread: Duration,
    ) -> FingerprintState {
        if self.agrees(theirs) {
            return FingerprintState::Equal;
        }
        while self.ring.front().is_some_and(|&(_, until)| now.since(until) > spread) {
            self.ring.pop_front();
        }
        if self.ring.iter().any(|&(fingerprint, _)| fingerprint == theirs) {
            return FingerprintState::Late;
        }
        let since = *self.since.get_or_insert(now);
        if lasting || now.since(self.changed) >= spread || now.since(since) >= spread {
            return FingerprintState::Differs;
        }
        FingerprintState::Late
    }

    /// When the local fingerprint last changed.
    pub fn changed(&self) -> Time {
        self.changed
    }

    /// Records that a sync was started. If the difference lasts for another spread time, a new sync
    /// is needed.
    pub fn sync_started(&mut self, now: Time) {
        self.since = Some(now);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn peers_that_are_behind_need_no_sync_and_lasting_differences_do() {
        let at = Time::from_millis;
        let spread = Duration::from_millis(500);
        let mut m = Mismatch::default();
        m.update(1, at(0));
        m.update(2, at(10_000));
        let mut compare = |theirs, lasting, now| m.compare(theirs, lasting, at(now), spread);
        assert_eq!(compare(2, false, 10_001), FingerprintState::Equal);
        assert_eq!(compare(1, false, 10_100), FingerprintState::Late, "it has an earlier state");
        assert_eq!(compare(1, true, 10_100), FingerprintState::Late, "updates are on their way");
        assert_eq!(
            compare(9, false, 10_100),
            FingerprintState::Late,
            "updates may be on their way"
        );
        assert_eq!(
            compare(9, true, 10_100),
            FingerprintState::Differs,
            "the peer has waited for it"
        );
        assert_eq!(compare(9, false, 10_700), FingerprintState::Differs);
        assert_eq!(compare(2, false, 10_800), FingerprintState::Equal);
        assert_eq!(compare(1, false, 20_000), FingerprintState::Differs, "behind for too long");
    }
}
