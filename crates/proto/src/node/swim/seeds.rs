//! Keeps the seeds, and contacts them so that the parts of a partitioned cluster find each other.

use std::net::SocketAddr;
use std::time::Duration;

use crate::base::id::NodeId;
use crate::base::time::Time;
use crate::io::{CommandError, Reply};
use crate::limits::SEEDS_MAX;
use crate::node::env::Phase;
use crate::node::swim::{Swim, SwimCx};

#[derive(Clone, Debug)]
pub(super) struct Seed {
    pub addr: SocketAddr,
    /// The node that last answered at this address.
    pub id: Option<NodeId>,
    /// When that node was last a live member.
    live_at: Option<Time>,
}

impl Seed {
    fn new(addr: SocketAddr) -> Seed {
        Seed { addr, id: None, live_at: None }
    }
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
                self.seeds.push(Seed::new(addr));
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
        let known = |addr| self.swim.seeds.iter().find(|seed| seed.addr == addr).cloned();
        let new = Vec::from_iter(addrs.iter().copied().filter(|&addr| known(addr).is_none()));
        self.swim.seeds = addrs.into_iter().map(|it| known(it).unwrap_or(Seed::new(it))).collect();
        self.record_seeds();

        // The caller joins the others at once. These would wait for their turn.
        if self.env.phase == Phase::Running && self.swim.synced {
            let untrusted = new.into_iter().filter(|&addr| !self.trusts_seed(addr));
            for addr in Vec::from_iter(untrusted.take(CONTACTS_AT_ONCE)) {
                self.contact(NodeId::default(), addr);
            }
        }
        Ok(Reply::Done)
    }

    /// Contacts at most one seed in this period. Seeds that are live members are skipped, because
    /// regular probes reach them.
    pub(super) fn contact_seeds(&mut self) {
        self.swim.seed_turn.countdown = self.swim.seed_turn.countdown.saturating_sub(1);
        // A node that is not synced asks its seeds to admit it. A node that was refused its name must
        // not become a member through the sync that would follow.
        if !self.swim.synced || self.swim.joining.refused.is_some() {
            return;
        }

        let now = self.env.now.mono;
        let Swim { seeds, table, .. } = &mut *self.swim;
        for seed in seeds {
            let slot = seed.id.and_then(|id| table.find(id));
            if slot.is_some_and(|slot| table.is_live(slot) && table.addr(slot) == seed.addr) {
                seed.live_at = Some(now);
            }
        }

        if let Some(addr) = self.seed_in_turn().or_else(|| self.seed_just_lost()) {
            self.env.stats.seed_contacts += 1;
            self.contact(NodeId::default(), addr);
        }
    }

    /// One of the missing seeds, every `seed_every` periods.
    fn seed_in_turn(&mut self) -> Option<SocketAddr> {
        let own = self.swim.me().addr;
        let Swim { seeds, seed_turn: turn, .. } = &mut *self.swim;
        if turn.countdown > 0 || seeds.is_empty() {
            return None;
        }

        turn.countdown = self.env.config.seed_every;
        (0..seeds.len()).find_map(|_| {
            turn.next = (turn.next + 1) % seeds.len();
            let seed = &seeds[turn.next];
            (seed.live_at != Some(self.env.now.mono) && seed.addr != own).then_some(seed.addr)
        })
    }

    /// A sole seed that returns without its data cannot tell that from a first start, and serves an
    /// empty cluster until a member finds it.
    fn seed_just_lost(&mut self) -> Option<SocketAddr> {
        let now = self.env.now.mono;
        let is_recent = |at: Time| at < now && now.since(at) <= LOSS_WATCHED;
        let lost = self.swim.seeds.iter().filter(|seed| seed.live_at.is_some_and(is_recent));
        let lost = Vec::from_iter(lost.map(|seed| seed.addr));

        let share = (LOSS_CONTACTS * lost.len()) as f64 / self.swim.table.size() as f64;
        let rng = &mut self.swim.rng_probe;
        (!lost.is_empty() && rng.chance(share.min(1.0))).then(|| lost[rng.index(lost.len())])
    }

    pub(crate) fn on_seed_answered(&mut self, addr: SocketAddr, id: NodeId) {
        for seed in self.swim.seeds.iter_mut().filter(|s| s.addr == addr) {
            seed.id = Some(id);
        }
        self.record_seed_at(addr);
    }
}

/// For so long after the loss of a seed, about so many members contact it in each probe period.
const LOSS_WATCHED: Duration = Duration::from_secs(60);
const LOSS_CONTACTS: usize = 3;
const CONTACTS_AT_ONCE: usize = 8;
