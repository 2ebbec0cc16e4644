//! Counts the requests that cross between sites, by their outcome.

use std::sync::atomic::{AtomicU64, Ordering};

use axum::http::StatusCode;
use tidings::sites::Fault;

#[derive(Default)]
pub(crate) struct Crossings {
    /// For the clients of this agent.
    pub(crate) forwarded: Outcomes,
    /// For other sites.
    pub(crate) answered: Outcomes,
}

#[derive(Default)]
pub(crate) struct Outcomes([AtomicU64; 5]);

#[derive(Clone, Copy)]
pub(crate) enum Outcome {
    Ok,
    Refused,
    Failed,
    Unreachable,
    Unknown,
}

impl Outcomes {
    pub(crate) fn add(&self, outcome: Outcome) {
        self.0[outcome as usize].fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn count(&self, outcome: Outcome) -> u64 {
        self.0[outcome as usize].load(Ordering::Relaxed)
    }
}

impl Outcome {
    pub(crate) const OF_ANSWERS: [Outcome; 3] = [Outcome::Ok, Outcome::Refused, Outcome::Failed];

    pub(crate) fn of_answer(status: StatusCode) -> Outcome {
        match status.as_u16() {
            // A missing key and a transaction that was rolled back are ordinary answers.
            ..400 | 404 | 409 => Outcome::Ok,
            500.. => Outcome::Failed,
            _ => Outcome::Refused,
        }
    }

    pub(crate) fn of_fault(fault: Fault) -> Outcome {
        match fault {
            Fault::Denied | Fault::Unknown | Fault::Removed => Outcome::Refused,
            Fault::TooLarge | Fault::Refused | Fault::Stopped => Outcome::Failed,
            Fault::Unreachable | Fault::Conflict => Outcome::Unreachable,
            Fault::OutcomeUnknown => Outcome::Unknown,
        }
    }

    pub(crate) fn as_str(self) -> &'static str {
        match self {
            Outcome::Ok => "ok",
            Outcome::Refused => "refused",
            Outcome::Failed => "failed",
            Outcome::Unreachable => "unreachable",
            Outcome::Unknown => "unknown",
        }
    }
}
