//! The anomalies of Lifeguard's experiment (section V): how many members are blocked, for how long,
//! how long they run in between, and what is counted.

use tidings_proto::base::rng::Rng;

use super::rules::{MEMBERS, MILLISECOND, SECOND};

/// Duration of a run. After half of it, a member that was never blocked crashes.
pub(super) const LASTS: u64 = 120 * SECOND;
pub(super) const CRASH_AT: u64 = LASTS / 2;

/// One experiment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Combination {
    /// Members that are blocked at the same time.
    pub anomalous: usize,
    /// Microseconds during which they are blocked, and run in between.
    pub blocked: u64,
    pub free: u64,
    pub seed: u64,
}

pub(super) const ANOMALOUS: [usize; 6] = [1, 4, 8, 16, 24, 32];
const BLOCKED: [u64; 6] =
    [SECOND / 2, 2 * SECOND, 4 * SECOND, 8 * SECOND, 16 * SECOND, 33 * SECOND];
const FREE: [u64; 7] = [
    4 * MILLISECOND,
    16 * MILLISECOND,
    64 * MILLISECOND,
    256 * MILLISECOND,
    SECOND,
    4 * SECOND,
    16 * SECOND,
];

/// All combinations, or nine of them, with each C and D and nearly each I.
pub fn cells(quick: bool, seed: u64) -> Vec<Combination> {
    let mut cells = Vec::new();
    for anomalous in ANOMALOUS {
        for blocked in BLOCKED {
            for free in FREE {
                let seed = Rng::from_u64(seed ^ (cells.len() as u64) << 32).u64();
                cells.push(Combination { anomalous, blocked, free, seed });
            }
        }
    }
    if quick {
        // The last two are the worst for plain SWIM.
        let kept: Vec<usize> = (3..230).step_by(37).chain([238, 245]).collect();
        cells = kept.into_iter().map(|at| cells[at]).collect();
    }
    cells
}

impl Combination {
    /// The first members are blocked, and the last one crashes; apart from that, all members are
    /// equal.
    pub(super) fn is_anomalous(&self, member: usize) -> bool {
        member < self.anomalous
    }

    pub(super) fn victim(&self) -> usize {
        MEMBERS - 1
    }
}

/// The counters of one or more runs.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Tally {
    /// Verdicts about live members that were never blocked: at any member,
    pub false_dead: u64,
    /// and at members that were never blocked either.
    pub false_dead_healthy: u64,
    pub messages: u64,
    pub bytes: u64,
    /// Seconds from the crash to the first verdict of a member that was never blocked.
    pub detections: Vec<f64>,
}

impl Tally {
    pub fn add(&mut self, other: &Tally) {
        self.false_dead += other.false_dead;
        self.false_dead_healthy += other.false_dead_healthy;
        self.messages += other.messages;
        self.bytes += other.bytes;
        self.detections.extend(&other.detections);
    }
}
