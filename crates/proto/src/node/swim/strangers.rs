//! Decides whether an unknown node at the address of a lost member belongs to this cluster.
//! Addresses are reused, and two clusters may have the same name and keys. So this node reads the
//! other's members first, without applying them.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use crate::anti_entropy::digest::MemberDigest;
use crate::base::id::NodeId;
use crate::base::time::Time;
use crate::flow::SYNC_TIMEOUT;
use crate::io::Alarm;
use crate::membership::facts::Facts;
use crate::membership::record::Record;
use crate::node::env::requests::PendingRequest;
use crate::node::env::requests::RequestKind;
use crate::node::swim::{Swim, SwimCx};
use crate::wire::codec::DecodeError;
use crate::wire::frame::{Frames, kind};

/// Which cluster a node belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Belongs {
    Here,
    Elsewhere,
    /// It has not shown its members yet.
    Unknown,
}

/// The nodes that have answered in place of a member, by address.
#[derive(Debug, Default)]
pub(crate) struct Occupants(BTreeMap<SocketAddr, Occupant>);

#[derive(Clone, Copy, Debug)]
struct Occupant {
    id: NodeId,
    belongs: Belongs,
    /// When its members may be requested again.
    ask_at: Time,
}

impl Occupants {
    fn get(&self, id: NodeId, addr: SocketAddr) -> Occupant {
        let known = self.0.get(&addr).copied().filter(|it| it.id == id);
        known.unwrap_or(Occupant { id, belongs: Belongs::Unknown, ask_at: Time::ZERO })
    }

    fn set(&mut self, addr: SocketAddr, occupant: Occupant) {
        if self.0.len() >= OCCUPANTS_MAX && !self.0.contains_key(&addr) {
            self.0.pop_first();
        }
        self.0.insert(addr, occupant);
    }
}

impl Swim {
    /// The node at this address, if it was found to belong to this cluster.
    pub(crate) fn recognised_at(&self, addr: SocketAddr) -> Option<NodeId> {
        self.occupants.0.get(&addr).filter(|it| it.belongs == Belongs::Here).map(|it| it.id)
    }

    /// Whether this identity is or was a member.
    pub(crate) fn knows(&self, id: NodeId) -> bool {
        self.slot_of(id).is_some()
            || self.forgetting.removed.contains_key(&id)
            || self.unmet.contains(id)
            || self.me().replaces == Some(id)
    }

    /// Whether this node is or was a member, perhaps under its previous identity.
    pub(crate) fn knows_node(&self, facts: &Facts) -> bool {
        self.knows(facts.id) || facts.replaces.is_some_and(|old| self.knows(old))
    }

    /// Whether a member had this name and address. A restart without a disk keeps nothing else.
    fn knows_namesake(&self, facts: &Facts) -> bool {
        let mut found = self.unmet.has_namesake(facts);
        self.table.each_named(&facts.name, |slot| found |= self.table.addr(slot) == facts.addr);
        found
    }
}

impl SwimCx<'_> {
    /// Which cluster the node at a member's address belongs to. Requests its members if necessary.
    pub(crate) fn recognise(&mut self, id: NodeId, addr: SocketAddr) -> Belongs {
        let (mut occupant, now) = (self.swim.occupants.get(id, addr), self.env.now.mono);
        if self.swim.knows(id) || self.swim.seeds.iter().any(|seed| seed.addr == addr) {
            occupant.belongs = Belongs::Here;
        } else if occupant.belongs != Belongs::Here && occupant.ask_at <= now {
            occupant.ask_at = now + self.env.config.probe_period;
            let start = self.env.begin();
            MemberDigest { cursor: 0, fingerprints: vec![0] }.put(&mut self.env.out.bytes);
            let asked = PendingRequest { ask: RequestKind::Occupant, peer: Some(id), addr };
            self.gossip().ask(start, asked, SYNC_TIMEOUT);
        }
        self.swim.occupants.set(addr, occupant);
        occupant.belongs
    }

    /// A node belongs here if it shares a member with this one, or if all its members are ours that
    /// have restarted without their disks.
    pub(crate) fn on_occupant_members(
        &mut self,
        id: NodeId,
        addr: SocketAddr,
        body: &[u8],
    ) -> Result<(), DecodeError> {
        let mut members = Vec::new();
        for frame in Frames::new(body) {
            if let (kind::MEMBER, body) = frame? {
                members.push(self.swim.facts.decode(Record::decode(body)?.facts)?);
            }
        }
        let own = members.iter().find(|facts| facts.id == id);
        let name = own.ok_or(DecodeError::Truncated("member page"))?.name.to_string();
        // A stranger stays one when it loses its other members.
        let restarted = self.swim.occupants.get(id, addr).belongs != Belongs::Elsewhere
            && members.iter().all(|facts| self.swim.knows_namesake(facts));
        let is_ours = restarted || members.iter().any(|facts| self.swim.knows_node(facts));
        let belongs = if is_ours { Belongs::Here } else { Belongs::Elsewhere };
        let periods = ASKED_EVERY * self.swim.table.size() as u32;
        let ask_at = self.env.now.mono + self.env.config.probe_period * periods;
        self.swim.occupants.set(addr, Occupant { id, belongs, ask_at });
        if !is_ours {
            self.env.alarm(Alarm::Stranger { name, addr });
        } else if self.swim.synced {
            self.contact(id, addr);
        }
        Ok(())
    }
}

/// Beyond this number, an address is forgotten, and its node is asked again.
const OCCUPANTS_MAX: usize = 1024;
/// The cluster as a whole reads the members of a stranger once in this many probe periods.
const ASKED_EVERY: u32 = 10;
