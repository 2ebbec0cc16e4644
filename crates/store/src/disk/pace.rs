//! Decides whether keys are worth fetching on other threads.
//!
//! While the system's cache or the filters answer, a hand-over costs more than the read. So each
//! read adds its wait for the disk to a balance, and takes the cost of a hand-over from it.

use std::cell::Cell;
use std::sync::atomic::AtomicI64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

pub(super) struct Pace {
    balance_us: AtomicI64,
}

const HAND_OVER_US: i64 = 20;
/// Reads begin to be handed over once they have waited for so long.
const BALANCE_US_MIN: i64 = -5_000;
/// They return after at most 50,000 fast ones in a row.
const BALANCE_US_MAX: i64 = 1_000_000;
/// A shorter read has not waited.
const SLOW: Duration = Duration::from_micros(200);
/// Asking the system costs as much as several reads, so its answer is used for so long.
const SAMPLE_LIFE: Duration = Duration::from_millis(10);

thread_local! {
    /// The last result of [`time_without_processor`], and its time.
    static SAMPLE: Cell<Option<(Duration, Instant)>> = const { Cell::new(None) };
}

impl Pace {
    pub(super) fn new() -> Pace {
        Pace { balance_us: AtomicI64::new(BALANCE_US_MIN) }
    }

    pub(super) fn is_slow(&self) -> bool {
        self.balance_us.load(Relaxed) > 0
    }

    pub(super) fn measure<T>(&self, read: impl FnOnce() -> T) -> T {
        let now = Instant::now();
        let (before, began) = match SAMPLE.get() {
            Some((sample, taken)) if now < taken + SAMPLE_LIFE => (sample, now),
            _ => (time_without_processor(), Instant::now()),
        };
        let result = read();

        // A busy processor would look like a slow disk, and more threads would make that worse.
        self.note(match began.elapsed() {
            took if took < SLOW => Duration::ZERO,
            took => took.saturating_sub(time_without_processor().saturating_sub(before)),
        });
        result
    }

    pub(super) fn note(&self, wait: Duration) {
        let change = wait.as_micros().min(BALANCE_US_MAX as u128) as i64 - HAND_OVER_US;
        let changed = |balance: i64| (balance + change).clamp(BALANCE_US_MIN, BALANCE_US_MAX);
        self.balance_us.update(Relaxed, Relaxed, changed);
    }
}

/// How long this thread has waited for a processor so far; zero where the system does not say.
fn time_without_processor() -> Duration {
    let text = std::fs::read_to_string("/proc/thread-self/schedstat").unwrap_or_default();
    let nanos = text.split(' ').nth(1).and_then(|field| field.parse().ok());
    let waited = Duration::from_nanos(nanos.unwrap_or(0));
    SAMPLE.set(Some((waited, Instant::now())));
    waited
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_are_handed_over_while_a_share_of_them_waits_long() {
        let pace = Pace::new();
        for (wait_ms, is_slow) in [(1, false), (50, true)] {
            for number in 0..100_000 {
                pace.note(Duration::from_millis(if number % 1000 == 0 { wait_ms } else { 0 }));
                assert_eq!(pace.is_slow(), is_slow);
            }
        }

        (0..50_000).for_each(|_| pace.note(Duration::ZERO));
        assert!(!pace.is_slow());
    }
}
