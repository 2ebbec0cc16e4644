//! Notices that this process keeps freezing, with hardly any time to work in between.
//!
//! Each return would cost the whole cluster a refutation, and soon another suspicion.

use std::time::Duration;

use crate::base::time::Time;

#[derive(Debug, Default)]
pub(crate) struct Freezes {
    /// The freezes in a row, before the last one, for which this node was accused. If all members
    /// keep freezing, none runs long enough to accuse another.
    accused_before: u32,
    is_accused: bool,
    /// The row ends if the process runs until then.
    steady_at: Time,
}

/// The others see this many returns, which is enough for them to report the member as flapping.
const RETURNS_FREE: u32 = 3;
const STEADY_PERIODS: u32 = 3;

impl Freezes {
    pub(crate) fn on_thawed(&mut self, lasted: Duration, probe_period: Duration, now: Time) {
        let accused = self.accused_before + u32::from(std::mem::take(&mut self.is_accused));
        self.accused_before = if now - lasted < self.steady_at { accused } else { 0 };
        self.steady_at = now + probe_period * STEADY_PERIODS;
    }

    pub(crate) fn on_accused(&mut self) {
        self.is_accused = true;
    }

    /// Until when another freeze is likely, if it is.
    pub(crate) fn expected_until(&self, now: Time) -> Option<Time> {
        (self.accused_before >= RETURNS_FREE && now < self.steady_at).then_some(self.steady_at)
    }
}
