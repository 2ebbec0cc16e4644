//! Decides when a process that has just started begins to accuse members that are merely slow.
//!
//! When a fleet starts at once, all members are short of CPU time. Each accusation costs every
//! member several signatures, and that work would make further probes fail.

/// It ends with the first clear view, or after `PERIODS_MAX`.
#[derive(Debug)]
pub(crate) struct WarmUp {
    periods_left: u32,
}

const PERIODS_MAX: u32 = 30;

impl Default for WarmUp {
    fn default() -> WarmUp {
        WarmUp { periods_left: PERIODS_MAX }
    }
}

impl WarmUp {
    pub(crate) fn lasts(&self) -> bool {
        self.periods_left > 0
    }

    pub(crate) fn on_period(&mut self) {
        self.periods_left = self.periods_left.saturating_sub(1);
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
}
