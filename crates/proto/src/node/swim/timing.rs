//! Adapts the timers of failure detection to a start, a pause of the process, and new settings.

use std::time::Duration;

use crate::config::{Config, Detector};
use crate::flow::RECALLS_MAX;
use crate::node::env::Env;
use crate::node::swim::detector::HeartbeatState;
use crate::node::swim::{MemberNotice, SwimCx};

impl SwimCx<'_> {
    /// Bad local health slows down the probing of live members, but not the search for lost ones.
    pub(crate) fn run_housekeeping(&mut self) {
        let now = self.env.now.mono;
        if self.swim.next_contact <= now {
            self.swim.next_contact = now + self.env.config.probe_period;
            self.swim.announcement_requests = RECALLS_MAX;
            // A fleet is calm while it waits for its seeds, but its work is still to come.
            let has_clear_view = self.swim.synced && self.swim.has_clear_view();
            self.swim.warm_up.on_period(has_clear_view);
            self.dismiss_agreed_losses();
            self.review_start();
            self.recontact_lost();
            self.recontact_unmet();
            self.recontact_forgotten();
            self.check_unconfirmed();
            self.contact_seeds();
            self.review_obstacles();
            self.review_loss();
            self.review_tags();
        }
    }

    pub(crate) fn on_late_timer(&mut self, late: Duration) {
        self.swim.warm_up.on_timer(late);
    }

    /// The node may send from now on.
    pub(crate) fn on_started(&mut self) {
        self.swim.next_probe = self.swim.next_probe.max(self.env.now.mono);
    }

    /// A node that is alone has yet to find its cluster, and may own nothing until then.
    pub(crate) fn on_search_begun(&mut self) {
        self.store_history();
        if self.swim.table.live().is_empty() {
            self.swim.synced = false;
            self.swim.notices.push(MemberNotice::OwnStanding);
        }
    }

    /// Probes and suspicions that ran out while this process was paused prove nothing about the
    /// other members, so they are voided or extended.
    pub(crate) fn on_pause(&mut self, lasted: Duration) {
        let now = self.env.now.mono;
        self.env.stats.probes_voided += self.swim.probes.void() as u64;
        self.swim.health.on_suspected();
        self.swim.judge.on_pause(now + self.env.config.probe_period * 2);
        self.swim.sweeper.cancel();
        self.swim.loss.cancel();
        // Shorter pauses are common in a fleet that lacks CPU time, and damping would fail them all.
        if lasted > self.timeouts().min {
            self.swim.freezes.on_thawed(lasted, self.env.config.probe_period, now);
        }

        // While it reads no answers, it would accuse those whom it probes.
        let listens_at = self.swim.silent_until(self.env).unwrap_or(now);
        self.swim.heartbeats.counters.listen_from(listens_at);
        self.swim.next_probe = self.swim.next_probe.max(listens_at);
    }

    pub(crate) fn on_new_settings(&mut self, older: &Config) {
        let (swim, config, now) = (&mut *self.swim, &self.env.config, self.env.now.mono);
        swim.health.set_max(config.local_health_max);
        swim.heartbeats.counters.reconfigure(config);
        if config.detector != older.detector {
            swim.heartbeats.counters.listen_from(now);
            if config.detector != Detector::Swim {
                swim.heartbeats.counters.begin(self.env.id.short(), swim.incarnation);
            }
        }
        swim.seed_turn.countdown = swim.seed_turn.countdown.min(config.seed_every);
        let period = config.probe_period;
        if period < older.probe_period {
            self.env.shorten(&mut swim.next_probe, period);
            self.env.shorten(&mut swim.next_contact, period);
        }
    }

    pub(crate) fn restart_heartbeats(&mut self) {
        let Env { config, now, timer_rng, .. } = self.env;
        self.swim.heartbeats.next = HeartbeatState::first(config, now.mono, timer_rng);
    }

    /// Does what needs no exact time.
    pub(crate) fn keep_house(&mut self) {
        self.forget_departed();
        if self.swim.synced {
            self.list_unmet();
        }
        self.run_flaps();
    }
}
