//! Decides whether an unknown node belongs to this cluster, if it runs at a new seed or at the address
//! of a lost member. Addresses are reused, hosts are moved, and two clusters may have the same name
//! and keys. So this node reads the other's members first, without applying them.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;

use crate::anti_entropy::digest::MemberDigest;
use crate::base::id::NodeId;
use crate::base::time::Time;
use crate::base::writer::member_of;
use crate::flow::SYNC_TIMEOUT;
use crate::io::Alarm;
use crate::membership::facts::Facts;
use crate::membership::introduction::{Contents, Introduction, REMEMBERED_MAX};
use crate::membership::record::Record;
use crate::node::env::guard::Guard;
use crate::node::env::requests::PendingRequest;
use crate::node::env::requests::RequestKind;
use crate::node::swim::{Swim, SwimCx};
use crate::wire::codec::DecodeError;
use crate::wire::frame::{Frames, kind};

/// Which cluster a node belongs to.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Belongs {
    Here,
    /// With the record of the node.
    Elsewhere(Arc<Facts>),
    /// It is still joining, and has no data.
    Nowhere,
    /// It has not shown its members yet.
    Unknown,
}

/// The nodes that have answered at a new seed or in place of a member, by address.
#[derive(Debug, Default)]
pub(crate) struct Occupants(BTreeMap<SocketAddr, Occupant>);

#[derive(Clone, Debug)]
struct Occupant {
    id: NodeId,
    belongs: Belongs,
    /// When its members may be requested again.
    ask_at: Time,
}

/// What an unknown node has shown of itself.
struct OccupantPage {
    own: Arc<Facts>,
    members: Vec<Arc<Facts>>,
    introduction: Introduction,
}

impl Occupants {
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

    /// A seed at which another cluster has answered last.
    pub(crate) fn stranger_among_seeds(&self) -> Option<SocketAddr> {
        let is_stranger = |it: &Occupant| it.belongs.is_elsewhere() && !self.knows(it.id);
        self.seeds().find(|addr| self.occupants.0.get(addr).is_some_and(is_stranger))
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

    fn is_seed(&self, addr: SocketAddr) -> bool {
        self.seeds().any(|seed| seed == addr)
    }
}

impl Belongs {
    fn is_elsewhere(&self) -> bool {
        matches!(self, Belongs::Elsewhere(_))
    }
}

impl SwimCx<'_> {
    /// Whether to sync with the node that has answered at this address. If that is not known yet, a
    /// contact follows once it is.
    pub(crate) fn may_sync_with(&mut self, id: NodeId, addr: SocketAddr) -> bool {
        self.swim.is_seed(addr) && self.trusts_seed(addr)
            || self.recognise(id, addr) == Belongs::Here
    }

    /// Which cluster the node at this address belongs to. Requests its members if necessary.
    pub(crate) fn recognise(&mut self, id: NodeId, addr: SocketAddr) -> Belongs {
        let (mut occupant, now) = (self.occupant(id, addr), self.env.now.mono);
        if self.swim.knows(id) {
            occupant.belongs = Belongs::Here;
        } else if occupant.belongs != Belongs::Here && occupant.ask_at <= now {
            occupant.ask_at = now + self.env.config.probe_period;
            let start = self.env.begin();
            MemberDigest { cursor: 0, fingerprints: vec![0] }.put(&mut self.env.out.bytes);
            let asked = PendingRequest { ask: RequestKind::Occupant, peer: None, addr };
            self.gossip().ask(start, asked, SYNC_TIMEOUT);
        } else if let Belongs::Elsewhere(facts) = &occupant.belongs
            && self.swim.is_seed(addr)
        {
            self.env.alarm(Alarm::Stranger { name: facts.name.to_string(), addr });
        }

        let belongs = occupant.belongs.clone();
        self.swim.occupants.set(addr, occupant);
        belongs
    }

    /// Ends the first page of members for a node that is not joining.
    pub(crate) fn introduce(&self, out: &mut Vec<u8>) {
        let has_data = self.state.has_shared_entries();
        let contents = match (self.swim.synced, self.state.has_entries()) {
            _ if has_data && self.env.config.durable => Contents::Stored,
            (true, false) => Contents::Nothing,
            (false, _) if !has_data && self.swim.has_only_run_alone() => Contents::Unknown,
            _ => Contents::Running,
        };
        let remembered = self.swim.unmet.ids().take(REMEMBERED_MAX).collect();
        Introduction { contents, remembered }.put(out);
    }

