//! The longest time that a cluster needs to converge after all faults have ended.
//!
//! The bound is the sum of the steps that may have to happen one after the other.

use std::time::Duration;

use super::budget::DEBT_MAX;
use super::{spread_time, suspicion_min};
use crate::config::{Config, Detector};

/// Timeout of a sync request without progress. A request that began before the end of a fault can
/// occupy one of the `syncs_max` syncs for this long.
pub const SYNC_TIMEOUT: Duration = Duration::from_secs(10);
/// Interval at which a failed disk is tried again: first with a small write, then with everything
/// in memory.
pub const DISK_RETRY: Duration = Duration::from_secs(1);
/// Deleted members that a node asks to announce themselves in one period. This limits traffic after
/// a large partition heals.
pub const RECALLS_MAX: usize = 32;

/// The parts of the bound, in the order in which they happen in the worst case.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Healing {
    /// The sides of a partition find each other. The cluster contacts each lost member `recontacts`
    /// times per period (after three periods, the chance of no contact is e^-9 with the default),
    /// and deleted members through a seed every `seed_every` periods. In the meantime old requests
    /// time out and disks are tried again; the longer of the two counts. With a byte budget, the
    /// debt is paid back first, and the repair has to fit the budget.
    pub contact: Duration,
    /// Deleted members are asked to announce themselves, 32 per period and node.
    pub recall: Duration,
    /// Every failed member is probed. Each node probes one of n members per period, so the chance
    /// that nobody probes a given one in k periods is e^-k; the bound uses k = 5 + ln n. The local
    /// health score of a prober can stretch its first period. Other detectors wait for their own
    /// limit of silence.
    pub detection: Duration,
    /// A suspicion becomes a verdict. That takes at most the longest suspicion, the shortest one
    /// again if a late packet of the suspect arrived, and the wait after a refused connection.
    pub suspicion: Duration,
    /// Syncs spread what gossip missed. If each node syncs with one peer per round, the number of
    /// nodes in sync doubles: log2 n rounds, and three for the last nodes (Karp et al. 2000). A
    /// round takes a period, the time that gossip gets before a sync starts, and two round trips.
    pub repair: Duration,
}

impl Healing {
    /// The bound for a cluster of this size, or `None` without anti-entropy, because gossip alone
    /// misses a member now and then. Clocks do not matter, because entries are merged whatever
    /// their timestamps are. Round trips are assumed to be shorter than the probe timeout.
    pub fn of(config: &Config, nodes: usize) -> Option<Healing> {
        if !config.anti_entropy {
            return None;
        }
        let (n, period) = (nodes.max(2) as f64, config.probe_period);
        let (ln, log2) = (libm::log(n), libm::log2(n));
        let stretched = period * (config.local_health_max + 1);
        let shortest = suspicion_min(config, nodes.max(2));
        let spread = match config.gossip {
            false => Duration::ZERO,
            // An adaptive pace is limited so that all rounds together take at most half of the
            // shortest suspicion.
            true if config.adapts() => shortest.max(spread_time(config, nodes.max(2))),
            true => spread_time(config, nodes.max(2)),
        };
        let debt = if config.bytes_per_second > 0 { DEBT_MAX } else { Duration::ZERO };
        Some(Healing {
            contact: (period * (3 + config.seed_every)).max(SYNC_TIMEOUT + DISK_RETRY * 2) + debt,
            recall: period.mul_f64(n / RECALLS_MAX as f64),
            detection: stretched + period.mul_f64(5.0 + ln) + silence(config, ln),
            suspicion: shortest.mul_f64(config.suspicion_beta) + shortest + config.refused_wait,
            repair: (period + spread + config.probe_timeout * 2).mul_f64(log2 + 3.0),
        })
    }

    /// The parts with their names.
    pub fn parts(&self) -> [(&'static str, Duration); 5] {
        [
            ("contact", self.contact),
            ("recall", self.recall),
            ("detection", self.detection),
            ("suspicion", self.suspicion),
            ("repair", self.repair),
        ]
    }

    pub fn total(&self) -> Duration {
        self.parts().iter().map(|(_, part)| *part).sum()
    }
}

/// How long a heartbeat detector accepts silence. Counters arrive through other nodes, ln n periods
/// late. Phi with an exponential distribution and a mean of two periods (half of the heartbeats
/// lost) reaches the threshold after `threshold * ln 10` means; the normal distributions are
/// faster.
fn silence(config: &Config, ln_n: f64) -> Duration {
    let period = config.probe_period;
    match config.detector {
        Detector::Swim => Duration::ZERO,
        Detector::Heartbeat => period.mul_f64(f64::from(config.heartbeat_rounds) + ln_n),
        Detector::Phi(_) => {
            let means = config.phi_threshold * std::f64::consts::LN_10;
            let mean = period * 2 + config.phi_min_deviation;
            mean.mul_f64(means) + config.phi_pause + period.mul_f64(ln_n)
        }
    }
}

/// Time after the last fault within which all running members are equal: the sum of the parts of
/// [`Healing`].
pub fn converged_within(config: &Config, nodes: usize) -> Option<Duration> {
    Healing::of(config, nodes).map(|healing| healing.total())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bound_grows_slowly_with_the_cluster_and_with_slower_settings() {
        let total = |config: &Config, n| converged_within(config, n).expect("anti-entropy is on");
        let lan = Config::lan();
        let (ten, thousand) = (total(&lan, 10), total(&lan, 1000));
        assert!(ten < thousand && thousand < ten * 2, "{ten:?} {thousand:?}");
        assert!(total(&Config::local(), 10) < ten && ten < total(&Config::wan(), 10));
        let slower = [
            Config { probe_period: Duration::from_secs(2), ..Config::lan() },
            Config { pause_tolerated: Duration::from_secs(9), ..Config::lan() },
            Config { suspicion_beta: 9.0, ..Config::lan() },
            Config { seed_every: 20, ..Config::lan() },
            Config { local_health_max: 16, ..Config::lan() },
            Config { tick: Duration::from_secs(1), ..Config::lan() },
            Config { probe_timeout: Duration::from_millis(900), ..Config::lan() },
        ];
        for config in slower {
            assert!(total(&config, 10) > ten, "{config:?}");
        }
        let deaf = Config { anti_entropy: false, ..Config::lan() };
        assert_eq!(converged_within(&deaf, 10), None);
    }
}
