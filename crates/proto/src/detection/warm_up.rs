//! Decides when a process that has just started begins to accuse members that are merely slow.
//!
//! When a fleet starts at once, all members are short of CPU time. Each accusation costs every
//! member several signatures, and that work would make further probes fail.

use std::time::Duration;

/// It ends with the first clear view of a synced node, or after `PERIODS_MAX`. Neither counts while
/// the node is short of CPU time, because the start of a fleet then takes longer too.
#[derive(Debug)]
pub(crate) struct WarmUp {
    periods_left: u32,
    /// For so many further periods, the node counts as short of CPU time.
    starved_periods: u32,
}

const PERIODS_MAX: u32 = 30;
/// A timer that runs this late shows that the node is short of CPU time.
const LATE: Duration = Duration::from_millis(60);
const STARVED_PERIODS: u32 = 10;

impl Default for WarmUp {
    fn default() -> WarmUp {
        WarmUp { periods_left: PERIODS_MAX, starved_periods: 0 }
    }
}

impl WarmUp {
    /// Whether a probe without an answer accuses nobody.
    pub(crate) fn excuses(&self, is_connected: bool) -> bool {
        // A starved node may not have seen the connection yet, or even have tried it.
        self.lasts() && (is_connected || self.starved_periods > 0)
    }

    pub(crate) fn on_timer(&mut self, late: Duration) {
        if late >= LATE {
            self.starved_periods = STARVED_PERIODS;
        }
    }

    pub(crate) fn on_period(&mut self, has_clear_view: bool) {
        if self.starved_periods > 0 {
            self.starved_periods -= 1;
        } else if has_clear_view {
            self.end();
        } else {
            self.periods_left = self.periods_left.saturating_sub(1);
        }
    }

    /// Most of the work of a start comes after the node has found its cluster.
    pub(crate) fn on_synced(&mut self) {
        if self.lasts() {
            self.periods_left = PERIODS_MAX;
        }
    }

    pub(crate) fn end(&mut self) {
        self.periods_left = 0;
    }

    fn lasts(&self) -> bool {
        self.periods_left > 0
    }
}
