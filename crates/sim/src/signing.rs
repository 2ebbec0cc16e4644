//! Runs nodes that sign, and models what the library's transport proves about their packets.
//!
//! Two processes have a key for their datagrams once each has the other's record. A stream proves the
//! name of each end by its certificate, so it needs no record.

use std::net::SocketAddr;
use std::sync::Arc;

use tidings_proto::base::hash::HashKey;
use tidings_proto::base::time::Now;
use tidings_proto::io::{CommandError, CommandId, Outbox};
use tidings_proto::membership::facts::Facts;
use tidings_proto::trust::certificate::{Grant, Role};
use tidings_proto::trust::pretend::PretendKey;
use tidings_proto::trust::{Trust, bound_id, is_bound};
use tidings_proto::wire::frame::{Frames, kind, put_frame};
use tidings_proto::wire::packet::{self, HEADER_BYTES};
use tidings_proto::{Node, NodeId};

use crate::world::World;

/// Who has made a datagram of a host that signs, and who can open it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Seal {
    pub host: usize,
    /// The boot numbers of the sender and the receiver, if the key is one of a pair of processes. The
    /// receiver is `None` if the key belongs to a process that is no longer at the address.
    pub pair: Option<(u64, Option<u64>)>,
}

/// The authority behind [`World::certify`].
pub fn authority() -> PretendKey {
    PretendKey::of("authority")
}

/// What a node needs to require signatures. Its certificate lasts a year, and allows any service.
pub fn trust_for(name: &str, roles: &[Role], issued_ms: u64) -> Trust {
    authority().trust(Grant {
        name: name.to_owned(),
        issued_ms,
        expires_ms: issued_ms + 365 * 86_400_000,
        roles: roles.to_vec(),
        services: vec!["*".to_owned()],
    })
}

impl World {
    /// Makes the next processes of a host require signatures, with a new certificate.
    pub fn certify(&mut self, host: usize, roles: &[Role]) {
        let issued_ms = self.clock(host).now(self.now).wall_ms;
        self.set_trust_at_start(host, trust_for(self.name(host), roles, issued_ms));
    }

    /// Makes the next processes of a host sign. Its identity is replaced unless it is bound to its name.
    pub fn set_trust_at_start(&mut self, host: usize, trust: Trust) {
        assert!(!self.is_up(host), "only a restart turns signatures on");
        self.hosts[host].trust = Some(trust);
        if !is_bound(self.id(host), self.name(host)) {
            self.new_identity(host);
        }
    }

    /// What the processes of a host sign with.
    pub fn trust(&self, host: usize) -> Option<&Trust> {
        self.hosts[host].trust.as_ref()
    }

    /// Changes the trust of a running node and of later processes on its host.
    pub fn reload_trust(&mut self, host: usize, trust: Trust) -> Result<(), CommandError> {
        self.drive(host, |node, now, out| node.set_trust(now, trust.clone(), out))?;
        self.hosts[host].trust = Some(trust);
        Ok(())
    }

    /// Has a node sign the next version of a protected keyspace.
    pub fn publish(
        &mut self,
        host: usize,
        keyspace: &str,
        keys: Vec<(Vec<u8>, Vec<u8>)>,
    ) -> CommandId {
        self.commands += 1;
        let id = CommandId(self.commands);
        self.drive(host, |node, now, out| node.publish(now, id, keyspace, keys, out));
        id
    }

    /// Sets keys of a node's own.
    pub fn set_own_keys(&mut self, host: usize, keys: Vec<(Vec<u8>, Vec<u8>)>) {
        let writes = keys.into_iter().map(|(key, value)| (key, Some(value))).collect();
        self.drive(host, |node, now, out| {
            node.write_own_keys(writes).expect("a running node, and keys within the limits");
            node.handle(now, tidings_proto::io::Input::Tick, out);
        });
    }

    /// Calls a function of a node that is no input.
    pub(crate) fn drive<R>(
        &mut self,
        host: usize,
        call: impl FnOnce(&mut Node, Now, &mut Outbox) -> R,
    ) -> R {
        let (h, mut out) = (&mut self.hosts[host], Outbox::default());
        let result =
            call(h.node.as_mut().expect("a running node"), h.clock.now(self.now), &mut out);
        self.trace.outputs(self.now, host, &h.name, &out);
        self.dispatch_outputs(host, &mut out);
        self.rearm(host);
        result
    }

