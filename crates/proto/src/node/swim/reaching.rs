//! Asks members in the way that [`Reach`] chooses, and tells it what the probes show.

use std::net::SocketAddr;

use crate::base::id::NodeId;
use crate::detection::detours::Obstacle;
use crate::detection::message::put_accusation;
use crate::detection::probe::Purpose;
use crate::detection::reach::{Batch, Carrier, Datagrams, Errand, Reach, Terrain, UnderWay};
use crate::membership::record::Standing;
use crate::membership::table::Slot;
use crate::node::env::Env;
use crate::node::env::requests::RequestKind;
use crate::node::swim::{Swim, SwimCx};

const TEST_PINGS: usize = 3;
const ACCUSATIONS_IN_A_STREAM: usize = 32;
/// A leave is over after this many probe periods, unless updates spread slowly.
const LEAVING_PERIODS: u32 = 6;

impl Swim {
    pub(crate) fn datagrams(&self) -> Datagrams {
        self.reach.datagrams()
    }

    pub(crate) fn carrier(&self) -> Carrier {
        self.reach.carrier()
    }

    pub(crate) fn room(&self, batch: Batch, carrier: Carrier, env: &Env) -> usize {
        Reach::room(batch, carrier, self.under_way(env))
    }

    pub(crate) fn under_way(&self, env: &Env) -> UnderWay {
        let kinds = || env.asked.values().map(|asked| &asked.ask);
        UnderWay {
            members: self.table.size(),
            probes: self.probes.len(),
            requests: env.asked.len(),
            roll_calls: kinds().filter(|kind| matches!(kind, RequestKind::RollCall)).count(),
            farewells: kinds().filter(|kind| matches!(kind, RequestKind::Farewell)).count(),
        }
    }

    /// Adds the open accusations to a probe over a stream, or to its answer. Without gossip, each
    /// node would stay the only accuser of a dead member.
    pub(crate) fn put_accusations_for_stream(&self, out: &mut Vec<u8>) {
        if self.carrier() == Carrier::Datagram {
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
    /// Tries all direct paths to a node that may not be a member. If it answers, the two sync.
    pub(crate) fn contact(&mut self, target: NodeId, addr: SocketAddr) {
        if addr != self.swim.me().addr {
            let given = self.env.config.probe_period;
            self.send_ping(target, addr, Purpose::Recontact, Terrain::Unknown, given);
        }
    }

    /// Asks a member whose silence would prove nothing new. If it answers, the two sync.
    pub(super) fn search(&mut self, slot: Slot) {
        self.probe(slot, Purpose::Recontact, self.env.config.probe_period);
    }

    /// Asks one of many members for a sign of life, as cheaply as possible.
    pub(super) fn hail(&mut self, slot: Slot) {
        match self.swim.carrier() {
            Carrier::Datagram => self.ping_once(slot),
            Carrier::Stream => self.search(slot),
        }
    }

    /// When most members leave together, they tell mainly each other that they have left. The few
    /// that stay would find that out one probe at a time.
    pub(super) fn see_off(&mut self, leaver: NodeId) {
        let at = self.env.now.mono + self.env.config.probe_period * LEAVING_PERIODS;
        self.swim.reach.plan(leaver, Errand::SeeOff, at);
    }

    pub(super) fn run_errands(&mut self) {
        let now = self.env.now.mono;
        if self.swim.reach.next_deadline() > now {
            return;
        }

        let busy = self.swim.under_way(self.env);
        let table = &self.swim.table;
        let is_wanted = |member, errand| {
            table.find(member).is_some_and(|slot| match errand {
                Errand::Recheck => table.is_unconfirmed(slot),
                Errand::SeeOff => table.standing(slot) == Standing::Leaving,
            })
        };
        let batch = self.swim.reach.take_batch(busy, is_wanted, self.env.config.tick, now);

        for (member, errand) in batch {
            let slot = self.swim.table.find(member).expect("only members are wanted");
            match errand {
                Errand::Recheck => self.hail(slot),
                Errand::SeeOff => self.probe(slot, Purpose::Witness, self.env.config.probe_period),
            }
        }
    }

    /// Pings a few members, for a node that cannot wait for its next probe.
    pub(crate) fn test_datagrams(&mut self) {
        self.swim.reach.doubt_datagrams();
        let peers = Vec::from_iter(self.swim.table.live().iter().copied().take(TEST_PINGS));
        peers.into_iter().for_each(|slot| self.ping_once(slot));
    }

    /// The member has answered over a stream, but no ping for a whole period.
    pub(super) fn on_datagrams_blocked(&mut self, target: NodeId) {
        let Some(slot) = self.swim.table.find(target) else { return };
        if self.swim.table.is_live(slot) && !self.swim.table.is_suspect(slot) {
            if self.swim.carrier() == Carrier::Datagram {
                self.swim.sweeper.cancel();
            }
            self.swim.reach.on_datagrams_blocked(self.env.now.mono);

            self.env.stats.datagrams_blocked += 1;
            self.on_hint(target, Obstacle::DatagramsBlocked);
        }
    }
}
