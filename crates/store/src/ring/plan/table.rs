//! Chooses the owners of all partitions so that each member has its quota and the fewest copies move.
//!
//! This is a flow of minimum cost, found by successive shortest paths. Every copy that may stay
//! stays, and the gaps are filled. Then members above their quota pass copies to those below it,
//! through others if they must. Among equal choices, members that share few partitions come together.

use super::{Set, counts, indexes};
use crate::slot::PARTITIONS;

pub(super) struct Table<'a, Rule> {
    /// For each partition, the members that need not fetch it.
    held: &'a [Set],
    quotas: &'a [usize],
    /// The members that may join these owners of this partition.
    may_join: Rule,
    owners: Vec<Set>,
    loads: Vec<usize>,
    /// For each pair of members, the partitions that both own.
    shared: Vec<Vec<u16>>,
    /// For each partition, its first owner so far.
    led: Vec<Set>,
    /// For each member, how many of those it has beyond its quota of them.
    spare_leads: Vec<usize>,
}

/// One member passes a copy to another. That adds `cost` moves: 1, 0, or -1 if it undoes one.
#[derive(Clone, Copy)]
struct Hop {
    from: usize,
    to: usize,
    cost: i32,
}

impl<'a, Rule: Fn(usize, Set) -> Set> Table<'a, Rule> {
    pub(super) fn new(held: &'a [Set], quotas: &'a [usize], may_join: Rule) -> Self {
        let members = quotas.len();
        Table {
            held,
            quotas,
            may_join,
            owners: vec![0; PARTITIONS],
            loads: vec![0; members],
            shared: vec![vec![0; members]; members],
            led: vec![0; PARTITIONS],
            spare_leads: vec![0; members],
        }
    }

    /// Makes members give up partitions of which they are the first owner just as far as they have
    /// too many of them, so that few first owners change.
    pub(super) fn sparing(mut self, led: &[Set], quotas: &[usize]) -> Self {
        let leads = counts(led, quotas.len()).into_iter().zip(quotas);
        self.spare_leads = leads.map(|(leads, &quota)| leads.saturating_sub(quota)).collect();
        self.led = led.to_vec();
        self
    }

    /// The owners of each partition. If the rule leaves no way to meet a quota, it stays unmet.
    pub(super) fn solve(mut self, copies: usize) -> Vec<Set> {
        for partition in 0..PARTITIONS {
            self.fill(partition, self.led[partition], copies);
            self.fill(partition, self.held[partition], copies);
        }
        for partition in 0..PARTITIONS {
            self.fill(partition, Set::MAX, copies);
        }
        while let Some(path) = self.cheapest_path() {
            let (from, to) = (path[0].from, path[path.len() - 1].to);
            while self.loads[from] > self.quotas[from]
                && self.loads[to] < self.quotas[to]
                && path.iter().all(|&hop| self.pass(hop))
            {}
        }
        self.owners
    }

    fn fill(&mut self, partition: usize, among: Set, copies: usize) {
        for _ in self.owners[partition].count_ones() as usize..copies {
            let owners = self.owners[partition];
            let ranked = indexes((self.may_join)(partition, owners) & among).map(|member| {
                let (load, quota) = (self.loads[member], self.quotas[member]);
                let fullness = (2 * load + 1) as f64 / (2 * quota + 1) as f64;
                (load >= quota, fullness + self.crowding(member, owners), member)
            });
            let Some(member) = best(ranked) else { return };
            self.toggle(partition, member);
        }
    }

    /// False if no partition allows the hop at its cost.
    fn pass(&mut self, Hop { from, to, cost }: Hop) -> bool {
        let has_spare_lead = self.spare_leads[from] > 0;
        let owned = (0..PARTITIONS).filter(|&partition| has(self.owners[partition], from));
        let ranked = owned.filter_map(|partition| {
            let (held, others) = (self.held[partition], self.owners[partition] & !(1 << from));
            let fits = i32::from(has(held, from)) - i32::from(has(held, to)) == cost
                && has((self.may_join)(partition, others), to);
            fits.then(|| {
                let crowding = self.crowding(to, others) - self.crowding(from, others);
                (has(self.led[partition], from) != has_spare_lead, crowding, partition)
            })
        });
        let Some(partition) = best(ranked) else { return false };
        if has_spare_lead && has(self.led[partition], from) {
            self.spare_leads[from] -= 1;
        }
        self.toggle(partition, from);
        self.toggle(partition, to);
        true
    }

