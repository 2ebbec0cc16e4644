//! The pauses between attempts that fail.

use std::time::Duration;

const FIRST: Duration = Duration::from_millis(500);
const LONGEST: Duration = Duration::from_secs(30);

#[derive(Default)]
pub(super) struct Backoff {
    failures: u32,
}

impl Backoff {
    pub(super) fn failures(&self) -> u32 {
        self.failures
    }

    /// Counts a failure and returns the pause after it. Its length is partly random, so that
    /// several reporters do not return together, also after the same `Retry-After`.
    pub(super) fn fail(&mut self, retry_after: Duration) -> Duration {
        let full = FIRST.saturating_mul(2_u32.saturating_pow(self.failures)).min(LONGEST);
        self.failures = self.failures.saturating_add(1);
        let half = full / 2;
        half.max(retry_after) + half.mul_f64(f64::from(random()) / f64::from(u32::MAX))
    }
}

/// Only spreads the load, so a system without a random source can do without it.
pub(super) fn random() -> u32 {
    getrandom::u32().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn pauses_double_up_to_a_limit_and_differ() {
        let mut backoff = Backoff::default();
        let pauses: Vec<Duration> = (0..100).map(|_| backoff.fail(Duration::ZERO)).collect();
        let longest = [500, 1000, 2000, 4000, 8000, 16_000].into_iter().chain([30_000; 94]);
        for (pause, longest) in pauses.iter().zip(longest) {
            assert!((longest / 2..=longest).contains(&pause.as_millis()), "{pause:?}");
        }
        assert!(pauses.iter().collect::<BTreeSet<_>>().len() > 90);
    }

    #[test]
    fn no_pause_is_shorter_than_the_server_asks_for() {
        let asked = Duration::from_secs(90);
        assert!(Backoff::default().fail(asked) >= asked);
    }
}
