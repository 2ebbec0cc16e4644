//! Notices that datagrams do not get through, so that streams carry what failure detection needs.

use crate::base::id::NodeId;
use crate::base::time::Time;
use crate::detection::message::put_accusation;
use crate::io::Alarm;
use crate::node::swim::{Swim, SwimCx};

/// What the probes of this node have shown about datagrams.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Datagrams {
    #[default]
    Untested,
    Passing,
    /// At this time a member answered over a stream but no ping, and no ping was answered since.
    Blocked {
        at: Time,
    },
    /// The same, but some ping was answered since.
    Patchy {
        at: Time,
    },
}

/// Datagrams count as blocked for at least this many probe periods.
const BLOCKED_PERIODS: u32 = 30;
const TEST_PINGS: usize = 3;
const ACCUSATIONS_IN_A_STREAM: usize = 32;

impl Datagrams {
    pub(crate) fn are_blocked(self) -> bool {
        matches!(self, Datagrams::Blocked { .. } | Datagrams::Patchy { .. })
    }
}

impl Swim {
    pub(crate) fn datagrams(&self) -> Datagrams {
        self.datagrams
    }

    /// Adds the open accusations to a probe over a stream, or to its answer. Without gossip, each
    /// node would stay the only accuser of a dead member.
    pub(crate) fn put_accusations_for_stream(&self, out: &mut Vec<u8>) {
        if !self.datagrams.are_blocked() {
            return;
        }

        let shared = self.judge.suspicions().filter(|(_, suspicion)| {
            !suspicion.is_hearsay && !self.is_suppressed_suspicion(&suspicion.case.accusers)
        });
        for (slot, suspicion) in shared.take(ACCUSATIONS_IN_A_STREAM) {
            put_accusation(
                out,
                self.table.id(slot),
                suspicion.case.incarnation,
                &suspicion.case.accusers,
            );
        }
    }
}

impl SwimCx<'_> {
    /// Pings a few members, for a node that cannot wait for its next probe.
    pub(crate) fn test_datagrams(&mut self) {
        self.swim.datagrams = Datagrams::Untested;
        let peers = Vec::from_iter(self.swim.table.live().iter().copied().take(TEST_PINGS));
        peers.into_iter().for_each(|slot| self.ping_once(slot));
    }

    /// The member has answered over a stream, but no ping for a whole period.
    pub(super) fn on_datagrams_blocked(&mut self, target: NodeId) {
        let Some(slot) = self.swim.table.find(target) else { return };
        if self.swim.table.is_live(slot) && !self.swim.table.is_suspect(slot) {
            if !self.swim.datagrams.are_blocked() {
                self.swim.sweeper.cancel();
            }
            self.swim.datagrams = Datagrams::Blocked { at: self.env.now.mono };

            self.env.stats.datagrams_blocked += 1;
            let name = self.swim.table.facts(slot).name.to_string();
            self.env.alarm(Alarm::DatagramsBlocked { name });
        }
    }

    /// A ping was answered in a datagram. Time alone must not end the block, or a node that is alone
    /// would stop looking for the others over streams.
    #[inline]
    pub(super) fn on_datagram_answered(&mut self) {
        let now = self.env.now.mono;
        let period = self.env.config.probe_period;
        self.swim.datagrams = match self.swim.datagrams {
            Datagrams::Blocked { at } | Datagrams::Patchy { at }
                if now.since(at) <= period * BLOCKED_PERIODS =>
            {
                Datagrams::Patchy { at }
            }
            _ => Datagrams::Passing,
        };
    }
}
