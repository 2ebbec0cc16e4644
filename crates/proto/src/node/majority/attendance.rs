//! Compares the roll with the member table, to see whether this node is with most of its cluster.

use super::keeper::{RollKeeper, Upkeep};
use crate::base::time::Time;
use crate::membership::record::Standing;
use crate::membership::roll::Roll;
use crate::membership::table::{ME, Slot, Table};
use crate::node::swim::Swim;

/// Whether a node is with most of the members that count. At most one side of a cut is.
///
/// A member counts until a majority confirms that it has left or failed, or until `force-leave`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Majority {
    /// Whether the live members are enough. Of two equal halves, one is.
    pub is_held: bool,
    /// The members that count, alive or not.
    pub counted: usize,
    /// Those of them that this node lists as alive, with itself.
    pub present: usize,
    /// Those of them that this node does not list, as after `member_retention`.
    pub unlisted: usize,
}

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Attendance {
    pub quorum: Quorum,
    pub present: Headcount,
    pub unlisted: usize,
    /// The members that the next edition should remove, and those that it should add.
    pub departed: usize,
    pub newcomers: usize,
    /// How many members would call the roll before this node.
    pub rank: usize,
}

/// The members that count.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Quorum {
    counted: usize,
    lowest: Option<u64>,
}

/// Some of the members that count.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Headcount {
    members: usize,
    lowest: Option<u64>,
}

/// What the table says about a member on the roll.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Presence {
    Present,
    /// It still votes, and wants to be taken off the roll.
    Leaving,
    /// Only this node thinks that it has failed, or its side may be the one that continues.
    Unconfirmed,
    Missing,
    /// It is gone for good, and counts no longer.
    Released,
}

impl Presence {
    /// Whether the next edition should do without the member.
    pub(super) fn has_departed(self) -> bool {
        matches!(self, Presence::Leaving | Presence::Missing | Presence::Released)
    }
}

impl Attendance {
    pub(super) fn complete(roll: &Roll, me: u64) -> Attendance {
        let members = roll.members();
        let lowest = members.first().copied();
        Attendance {
            quorum: Quorum::of_all(roll),
            present: Headcount { members: members.len(), lowest },
            rank: members.partition_point(|&member| member < me),
            ..Attendance::default()
        }
    }

    pub(super) fn differences(&self) -> usize {
        self.departed + self.newcomers
    }

    pub(super) fn has_majority(&self) -> bool {
        self.quorum.is_met_by(self.present)
    }
}

impl Quorum {
    pub(super) fn of_all(roll: &Roll) -> Quorum {
        Quorum { counted: roll.members().len(), lowest: roll.members().first().copied() }
    }

    /// More than half are enough, and so is the half with the lowest id. If all have left, there is
    /// no other side, and those that have joined since may go on.
    pub(super) fn is_met_by(self, headcount: Headcount) -> bool {
        let is_half = headcount.members * 2 == self.counted;
        headcount.members * 2 > self.counted || is_half && headcount.lowest == self.lowest
    }
}

impl Headcount {
    pub(super) fn add(&mut self, member: u64) {
        self.members += 1;
        self.lowest = Some(self.lowest.map_or(member, |lowest| lowest.min(member)));
    }
}

impl RollKeeper {
    /// Whether this node is with most of the members that count.
    pub(super) fn is_majority(&self, swim: &Swim) -> bool {
        let attendance = match self.review_at {
            Time::NEVER if !swim.has_notices() => self.attendance,
            _ => self.take_attendance(swim),
        };
        if self.has_roll() { attendance.has_majority() } else { swim.outnumbers_absent() }
    }

    pub(super) fn majority(&self, swim: &Swim) -> Majority {
        let table = swim.table();
        let attendance = self.take_attendance(swim);
        if !self.has_roll() {
            return Majority {
                is_held: swim.outnumbers_absent(),
                counted: table.size() + swim.absent().count(),
                present: table.size(),
                unlisted: table.forgotten(),
            };
        }

        Majority {
            is_held: attendance.has_majority(),
            counted: attendance.quorum.counted,
            present: attendance.present.members,
            unlisted: attendance.unlisted,
        }
    }

