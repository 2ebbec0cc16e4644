//! Handles pings and acks. `swim` decides what they mean for a member; `replica` compares the
//! fingerprints in them.

use std::net::SocketAddr;

use super::Node;
use super::packets::BytesFor;
use super::replica::sync::PeerReport;
use crate::base::id::NodeId;
use crate::detection::message::{Ack, Ping, STATE_SUMMARY_BYTES};
use crate::detection::probe::Purpose;
use crate::io::{RequestError, RequestId};
use crate::membership::record::Cause;
use crate::wire::frame::{Frames, kind};

impl Node {
    pub(super) fn on_ping(&mut self, ping: Ping, sender: NodeId, from: SocketAddr) {
        if self.swim.address_of(sender) != Some(from) {
            return self.swim().answer_stranger(&ping, from);
        }
        let summary = self.compare_fingerprints(sender, from, PeerReport::Ping(ping.fingerprints));
        let start = self.env.begin();
        // The coordinate must precede the ack, because the receiver measures the round trip when it
        // reads the ack.
        self.swim.coordinates.put_sometimes(&mut self.env.out.bytes);
        let mut bytes = std::mem::take(&mut self.env.out.bytes);
        self.swim().answer_ping(&ping, summary, sender, &mut bytes);
        self.env.out.bytes = bytes;
        self.swim().send_probe(BytesFor::Probe, start, (sender, from));
        if summary.is_some() {
            // These bytes start a sync, so they are counted as such.
            self.gossip().recount_bytes(BytesFor::Probe, BytesFor::Sketch, STATE_SUMMARY_BYTES);
        }
    }

    pub(super) fn on_ack(&mut self, ack: Ack, sender: NodeId, from: SocketAddr) {
        let now = self.env.now.mono;
        let anyone = NodeId::default();
        let expected = self
            .swim
            .probes
            .get_mut(ack.seq)
            .is_some_and(|p| p.target == sender || p.target == anyone && p.addr == from);
        if !expected {
            // The ack is late or belongs to no probe of ours, so it says nothing about the member
            // now.
            return self.swim.health.late_ack(sender);
        }
        let probe = self.swim.probes.end(ack.seq).expect("looked up above");
        self.env.stats.probes_acked += 1;
        // After a repeated ping it is unclear which of the two was answered (Karn and Partridge
        // 1987).
        if let (Some(slot), false) = (self.swim.table.find(sender), probe.repeated) {
            self.swim.table.measured(slot, now.since(probe.sent));
            self.swim.note_rtt(now.since(probe.sent));
            // The coordinate follows the smoothed round trip, so a single late ack does not move
            // it.
            let rtt = self.swim.table.rtt(slot).map(|(mean, _)| mean);
            if rtt.is_some_and(|rtt| !self.swim.coordinates.measured(slot, rtt)) {
                self.env.stats.coordinates_refused += 1;
            }
        }
        if probe.target == anyone {
            self.swim().on_seed_answered(from, sender);
        }
        self.swim().probe_succeeded(&probe);
        // The number of the ping shows that the ack comes from the node that was pinged, so its
        // address is proven.
        let fingerprints = ack.fingerprints.unwrap_or(probe.fingerprints);
        if probe.purpose == Purpose::Recontact {
            self.replica().on_peer_rediscovered(sender, probe.addr, fingerprints);
        }
        self.compare_fingerprints(sender, probe.addr, PeerReport::Ack(fingerprints, ack.summary));
    }

    pub(super) fn on_stream_probe_response(
        &mut self,
        id: RequestId,
        result: Result<&[u8], RequestError>,
    ) {
        let Some(seq) = self.swim.probes.by_stream(id) else { return };
        let Some(addr) = self.swim.probes.get_mut(seq).map(|probe| probe.addr) else { return };
        match result {
            Err(RequestError::Refused) => self.swim().on_target_gone(seq, Cause::Refused),
            Err(_) => {}
            Ok(body) => {
                for (kind, body) in Frames::new(body).flatten() {
                    match kind {
                        kind::ACK => {
                            if let Ok(ack) = Ack::decode(body) {
                                self.on_stream_ack(seq, ack);
                            }
                        }
                        kind::NOT_ME => self.swim().on_not_me(seq, addr),
                        _ => {}
                    }
                }
            }
        }
    }

    /// The member answered over a stream but not by datagram, so it is alive. Datagrams may have been
    /// lost before a partition healed, so more pings decide whether something blocks them.
    fn on_stream_ack(&mut self, seq: u16, ack: Ack) {
        let Some(probe) = self.swim.probes.end(seq) else { return };
        self.env.stats.stream_probes_acked += 1;
        if let Some(slot) = self.swim.table.find(probe.target) {
            let given = self.env.config.probe_period;
            self.swim().probe(slot, Purpose::Datagrams, given);
        }
        self.swim().probe_succeeded(&probe);
        // Compare fingerprints here as well, because this node gets no acks by datagram from the
        // member.
        let fingerprints = ack.fingerprints.unwrap_or(probe.fingerprints);
        self.compare_fingerprints(
            probe.target,
            probe.addr,
            PeerReport::Ack(fingerprints, ack.summary),
        );
    }

    pub(super) fn on_unreachable(&mut self, to: SocketAddr) {
        self.replace_refused(to);
        if let Some(seq) = self.swim.probes.by_addr(to) {
            self.swim().on_target_gone(seq, Cause::Refused);
        }
    }
}
