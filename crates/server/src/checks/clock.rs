//! Measures the time in which the agent ran. A process can be stopped and a virtual machine can be
//! paused; afterwards all timers are due at once, but no service had its time to answer.

use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep};

#[derive(Debug)]
pub(super) struct Clock {
    started: Instant,
    state: Mutex<State>,
    wake: Notify,
}

#[derive(Debug)]
struct State {
    seen: Instant,
    paused: Duration,
    /// How many tasks measure time. Without any, the clock stands still and wakes nobody.
    users: usize,
}

/// Keeps the clock running until it is dropped.
#[must_use]
pub(super) struct Running<'a>(&'a Clock);

impl Drop for Running<'_> {
    fn drop(&mut self) {
        self.0.state().users -= 1;
    }
}

impl Clock {
    pub(super) fn new() -> Clock {
        let state = State { seen: Instant::now(), paused: Duration::ZERO, users: 0 };
        Clock { started: state.seen, state: Mutex::new(state), wake: Notify::new() }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    /// Starts the clock, unless it runs.
    pub(super) fn run(&self) -> Running<'_> {
        let mut state = self.state();
        if state.users == 0 {
            state.seen = Instant::now();
            self.wake.notify_one();
        }
        state.users += 1;
        Running(self)
    }

    /// Looks at the time so often that only a pause leaves a gap.
    pub(super) async fn tick(&self) {
        loop {
            if self.state().users == 0 {
                self.wake.notified().await;
            }
            self.paused();
            sleep(TICK).await;
        }
    }

    /// The total length of all pauses while the clock ran.
    pub(super) fn paused(&self) -> Duration {
        let mut state = self.state();
        let now = Instant::now();
        let gap = now.saturating_duration_since(state.seen);
        if gap >= PAUSE_MIN && state.users > 0 {
            state.paused += gap;
        }
        state.seen = now;
        state.paused
    }

    /// The time since the start, without the pauses.
    pub(super) fn elapsed(&self) -> Duration {
        self.paused();
        // A second look at the time could include a pause that is not counted yet.
        let state = self.state();
        state.seen.duration_since(self.started).saturating_sub(state.paused)
    }

    /// Completes after this time. Pauses of the agent do not count.
    pub(super) async fn sleep(&self, time: Duration) {
        let _running = self.run();
        let (mut left, mut before) = (time, self.paused());
        while !left.is_zero() {
            let started = Instant::now();
            sleep(left).await;
            let paused = self.paused();
            left = left.saturating_sub(started.elapsed().saturating_sub(paused - before));
            before = paused;
        }
    }
}

const TICK: Duration = Duration::from_millis(250);
/// A busy host can delay a tick, but hardly by this much.
const PAUSE_MIN: Duration = Duration::from_millis(500);

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_pause_does_not_count() {
        let (clock, started) = (Clock::new(), Instant::now());
        let _running = clock.run();
        let pause = async { std::thread::sleep(Duration::from_secs(1)) };
        tokio::join!(clock.sleep(Duration::from_millis(300)), pause);
        assert!(started.elapsed() >= Duration::from_millis(1250), "{:?}", started.elapsed());
        assert!(clock.paused() >= Duration::from_secs(1));
        assert!(clock.elapsed() + Duration::from_secs(1) <= started.elapsed() + TICK);
    }

    #[test]
    fn a_clock_that_nobody_uses_counts_no_pause() {
        let clock = Clock::new();
        drop(clock.run());
        std::thread::sleep(PAUSE_MIN);
        let _running = clock.run();
        assert_eq!(clock.paused(), Duration::ZERO);
    }
}
