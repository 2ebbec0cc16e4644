//! How many members a receipt needs, how long it waits, and how fast it asks.

use std::time::Duration;

use crate::base::time::Time;
use crate::config::Config;
use crate::flow;
use crate::flow::forecast::RoundForecast;
use crate::io::Receipt;

/// Members asked at once, and the interval to the next ones. A cluster of 1,000 is asked within 80
/// ms.
pub const REQUESTS_PER_INTERVAL: usize = 128;
pub const REQUEST_INTERVAL: Duration = Duration::from_millis(10);
/// Factor for the forecast of the time in which 99.9 % of answers arrive. It leaves time for a
/// repair by a sync.
const MARGIN: u32 = 3;
/// The shortest default wait. A probe with repetitions and a sync fit it.
const WAIT_MIN: Duration = Duration::from_secs(2);

/// Number of members that have to confirm, out of `members`, including this node.
pub fn needed(need: Receipt, members: usize) -> usize {
    match need {
        Receipt::All | Receipt::Certified => members,
        Receipt::Quorum => members / 2 + 1,
        Receipt::Fraction(p) => (libm::ceil(p * members as f64) as usize).max(1),
        Receipt::Count(n) => n,
    }
}

/// As [`needed`], but members that have just failed still count, as far as the live ones can make
/// up for them. Otherwise the first verdict of a partition would give both halves a quorum.
pub(crate) fn needed_after_failures(need: Receipt, live: usize, just_failed: usize) -> usize {
    match need {
        Receipt::Count(n) => n,
        _ => needed(need, live + just_failed).min(live),
    }
}

/// Number of members to ask after `waited`. If few are needed, it starts with twice as many, and
/// doubles each time that `again` has passed.
pub fn members_to_ask(needed: usize, members: usize, waited: Duration, again: Duration) -> usize {
    let intervals = waited.as_nanos() / again.as_nanos().max(1);
    let spare = needed.saturating_mul(2) + 2;
    spare.checked_shl(intervals.min(32) as u32).unwrap_or(usize::MAX).min(members)
}

/// The default wait of a receipt: three times the expected time for an update to reach all members.
pub fn default_wait(config: &Config, members: usize) -> Duration {
    let rounds = RoundForecast {
        nodes: members.max(2) as u64,
        fanout: config.fanout as u32,
        loss: 0.1,
        pushes: true,
        pulls: false,
    };
    (config.tick * rounds.quantile(0.999) * MARGIN).max(WAIT_MIN)
}

/// The interval after which members without an answer are asked again.
pub fn ask_again_after(config: &Config, members: usize) -> Duration {
    flow::spread_time(config, members)
}

/// When receipts need attention next.
#[derive(Debug)]
pub struct ReceiptSchedule {
    pub next: Time,
}

impl Default for ReceiptSchedule {
    fn default() -> ReceiptSchedule {
        ReceiptSchedule { next: Time::NEVER }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_receipt_needs_its_share_of_members() {
        assert_eq!(needed(Receipt::All, 5), 5);
        assert_eq!((needed(Receipt::Quorum, 4), needed(Receipt::Quorum, 5)), (3, 3));
        assert_eq!(
            (needed(Receipt::Fraction(0.9), 1000), needed(Receipt::Fraction(0.01), 5)),
            (900, 1)
        );
        assert_eq!(needed(Receipt::Count(7), 3), 7, "waits for members to join");
    }

    #[test]
    fn a_recent_failure_lowers_the_need_only_to_the_live_members() {
        let quorum = |live| needed_after_failures(Receipt::Quorum, live, 6 - live);
        assert_eq!([6, 5, 4, 3].map(quorum), [4, 4, 4, 3]);
        assert_eq!(needed_after_failures(Receipt::All, 5, 1), 5);
        assert_eq!(needed_after_failures(Receipt::Count(6), 5, 1), 6);
    }

    #[test]
    fn few_members_are_asked_first_and_more_as_time_passes() {
        let again = Duration::from_secs(1);
        assert_eq!(members_to_ask(2, 1000, Duration::ZERO, again), 6);
        assert_eq!(members_to_ask(2, 1000, again * 2, again), 24);
        assert_eq!(members_to_ask(2, 1000, again * 60, again), 1000);
        assert_eq!(members_to_ask(1000, 1000, Duration::ZERO, again), 1000);
    }

    #[test]
    fn the_default_wait_is_a_multiple_of_the_forecast() {
        let wait = |n| default_wait(&Config::lan(), n);
        assert_eq!(wait(1), WAIT_MIN);
        assert!(wait(1000) > wait(10) && wait(1000) < Duration::from_secs(10), "{:?}", wait(1000));
    }
}
