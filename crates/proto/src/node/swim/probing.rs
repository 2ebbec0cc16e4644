//! The life of a probe, in the order in which it happens.
//!
//! 1. Once in a period, the node chooses a member and pings it.
//! 2. The ack ends the probe (`acks.rs`). Nearly every probe ends here.
//! 3. Without an ack, the probe escalates: it asks helpers, tries a stream, and repeats the ping.
//! 4. If nothing answers until its end, the node accuses the member.
//!
//! Probes with another purpose take the same steps, and differ as [`Purpose::plan`] says.

use std::net::SocketAddr;
use std::time::Duration;

use crate::base::id::NodeId;
use crate::base::time::Time;
use crate::config::{Config, ProbeOrder};
use crate::detection::pairing;
use crate::detection::probe::{
    Consequence, FirstWait, Paths, Pings, Probe, Purpose, StreamUse, Timer, direct_timeout,
};
use crate::detection::reach::{Datagrams, Terrain};
use crate::io::Status;
use crate::membership::record::Cause;
use crate::membership::table::{ME, Slot, Table};
use crate::node::swim::SwimCx;
use crate::wire::frame::kind;

impl SwimCx<'_> {
    pub(crate) fn run_probes(&mut self) {
        let now = self.env.now.mono;
        while let Some((seq, timer)) = self.swim.probes.due(now) {
            match timer {
                Timer::Escalate => self.escalate(seq),
                Timer::Repeat => self.repeat_ping(seq),
                Timer::End => self.probe_ended(seq),
            }
        }
        if self.swim.next_probe <= now {
            let period = self.swim.health.stretch(self.env.config.probe_period);
            self.swim.next_probe = now + period;
            match self.next_target().map(|turn| self.unsuspected(turn)) {
                Some(slot) => {
                    self.probe(slot, Purpose::Round, period);
                    self.retry_blocked_streams(slot, period);
                }
                // There is no member to suspect wrongly.
                None => self.swim.health.probe_succeeded(),
            }
        }
    }

    /// The member that this node probes in this period.
    fn next_target(&mut self) -> Option<Slot> {
        let (swim, env) = (&mut *self.swim, &*self.env);
        let peers = swim.table.live().len();
        let period = swim.pairing.advance(env.now.wall_ms, env.config.probe_period);
        match period.filter(|_| env.config.probe_order == ProbeOrder::Paired && peers > 0) {
            Some(period) => {
                let order = self.gossip.order();
                let distance =
                    pairing::distance(&env.key, order.digest(&swim.table), peers, period);
                Some(order.after_me(&swim.table, distance))
            }
            None => swim.table.next_to_probe(&mut swim.rng_probe),
        }
    }

    /// Probes a member out of turn because the program could not reach it. A program may report
    /// every request that fails, so this starts at most two probes per period.
    pub(crate) fn probe_reported(&mut self, member: NodeId) {
        let (swim, now) = (&mut *self.swim, self.env.now.mono);
        let trusted = |&slot: &Slot| slot != ME && swim.status_of(slot) == Status::Alive;
        let Some(slot) = swim.table.find(member).filter(trusted) else { return };
        if now < swim.next_reported_probe || swim.probes.is_asked(member, Purpose::Round) {
            return;
        }
        let period = swim.health.stretch(self.env.config.probe_period);
        swim.next_reported_probe = now + period / 2;
        self.probe(slot, Purpose::Round, period);
    }

    pub(crate) fn probe(&mut self, slot: Slot, purpose: Purpose, given: Duration) {
        let (id, addr) = (self.swim.table.id(slot), self.swim.table.addr(slot));
        if addr != self.swim.me().addr {
            return self.send_ping(id, addr, purpose, Terrain::Known, given);
        }
        self.on_missed(id, addr);
        if purpose == Purpose::Round {
            // This node uses the member's address now, so the member is gone.
            self.accuse(id, Cause::Replaced);
        }
    }

    /// Pings `target`, or any node at `addr` if `target` is the default id. The probe ends after
    /// `given`.
    pub(super) fn send_ping(
        &mut self,
        target: NodeId,
        addr: SocketAddr,
        purpose: Purpose,
        terrain: Terrain,
        given: Duration,
    ) {
        let (now, plan) = (self.env.now.mono, purpose.plan());
        let timeout = match plan.wait {
            FirstWait::Ack => self.ack_timeout(target),
            FirstWait::AckOrHalf => self.ack_timeout(target).min(given / 2),
            FirstWait::Brief => self.ack_timeout(target).min(self.env.config.refused_wait * 2 / 3),
            FirstWait::Share(share) => given.mul_f64(share),
        };
        let stream_use = self.swim.reach.stream_use(plan.paths, terrain);
        let probe = Probe {
            target,
            incarnation: (plan.silence == Consequence::Confirmation)
                .then(|| self.incarnation_of(target))
                .flatten(),
            addr,
            purpose,
            stream_use,
            fingerprints: self.fingerprints(),
            sent: now,
            timeout_at: now + timeout,
            ends_at: now + given,
            repeat_at: Time::NEVER,
            repeated: false,
            escalated: purpose == Purpose::Recontact && stream_use == StreamUse::Never,
            helpers: Vec::new(),
            nacks: 0,
            stream: None,
            is_connected: false,
        };
        let Some(seq) = self.swim.probes.start(probe) else { return };

        self.env.stats.probes_sent += u64::from(plan.pings != Pings::Delayed);
        match plan.pings {
            Pings::Repeated | Pings::One => self.send_first_ping(seq, (target, addr), purpose),
            Pings::Steady => self.continue_diagnosis(seq),
            Pings::Delayed => {}
        }
        if stream_use == StreamUse::AtOnce {
            let probe = self.swim.probes.get_mut(seq).expect("it has just started").clone();
            self.probe_by_stream(seq, &probe);
        }
    }

    /// The member has answered, on any path.
    pub(crate) fn probe_succeeded(&mut self, probe: &Probe) {
        if probe.purpose == Purpose::Round {
            self.swim.health.probe_succeeded();
            self.swim.loss.on_probe_succeeded(probe.escalated);
        }
        self.tell_asker(probe, kind::INDIRECT_ACK);
        self.swim.misses.forget(probe.target);
        self.reached(probe.target, probe.sent);
    }

    /// The first ping was not answered in time. Tries all other paths at once (SWIM, section 3.1).
    fn escalate(&mut self, seq: u16) {
        let Some(probe) = self.swim.probes.get_mut(seq) else { return };
        probe.escalated = true;
        let (probe, plan) = (probe.clone(), probe.purpose.plan());

        if plan.paths == Paths::All {
            self.ping_through_helpers(seq, &probe);
        }
        if probe.stream_use != StreamUse::Never {
            self.probe_by_stream(seq, &probe);
        }

        let is_live = |table: &Table| table.find(probe.target).is_some_and(|it| table.is_live(it));
        match plan.pings {
            Pings::Delayed if !is_live(&self.swim.table) => _ = self.swim.probes.end(seq),
            Pings::Repeated | Pings::Delayed => self.repeat_ping(seq),
            Pings::Steady => self.ping_neighbours(probe.target),
            Pings::One => {
                self.env.stats.nacks_sent += u64::from(self.tell_asker(&probe, kind::NACK));
            }
        }
    }

    fn repeat_ping(&mut self, seq: u16) {
        let fingerprints = self.fingerprints();
        let Some(probe) = self.swim.probes.get_mut(seq) else { return };
        let plan = probe.purpose.plan();
        probe.repeated = true;
        probe.fingerprints = fingerprints;
        if plan.pings == Pings::Steady {
            return self.continue_diagnosis(seq);
        }

        // The final check is repeated quickly, and in bad local health it outlasts the verdict.
        let table = &self.swim.table;
        let is_lost = table.find(probe.target).is_some_and(|slot| table.is_lost(slot));
        if plan.silence == Consequence::Confirmation && is_lost {
            probe.repeat_at = Time::NEVER;
            return;
        }

        // The timeout of a final check follows `refused_wait`, and so can be next to nothing.
        let pause = probe.timeout_at.since(probe.sent).max(shortest_timeout(&self.env.config));
        probe.repeat_at = self.env.now.mono + pause;
        let (target, addr) = (probe.target, probe.addr);
        self.env.stats.probes_repeated += 1;
        self.send_repeated_ping(seq, (target, addr));
    }

    /// Nothing has answered.
    fn probe_ended(&mut self, seq: u16) {
        let Some(probe) = self.end_as_missed(seq) else { return };
        if probe.purpose == Purpose::Round && !self.has_moved(&probe) {
            self.doubt_self(&probe);
        }
        if !self.excuses(&probe) {
            self.conclude(&probe, probe.purpose.plan().silence, probe.cause_of_silence());
        }
    }

    /// Whether the target may only be as busy with its start as this node is.
    fn excuses(&self, probe: &Probe) -> bool {
        probe.purpose.plan().accuses() && self.swim.warm_up.excuses(probe.is_connected)
    }

    /// A regular probe has failed. If its helpers were silent too, the fault may be this node's.
    fn doubt_self(&mut self, probe: &Probe) {
        self.env.stats.probes_failed += 1;
        self.swim.detours.forget(probe.target);

        // Missing nacks are excused if none can arrive, or if their helpers may have died too.
        // Otherwise each dead member would slow down the search for the next one.
        let helpers = probe.helpers.len() as u32;
        let is_excused = matches!(self.swim.datagrams(), Datagrams::Blocked { .. })
            || probe.nacks > 0 && self.swim.has_clear_view();
        self.swim.health.probe_failed(helpers, if is_excused { helpers } else { probe.nacks });
        self.swim.health.found_silent(probe.target);
        if probe.nacks < helpers && !self.excuses(probe) {
            self.begin_sweep(probe.cause_of_silence());
        }
    }

    /// Ends a probe that did not find its target.
    pub(super) fn end_as_missed(&mut self, seq: u16) -> Option<Probe> {
        let probe = self.swim.probes.end(seq)?;
        let table = &self.swim.table;
        let is_lost = || table.find(probe.target).is_some_and(|slot| !table.is_live(slot));
        // The other probes of a live member try only datagrams.
        if probe.purpose.plan().accuses() || is_lost() {
            self.on_missed(probe.target, probe.addr);
        }
        Some(probe)
    }

    pub(super) fn conclude(&mut self, probe: &Probe, consequence: Consequence, cause: Cause) {
        match consequence {
            Consequence::Nack if !probe.escalated => _ = self.tell_asker(probe, kind::NACK),
            Consequence::Nack | Consequence::Nothing => {}
            _ if self.has_moved(probe) => {}
            // Behind a cut link, all witnesses would accuse it anew.
            Consequence::Confirmation if has_refuted(&self.swim.table, probe) => {}
            Consequence::Accusation | Consequence::Confirmation => {
                self.on_probe_failed(probe.target, cause);
            }
            Consequence::Retirement => self.retire(probe.target),
            Consequence::Blockage => self.on_datagrams_blocked(probe.target),
            Consequence::Diagnosis => self.end_diagnosis(probe),
        }
    }

    /// Whether the member has moved to another address since. Then silence at the old one proves
    /// nothing.
    fn has_moved(&self, probe: &Probe) -> bool {
        let known = self.swim.table.find(probe.target);
        known.is_some_and(|slot| self.swim.table.addr(slot) != probe.addr)
    }

    fn incarnation_of(&self, member: NodeId) -> Option<u64> {
        self.swim.table.find(member).map(|slot| self.swim.table.incarnation(slot))
    }

    fn ack_timeout(&self, member: NodeId) -> Duration {
        let rtt = self.swim.table.find(member).and_then(|slot| self.swim.table.rtt(slot));
        let floor = shortest_timeout(&self.env.config);
        self.swim.health.stretch(direct_timeout(rtt, floor, self.env.config.probe_timeout))
    }
}