    /// The identity that a host makes of random bytes.
    pub(crate) fn identity_for(&self, host: usize, random: NodeId) -> NodeId {
        self.trust(host).map_or(random, |_| bound_id(self.name(host), random))
    }

    /// What the transport of a node that signs makes of a datagram. `None` if it sends nothing.
    pub(crate) fn seal(
        &self,
        host: usize,
        to: SocketAddr,
        bytes: Arc<[u8]>,
    ) -> Option<(Seal, Arc<[u8]>)> {
        let view = self.view(host);
        let key_of = |id| {
            let facts = view.facts(id).filter(|it| it.addr == to && view.is_live(id))?;
            self.has_key(host, &facts).then_some(facts.boot)
        };
        let there = self.host_at(to).and_then(|target| key_of(self.id(target)));
        let has_other_key = || match self.lying.liar {
            // Only a liar announces identities at addresses where they have never run.
            Some(_) => view.members().any(|member| key_of(member.id).is_some()),
            None => self.residents.get(&to).into_iter().flatten().any(|&id| key_of(id).is_some()),
        };
        if there.is_some() || has_other_key() {
            return Some((Seal { host, pair: Some((self.boot_of(host), there)) }, bytes));
        }
        let bytes = if self.requires(host) { self.probe_in(host, &bytes)? } else { bytes };
        Some((Seal { host, pair: None }, bytes))
    }

    /// The sender that a seal proves to a node, if any. `None` if the node cannot open the datagram.
    pub(crate) fn open_seal(
        &self,
        host: usize,
        seal: Seal,
        bytes: &[u8],
    ) -> Option<Option<NodeId>> {
        let Some((sender, receiver)) = seal.pair else { return Some(None) };
        let facts = self.view(host).facts(sender_of(bytes)?)?;
        let is_current = facts.boot == sender && receiver == Some(self.boot_of(host));
        let is_sender = *facts.name == *self.name(seal.host);
        (is_current && is_sender && self.has_key(host, &facts)).then_some(Some(facts.id))
    }

    /// Whether the node at one end of a stream refuses the certificate of the other.
    pub(crate) fn refuses_stream(&self, a: usize, b: usize) -> bool {
        let refuses = |host: usize, peer: usize| {
            let now = self.clock(host).now(self.now).wall_ms;
            let accepts = |trust: &Trust| {
                self.view(host)
                    .verifier()
                    .is_some_and(|it| it.check(&trust.certificate, now).is_ok())
            };
            self.requires(host) && !self.trust(peer).is_some_and(accepts)
        };
        refuses(a, b) || refuses(b, a)
    }

    /// The sender of a packet on a stream between two hosts, if both sign and its name is proven.
    pub(crate) fn stream_sender(&self, from: usize, to: usize, bytes: &[u8]) -> Option<NodeId> {
        self.trust(from).and(self.trust(to))?;
        sender_of(bytes).filter(|&id| is_bound(id, self.name(from)))
    }

    pub(crate) fn boot_of(&self, host: usize) -> u64 {
        self.view(host).facts(self.id(host)).expect("a node knows itself").boot
    }

    fn requires(&self, host: usize) -> bool {
        self.trust(host).is_some_and(|trust| trust.requires)
    }

    /// Whether a node has a key for the process with these facts.
    fn has_key(&self, host: usize, facts: &Facts) -> bool {
        let flaw = || self.view(host).flaw_of(facts, self.clock(host).now(self.now).wall_ms);
        self.trust(host).is_some()
            && facts.proof.is_some()
            && (!self.requires(host) || flaw().is_none())
    }

    /// A packet with only the probe frame of this one, if it has any.
    fn probe_in(&self, host: usize, bytes: &[u8]) -> Option<Arc<[u8]>> {
        let is_probe = |it: &(u8, _)| matches!(it.0, kind::PING | kind::ACK | kind::NOT_ME);
        let (kind, body) = Frames::new(bytes.get(HEADER_BYTES..)?).flatten().find(is_probe)?;
        let mut out = bytes[..HEADER_BYTES].to_vec();
        put_frame(&mut out, kind, |out| out.extend_from_slice(body));
        packet::seal(&mut out, 0, &HashKey::for_cluster(self.cluster(host)));
        Some(out.into())
    }
}

fn sender_of(packet: &[u8]) -> Option<NodeId> {
    packet.get(..HEADER_BYTES)?.last_chunk().map(|id| NodeId(*id))
}
