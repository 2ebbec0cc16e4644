//! Contacts lost members, so that the sides of a cut find each other when it heals.

use std::collections::VecDeque;
use std::net::SocketAddr;

use crate::base::id::NodeId;
use crate::base::time::Time;
use crate::membership::table::Slot;
use crate::node::swim::{Swim, SwimCx};

#[derive(Debug, Default)]
pub(super) struct Recontact {
    /// The members that were lost last, the latest first.
    latest: VecDeque<NodeId>,
    /// Members that went silent and are no longer in the table, the latest first.
    forgotten: VecDeque<Forgotten>,
    /// The ways to choose a member take turns. By chance, the only useful one could wait too long.
    turn: u8,
}

#[derive(Clone, Copy, Debug)]
struct Forgotten {
    id: NodeId,
    addr: SocketAddr,
    since: Time,
}

const LATEST_MAX: usize = 256;
/// On the smaller side of a cut, at least every other member that counts is lost.
const DRAWS_MAX: usize = 8;
const FORGOTTEN_MAX: usize = 32;
/// An address is kept for this many times `member_retention`.
const FORGOTTEN_RETENTIONS: u32 = 10;

impl Recontact {
    pub(super) fn on_lost(&mut self, member: NodeId) {
        self.latest.push_front(member);
        self.latest.truncate(LATEST_MAX);
    }

    pub(super) fn keep_address(&mut self, id: NodeId, addr: SocketAddr, now: Time) {
        self.forgotten.push_front(Forgotten { id, addr, since: now });
        self.forgotten.truncate(FORGOTTEN_MAX);
    }

    /// Returns whether the address of this member was kept.
    pub(super) fn drop_address(&mut self, member: NodeId) -> bool {
        let place = self.forgotten.iter().position(|forgotten| forgotten.id == member);
        place.and_then(|place| self.forgotten.remove(place)).is_some()
    }
}

impl Swim {
    /// Chooses among more lost members than can be contacted. Most of them are dead, so two turns in
    /// three go to those that are likely to be behind a cut: the latest, and those that still count.
    fn likely_to_answer(&mut self, counted: &[u64]) -> Option<Slot> {
        self.recontact.turn = (self.recontact.turn + 1) % 3;
        let slot = match self.recontact.turn {
            0 => {
                // Each doubling of the age in the list gets the same share of the turns.
                let places = self.recontact.latest.len() as f64 + 1.0;
                let place = libm::pow(places, self.rng_probe.unit()) as usize - 1;
                self.table.find(*self.recontact.latest.get(place)?)
            }
            1 if !counted.is_empty() => {
                let drawn = (0..DRAWS_MAX).map(|_| counted[self.rng_probe.index(counted.len())]);
                drawn
                    .filter_map(|member| self.table.find_short(member))
                    .find(|&slot| self.table.is_lost(slot))
            }
            _ => None,
        };
        slot.filter(|&slot| self.table.is_lost(slot))
    }
}

impl SwimCx<'_> {
    /// Contacts at most one lost member in each probe period, so that a large cluster does not flood
    /// a dead rack. Within that limit, all nodes together contact each one `recontacts` times.
    pub(super) fn recontact_lost(&mut self) {
        let lost = self.swim.table.lost().len();
        let wanted = (self.env.config.recontacts * lost) as f64 / self.swim.table.size() as f64;
        if !self.swim.rng_probe.chance(wanted.min(1.0)) {
            return;
        }

        let likely =
            if wanted > 1.0 { self.swim.likely_to_answer(self.counted.members()) } else { None };
        let Some(slot) = likely.or_else(|| self.swim.table.next_to_recontact()) else { return };

        // The search for the cluster contacts the members that only the disk knows.
        if self.swim.table.incarnation(slot) > 0 || !self.swim.joining.is_searching {
            self.env.stats.recontacts += 1;
            self.search(slot);
        }
    }

    /// Contacts members that only the disk knows, as often as lost ones. They are listed as failed only
    /// later, and may have started a cluster of their own behind a partition.
    pub(super) fn recontact_unmet(&mut self) {
        if self.swim.unmet.len() == 0 || self.swim.joining.is_searching {
            return;
        }

        let wanted = self.env.config.recontacts * self.swim.unmet.len();
        if self.swim.rng_probe.chance((wanted as f64 / self.swim.table.size() as f64).min(1.0)) {
            let place = self.swim.rng_probe.index(self.swim.unmet.len());
            let (id, addr) = self.swim.unmet.nth(place);
            self.env.stats.recontacts += 1;
            self.contact(id, addr);
        }
    }

    /// Now and then contacts a member that is no longer listed. After a long cut, all the members
    /// that its side knows of this one may have been replaced.
    pub(super) fn recontact_forgotten(&mut self) {
        let now = self.env.now.mono;
        let config = &self.env.config;
        let kept = config.member_retention * FORGOTTEN_RETENTIONS;
        let forgotten = &mut self.swim.recontact.forgotten;
        forgotten.retain(|member| now.since(member.since) < kept);
        if forgotten.is_empty() {
            return;
        }

        // All nodes together contact each one once in `seed_every` periods, or less often.
        let share = (forgotten.len() as f64 / self.swim.table.size() as f64).min(1.0);
        if self.swim.rng_probe.chance(share / f64::from(config.seed_every)) {
            let Forgotten { id, addr, .. } = forgotten[self.swim.rng_probe.index(forgotten.len())];
            if config.recontacts > 0 {
                self.contact(id, addr);
            }
        }
    }
}