fn shortest_timeout(config: &Config) -> Duration {
    (config.probe_period / 5).min(config.probe_timeout)
}

/// Whether the member has announced a later incarnation than the one that a witness asks about.
fn has_refuted(table: &Table, probe: &Probe) -> bool {
    let asked = probe.incarnation.zip(table.find(probe.target));
    asked.is_some_and(|(incarnation, slot)| table.incarnation(slot) > incarnation)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::detection::message::Ping;
    use crate::io::Output;
    use crate::node::alone::Alone;
    use crate::wire::frame::Frames;
    use crate::wire::packet::HEADER_BYTES;

    /// The kinds of the first two pings to a member that does not answer.
    fn pings() -> Vec<u8> {
        let mut node = Alone::new(Config::lan());
        let member = node.add_member(2);
        node.swim.next_probe = Time::NEVER;
        node.swim().probe(member, Purpose::Round, Config::lan().probe_period);
        node.wait(Config::lan().probe_timeout);
        node.swim().run_probes();
        let out = &node.env.out;
        let first_frame = |item: &Output| match item {
            Output::Datagram { bytes, .. } => Some(out.bytes[bytes.start + HEADER_BYTES]),
            _ => None,
        };
        out.items.iter().filter_map(first_frame).collect()
    }

    #[test]
    fn a_ping_is_short_only_at_first() {
        assert_eq!(pings(), [kind::SHORT_PING, kind::PING]);
    }

    #[test]
    fn a_refused_datagram_starts_one_stream_probe_and_accuses_nobody() {
        for purpose in [Purpose::Round, Purpose::Witness, Purpose::Datagrams, Purpose::Retired] {
            let mut node = Alone::new(Config::lan());
            let member = node.add_member(2);
            let addr = node.swim.table.addr(member);
            node.swim().probe(member, purpose, Config::lan().probe_period);
            (0..3).for_each(|_| node.swim().on_unreachable(addr));
            assert_eq!(node.swim.status_of(member), Status::Alive, "{purpose:?}");
            let judges = matches!(purpose, Purpose::Round | Purpose::Witness);
            assert_eq!(node.env.stats.stream_probes_sent, u64::from(judges), "{purpose:?}");
        }
    }

    #[test]
    fn only_the_target_of_a_short_ping_acknowledges_it() {
        let mut node = Alone::new(Config::lan());
        for (target, expected) in [(node.env.id, kind::ACK), (NodeId([2; 16]), kind::NOT_ME)] {
            let (mut frame, mut answer) = (Vec::new(), Vec::new());
            let fingerprints = Default::default();
            Ping { seq: 7, target: target.short(), fingerprints }.put_short(&mut frame);
            let (_, body) = Frames::new(&frame).next().unwrap().unwrap();
            let ping = Ping::decode_short(body, node.env.id).unwrap();
            node.swim().answer_ping(&ping, None, NodeId::default(), &mut answer);
            assert_eq!(answer[0], expected);
            assert!(answer.len() <= frame.len(), "a stranger gets no more than it sent");
        }
    }
}
