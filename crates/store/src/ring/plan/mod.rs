//! Plans a layout: over zones first, then by weight, with as few moves as possible.
//!
//! `zones` decides which members may own a partition together, and how many copies each member
//! gets. `table` meets these quotas with the fewest moves. The same method then chooses the first
//! owner of each partition among its owners.

mod table;
#[cfg(test)]
mod tests;
mod zones;

use std::collections::BTreeMap;
use std::sync::Arc;

use self::table::Table;
use self::zones::{Zones, apportion};
use super::{Layout, Member, StoreId};
use crate::limits::{COPIES_MAX, MEMBERS_MAX};
use crate::slot::{PARTITIONS, Partition};

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PlanError {
    #[error("the layout would have no members: expected at least one")]
    NoMembers,
    #[error("the layout would have {0} members: expected at most {MEMBERS_MAX}")]
    TooManyMembers(usize),
    #[error("the number of copies is {0}: expected 1 to {COPIES_MAX}")]
    Copies(usize),
    #[error("the weight of {0:?} is 0: expected at least 1")]
    NoWeight(Arc<str>),
    #[error("two members are named {0:?}: expected different names")]
    SameName(Arc<str>),
    #[error(
        "{0:?} and {1:?} have the same store id: if a data directory was copied, stop the copy and \
         move its store/ away"
    )]
    SameId(Arc<str>, Arc<str>),
}

/// What a layout gives to one member.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Share {
    pub partitions: usize,
    /// Those of which it is the first owner.
    pub first: usize,
    /// The partitions that its weight would give it if there were no zones.
    pub fair: usize,
}

/// Gives each partition its owners: in different zones as far as possible, in proportion to the
/// weights, and with the fewest moves from `current`.
///
/// The owners of a partition are different members, and the same input gives the same layout on every
/// node. A new member with the name, zone and weight of one that leaves gets exactly its partitions.
pub fn plan(
    current: Option<&Layout>,
    mut members: Vec<Member>,
    copies: usize,
) -> Result<Layout, PlanError> {
    members.sort_by(|a, b| a.name.cmp(&b.name));
    check(&members, copies)?;

    // 1. How many partitions each member is to own, and of how many it is to be the first owner.
    let (held, led) = holdings(current, &members);
    let zones = Zones::new(&members, copies.min(members.len()));
    let quotas = zones.quotas(&counts(&held, members.len()));
    let first_quotas = first_quotas(&quotas, &counts(&led, members.len()));

    // 2. Meet these quotas, and leave each partition where it is unless a quota forbids that.
    let may_own = |_, others| zones.may_join(others);
    let owners =
        Table::new(&held, &quotas, may_own).sparing(&led, &first_quotas).solve(zones.copies());
    let firsts = Table::new(&led, &first_quotas, |partition, _| owners[partition]).solve(1);

    // 3. List the owners of each partition, with the first one in front.
    let listed = in_order(&owners, &firsts);
    Ok(Layout::new(copies, members, listed).expect("each partition has different owners"))
}

fn in_order(owners: &[Set], firsts: &[Set]) -> Vec<u8> {
    let mut listed = Vec::new();
    for (partition, (&owners, &first)) in owners.iter().zip(firsts).enumerate() {
        // The rotation keeps early names from being the second owner more often.
        let mut others: Vec<_> = indexes(owners & !first).collect();
        let turns = partition % others.len().max(1);
        others.rotate_left(turns);
        listed.extend(indexes(first).chain(others).map(|index| index as u8));
    }
    listed
}

impl Layout {
    /// In the order of [`Layout::members`].
    pub fn shares(&self) -> Vec<Share> {
        let size = self.members().len();
        let (held, led) = holdings(Some(self), self.members());
        let (held, led) = (counts(&held, size), counts(&led, size));
        let fair = Zones::ignored(self.members(), self.copies()).quotas(&held);
        (0..size).map(|at| Share { partitions: held[at], first: led[at], fair: fair[at] }).collect()
    }

    /// The copies of partitions that members have here but not in `previous`, and so must fetch.
    pub fn copies_moved_from(&self, previous: &Layout) -> usize {
        let moved = |it| self.owners(it).filter(|owner| !previous.owns(owner.id, it)).count();
        Partition::all().map(moved).sum()
    }

    /// Whether the zones keep a member more than 5 % away from its fair share.
    pub fn zones_force_uneven_load(&self) -> bool {
        let shares = self.shares();
        let held: Vec<_> = shares.iter().map(|share| share.partitions).collect();
        let forced = Zones::new(self.members(), self.copies()).quotas(&held);
        shares.iter().zip(forced).any(|(it, forced)| forced.abs_diff(it.fair) > 1.max(it.fair / 20))
    }
}

/// Members, with one bit for each index.
type Set = u128;

const _: () = assert!(MEMBERS_MAX <= Set::BITS as usize);

fn indexes(mut set: Set) -> impl Iterator<Item = usize> {
    std::iter::from_fn(move || {
        let index = (set != 0).then(|| set.trailing_zeros() as usize)?;
        set &= set - 1;
        Some(index)
    })
}

/// In how many of the sets each member is.
fn counts(sets: &[Set], members: usize) -> Vec<usize> {
    let mut counts = vec![0; members];
    sets.iter().flat_map(|&set| indexes(set)).for_each(|member| counts[member] += 1);
    counts
}

fn check(members: &[Member], copies: usize) -> Result<(), PlanError> {
    if !(1..=COPIES_MAX).contains(&copies) {
        return Err(PlanError::Copies(copies));
    }
    if members.is_empty() {
        return Err(PlanError::NoMembers);
    }
    if members.len() > MEMBERS_MAX {
        return Err(PlanError::TooManyMembers(members.len()));
    }
    for (at, Member { id, name, weight, .. }) in members.iter().enumerate() {
        if *weight == 0 {
            return Err(PlanError::NoWeight(name.clone()));
        }
        if members[..at].iter().any(|other| other.name == *name) {
            return Err(PlanError::SameName(name.clone()));
        }
        if let Some(other) = members[..at].iter().find(|other| other.id == *id) {
            return Err(PlanError::SameId(other.name.clone(), name.clone()));
        }
    }
    Ok(())
}

/// For each partition, which of `members` own it now, and which of them is its first owner.
fn holdings(current: Option<&Layout>, members: &[Member]) -> (Vec<Set>, Vec<Set>) {
    let Some(current) = current else { return (vec![0; PARTITIONS], vec![0; PARTITIONS]) };
    let successor = |old: &Member| {
        let same = members.iter().position(|new| new.id == old.id);
        let replaces = |new: &Member| new.name == old.name && !current.has(new.id);
        same.or_else(|| members.iter().position(replaces)).map_or(0, |index| 1 << index)
    };
    let successors: BTreeMap<StoreId, Set> =
        current.members().iter().map(|old| (old.id, successor(old))).collect();
    let of_partition = |partition| {
        let mut owners = current.owners(partition).map(|owner| successors[&owner.id]);
        let first = owners.next().unwrap_or_default();
        (owners.fold(first, |all, owner| all | owner), first)
    };
    Partition::all().map(of_partition).unzip()
}

/// Each member is the first owner of the same fraction of its partitions.
fn first_quotas(quotas: &[usize], led: &[usize]) -> Vec<usize> {
    let weights: Vec<_> = quotas.iter().map(|&quota| quota as u64).collect();
    let mut firsts = vec![0; quotas.len()];
    for _ in 0..PARTITIONS {
        apportion(&mut firsts, 0..quotas.len(), &weights, led);
    }
    firsts
}
