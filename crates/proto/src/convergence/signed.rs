//! Compares the signed state of members that wait for agreement, although it keeps changing.
//!
//! All report their sum as of one cut. The cut covers every version that any of them held at its
//! first answer, so later changes do not delay the agreement, and no clock can hide an earlier one.

use std::ops::Range;
use std::time::Duration;

use crate::base::time::Time;
use crate::signed::fingerprint::{SignedFingerprint, UNDO_PERIODS};

/// What a member says about its signed state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SignedReport {
    pub cut_ms: u64,
    /// As of the cut, and without the services of members that are not live.
    pub sum: u64,
    /// The lowest cut that leaves out none of its versions.
    pub newest_ms: u64,
}

/// What the reports have to match.
#[derive(Clone, Copy, Debug)]
pub(super) struct SignedGoal {
    pub cut_ms: u64,
    sum: u64,
    /// Members can undo only recent versions, so the cut has to move on at this time.
    until: Time,
}

impl SignedReport {
    pub fn of(fingerprint: &SignedFingerprint, cut_ms: u64) -> SignedReport {
        SignedReport {
            cut_ms,
            sum: fingerprint.as_of(cut_ms).live,
            newest_ms: fingerprint.newest(),
        }
    }
}

impl SignedGoal {
    pub(super) const UNSET: SignedGoal = SignedGoal { cut_ms: 0, sum: 0, until: Time::ZERO };

    /// Follows the state of this node. Returns whether the reports have to match another sum now.
    /// `wait` runs from now to the deadline.
    pub(super) fn follow(
        &mut self,
        own: &SignedFingerprint,
        wait: Range<Time>,
        period: Duration,
    ) -> bool {
        // Without the time to report for a new cut, all members would end up listed as different.
        let now = wait.start;
        let is_ending = self.until > Time::ZERO && wait.end < now + period * 3 / 2;
        if self.until <= now && !is_ending {
            self.until = now + period * (UNDO_PERIODS / 2);
            self.cut_ms = self.cut_ms.max(own.newest());
        }

        let sum = own.as_of(self.cut_ms).live;
        std::mem::replace(&mut self.sum, sum) != sum
    }

    /// Returns the report to keep of a member.
    pub(super) fn on_report(
        &mut self,
        new: SignedReport,
        old: Option<SignedReport>,
    ) -> SignedReport {
        // With the version of each report, a busy author would move the cut for ever.
        let newest_ms = old.unwrap_or(new).newest_ms;
        self.cut_ms = self.cut_ms.max(newest_ms);
        SignedReport { newest_ms, ..new }
    }

    pub(super) fn is_met_by(&self, report: SignedReport) -> bool {
        report.sum == self.sum && report.cut_ms >= report.newest_ms
    }
}
