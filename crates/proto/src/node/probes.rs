//! Handles pings and acks. `swim` decides what they mean for a member, and both `swim` and
//! `replica` compare the fingerprints in them.

use std::net::SocketAddr;

use super::Node;
use super::env::Phase;
use crate::anti_entropy::peer::Peer;
use crate::anti_entropy::scheduler::PeerReport;
use crate::base::id::NodeId;
use crate::detection::message::{Ack, Ping, StateSummary};
use crate::detection::probe::Purpose;
use crate::io::{RequestError, RequestId};
use crate::wire::codec::Decoded;

impl Node {
    pub(super) fn on_ping(&mut self, ping: Ping, sender: NodeId, from: SocketAddr) {
        if self.swim.address_of(sender) != Some(from) {
            return self.swim().answer_stranger(&ping, from);
        }
        let summary = self.compare_fingerprints(sender, from, PeerReport::Ping(ping.fingerprints));
        self.swim().send_ack(&ping, summary, sender, from);
    }

    pub(super) fn on_ack(&mut self, ack: Ack, sender: NodeId, from: SocketAddr) {
        let Some(probe) = self.swim().on_ack(ack.seq, sender, from) else { return };
        // The number of the ping shows that the ack comes from the node that was pinged, so its
        // address is proven.
        let fingerprints = ack.fingerprints.unwrap_or(probe.fingerprints);
        if probe.purpose == Purpose::Recontact {
            if probe.target != sender && !self.swim().may_sync_with(sender, probe.addr) {
                return;
            }
            self.swim().on_peer_rediscovered(sender, probe.addr, fingerprints);
        }
        self.compare_fingerprints(sender, probe.addr, PeerReport::Ack(fingerprints, ack.summary));
    }

    pub(super) fn on_stream_probe_response(
        &mut self,
        id: RequestId,
        result: Result<(NodeId, &[u8]), RequestError>,
    ) {
        let Some((probe, ack)) = self.swim().on_stream_probe_response(id, result) else { return };
        // Compare fingerprints here as well, because this node gets no acks by datagram from the
        // member.
        let fingerprints = ack.fingerprints.unwrap_or(probe.fingerprints);
        let peer = result.map_or(probe.target, |(sender, _)| sender);
        if probe.purpose == Purpose::Recontact
            && (probe.target == peer || self.swim().may_sync_with(peer, probe.addr))
        {
            self.swim().on_peer_rediscovered(peer, probe.addr, fingerprints);
        }
        if peer == probe.target {
            self.compare_fingerprints(peer, probe.addr, PeerReport::Ack(fingerprints, ack.summary));
        }
    }

    /// Compares the fingerprints that came with a ping or an ack with ours. A difference that lasts
    /// starts a sync.
    fn compare_fingerprints(
        &mut self,
        peer: NodeId,
        addr: SocketAddr,
        report: PeerReport,
    ) -> Option<StateSummary> {
        let (PeerReport::Ping(theirs) | PeerReport::Ack(theirs, _)) = report;
        self.receipts().note_peer_fingerprint(peer, theirs);
        if !self.env.config.anti_entropy || self.env.phase != Phase::Running {
            return None;
        }
        self.swim().compare(peer, addr, theirs.members);
        self.replica().on_peer_report(Peer { id: peer, addr }, report)
    }

    pub(super) fn on_signed_sum(&mut self, body: &[u8], sender: NodeId) -> Decoded<()> {
        let Some(mut signed) = self.signed() else { return Ok(()) };
        let difference = signed.on_sum(body, sender)?;
        self.receipts().note_signed_difference(sender, difference);
        Ok(())
    }

    pub(super) fn on_unreachable(&mut self, to: SocketAddr) {
        self.swim.on_closed_port(to, &self.env);
        self.gossip().on_unreachable(to);
        self.swim().on_unreachable(to);
    }
}
