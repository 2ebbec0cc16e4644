//! The byte budget of gossip, the counters that the tuner reads, and the pace that it has set.

use crate::base::rng::Rng;
use crate::base::time::Time;
use crate::config::Config;
use crate::flow::budget::Budget;
use crate::flow::pace::{Counted, GossipPace, Load, Outlook};
use crate::node::gossip::GossipCx;

pub(crate) struct PaceControl {
    /// The settings as the user gave them. `Env::config` holds those in use.
    pub(crate) requested: Box<Config>,
    pub(crate) budget: Budget,
    pub(crate) tuned: Option<PaceStatus>,
    /// The traffic of gossip since the node started.
    pub(crate) counted: Counted,
    pub(crate) rng: Rng,
}

/// The current pace of gossip, the load it was chosen for, and the forecast behind it.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct PaceStatus {
    pub pace: GossipPace,
    pub load: Load,
    pub outlook: Outlook,
}

impl PaceControl {
    pub(crate) fn new(config: &Config, seed: &[u8; 32], now: Time) -> PaceControl {
        PaceControl {
            requested: Box::new(config.clone()),
            budget: Budget::new(config.bytes_per_second, now),
            tuned: None,
            counted: Counted::default(),
            rng: Rng::fork(seed, "pace"),
        }
    }

    /// Counts updates that were put into a packet for `peers` receivers.
    pub(crate) fn note_copies(&mut self, updates: usize, peers: usize, bytes: usize) {
        self.counted.copies += (updates * peers) as u64;
        self.counted.copy_bytes += (bytes * peers) as u64;
    }
}

impl GossipCx<'_> {
    /// Overrides the gossip settings with the pace that the tuner has chosen.
    pub(crate) fn set_pace(&mut self, status: PaceStatus) {
        let before = self.gossip.pace.tuned.replace(status);
        self.env.stats.pace_changes += u64::from(before.is_none_or(|it| it.pace != status.pace));
        let GossipPace { interval, fanout, sends } = status.pace;
        let config = &mut self.env.config;
        (config.tick, config.batch) = (interval, interval);
        (config.fanout, config.eager_fanout) = (fanout as usize, fanout as usize);
        // The send limit is rounded up later, so subtract half a send here.
        let log2 = libm::log2(self.swim.table.size() as f64 + 1.0);
        config.transmit_factor = (f64::from(sends) - 0.5) / log2;
    }

    /// Applies new settings. If they have a target too, the pace stays until the tuner's next step.
    pub(crate) fn on_new_settings(&mut self, older: &Config) {
        let pace = &mut self.gossip.pace;
        if pace.requested.bytes_per_second != older.bytes_per_second {
            pace.budget.set(pace.requested.bytes_per_second, self.env.now.mono);
        }
        match pace.tuned {
            Some(status) if pace.requested.adapts() => self.set_pace(status),
            _ => pace.tuned = None,
        }
    }
}
