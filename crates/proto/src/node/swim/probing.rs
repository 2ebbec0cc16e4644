//! Probes members, and decides what an answer or silence means for the probe.

use std::net::SocketAddr;
use std::time::Duration;

use crate::base::id::NodeId;
use crate::base::time::Time;
use crate::config::{Config, ProbeOrder};
use crate::detection::message::{Ack, Ping, PingReq, StateSummary, put_answer};
use crate::detection::pairing;
use crate::detection::probe::{Probe, Purpose, StreamUse, Timer, direct_timeout, nack_after};
use crate::detection::reach::{Datagrams, Terrain};
use crate::flow::RECALLS_MAX;
use crate::io::{RequestId, Status};
use crate::membership::record::Cause;
use crate::membership::table::{ME, Slot, Table};
use crate::node::env::BytesFor;
use crate::node::env::requests::PendingRequest;
use crate::node::env::requests::RequestKind;
use crate::node::swim::SwimCx;
use crate::node::swim::strangers::Belongs;
use crate::node::swim::streams::BLOCKED_AFTER;
use crate::signed::collection::Collection;
use crate::wire::codec::Decoded;
use crate::wire::frame::{kind, put_frame};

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
        // Bad local health slows down the probing of live members, but not the search for lost
        // ones.
        if self.swim.next_contact <= now {
            self.swim.next_contact = now + self.env.config.probe_period;
            self.swim.announcement_requests = RECALLS_MAX;
            self.dismiss_agreed_losses();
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

    /// Sends a ping that belongs to no probe and carries no updates. Its ack is a sign of life.
    pub(super) fn ping_once(&mut self, slot: Slot) {
        self.ping_bare(slot, 0);
    }

    pub(super) fn ping_bare(&mut self, slot: Slot, seq: u16) {
        let (target, addr) = (self.swim.table.id(slot), self.swim.table.addr(slot));
        if addr == self.swim.me().addr {
            return;
        }

        let start = self.env.begin();
        let ping = Ping { seq, target: target.short(), fingerprints: self.fingerprints() };
        ping.put(&mut self.env.out.bytes);
        self.gossip().count_since(BytesFor::Probe, start);
        self.gossip().send_bare(start, addr);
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
        let now = self.env.now.mono;
        let timeout = match purpose {
            Purpose::Helper { .. } => nack_after(given),
            // Leave time for the member's record under its next identity to arrive.
            Purpose::Retired => given / 5,
            // The verdict does not wait for this probe, and must not rest on one lost datagram.
            Purpose::Witness if self.is_verdict_near(target) => {
                self.ack_timeout(target).min(self.env.config.refused_wait * 2 / 3)
            }
            Purpose::Diagnosis { .. } => given / 2,
            _ => self.ack_timeout(target),
        };
        let stream_use = self.swim.reach.stream_use(purpose, terrain);
        let probe = Probe {
            target,
            incarnation: (purpose == Purpose::Witness)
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
        };
        let Some(seq) = self.swim.probes.start(probe) else { return };
        if purpose.is_diagnosis() {
            self.env.stats.probes_sent += 1;
            self.continue_diagnosis(seq);
        } else if purpose != Purpose::Retired {
            self.env.stats.probes_sent += 1;
            // Only the first ping of a regular probe is short.
            let short = purpose == Purpose::Round;
            self.put_ping(BytesFor::Probe, seq, (target, addr), short);
        }

        if stream_use == StreamUse::AtOnce {
            let probe = self.swim.probes.get_mut(seq).expect("it has just started").clone();
            self.probe_by_stream(seq, &probe);
        }
    }

    fn incarnation_of(&self, member: NodeId) -> Option<u64> {
        self.swim.table.find(member).map(|slot| self.swim.table.incarnation(slot))
    }

    fn ack_timeout(&self, member: NodeId) -> Duration {
        let rtt = self.swim.table.find(member).and_then(|slot| self.swim.table.rtt(slot));
        let floor = shortest_timeout(&self.env.config);
        self.swim.health.stretch(direct_timeout(rtt, floor, self.env.config.probe_timeout))
    }

    /// Whether this member is a suspect that is being asked for the last time.
    fn is_verdict_near(&self, member: NodeId) -> bool {
        let suspicion =
            self.swim.table.find(member).and_then(|slot| self.swim.judge.suspicion(slot));
        suspicion.is_some_and(|suspicion| suspicion.asked.is_some())
    }

    fn put_ping(
        &mut self,
        spent: BytesFor,
        seq: u16,
        (target, addr): (NodeId, SocketAddr),
        short: bool,
    ) {
        let start = self.env.begin();
        let ping = Ping { seq, target: target.short(), fingerprints: self.fingerprints() };
        if short {
            ping.put_short(&mut self.env.out.bytes);
        } else {
            ping.put(&mut self.env.out.bytes);
        }
        self.put_signed_sum(target);
        // Another node would report a conclusion about a member at another address as a lie.
        if !self.env.requires_signatures() || self.swim.address_of(target) == Some(addr) {
            self.swim.put_buddy_or_retired(target, &mut self.env.out.bytes);
        }
        self.send_probe(spent, start, (target, addr));
    }

    /// Lets the receiver of a ping see whether it lacks anything signed, or keys of members.
    fn put_signed_sum(&mut self, target: NodeId) {
        let signs = |slot| self.swim.table.facts(slot).proof.is_some();
        if let Some(guard) = &self.env.guard
            && self.swim.table.find(target).is_some_and(signs)
        {
            put_frame(&mut self.env.out.bytes, kind::SIGNED_SUM, |out| {
                guard.fingerprint.put(out, self.env.now, self.env.config.probe_period);
            });
        }

        let keys = &self.env.keys_fingerprint;
        if !keys.is_empty() && self.swim.table.find(target).is_some() {
            Collection::MemberKeys.put(&mut self.env.out.bytes, |out| {
                put_frame(out, kind::SIGNED_SUM, |out| {
                    keys.put(out, self.env.now, self.env.config.probe_period);
                });
            });
        }
    }

    fn repeat_ping(&mut self, seq: u16) {
        let fingerprints = self.fingerprints();
        let Some(probe) = self.swim.probes.get_mut(seq) else { return };
        probe.repeated = true;
        probe.fingerprints = fingerprints;
        if probe.purpose.is_diagnosis() {
            return self.continue_diagnosis(seq);
        }

        // The last question is repeated quickly, and in bad local health it outlasts the verdict.
        let table = &self.swim.table;
        let is_lost = table.find(probe.target).is_some_and(|slot| table.is_lost(slot));
        if probe.purpose == Purpose::Witness && is_lost {
            probe.repeat_at = Time::NEVER;
            return;
        }

        // The timeout of a last question follows `refused_wait`, and so can be next to nothing.
        let pause = probe.timeout_at.since(probe.sent).max(shortest_timeout(&self.env.config));
        probe.repeat_at = self.env.now.mono + pause;
        let (target, addr) = (probe.target, probe.addr);
        self.env.stats.probes_repeated += 1;
        self.put_ping(BytesFor::Repeat, seq, (target, addr), false);
    }

    /// The direct ping was not answered in time. Asks helpers and probes over a stream at the same
    /// time (SWIM, section 3.1).
    fn escalate(&mut self, seq: u16) {
        let Some(probe) = self.swim.probes.get_mut(seq) else { return };
        probe.escalated = true;
        let probe = probe.clone();
        match probe.purpose {
            Purpose::Helper { asker, asker_seq } => {
                self.env.stats.nacks_sent += 1;
                self.send_answer(asker, kind::NACK, asker_seq);
            }
            Purpose::Round => {
                self.ping_through_helpers(seq, &probe);
                self.probe_by_stream(seq, &probe);
                self.repeat_ping(seq);
            }
            Purpose::Witness => {
                self.probe_by_stream(seq, &probe);
                self.repeat_ping(seq);
            }
            Purpose::Recontact => self.probe_by_stream(seq, &probe),
            Purpose::Datagrams => self.repeat_ping(seq),
            Purpose::Diagnosis { .. } => {
                self.ping_through_helpers(seq, &probe);
                self.probe_by_stream(seq, &probe);
                self.ping_neighbours(probe.target);
            }
            Purpose::Retired => {
                let slot = self.swim.table.find(probe.target);
                if slot.is_some_and(|slot| self.swim.table.is_live(slot)) {
                    self.repeat_ping(seq);
                } else {
                    self.swim.probes.end(seq);
                }
            }
        }
    }

    pub(super) fn probe_by_stream(&mut self, seq: u16, probe: &Probe) {
        if !self.env.config.stream_probe || probe.stream.is_some() {
            return;
        }
        let timeout = probe.ends_at.since(self.env.now.mono);
        let stream = self.ping_by_stream(seq, probe.target, probe.addr, timeout);
        if let Some(probe) = self.swim.probes.get_mut(seq) {
            probe.stream = stream;
            self.env.stats.stream_probes_sent += u64::from(stream.is_some());
        }
    }

    /// Finds out whether the streams to a member work again, even if no sync needs one. The request
    /// belongs to no probe, so its failure accuses nobody.
    fn retry_blocked_streams(&mut self, slot: Slot, timeout: Duration) {
        let (id, addr) = (self.swim.table.id(slot), self.swim.table.addr(slot));
        if self.swim.unanswered.get(&addr).is_some_and(|&times| times >= BLOCKED_AFTER) {
            self.ping_by_stream(0, id, addr, timeout);
        }
    }

    fn ping_by_stream(
        &mut self,
        seq: u16,
        target: NodeId,
        addr: SocketAddr,
        timeout: Duration,
    ) -> Option<RequestId> {
        let ping = Ping { seq, target: target.short(), fingerprints: self.fingerprints() };
        let asked = PendingRequest { ask: RequestKind::StreamProbe, peer: Some(target), addr };
        let start = self.env.begin();
        ping.put(&mut self.env.out.bytes);
        self.put_signed_sum(target);
        self.swim.put_buddy(target, &mut self.env.out.bytes);
        self.swim.put_accusations_for_stream(&mut self.env.out.bytes);
        self.gossip().ask(start, asked, timeout)
    }

    /// Handles the end of a probe that nothing answered.
    fn probe_ended(&mut self, seq: u16) {
        let Some(probe) = self.end_as_missed(seq) else { return };
        match probe.purpose {
            _ if self.has_moved(&probe) => {}
            Purpose::Round => {
                self.env.stats.probes_failed += 1;
                self.swim.detours.forget(probe.target);

                // Where no nack can arrive, each dead member would count against this node's health.
                let helpers = probe.helpers.len() as u32;
                let is_deaf = matches!(self.swim.datagrams(), Datagrams::Blocked { .. });
                let nacks = if is_deaf { helpers } else { probe.nacks };
                self.swim.health.probe_failed(helpers, nacks);
                self.swim.health.found_silent(probe.target);
                self.on_probe_failed(probe.target);
                if (probe.nacks as usize) < probe.helpers.len() {
                    self.begin_sweep();
                }
            }
            // It has refuted meanwhile. Behind a cut link, all witnesses would accuse it anew.
            Purpose::Witness if has_refuted(&self.swim.table, &probe) => {}
            Purpose::Witness => self.on_probe_failed(probe.target),
            Purpose::Diagnosis { .. } => self.end_diagnosis(&probe),
            Purpose::Datagrams => self.on_datagrams_blocked(probe.target),
            Purpose::Retired => self.retire(probe.target),
            Purpose::Helper { .. } | Purpose::Recontact => {}
        }
    }

    /// Whether the member has moved to another address since. Then silence at the old one proves
    /// nothing.
    fn has_moved(&self, probe: &Probe) -> bool {
        let known = self.swim.table.find(probe.target);
        known.is_some_and(|slot| self.swim.table.addr(slot) != probe.addr)
    }

    pub(crate) fn probe_succeeded(&mut self, probe: &Probe) {
        match probe.purpose {
            Purpose::Round => {
                self.swim.health.probe_succeeded();
                self.swim.loss.on_probe_succeeded(probe.escalated);
            }
            Purpose::Helper { asker, asker_seq } => {
                self.send_answer(asker, kind::INDIRECT_ACK, asker_seq);
            }
            Purpose::Witness
            | Purpose::Datagrams
            | Purpose::Recontact
            | Purpose::Diagnosis { .. }
            | Purpose::Retired => {}
        }
        self.swim.misses.forget(probe.target);
        self.reached(probe.target, probe.sent);
    }

    /// Another node answers at the member's address, so the member is gone.
    pub(crate) fn on_not_me(&mut self, seq: u16, sender: NodeId, from: SocketAddr) {
        self.env.stats.not_me_received += 1;
        let Some(probe) = self.swim.probes.get_mut(seq).filter(|it| it.addr == from) else {
            return;
        };
        let is_harmless = probe.purpose == Purpose::Recontact;
        if self.env.requires_signatures() && !is_harmless {
            // Any member can forge the address of a datagram, but not that of a stream.
            let probe = probe.clone();
            if matches!(probe.purpose, Purpose::Round | Purpose::Witness) {
                self.probe_by_stream(seq, &probe);
            }
            return;
        }
        self.on_other_node(seq, sender);
    }

    /// Ends a probe that `sender` has answered in place of the target.
    pub(super) fn on_other_node(&mut self, seq: u16, sender: NodeId) {
        let Some(probe) = self.swim.probes.get_mut(seq) else { return };
        let is_harmless = probe.purpose == Purpose::Recontact;
        let from = probe.addr;

        // Addresses are reused, so another node at that of a forgotten member is no news.
        let was_forgotten = self.swim.recontact.drop_address(probe.target);
        let searches = is_harmless && probe.target != sender && !was_forgotten;
        self.on_target_gone(seq, Cause::Replaced);
        // The other node may be in a part of the cluster that this one has lost.
        if searches && self.recognise(sender, from) == Belongs::Here {
            self.contact(sender, from);
        }
    }

    /// A datagram to this address was refused. A firewall may have done that, and anybody can forge
    /// the error, so it accuses nobody. It only starts the probe over a stream early.
    pub(crate) fn on_unreachable(&mut self, to: SocketAddr) {
        let Some(seq) = self.swim.probes.by_addr(to) else { return };
        let Some(probe) = self.swim.probes.get_mut(seq).cloned() else { return };
        match probe.purpose {
            _ if probe.stream_use != StreamUse::Never => self.probe_by_stream(seq, &probe),
            // These end without a judgement.
            Purpose::Helper { .. } | Purpose::Recontact => {
                self.on_target_gone(seq, Cause::Refused);
            }
            _ => {}
        }
    }

    /// Ends a probe that did not find its target.
    fn end_as_missed(&mut self, seq: u16) -> Option<Probe> {
        let probe = self.swim.probes.end(seq)?;
        let table = &self.swim.table;
        let is_lost = || table.find(probe.target).is_some_and(|slot| !table.is_live(slot));
        // The other probes of a live member try only datagrams.
        if matches!(probe.purpose, Purpose::Round | Purpose::Witness) || is_lost() {
            self.on_missed(probe.target, probe.addr);
        }
        Some(probe)
    }

    /// The address answers but the process is gone, so the probe ends at once.
    pub(crate) fn on_target_gone(&mut self, seq: u16, cause: Cause) {
        let Some(probe) = self.end_as_missed(seq) else { return };
        match probe.purpose {
            Purpose::Round | Purpose::Witness | Purpose::Datagrams | Purpose::Retired
                if self.has_moved(&probe) => {}
            Purpose::Round | Purpose::Witness | Purpose::Datagrams => {
                self.accuse(probe.target, cause);
            }
            Purpose::Retired => self.retire(probe.target),
            Purpose::Helper { asker, asker_seq } if !probe.escalated => {
                self.send_answer(asker, kind::NACK, asker_seq);
            }
            Purpose::Helper { .. } | Purpose::Diagnosis { .. } | Purpose::Recontact => {}
        }
    }

    /// Answers with an ack, or with "not me" if the ping was meant for another node. Any accusation
    /// against the sender comes along.
    #[inline(always)] // once for each ping
    pub(crate) fn answer_ping(
        &mut self,
        ping: &Ping,
        summary: Option<StateSummary>,
        sender: NodeId,
        out: &mut Vec<u8>,
    ) {
        if ping.target != self.env.id.short() && ping.target != 0 {
            self.env.stats.not_me_sent += 1;
            put_answer(out, kind::NOT_ME, ping.seq);
        } else {
            let ours = self.fingerprints();
            let fingerprints = (ours != ping.fingerprints).then_some(ours);
            Ack { seq: ping.seq, fingerprints, summary }.put(out);
        }
        self.swim.put_buddy(sender, out);
    }

    /// Answers a ping whose sender is not known to live at this address. The ack is not larger than
    /// the ping and carries no updates. A member compares the fingerprints in it and starts any
    /// sync itself.
    pub(crate) fn answer_stranger(&mut self, ping: &Ping, from: SocketAddr) {
        let start = self.env.begin();
        let mut bytes = std::mem::take(&mut self.env.out.bytes);
        self.answer_ping(ping, None, NodeId::default(), &mut bytes);
        self.env.out.bytes = bytes;
        self.gossip().count_since(BytesFor::Probe, start);
        self.gossip().send_bare(start, from);
    }

    /// Pings a member for another one, but only at the address that this node knows. So nobody can
    /// direct pings at a third party.
    pub(crate) fn on_ping_req(&mut self, request: &PingReq, from: SocketAddr) {
        if self.swim.address_of(request.target) != Some(request.addr) {
            self.env.stats.nacks_sent += 1;
            return self.send_answer(from, kind::NACK, request.seq);
        }
        let purpose = Purpose::Helper { asker: from, asker_seq: request.seq };
        let given = request.timeout.min(self.env.config.probe_period * 2);
        self.send_ping(request.target, request.addr, purpose, Terrain::Known, given);
    }

    /// Stores the network coordinate that a member sent.
    pub(crate) fn on_coordinate(&mut self, body: &[u8], sender: NodeId) -> Decoded<()> {
        match self.swim.table.find(sender) {
            Some(slot) if slot != ME => {
                self.swim.coordinates.on_coordinate(slot, body, self.swim.table.slots_end())
            }
            _ => Ok(()),
        }
    }

    fn send_answer(&mut self, to: SocketAddr, kind: u8, seq: u16) {
        let start = self.env.begin();
        put_answer(&mut self.env.out.bytes, kind, seq);
        self.send(BytesFor::Probe, start, to);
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
    use crate::config::Config;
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