    /// From a member above its quota to one below it, by the method of Bellman and Ford. Of the
    /// cheapest paths it is one with the fewest hops, so no hop of it obstructs another.
    fn cheapest_path(&self) -> Option<Vec<Hop>> {
        let members = 0..self.quotas.len();
        let takers = self.takers();
        let is_over = |member: usize| self.loads[member] > self.quotas[member];
        let mut distances: Vec<_> =
            members.clone().map(|it| is_over(it).then_some((0, 0))).collect();
        let mut arrivals = vec![None; members.len()];
        let mut changed =
            members.clone().filter(|&it| is_over(it)).fold(0, |set, it| set | 1 << it);
        while changed != 0 {
            for from in indexes(std::mem::take(&mut changed)) {
                let (so_far, hops) = distances[from].expect("it was reached");
                for (cost, takers) in (-1..).zip(takers[from]) {
                    let distance = (so_far + cost, hops + 1);
                    for to in indexes(takers) {
                        if distances[to].is_none_or(|known| distance < known) {
                            distances[to] = Some(distance);
                            arrivals[to] = Some(Hop { from, to, cost });
                            changed |= 1 << to;
                        }
                    }
                }
            }
        }
        let under = members.filter(|&member| self.loads[member] < self.quotas[member]);
        let (_, end) = under.filter_map(|member| Some((distances[member]?, member))).min()?;
        let mut path: Vec<_> =
            std::iter::successors(arrivals[end], |hop| arrivals[hop.from]).collect();
        path.reverse();
        Some(path)
    }

    /// For each member, those to which it can pass a copy at the costs -1, 0 and 1.
    fn takers(&self) -> Vec<[Set; 3]> {
        let mut takers = vec![[0; 3]; self.quotas.len()];
        for (partition, (&owners, &held)) in self.owners.iter().zip(self.held).enumerate() {
            for from in indexes(owners) {
                let open = (self.may_join)(partition, owners & !(1 << from)) & !owners;
                let dearer = usize::from(has(held, from));
                takers[from][dearer] |= open & held;
                takers[from][dearer + 1] |= open & !held;
            }
        }
        takers
    }

    /// How much a member shares with the others already. Each pair adds about 1 in an even mix.
    fn crowding(&self, member: usize, others: Set) -> f64 {
        let of_pair = |other: usize| {
            let even = (self.quotas[member] * self.quotas[other]).max(1);
            (usize::from(self.shared[member][other]) * PARTITIONS) as f64 / even as f64
        };
        indexes(others).map(of_pair).sum()
    }

    /// Adds the member to the owners, or removes it.
    fn toggle(&mut self, partition: usize, member: usize) {
        self.owners[partition] ^= 1 << member;
        let change: i16 = if has(self.owners[partition], member) { 1 } else { -1 };
        self.loads[member] = self.loads[member].strict_add_signed(change.into());
        for other in indexes(self.owners[partition] & !(1 << member)) {
            let shared = self.shared[member][other].strict_add_signed(change);
            (self.shared[member][other], self.shared[other][member]) = (shared, shared);
        }
    }
}

/// The choice that is not a last resort, and then has the lowest score.
fn best(choices: impl Iterator<Item = (bool, f64, usize)>) -> Option<usize> {
    choices.min_by(|a, b| a.0.cmp(&b.0).then(a.1.total_cmp(&b.1))).map(|(_, _, choice)| choice)
}

fn has(set: Set, member: usize) -> bool {
    set >> member & 1 == 1
}