    pub(crate) fn on_occupant_members(
        &mut self,
        id: NodeId,
        addr: SocketAddr,
        body: &[u8],
    ) -> Result<(), DecodeError> {
        let belongs = self.judge_occupant(&self.read_occupant_page(id, body)?, addr);
        let periods = match &belongs {
            Belongs::Elsewhere(facts) => {
                self.env.alarm(Alarm::Stranger { name: facts.name.to_string(), addr });
                ASKED_EVERY * self.swim.table.size() as u32
            }
            Belongs::Here if self.swim.synced => {
                self.contact(id, addr);
                1
            }
            Belongs::Here | Belongs::Nowhere | Belongs::Unknown => 1,
        };

        let ask_at = self.env.now.mono + self.env.config.probe_period * periods;
        self.swim.occupants.set(addr, Occupant { id, belongs, ask_at });
        Ok(())
    }

    fn judge_occupant(&self, page: &OccupantPage, addr: SocketAddr) -> Belongs {
        let (OccupantPage { own, members, introduction }, swim) = (page, &*self.swim);

        // 1. The two remember a common member. This node may know it only by its writes.
        let writers = self.state.writers().into_iter();
        let authors = BTreeSet::from_iter(writers.flat_map(|it| [it.short(), member_of(it)]));
        let mut ids = members.iter().map(|it| it.id).chain(introduction.remembered.iter().copied());
        let is_known = members.iter().any(|facts| swim.knows_node(facts))
            || ids.any(|id| swim.knows(id) || authors.contains(&id.short()));

        // 2. One authority vouches for both.
        let is_certified = || {
            let accepts = |guard: &Guard| guard.flaw_of(own, self.env.now.wall_ms).is_none();
            swim.is_seed(addr) && self.env.guard.as_deref().is_some_and(accepts)
        };

        // 3. All its members are ours that have restarted without their disks. A stranger stays one
        // when it loses its other members.
        let has_restarted = || {
            introduction.contents != Contents::Stored
                && !self.occupant(own.id, addr).belongs.is_elsewhere()
                && members.iter().all(|facts| swim.knows_namesake(facts))
        };
        if is_known || is_certified() || has_restarted() {
            return Belongs::Here;
        }

        // 4. The operator has named it, and there is nothing to mix up.
        match introduction.contents {
            Contents::Nothing if swim.is_seed(addr) => Belongs::Here,
            Contents::Unknown if swim.is_seed(addr) => Belongs::Nowhere,
            _ => Belongs::Elsewhere(Arc::clone(own)),
        }
    }

    fn read_occupant_page(&self, id: NodeId, body: &[u8]) -> Result<OccupantPage, DecodeError> {
        let mut members = Vec::new();
        // Release 0.9 sends none.
        let mut introduction = Introduction { contents: Contents::Running, remembered: Vec::new() };
        for frame in Frames::new(body) {
            match frame? {
                (kind::MEMBER, body) => {
                    members.push(self.swim.facts.decode(Record::decode(body)?.facts)?);
                }
                (kind::INTRODUCTION, body) => introduction = Introduction::decode(body)?,
                _ => {}
            }
        }

        let own = members.iter().find(|facts| facts.id == id).cloned();
        Ok(OccupantPage {
            own: own.ok_or(DecodeError::Truncated("member page"))?,
            members,
            introduction,
        })
    }

    fn occupant(&self, id: NodeId, addr: SocketAddr) -> Occupant {
        match self.swim.occupants.0.get(&addr).cloned() {
            Some(known) if known.id == id => known,
            // A load balancer leads to another member each time, so none would ever be judged.
            Some(known) if self.swim.is_seed(addr) => {
                let soon = self.env.now.mono + self.env.config.probe_period;
                Occupant { id, ask_at: known.ask_at.min(soon), ..known }
            }
            _ => Occupant { id, belongs: Belongs::Unknown, ask_at: Time::ZERO },
        }
    }
}

/// Beyond this number, an address is forgotten, and its node is asked again.
const OCCUPANTS_MAX: usize = 1024;
/// The cluster as a whole reads the members of a stranger once in this many probe periods.
const ASKED_EVERY: u32 = 10;
