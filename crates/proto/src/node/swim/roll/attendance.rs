//! Compares the roll with the member table, to see whether this node is with most of its cluster.

use crate::base::time::Time;
use crate::membership::facts::ROLL_SINCE;
use crate::membership::record::Standing;
use crate::membership::roll::Roll;
use crate::membership::table::{ME, Slot};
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
    /// Some live member runs a release without the roll.
    pub has_older: bool,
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
    /// Only this node thinks that it has failed.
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

impl Swim {
    /// Whether this node is with most of the members that count.
    pub(crate) fn is_majority(&self) -> bool {
        let attendance = match self.keeper.review_at {
            Time::NEVER => self.keeper.attendance,
            _ => self.take_attendance(),
        };
        if self.relies_on(&attendance) {
            attendance.has_majority()
        } else {
            self.outnumbers_absent()
        }
    }

    pub(crate) fn majority(&self) -> Majority {
        let attendance = self.take_attendance();
        if !self.relies_on(&attendance) {
            return Majority {
                is_held: self.outnumbers_absent(),
                counted: self.table.size() + self.absent().count(),
                present: self.table.size(),
                unlisted: self.table.forgotten(),
            };
        }

        Majority {
            is_held: attendance.has_majority(),
            counted: attendance.quorum.counted,
            present: attendance.present.members,
            unlisted: attendance.unlisted,
        }
    }

    /// Whether the roll decides who counts. Before there is one, and while a member runs a release
    /// without it, every member counts that has not left.
    pub(in crate::node::swim) fn has_roll(&self) -> bool {
        self.relies_on(&self.keeper.attendance)
    }

    /// As of the last review.
    pub(in crate::node::swim) fn lists_majority(&self) -> bool {
        self.keeper.attendance.has_majority()
    }

    /// Whether a member that is not live still counts.
    pub(crate) fn still_counts(&self, slot: Slot) -> bool {
        let is_on_roll = self.keeper.roll().contains(self.table.id(slot).short());
        self.table.standing(slot) <= Standing::Failed && (is_on_roll || !self.has_roll())
    }

    pub(crate) fn outnumbers_absent(&self) -> bool {
        self.absent().count() < self.table.size()
    }

    pub(super) fn take_attendance(&self) -> Attendance {
        let mut attendance = Attendance::default();
        for &member in self.keeper.roll().members() {
            let presence = self.presence(member);
            attendance.departed += usize::from(presence.has_departed());
            if matches!(presence, Presence::Present | Presence::Leaving) {
                attendance.present.add(member);
            }
            if presence != Presence::Released {
                attendance.quorum.counted += 1;
                attendance.quorum.lowest.get_or_insert(member);
            }
            if presence == Presence::Missing {
                let slot = self.table.find_short(member);
                attendance.unlisted +=
                    usize::from(!slot.is_some_and(|at| self.table.is_listed(at)));
            }
        }

        // With nobody left to count, `force-leave` of the same member would let both sides go on.
        if attendance.quorum.counted == 0 && self.keeper.is_exact() && !self.outnumbers_absent() {
            attendance.quorum = Quorum::of_all(self.keeper.roll());
        }

        // Members on the roll call before those that are not, and lower ids before higher ones.
        let turn = |slot: Slot| {
            let member = self.table.id(slot).short();
            (!self.keeper.roll().contains(member), member)
        };
        let own_turn = turn(ME);
        for slot in self.table.live().iter().copied().chain([ME]) {
            if self.table.facts(slot).protocol < ROLL_SINCE {
                attendance.has_older = true;
            } else if self.table.standing(slot) == Standing::Alive {
                let (is_new, member) = turn(slot);
                let is_earlier = (is_new, member) < own_turn && !self.table.is_suspect(slot);
                attendance.newcomers += usize::from(is_new);
                attendance.rank += usize::from(is_earlier);
            }
        }
        attendance
    }

    pub(super) fn presence(&self, member: u64) -> Presence {
        let is_released = || self.keeper.released.contains(&member);
        let Some(slot) = self.table.find_short(member) else {
            return if is_released() { Presence::Released } else { Presence::Missing };
        };

        let is_live = self.table.is_live(slot);
        match self.table.standing(slot) {
            // A member that has gone back to an older release answers no call.
            _ if is_live && self.table.facts(slot).protocol < ROLL_SINCE => Presence::Released,
            _ if slot == ME => Presence::Present,
            Standing::Leaving | Standing::Left if !self.keeper.is_exact() => Presence::Released,
            Standing::Leaving if is_live => Presence::Leaving,
            _ if is_live => Presence::Present,
            _ if is_released() => Presence::Released,
            _ if self.table.is_unconfirmed(slot) => Presence::Unconfirmed,
            _ => Presence::Missing,
        }
    }

    fn relies_on(&self, attendance: &Attendance) -> bool {
        self.keeper.roll().exists() && !attendance.has_older
    }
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
