//! Tells a silent owner from a slow one. Pings go out only while an ordered command waits for it or
//! avoids it, and their answers wait for no disk.

use std::collections::BTreeMap;
use std::sync::Arc;

use tidings_proto::Time;

use super::tasks::Address;
use super::{Ask, Node};
use crate::message::Question;
use crate::ring::Member;

/// The nodes that have been pinged since their last answer to any call.
pub(super) type Heartbeats = BTreeMap<Arc<str>, Missed>;

/// Pings are counted and not timed, so that a pause of this node blames nobody.
#[derive(Default)]
pub(super) struct Missed {
    pings: u32,
    next: Time,
}

const PINGS_MAX: u32 = 4;

impl Node {
    /// Does nothing if the last ping is less than a heartbeat ago.
    pub(crate) fn ping(&mut self, to: &Member) {
        if to.name == *self.peers.name() {
            return;
        }
        let missed = self.heartbeats.entry(Arc::clone(&to.name)).or_default();
        if missed.next <= self.now.mono {
            let pause = self.config.heartbeat.max(self.peers.health(&to.name).round_trip() / 2);
            *missed = Missed { pings: missed.pings.saturating_add(1), next: self.now.mono + pause };
            let ask = Ask { to, epoch: self.epoch(), scope: None, question: Question::Ping };
            self.call(Address::NOBODY, ask, None);
        }
    }

    /// Whether it has missed so many times the usual number of pings.
    pub(crate) fn is_mute(&self, member: &Member, leniency: u32) -> bool {
        self.heartbeats.get(&member.name).is_some_and(|it| it.pings > PINGS_MAX * leniency)
    }

    pub(crate) fn suspects(&self, member: &Member) -> bool {
        self.is_mute(member, 1) || self.peers.health(&member.name).is_down(self.now.mono)
    }
}