    /// Whether the roll decides who counts. Before there is one, every member counts that has not left.
    pub(super) fn has_roll(&self) -> bool {
        self.roll().exists()
    }

    /// Whether a lost member that the roll lacks was removed by a side that has continued. Without
    /// a majority, the roll lacks newcomers too.
    pub(super) fn is_kept_by_owners(&self) -> bool {
        self.has_roll() && self.attendance.has_majority()
    }

    pub(super) fn take_attendance(&self, swim: &Swim) -> Attendance {
        let table = swim.table();
        let mut attendance = Attendance::default();
        for &member in self.roll().members() {
            let presence = self.presence(member, swim);
            attendance.departed += usize::from(presence.has_departed());
            if matches!(presence, Presence::Present | Presence::Leaving) {
                attendance.present.add(member);
            }
            if presence != Presence::Released {
                attendance.quorum.counted += 1;
                attendance.quorum.lowest.get_or_insert(member);
            }
            if matches!(presence, Presence::Missing | Presence::Unconfirmed) {
                let slot = table.find_short(member);
                attendance.unlisted += usize::from(!slot.is_some_and(|at| table.is_listed(at)));
            }
        }

        // With nobody left to count, `force-leave` of the same member would let both sides go on.
        if attendance.quorum.counted == 0 && self.is_exact() && !swim.outnumbers_absent() {
            attendance.quorum = Quorum::of_all(self.roll());
        }

        // Members on the roll call before those that are not, and lower ids before higher ones.
        let turn = |slot: Slot| {
            let member = table.id(slot).short();
            (!self.roll().contains(member), member)
        };
        let own_turn = turn(ME);
        for slot in table.live().iter().copied().chain([ME]) {
            if table.standing(slot) == Standing::Alive {
                let (is_new, member) = turn(slot);
                let is_earlier = (is_new, member) < own_turn && !table.is_suspect(slot);
                attendance.newcomers += usize::from(is_new);
                attendance.rank += usize::from(is_earlier);
            }
        }
        attendance
    }

    pub(super) fn presence(&self, member: u64, swim: &Swim) -> Presence {
        let table = swim.table();
        let is_absent = || {
            swim.is_unmet(member)
                || table.find_short(member).is_some_and(|slot| table.is_lost(slot))
        };
        let awaits_owners = self.upkeep == Upkeep::ByOwners && !self.written_off.contains(&member);
        match self.presence_in(table, member) {
            Presence::Missing if awaits_owners && is_absent() => Presence::Unconfirmed,
            presence => presence,
        }
    }

    fn presence_in(&self, table: &Table, member: u64) -> Presence {
        let is_released = || self.released.contains(&member);
        let Some(slot) = table.find_short(member) else {
            return if is_released() { Presence::Released } else { Presence::Missing };
        };

        let is_live = table.is_live(slot);
        match table.standing(slot) {
            _ if slot == ME => Presence::Present,
            Standing::Leaving | Standing::Left if !self.is_exact() => Presence::Released,
            Standing::Leaving if is_live => Presence::Leaving,
            _ if is_live => Presence::Present,
            _ if is_released() => Presence::Released,
            _ if table.is_unconfirmed(slot) => Presence::Unconfirmed,
            _ => Presence::Missing,
        }
    }
}

/// How many members of any roll are live, if they are a majority of it.
pub(super) fn support_of(roll: &Roll, table: &Table) -> Option<usize> {
    let mut live = Headcount::default();
    for &member in roll.members() {
        if table.find_short(member).is_some_and(|slot| slot == ME || table.is_live(slot)) {
            live.add(member);
        }
    }
    Quorum::of_all(roll).is_met_by(live).then_some(live.members)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn of_two_sides_exactly_one_has_a_majority() {
        for counted in 1..=8 {
            let quorum = Quorum { counted, lowest: Some(0) };
            for cut in 0..1u32 << counted {
                let mut sides = [Headcount::default(); 2];
                for member in 0..counted {
                    sides[usize::from(cut >> member & 1 == 1)].add(member as u64);
                }
                assert_ne!(quorum.is_met_by(sides[0]), quorum.is_met_by(sides[1]), "{cut:b}");
            }
        }
    }
}
