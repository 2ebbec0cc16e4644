//! The byte budget of gossip, the counters that the tuner reads, and the pace that it has set.

use std::time::Duration;

use crate::base::time::Time;
use crate::config::Config;
use crate::flow::budget::{Budget, Traffic};
use crate::flow::pace::{Counted, GossipPace, Load, Outlook};
use crate::node::gossip::{Gossip, GossipCx};

const USUAL_UPDATE_BYTES: f64 = 100.0;

pub(super) struct PaceControl {
    pub budget: Budget,
    tuned: Option<PaceStatus>,
    /// The traffic since the node started.
    pub counted: Counted,
}

/// The current pace of gossip, the load it was chosen for, and the forecast behind it.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct PaceStatus {
    pub pace: GossipPace,
    pub load: Load,
    pub outlook: Outlook,
}

impl PaceControl {
    pub(crate) fn new(config: &Config, now: Time) -> PaceControl {
        PaceControl {
            budget: Budget::new(config.bytes_per_second, now),
            tuned: None,
            counted: Counted::default(),
        }
    }

    /// Counts updates that were put into a packet for `peers` receivers.
    pub(crate) fn note_copies(&mut self, updates: usize, peers: usize, bytes: usize) {
        self.counted.copies += (updates * peers) as u64;
        self.counted.copy_bytes += (bytes * peers) as u64;
    }
}

impl Gossip {
    /// Adds what the byte budget has gained since the last input.
    pub(crate) fn refill_budget(&mut self, now: Time) {
        self.pace.budget.refill(now);
    }

    pub(crate) fn lift_budget(&mut self, now: Time) {
        self.pace.budget.set(0, now);
    }

    pub(crate) fn is_budget_short(&self) -> bool {
        !self.pace.budget.has_reserve()
    }

    pub(crate) fn budget_allows(&self, class: Traffic) -> bool {
        self.pace.budget.allows(class)
    }

    /// Whether the byte budget allows answers to requests for state.
    pub(crate) fn budget_allows_answers(&self) -> bool {
        self.pace.budget.allows_answers()
    }

    /// Charges the byte budget for a response to a sync of this node.
    pub(crate) fn on_sync_received(&mut self, bytes: usize) {
        self.pace.budget.received(bytes as f64);
    }

    /// How long the byte budget needs to send this many updates, at most ten seconds.
    pub(crate) fn budget_time(&self, updates: usize) -> Duration {
        // The tuner measures only what is gossiped.
        let measured = self.pace.tuned.map_or(0.0, |tuned| tuned.load.change_bytes);
        let bytes = updates as f64 * measured.max(USUAL_UPDATE_BYTES);
        self.pace.budget.time_for(bytes).min(Duration::from_secs(10))
    }

    pub(crate) fn pace_status(&self) -> Option<PaceStatus> {
        // The forecast knows only what is gossiped.
        let is_waiting = self.holds_own_updates() || !self.budget_allows(Traffic::Syncs);
        let mut status = self.pace.tuned?;
        status.outlook.meets &= !is_waiting;
        Some(status)
    }

    pub(crate) fn traffic(&self) -> Counted {
        self.pace.counted
    }
}

impl GossipCx<'_> {
    /// Overrides the gossip settings with the pace that the tuner has chosen.
    pub(crate) fn set_pace(&mut self, status: PaceStatus) {
        let before = self.gossip.pace.tuned.replace(status);
        self.env.stats.pace_changes += u64::from(before.is_none_or(|it| it.pace != status.pace));

        // With only a budget, the tuner just reports whether that suffices.
        if self.env.requested.spread_target.is_zero() {
            return;
        }

        let GossipPace { interval, fanout, sends } = status.pace;
        let config = &mut self.env.config;
        (config.tick, config.batch) = (interval, interval);
        (config.fanout, config.eager_fanout) = (fanout as usize, fanout as usize);
        // The send limit is rounded up later, so subtract half a send here.
        let log2 = libm::log2(self.table.size() as f64 + 1.0);
        config.transmit_factor = (f64::from(sends) - 0.5) / log2;
    }

    /// Applies new settings. If they have a target too, the pace stays until the tuner's next step.
    pub(crate) fn on_new_settings(&mut self, older: &Config) {
        let (pace, now) = (&mut self.gossip.pace, self.env.now.mono);
        self.gossip.rounds.settings_changed(now, self.env.config.tick);
        if self.env.requested.bytes_per_second != older.bytes_per_second {
            pace.budget.set(self.env.requested.bytes_per_second, now);
        }
        match pace.tuned {
            Some(status) if self.env.requested.adapts() => self.set_pace(status),
            _ => pace.tuned = None,
        }
    }
}
