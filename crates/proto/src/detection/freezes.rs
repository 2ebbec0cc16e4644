//! Notices that this process keeps freezing, with hardly any time to work in between.
//!
//! Each return would cost the whole cluster a refutation, and soon a suspicion and a verdict.

use std::time::Duration;

use crate::base::time::Time;

#[derive(Debug, Default)]
pub(crate) struct Freezes {
    in_a_row: u32,
    /// The row ends if the process runs until then.
    steady_at: Time,
}

/// The others see this many returns, which is enough for them to report the member as flapping.
const RETURNS_FREE: u32 = 3;
const STEADY_PERIODS: u32 = 3;

impl Freezes {
    pub(crate) fn on_thawed(&mut self, lasted: Duration, probe_period: Duration, now: Time) {
        let earlier = if now - lasted < self.steady_at { self.in_a_row } else { 0 };
        self.in_a_row = earlier.saturating_add(1);
        self.steady_at = now + probe_period * STEADY_PERIODS;
    }

    pub(crate) fn expects_another(&self, now: Time) -> bool {
        self.in_a_row > RETURNS_FREE && now < self.steady_at
    }
}
