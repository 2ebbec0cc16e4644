//! The byte budget of a node: a token bucket that decides which traffic can be sent now.
//!
//! Everything sent is taken from the budget, but traffic of the failure detector never waits for
//! it.

use std::time::Duration;

use crate::base::time::Time;

/// Traffic that waits for the budget, highest priority first. Probes, their answers, accusations
/// and heartbeats never wait.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Traffic {
    Members,
    Syncs,
    State,
    Events,
}

/// The bucket holds the budget of this time. Traffic about members may run into debt by the same
/// amount.
const BURST: Duration = Duration::from_secs(1);
/// Largest debt, as the time that it takes to pay back. Only traffic that cannot wait (answers,
/// joins, failure detection) gets that far.
pub const DEBT_MAX: Duration = Duration::from_secs(30);
/// With a larger debt than this, requests of peers about state are declined. They ask again, or
/// ask another node.
const ANSWERS_DEBT: Duration = Duration::from_secs(2);
/// Share of the rate that a node spends on syncs that it starts. The peer sends those bytes.
const SYNCS_SHARE: f64 = 0.25;
/// One of this many delayed rounds sends events together with entries.
const EVENTS_TURN: u32 = 4;

#[derive(Clone, Debug)]
pub struct Budget {
    /// Bytes per second; 0 means no limit.
    rate: f64,
    level: f64,
    /// Bytes that syncs may still bring. The node that asks pays for them, though the peer sends
    /// them.
    syncs: f64,
    at: Time,
    waits: u32,
}

impl Budget {
    pub fn new(bytes_per_second: usize, now: Time) -> Budget {
        let rate = bytes_per_second as f64;
        let full = rate * BURST.as_secs_f64();
        Budget { rate, level: full, syncs: full * SYNCS_SHARE, at: now, waits: 0 }
    }

    /// Changes the rate. The debt stays, up to its limit at the new rate.
    pub fn set(&mut self, bytes_per_second: usize, now: Time) {
        self.refill(now);
        let (was, debt) = (self.rate, self.level.min(0.0));
        *self = Budget::new(bytes_per_second, now);
        if was > 0.0 {
            self.level = debt.max(-self.of(DEBT_MAX));
        }
    }

    /// The time that these bytes take; zero without a limit.
    pub fn time_for(&self, bytes: f64) -> Duration {
        match self.is_limited() {
            true => Duration::from_secs_f64((bytes / self.rate).clamp(0.0, 3600.0)),
            false => Duration::ZERO,
        }
    }

    pub fn is_limited(&self) -> bool {
        self.rate > 0.0
    }

    pub fn refill(&mut self, now: Time) {
        if self.is_limited() {
            let gained = self.of(now.since(self.at));
            self.level = (self.level + gained).min(self.of(BURST));
            let most = self.of(BURST) * SYNCS_SHARE;
            self.syncs = (self.syncs + gained * SYNCS_SHARE).min(most);
            self.at = now;
        }
    }

    /// Takes sent bytes from the budget. Returns the bytes beyond the largest debt.
    pub fn spend(&mut self, bytes: f64) -> u64 {
        if !self.is_limited() {
            return 0;
        }
        let least = -self.of(DEBT_MAX);
        let level = self.level - bytes;
        self.level = level.max(least);
        (self.level - level) as u64
    }

    /// Whether at least half of the bucket is left.
    pub fn has_reserve(&self) -> bool {
        !self.is_limited() || self.level >= self.of(BURST) / 2.0
    }

    /// How long it takes until so many bytes can be sent without debt.
    pub fn time_until(&self, bytes: usize) -> Duration {
        self.time_for(bytes as f64 - self.level)
    }

    /// Whether requests of peers about state are answered.
    pub fn allows_answers(&self) -> bool {
        !self.is_limited() || self.level > -self.of(ANSWERS_DEBT)
    }

    /// Records bytes that a sync received.
    pub fn received(&mut self, bytes: f64) {
        if self.is_limited() {
            let least = -self.of(DEBT_MAX) * SYNCS_SHARE;
            self.syncs = (self.syncs - bytes).max(least);
        }
    }

    pub fn allows(&self, class: Traffic) -> bool {
        let pays = class != Traffic::Syncs || self.syncs > 0.0;
        !self.is_limited() || self.level > self.threshold(class) && pays
    }

