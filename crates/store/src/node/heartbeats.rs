//! Tells a silent owner from a slow one. Pings go out only while an ordered command waits for it or
//! avoids it, and their answers wait for no disk.
//!
//! A ping that is answered late shows a lack of CPU, at either end. A new leader would not cure that,
//! and its ballots would take more. So such an owner gets more time for a while.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tidings_proto::Time;

use super::tasks::Address;
use super::{Ask, Node};
use crate::config::Fault;
use crate::message::Question;
use crate::ring::Member;

#[derive(Default)]
pub(super) struct Heartbeats {
    /// The nodes that have been pinged since their last answer to any call.
    missed: BTreeMap<Arc<str>, Missed>,
    /// For each member, the longest time that an answered ping has taken lately, and when it ended.
    delays: BTreeMap<Arc<str>, (Duration, Time)>,
}

/// Pings are counted and not timed, so that a pause of this node blames nobody.
#[derive(Default)]
struct Missed {
    pings: u32,
    next: Time,
}

const PINGS_MAX: u32 = 4;
/// An owner may be silent for so many times its longest delay.
const DELAYS_MAX: u32 = 3;
/// A delay counts half after each such time.
const HALF_LIFE: Duration = Duration::from_secs(15);

impl Heartbeats {
    pub(super) fn note_answer(&mut self, name: &str) {
        self.missed.remove(name);
    }

    /// Only for a ping that was answered. A lost one shows a real failure, and earns no patience.
    pub(super) fn note_delay(&mut self, name: &Arc<str>, delay: Duration, now: Time) {
        if delay > self.delay_of(name, now) {
            self.delays.insert(Arc::clone(name), (delay, now));
        }
    }

    fn delay_of(&self, name: &str, now: Time) -> Duration {
        self.delays.get(name).map_or(Duration::ZERO, |&(delay, ended)| {
            let halvings = now.since(ended).as_secs() / HALF_LIFE.as_secs();
            delay / (1 << halvings.min(31))
        })
    }
}

impl Node {
    /// Does nothing if the last ping is less than a heartbeat ago.
    pub(crate) fn ping(&mut self, to: &Member) {
        if to.name == *self.peers.name() {
            return;
        }

        let next = self.now.mono + self.ping_pause(to);
        let missed = self.heartbeats.missed.entry(Arc::clone(&to.name)).or_default();
        if missed.next <= self.now.mono {
            *missed = Missed { pings: missed.pings.saturating_add(1), next };
            let ask = Ask { to, epoch: self.epoch(), scope: None, question: Question::Ping };
            self.call(Address::NOBODY, ask, None);
        }
    }

    /// Whether it has missed so many times the usual number of pings, and those that it is spared.
    pub(crate) fn is_mute(&self, member: &Member, leniency: u32) -> bool {
        self.heartbeats.missed.get(&member.name).is_some_and(|missed| {
            let excess = missed.pings.saturating_sub(PINGS_MAX * leniency);
            self.ping_pause(member) * excess > self.extra_patience(member)
        })
    }

    pub(crate) fn suspects(&self, member: &Member) -> bool {
        self.is_mute(member, 1) || self.peers.health(&member.name).is_down(self.now.mono)
    }

    /// How much longer than usual a member may be silent. It leaves time to ask another one.
    pub(crate) fn extra_patience(&self, member: &Member) -> Duration {
        if self.config.has(Fault::LearnsNoPatience) {
            return Duration::ZERO;
        }

        let earned = DELAYS_MAX * self.heartbeats.delay_of(&member.name, self.now.mono);
        earned.min(self.config.timeout / 2).saturating_sub(PINGS_MAX * self.ping_pause(member))
    }

    fn ping_pause(&self, member: &Member) -> Duration {
        self.config.heartbeat.max(self.peers.health(&member.name).round_trip() / 2)
    }
}
