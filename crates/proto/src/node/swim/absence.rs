//! Ends the probes whose target is gone from its address: the port is closed, or another node answers.

use std::net::SocketAddr;

use crate::base::id::NodeId;
use crate::detection::probe::{Consequence, Purpose, StreamUse};
use crate::membership::record::Cause;
use crate::node::swim::SwimCx;

impl SwimCx<'_> {
    pub(crate) fn on_target_gone(&mut self, seq: u16, cause: Cause) {
        if let Some(probe) = self.end_as_missed(seq) {
            self.conclude(&probe, probe.purpose.plan().absence, cause);
        }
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
            if probe.purpose.plan().accuses() {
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
        if searches && self.may_sync_with(sender, from) {
            self.contact(sender, from);
        }
    }

    /// A datagram to this address was refused. A firewall may have done that, and anybody can forge
    /// the error, so it accuses nobody. It only starts the probe over a stream early.
    pub(crate) fn on_unreachable(&mut self, to: SocketAddr) {
        let Some(seq) = self.swim.probes.by_addr(to) else { return };
        let Some(probe) = self.swim.probes.get_mut(seq).cloned() else { return };
        if probe.stream_use != StreamUse::Never {
            self.probe_by_stream(seq, &probe);
        } else if matches!(probe.purpose.plan().absence, Consequence::Nothing | Consequence::Nack) {
            self.on_target_gone(seq, Cause::Refused);
        }
    }
}
