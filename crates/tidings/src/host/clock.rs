//! The core's time: nanoseconds that begin at an origin when the node starts. It includes the time for which
//! the machine was suspended, because keys expire meanwhile on the other nodes.

use std::time::Duration;

use tidings_proto::{Now, Time};
use tokio::time::Instant;

use crate::host::Host;

pub(crate) struct Clock {
    host: Host,
    started: Instant,
    /// The core's time at `started`. Each suspend moves it ahead.
    origin: Time,
    /// The last value of [`Host::time_suspended`].
    suspended: Duration,
}

impl Clock {
    pub(crate) fn new(host: Host) -> Clock {
        Clock::starting_at(Time::START, host)
    }

    pub(crate) fn starting_at(origin: Time, host: Host) -> Clock {
        let suspended = host.time_suspended();
        Clock { host, started: Instant::now(), origin, suspended }
    }

    pub(crate) fn now(&self) -> Now {
        Now { mono: self.mono(), wall_ms: self.host.wall_ms() }
    }

    pub(crate) fn mono(&self) -> Time {
        self.origin + self.started.elapsed()
    }

    /// `None`: never.
    pub(crate) fn instant(&self, time: Time) -> Option<Instant> {
        (time < Time::NEVER).then(|| self.started + time.since(self.origin))
    }

    /// Takes a new value of [`Host::time_suspended`].
    pub(crate) fn catch_up(&mut self, suspended: Duration) {
        if suspended > self.suspended {
            self.origin += suspended - self.suspended;
            self.suspended = suspended;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_suspend_counts_once_and_brings_deadlines_closer() {
        let mut clock = Clock::new(Host::Real { bind: [127, 0, 0, 1].into() });
        let (before, earlier, hour) = (clock.mono(), clock.suspended, Duration::from_secs(3600));
        for reading in [hour, hour - Duration::from_millis(1), hour] {
            clock.catch_up(earlier + reading);
            assert_eq!(clock.mono(), before + hour);
        }
        assert_eq!(clock.instant(before + hour / 2), Some(Instant::now()));
        assert_eq!(clock.instant(before + hour * 3), Some(Instant::now() + hour * 2));
    }

    #[tokio::test(start_paused = true)]
    async fn a_new_clock_can_tell_the_age_of_what_is_older_than_its_node() {
        let now = Clock::new(Host::Real { bind: [127, 0, 0, 1].into() }).mono();
        let day = Duration::from_secs(86_400);
        assert_eq!(now.since(now - day), day);
    }

    #[tokio::test(start_paused = true)]
    async fn deadlines_are_in_the_future_after_years_of_uptime() {
        let clock = Clock::new(Host::Real { bind: [127, 0, 0, 1].into() });
        let second = Duration::from_secs(1);
        tokio::time::advance(second * 86_400 * 700).await;
        assert_eq!(clock.instant(clock.mono() + second), Some(Instant::now() + second));
    }
}
