//! Applies new settings while the node runs.

use std::time::Duration;

use super::swim::detector::HeartbeatState;
use super::swim::members::check_tags;
use super::{Node, PaceStatus, housekeeping_interval};
use crate::base::time::Time;
use crate::config::{Config, ConfigError, Detector, TakesEffect};
use crate::io::{CommandError, Reply};
use crate::node::replica::quota;

/// The value of a setting that only a restart can change.
fn fixed_value(config: &Config, setting: &str) -> String {
    match setting {
        "cluster" => format!("{:?}", config.cluster),
        _ => config.durable.to_string(),
    }
}

impl Node {
    /// Applies new settings at once. If one of them needs a restart, returns an error and changes
    /// nothing.
    pub(super) fn configure(&mut self, newer: Config) -> Result<Reply, CommandError> {
        newer.check().map_err(CommandError::Setting)?;
        let differing = self.gossip.pace.requested.differing(&newer);
        let fixed = differing.iter().find(|(_, takes)| *takes == TakesEffect::Restart);
        if let Some(&(setting, _)) = fixed {
            return Err(CommandError::Setting(ConfigError {
                setting,
                value: fixed_value(&newer, setting),
                expected: format!("{} until a restart", fixed_value(&self.env.config, setting)),
            }));
        }
        if let Some(zone) = self.swim.me().zone() {
            check_tags(&[("zone".to_owned(), zone.to_owned())], &newer.zones)?;
        }
        if differing.is_empty() {
            return Ok(Reply::Done);
        }
        self.env.stats.reconfigured += 1;
        self.env.config = newer.clone();
        let older = std::mem::replace(&mut self.gossip.pace.requested, Box::new(newer));
        self.update_components(&older);
        self.shorten_timers(&older);
        self.gossip().on_new_settings(&older);
        Ok(Reply::Done)
    }

    pub(crate) fn set_pace(&mut self, status: PaceStatus) {
        self.gossip().set_pace(status);
    }

    /// Updates the components that keep their own copy of a setting.
    fn update_components(&mut self, older: &Config) {
        let config = &self.env.config;
        self.swim.health.set_max(config.local_health_max);
        self.replica.events.set_window(config.event_window, config.events_per_origin);
        self.replica.clock.set_bound(config.clock_bound);
        self.swim.heartbeats.counters.reconfigure(config);
        if config.detector != older.detector {
            self.swim.heartbeats.counters.listen_from(self.env.now.mono);
            if config.detector != Detector::Swim {
                self.swim.heartbeats.counters.begin(self.env.id.short(), self.swim.incarnation);
            }
        }
    }

    /// Moves timers forward if their interval became shorter. Each node picks a random time within
    /// the new interval, because all nodes may receive the new settings at once.
    fn shorten_timers(&mut self, older: &Config) {
        let now = self.env.now.mono;
        let config = &self.env.config;
        let rng = &mut self.gossip.pace.rng;
        let mut earlier = |next: &mut Time, interval| {
            if *next != Time::NEVER {
                *next = (*next).min(now + Duration::mul_f64(interval, rng.unit()));
            }
        };
        if config.probe_period < older.probe_period {
            earlier(&mut self.swim.next_probe, config.probe_period);
            earlier(&mut self.swim.next_contact, config.probe_period);
        }
        if config.pull_interval < older.pull_interval {
            earlier(&mut self.replica.pulling.next, config.pull_interval);
        }
        if config.aggregate_interval < older.aggregate_interval {
            earlier(&mut self.aggregates.next, config.aggregate_interval);
        }
        earlier(&mut self.housekeeping, housekeeping_interval(config));
        self.swim.heartbeats.next = HeartbeatState::first(config, now, rng);
        self.swim.seed_turn.countdown = self.swim.seed_turn.countdown.min(config.seed_every);
        self.replica.gc.settings_changed();
        self.replica.store.set_quota(quota(config));
        self.gossip.rounds.settings_changed(now, config.tick);
    }
}
