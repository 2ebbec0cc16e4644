//! The order in which a node first asks the members that its disk names.
//!
//! It begins with a random sample, so that restarts spread their load over the cluster. Then it goes
//! through all members by their ids. There all nodes meet at the lowest one that runs, which alone
//! goes on to the end. So of any two nodes that could bootstrap, one has asked the other.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use super::PARALLEL_MAX;
use super::contact::Weight;
use crate::anti_entropy::peer::Peer;
use crate::base::id::NodeId;
use crate::base::rng::Rng;

#[derive(Debug, Default)]
pub(super) struct Roster {
    /// The lowest id first.
    members: Vec<Peer>,
    addrs: BTreeSet<SocketAddr>,
    /// The part of the random sample that was not asked yet.
    sample: Vec<SocketAddr>,
    /// How many members the pass by ids has left behind.
    passed: usize,
    /// Members that have asked this node while they were searching too.
    met: BTreeSet<NodeId>,
}

impl Roster {
    pub(super) fn new(mut members: Vec<Peer>, rng: &mut Rng) -> Roster {
        // Several remembered identities can share one address.
        let mut addrs = BTreeSet::new();
        members.sort_by_key(|member| member.id);
        members.retain(|member| addrs.insert(member.addr));

        let mut sample = Vec::from_iter(addrs.iter().copied());
        rng.shuffle(&mut sample);
        sample.truncate(PARALLEL_MAX);
        sample.shrink_to_fit();

        Roster { members, addrs, sample, passed: 0, met: BTreeSet::new() }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    pub(super) fn contains(&self, addr: SocketAddr) -> bool {
        self.addrs.contains(&addr)
    }

    /// Whether the pass by ids has not begun.
    pub(super) fn is_at_start(&self) -> bool {
        self.passed == 0
    }

    pub(super) fn next_of_sample(&mut self) -> Option<SocketAddr> {
        self.sample.pop()
    }

    /// The member that the pass by ids takes next.
    pub(super) fn upcoming(&self) -> Option<Peer> {
        self.members.get(self.passed).copied()
    }

    /// How much the upcoming member matters. The node that bootstraps takes the state of the lowest
    /// ones.
    pub(super) fn weight_of_upcoming(&self, me: NodeId) -> Option<Weight> {
        let is_required = self.passed < PARALLEL_MAX || self.upcoming()?.id < me;
        self.upcoming().map(|_| if is_required { Weight::Required } else { Weight::Optional })
    }

    /// Leaves the upcoming member behind. Returns it, unless it has shown that it is searching too.
    pub(super) fn next_by_id(&mut self, me: NodeId) -> Option<(Peer, Weight)> {
        let member = self.upcoming()?;
        let weight = self.weight_of_upcoming(me)?;
        self.passed += 1;

        let is_settled = weight == Weight::Optional && self.met.contains(&member.id);
        (!is_settled).then_some((member, weight))
    }

    pub(super) fn has_passed(&self, id: NodeId) -> bool {
        self.members[..self.passed].binary_search_by_key(&id, |member| member.id).is_ok()
    }

    /// Whether the members whose state a new cluster begins with were all asked.
    pub(super) fn has_passed_lowest(&self) -> bool {
        self.passed >= PARALLEL_MAX.min(self.members.len())
    }

    pub(super) fn names(&self, id: NodeId) -> bool {
        self.address_of(id).is_some()
    }

    pub(super) fn address_of(&self, id: NodeId) -> Option<SocketAddr> {
        let place = self.members.binary_search_by_key(&id, |member| member.id).ok()?;
        Some(self.members[place].addr)
    }

    pub(super) fn on_searcher(&mut self, id: NodeId) {
        self.met.extend(self.names(id).then_some(id));
    }

    /// At most so many different addresses, from a random place on.
    pub(super) fn draw(&self, count: usize, rng: &mut Rng) -> Vec<SocketAddr> {
        if self.members.is_empty() {
            return Vec::new();
        }

        let first = rng.index(self.members.len());
        let members = self.members.iter().cycle().skip(first);
        members.take(count.min(self.members.len())).map(|member| member.addr).collect()
    }
}
