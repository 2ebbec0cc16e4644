//! Keeps the seeds, and contacts them so that the parts of a partitioned cluster find each other.

use std::net::SocketAddr;

use crate::base::id::NodeId;
use crate::io::{CommandError, Reply};
use crate::limits::SEEDS_MAX;
use crate::node::swim::{Swim, SwimCx};

#[derive(Clone, Debug)]
pub(super) struct Seed {
    pub addr: SocketAddr,
    /// The node that last answered at this address.
    id: Option<NodeId>,
}

/// The next seed to contact, and the number of probe periods until then.
#[derive(Debug)]
pub(super) struct SeedTurn {
    pub next: usize,
    pub countdown: u32,
}

impl Swim {
    pub(crate) fn seeds(&self) -> impl Iterator<Item = SocketAddr> {
        self.seeds.iter().map(|seed| seed.addr)
    }

    pub(crate) fn add_seeds(&mut self, addrs: &[SocketAddr]) {
        for &addr in addrs {
            if self.seeds.len() < SEEDS_MAX && !self.seeds().any(|seed| seed == addr) {
                self.seeds.push(Seed { addr, id: None });
            }
        }
    }

    pub(crate) fn contact_seed_soon(&mut self) {
        self.seed_turn.countdown = 1;
    }
}

impl SwimCx<'_> {
    pub(crate) fn set_seeds(&mut self, addrs: Vec<SocketAddr>) -> Result<Reply, CommandError> {
        if addrs.len() > SEEDS_MAX {
            return Err(CommandError::Full { what: "seeds", max: SEEDS_MAX });
        }
        let id_at = |addr| self.swim.seeds.iter().find(|seed| seed.addr == addr)?.id;
        self.swim.seeds = addrs.into_iter().map(|addr| Seed { addr, id: id_at(addr) }).collect();
        Ok(Reply::Done)
    }

    /// Contacts one seed every `seed_every` periods. Seeds that are live members are skipped,
    /// because regular probes reach them.
    pub(super) fn contact_seed(&mut self) {
        self.swim.seed_turn.countdown = self.swim.seed_turn.countdown.saturating_sub(1);
        // A node that is not synced asks its seeds to admit it. A node that was refused its name must
        // not become a member through the sync that would follow.
        let joins = !self.swim.synced || self.swim.joining.refused.is_some();
        if self.swim.seed_turn.countdown > 0 || self.swim.seeds.is_empty() || joins {
            return;
        }
        self.swim.seed_turn.countdown = self.env.config.seed_every;
        let own = self.swim.me().addr;
        for _ in 0..self.swim.seeds.len() {
            self.swim.seed_turn.next = (self.swim.seed_turn.next + 1) % self.swim.seeds.len();
            let seed = &self.swim.seeds[self.swim.seed_turn.next];
            let known = seed.id.and_then(|id| self.swim.table.find(id));
            let live = known.is_some_and(|slot| {
                self.swim.table.is_live(slot) && self.swim.table.addr(slot) == seed.addr
            });
            if !live && seed.addr != own {
                let addr = seed.addr;
                self.env.stats.seed_contacts += 1;
                return self.contact(NodeId::default(), addr);
            }
        }
    }

    pub(crate) fn on_seed_answered(&mut self, addr: SocketAddr, id: NodeId) {
        for seed in self.swim.seeds.iter_mut().filter(|s| s.addr == addr) {
            seed.id = Some(id);
        }
    }
}
