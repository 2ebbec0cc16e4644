//! The values that the model of memberlist is compared with: the paper's, and our own.

use crate::report::table::{Origin, Tolerance};

pub(super) const TABLE_IV: Origin = Origin::SecondHand("Table IV");
pub(super) const TABLE_VI: Origin = Origin::SecondHand("Table VI");

/// The paper's values for one configuration as printed, in percent of plain SWIM.
#[derive(Clone, Copy)]
pub(super) struct PaperShares {
    pub(super) false_dead: &'static str,
    pub(super) false_dead_healthy: &'static str,
    pub(super) messages: &'static str,
}

/// Our own ranges for one configuration, in percent of plain SWIM.
#[derive(Clone, Copy)]
pub(super) struct ShareRanges {
    pub(super) false_dead: Tolerance,
    pub(super) false_dead_healthy: Tolerance,
    pub(super) messages: Tolerance,
}

pub(super) struct ModelExpectation {
    pub(super) paper: Option<PaperShares>,
    pub(super) whole_grid: ShareRanges,
    /// The quick form has few combinations, chosen for their false positives, so its shares differ.
    /// These ranges surround the means of seeds 1 to 3.
    pub(super) quick_grid: ShareRanges,
    /// The median seconds to the first detection in our earlier simulation.
    pub(super) detection: f64,
}

/// All of Lifeguard at alpha 5. The paper's shares hold for no other alpha.
pub(super) const LIFEGUARD: PaperShares = paper("1.53", "1.89", "110.59");
pub(super) const LIFEGUARD_BYTES: &str = "97.97";
/// The FP- of plain SWIM in the paper, in percent of its FP.
pub(super) const SWIM_HEALTHY_SHARE: &str = "0.4";
/// Plain SWIM in our earlier simulation: its FP, and the median seconds to the first detection.
pub(super) const SWIM_FALSE_DEAD: f64 = 49_325.0;
pub(super) const SWIM_DETECTION: f64 = 12.26;

/// In the order of [`super::rules::CONFIGURATIONS`], without plain SWIM.
pub(super) const MODELS: [ModelExpectation; 6] = [
    ModelExpectation {
        paper: Some(paper("67.72", "32.88", "98.46")),
        whole_grid: ranges(near(79.8, 10.0), near(66.8, 10.0), 94.4),
        quick_grid: ranges(near(79.0, 10.0), near(79.0, 10.0), 98.6),
        detection: 12.38,
    },
    ModelExpectation {
        paper: Some(paper("3.00", "6.71", "111.31")),
        whole_grid: ranges(near(1.15, 0.5), RARE, 119.3),
        quick_grid: ranges(near(1.46, 0.5), RARE, 120.5),
        detection: 12.24,
    },
    ModelExpectation {
        paper: Some(paper("94.08", "44.57", "100.07")),
        whole_grid: ranges(near(100.1, 6.0), near(97.6, 6.0), 100.0),
        quick_grid: ranges(near(100.8, 6.0), near(100.8, 6.0), 100.1),
        detection: 12.26,
    },
    ModelExpectation {
        paper: Some(LIFEGUARD),
        whole_grid: ranges(near(0.89, 0.5), RARE, 113.7),
        quick_grid: ranges(near(1.19, 0.5), RARE, 118.9),
        detection: 12.32,
    },
    ModelExpectation {
        paper: None,
        whole_grid: ranges(near(1.74, 0.8), RARE, 112.7),
        quick_grid: ranges(near(1.66, 0.8), RARE, 118.8),
        detection: 10.22,
    },
    ModelExpectation {
        paper: None,
        whole_grid: ranges(near(21.9, 6.0), near(13.3, 6.0), 109.3),
        quick_grid: ranges(near(19.4, 6.0), near(18.2, 6.0), 114.8),
        detection: 6.35,
    },
];

/// Our runs gave at most 0.04 %. FP come in bursts, so the limit leaves room.
const RARE: Tolerance = Tolerance::AtMost(0.5);

const fn paper(
    false_dead: &'static str,
    false_dead_healthy: &'static str,
    messages: &'static str,
) -> PaperShares {
    PaperShares { false_dead, false_dead_healthy, messages }
}

const fn ranges(
    false_dead: Tolerance,
    false_dead_healthy: Tolerance,
    messages: f64,
) -> ShareRanges {
    ShareRanges { false_dead, false_dead_healthy, messages: near(messages, 3.0) }
}

const fn near(of: f64, tolerance: f64) -> Tolerance {
    Tolerance::Near { of, tolerance }
}