    /// The lowest class that can be sent now; `None` if only failure detection can.
    pub fn last_allowed(&self) -> Option<Traffic> {
        let classes = [Traffic::Events, Traffic::State, Traffic::Syncs, Traffic::Members];
        classes.into_iter().find(|&class| self.allows(class))
    }

    /// Returns when a delayed round of this class can be sent.
    pub fn wait(&mut self, class: Traffic) -> Time {
        self.waits = self.waits.wrapping_add(1);
        let lacks = (self.threshold(class) - self.level).max(0.0) / self.rate;
        // Never now, so that waiting traffic does not keep the node busy.
        self.at + Duration::from_secs_f64(lacks) + Duration::from_millis(1)
    }

    /// The level above which a class can be sent. Entries use what members leave. Syncs may run
    /// into debt, because no other repair is cheaper. Events wait for entries, except when it is
    /// their turn.
    fn threshold(&self, class: Traffic) -> f64 {
        match class {
            Traffic::Members => -self.of(BURST),
            Traffic::Syncs => -self.of(BURST) / 2.0,
            Traffic::State => 0.0,
            Traffic::Events if self.waits % EVENTS_TURN == EVENTS_TURN - 1 => 0.0,
            Traffic::Events => self.of(BURST) / 4.0,
        }
    }

    fn of(&self, span: Duration) -> f64 {
        self.rate * span.as_secs_f64()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(ms: u64) -> Time {
        Time::from_millis(ms)
    }

    #[test]
    fn without_a_limit_nothing_waits() {
        let mut budget = Budget::new(0, at(0));
        assert_eq!(budget.spend(1e9), 0);
        assert_eq!(budget.last_allowed(), Some(Traffic::Events));
    }

    #[test]
    fn classes_stop_and_resume_in_order_of_priority() {
        let mut budget = Budget::new(1000, at(0));
        let mut seen = Vec::new();
        for _ in 0..30 {
            seen.push(budget.last_allowed());
            budget.spend(100.0);
        }
        seen.dedup();
        let order = [
            Some(Traffic::Events),
            Some(Traffic::State),
            Some(Traffic::Syncs),
            Some(Traffic::Members),
        ];
        assert_eq!(seen[..4], order);
        assert_eq!(seen[4], None);
        // The debt of 1,000 bytes is 2,000 below the level that entries need.
        let due = budget.wait(Traffic::State);
        assert!((at(2000)..at(2010)).contains(&due), "{due:?}");
        budget.refill(due);
        assert!(budget.allows(Traffic::State) && !budget.allows(Traffic::Events));
    }

    /// A sender that uses every chance to send stays at the budget.
    #[test]
    fn the_average_is_the_budget_and_no_class_starves() {
        let mut budget = Budget::new(2000, at(0));
        let (mut state, mut events) = (0.0, 0.0);
        for ms in (0..100_000).step_by(10) {
            budget.refill(at(ms));
            budget.spend(3.0); // liveness: 300 a second
            if !budget.allows(Traffic::State) {
                budget.wait(Traffic::State);
            } else if budget.allows(Traffic::Events) {
                budget.spend(500.0);
                events += 500.0;
            } else {
                budget.spend(500.0);
                state += 500.0;
            }
        }
        let mean = (state + events) / 100.0;
        assert!((1650.0..1730.0).contains(&mean), "{mean}");
        assert!(events > 0.1 * state && state > events, "{state} {events}");
    }

    #[test]
    fn a_debt_beyond_half_a_minute_is_reported_and_dropped() {
        let mut budget = Budget::new(1000, at(0));
        assert_eq!(budget.spend(32_000.0), 1000);
        assert!(!budget.allows_answers());
        budget.refill(at(28_001));
        assert!(budget.allows_answers() && !budget.allows(Traffic::State));
        budget.refill(at(30_001));
        assert!(budget.allows(Traffic::State));
        budget.spend(5000.0);
        budget.set(100, at(30_001));
        budget.refill(at(59_001));
        assert!(!budget.allows(Traffic::State), "the debt stays");
        budget.refill(at(60_100));
        assert!(budget.allows(Traffic::State));
    }
}
