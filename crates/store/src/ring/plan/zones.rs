//! Which members may own a partition together, and how many copies each member gets.

use std::collections::BTreeMap;

use super::{Set, indexes};
use crate::ring::Member;
use crate::slot::PARTITIONS;

/// Each zone has `most` copies of a partition or one fewer, unless it lacks the members for that.
pub(super) struct Zones {
    zones: Vec<Set>,
    /// For each member, its index in `zones`.
    zone_of: Vec<usize>,
    weights: Vec<u64>,
    copies: usize,
    most: usize,
}

impl Zones {
    /// `copies` is at most the number of members.
    pub(super) fn new(members: &[Member], copies: usize) -> Zones {
        Zones::by(members, copies, |member| &member.zone)
    }

    /// As if all members were in one zone.
    pub(super) fn ignored(members: &[Member], copies: usize) -> Zones {
        Zones::by(members, copies, |_| "")
    }

    pub(super) fn copies(&self) -> usize {
        self.copies
    }

    /// The members that may be the next owner of a partition that has these owners so far.
    pub(super) fn may_join(&self, owners: Set) -> Set {
        let zones = indexes(owners).map(|owner| self.zones[self.zone_of[owner]]);
        let full = zones.filter(|zone| size(owners & zone) >= self.most);
        let open = full.fold(self.everyone() & !owners, |open, zone| open & !zone);
        if self.most == 1 {
            return open;
        }
        let (mut short, mut lacking) = (0, 0);
        for &zone in self.zones.iter().filter(|&&zone| size(owners & zone) < self.least(zone)) {
            short |= zone;
            lacking += self.least(zone) - size(owners & zone);
        }
        if size(owners) + lacking < self.copies { open } else { open & short }
    }

    /// The copies of each member: as near to its weight as the zones allow. `held` decides ties.
    pub(super) fn quotas(&self, held: &[usize]) -> Vec<usize> {
        let mut quotas = vec![0; self.weights.len()];
        let mut totals: Vec<_> = self.zones.iter().map(|&it| self.least(it) * PARTITIONS).collect();
        for (&zone, &total) in self.zones.iter().zip(&totals) {
            for _ in 0..total {
                apportion(&mut quotas, indexes(zone), &self.weights, held);
            }
        }
        for _ in totals.iter().sum()..self.copies * PARTITIONS {
            let has_room = |&member: &usize| totals[self.zone_of[member]] < self.most * PARTITIONS;
            let open = (0..self.weights.len()).filter(has_room);
            let member = apportion(&mut quotas, open, &self.weights, held);
            totals[self.zone_of[member]] += 1;
        }
        quotas
    }

    fn by(members: &[Member], copies: usize, name: fn(&Member) -> &str) -> Zones {
        let (mut zones, mut zone_of, mut known) = (Vec::new(), Vec::new(), BTreeMap::new());
        for (index, member) in members.iter().enumerate() {
            let zone = *known.entry(name(member)).or_insert(zones.len());
            zones.resize(known.len(), 0);
            zones[zone] |= 1 << index;
            zone_of.push(zone);
        }
        let room = |most: usize| zones.iter().map(|&zone| size(zone).min(most)).sum::<usize>();
        let most = (1..copies).find(|&most| room(most) >= copies).unwrap_or(copies);
        let weights = members.iter().map(|member| member.weight).collect();
        Zones { zones, zone_of, weights, copies, most }
    }

    fn least(&self, zone: Set) -> usize {
        size(zone).min(self.most - 1)
    }

    fn everyone(&self) -> Set {
        Set::MAX >> (Set::BITS as usize - self.weights.len())
    }
}

/// Gives one more partition to the candidate with the best claim, by the method of Sainte-Laguë,
/// and returns it. Of equal claims, that of a member that holds the partition already wins.
pub(super) fn apportion(
    quotas: &mut [usize],
    candidates: impl Iterator<Item = usize>,
    weights: &[u64],
    held: &[usize],
) -> usize {
    // Both sides of a comparison of two fractions, multiplied by their divisors.
    let burden = |a: usize, b: usize| {
        ((2 * quotas[a] as u128 + 1) * u128::from(weights[b]), quotas[a] >= held[a])
    };
    let best = candidates
        .filter(|&member| quotas[member] < PARTITIONS)
        .min_by(|&a, &b| burden(a, b).cmp(&burden(b, a)))
        .expect("there are no more copies than members");
    quotas[best] += 1;
    best
}

fn size(set: Set) -> usize {
    set.count_ones() as usize
}
