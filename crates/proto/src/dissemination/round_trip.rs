//! Estimates how long a member takes to acknowledge a packet (RFC 9002, section 5).
//!
//! A pause or a shortage of CPU time makes a few acknowledgements very late. A link that is seldom
//! used would need minutes to average them out, so they are remembered apart, and only briefly.

use std::time::Duration;

#[derive(Debug)]
pub(super) struct RoundTripEstimate {
    smoothed: Duration,
    deviation: Duration,
    is_measured: bool,
    /// The last sample if it was late.
    late: Option<Duration>,
}

/// Whether an acknowledgement came within the usual timeout.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Timeliness {
    Timely,
    Late,
}

impl RoundTripEstimate {
    /// The first sample replaces the guess.
    pub(super) fn new(guess: Duration) -> RoundTripEstimate {
        RoundTripEstimate { smoothed: guess, deviation: guess / 2, is_measured: false, late: None }
    }

    pub(super) fn measure(&mut self, sample: Duration) -> Timeliness {
        let usual = self.usual_timeout();
        let timeliness = if sample <= usual { Timeliness::Timely } else { Timeliness::Late };
        self.late = (timeliness == Timeliness::Late).then_some(sample);

        let sample = sample.min(usual * 2);
        if std::mem::replace(&mut self.is_measured, true) {
            self.deviation = (self.deviation * 3 + self.smoothed.abs_diff(sample)) / 4;
            self.smoothed = (self.smoothed * 7 + sample) / 8;
        } else {
            self.deviation = sample / 2;
            self.smoothed = sample;
        }
        timeliness
    }

    pub(super) fn forget_lateness(&mut self) {
        self.late = None;
    }

    /// How long the next acknowledgement will probably take.
    pub(super) fn expected(&self) -> Duration {
        self.late.unwrap_or(self.smoothed)
    }

    /// The timeout before any back-off.
    pub(super) fn timeout(&self) -> Duration {
        let after_lateness = self.late.map_or(Duration::ZERO, |sample| sample * 2);
        self.usual_timeout().max(after_lateness)
    }

    /// The timeout of a member that is not late.
    pub(super) fn usual_timeout(&self) -> Duration {
        let margin = (self.deviation * 4).max(self.smoothed / 4);
        (self.smoothed + margin).max(TIMEOUT_MIN)
    }
}

/// A busy process needs this long to be scheduled.
const TIMEOUT_MIN: Duration = Duration::from_millis(10);
