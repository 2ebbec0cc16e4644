//! Keeps the roll, the members that count for a majority, in step with the member table.
//!
//! | file | what it does |
//! |---|---|
//! | `attendance` | compares the roll with the table |
//! | `calling` | decides when this node calls the roll, and what it asks next |
//! | `round` | the state of one request to all members |
//! | `answering` | answers the calls of others, and catches up with later editions |

mod answering;
pub(crate) mod attendance;
mod calling;
mod round;

use std::collections::BTreeSet;
use std::time::Duration;

use self::answering::Owed;
use self::attendance::Attendance;
use self::calling::Calling;
use crate::base::time::Time;
use crate::config::{Config, SplitPolicy};
use crate::membership::facts::ROLL_SINCE;
use crate::membership::record::Standing;
use crate::membership::roll::{Register, Roll, Votes};
use crate::membership::table::Slot;
use crate::node::swim::{Swim, SwimCx};
use crate::state::disk;

pub(super) struct RollKeeper {
    register: Register,
    /// This process has found a roll on its disk.
    began_on_disk: bool,
    upkeep: Upkeep,
    /// Members on the roll that are known to be gone for good, even if the table no longer says so.
    released: BTreeSet<u64>,
    /// As of the last review.
    attendance: Attendance,
    /// The changes of members since then.
    unreviewed: usize,
    review_at: Time,
    calling: Calling,
    owed: Option<Owed>,
    /// This node is not on the roll, but has answered a call that may put it on the next edition.
    is_candidate: bool,
}

/// How closely the roll follows the table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Upkeep {
    /// Ownership depends on the roll, so every change goes in at once. A member that leaves counts
    /// and votes until then: it may return with its disk, where it still counts.
    Exact,
    /// Changes are collected until they are a fixed share of the roll. A call reaches every member,
    /// so a change then costs the same in a cluster of any size.
    Lazy,
}

const LAZY_SHARE: usize = 32;
/// A leave is put to the vote after this time. If all members are stopped together, the last one
/// to get its signal would otherwise be the only one that counts when they return.
const LEAVE_DELAY: Duration = Duration::from_millis(500);

impl Upkeep {
    fn of(config: &Config) -> Upkeep {
        if config.split_policy == SplitPolicy::KeepMajority { Upkeep::Exact } else { Upkeep::Lazy }
    }
}

impl RollKeeper {
    pub(super) fn new(config: &Config) -> RollKeeper {
        RollKeeper {
            register: Register::default(),
            began_on_disk: false,
            upkeep: Upkeep::of(config),
            released: BTreeSet::new(),
            attendance: Attendance::default(),
            unreviewed: 0,
            review_at: Time::NEVER,
            calling: Calling::default(),
            owed: None,
            is_candidate: false,
        }
    }

    pub(super) fn restore(&mut self, register: Register, now: Time) {
        if register.roll.exists() {
            self.register = register;
            self.began_on_disk = true;
            self.review_at = now;
        }
    }

    /// Whether ownership depends on the roll.
    pub(super) fn is_exact(&self) -> bool {
        self.upkeep == Upkeep::Exact
    }

    /// Begins with a roll whose members are all live, as a simulation does.
    pub(super) fn begin_complete(&mut self, roll: &Roll, me: u64) {
        self.register.roll = roll.clone();
        self.attendance = Attendance::complete(roll, me);
    }

    pub(super) fn roll(&self) -> &Roll {
        &self.register.roll
    }

    /// Whether no other member counts, or may have been added by a change whose outcome is unknown.
    pub(super) fn counts_only(&self, member: u64) -> bool {
        self.roll().members() == [member] && self.register.votes.accepted.is_none()
    }

    pub(super) fn next_deadline(&self) -> Time {
        self.review_at.min(self.calling.next_deadline())
    }

    /// Stops counting a member that is gone for good.
    pub(super) fn release(&mut self, member: u64) {
        if self.roll().contains(member) {
            self.released.insert(member);
        }
    }

    /// This member has left, or another process has taken its name. It may yet run behind a cut,
    /// so where ownership is at stake, it counts until a majority has removed it.
    pub(super) fn on_departed(&mut self, member: u64, now: Time) {
        if self.upkeep == Upkeep::Lazy {
            self.release(member);
        }
        self.note_change(now);
    }

    fn is_worth_a_call(&self, differences: usize) -> bool {
        let is_many = differences * LAZY_SHARE >= self.roll().members().len();
        differences > 0 && (is_many || self.upkeep == Upkeep::Exact)
    }

    fn note_change(&mut self, now: Time) {
        self.unreviewed += 1;
        if self.is_worth_a_call(self.unreviewed + self.attendance.differences()) {
            self.review_soon(now);
        }
    }

    /// A review reads every member, so a larger cluster waits longer for further changes.
    fn review_soon(&mut self, now: Time) {
        let members = self.roll().members().len().max(self.attendance.newcomers) as u64;
        self.review_at = self.review_at.min(now + Duration::from_millis(members));
    }
}

impl Swim {
    /// A member was added, has come or gone, or runs as another process.
    pub(super) fn note_for_roll(&mut self, slot: Slot, now: Time) {
        let member = self.table.id(slot).short();
        match self.table.standing(slot) {
            Standing::Retired => return self.keeper.on_departed(member, now),
            Standing::Leaving if self.keeper.is_exact() => {
                self.keeper.review_at = self.keeper.review_at.min(now + LEAVE_DELAY);
            }
            Standing::Leaving | Standing::Left => self.keeper.on_departed(member, now),
            Standing::Alive | Standing::Failed => {
                self.keeper.released.remove(&member);
                self.keeper.note_change(now);
            }
        }

        if self.table.facts(slot).protocol < ROLL_SINCE || self.keeper.attendance.has_older {
            self.keeper.review_soon(now);
        }
    }

    /// Whether a node that is leaving should stay, because those who remain may need its vote to
    /// take it off the roll. It stays even if it sees no majority: it may not know all who count.
    pub(crate) fn owes_vote(&self) -> bool {
        let remains = |&slot: &Slot| self.table.standing(slot) == Standing::Alive;
        let may_count = self.is_counted() || self.keeper.is_exact() && self.keeper.is_candidate;
        may_count && !self.keeper.attendance.has_older && self.table.live().iter().any(remains)
    }

    /// Whether this node has returned with a vote. It is then no newcomer, even without any keys.
    pub(crate) fn has_returned(&self) -> bool {
        self.keeper.began_on_disk && self.is_counted()
    }

    fn is_counted(&self) -> bool {
        self.keeper.is_exact() && self.keeper.roll().contains(self.me().id.short())
    }
}

impl SwimCx<'_> {
    pub(super) fn run_roll(&mut self) {
        if self.swim.keeper.review_at <= self.env.now.mono {
            self.review_roll();
        }
        self.run_calls();
    }

    pub(super) fn reconfigure_roll(&mut self) {
        self.swim.keeper.upkeep = Upkeep::of(&self.env.config);
        self.swim.keeper.review_soon(self.env.now.mono);
    }

    /// Stops counting all members on the roll that are not live, on the word of an operator.
    pub(super) fn release_absent(&mut self) {
        let roll = self.swim.keeper.roll().clone();
        for &member in roll.members() {
            let slot = self.swim.table.find_short(member);
            if !slot.is_some_and(|slot| self.swim.table.is_live(slot)) {
                self.swim.keeper.release(member);
            }
        }
        self.review_roll();
    }

    fn review_roll(&mut self) {
        self.swim.keeper.attendance = self.swim.take_attendance();
        self.swim.keeper.unreviewed = 0;
        self.swim.keeper.review_at = Time::NEVER;

        self.swim.owner.decide_soon(self.env.now.mono);
        self.plan_calls();
    }

    /// Continues with a later edition. Votes and calls concerned the successor of the old one.
    fn adopt_roll(&mut self, roll: Roll) {
        let keeper = &mut self.swim.keeper;
        assert!(roll.edition() > keeper.roll().edition(), "a roll never goes back");
        keeper.released.retain(|&member| roll.contains(member));
        keeper.register = Register { roll, votes: Votes::default() };
        keeper.calling.on_new_edition();
        keeper.owed = None;
        keeper.is_candidate = false;

        self.store_register();
        self.review_roll();
    }

    fn store_register(&mut self) {
        if self.env.config.durable {
            let (place, value) = disk::roll_change(&self.swim.keeper.register);
            self.env.journal.member_changes.insert(place, value);
        }
    }

    fn is_register_stored(&self) -> bool {
        let journal = &self.env.journal;
        !journal.member_changes.contains_key(disk::ROLL_KEY)
            && !journal.unsaved.contains(disk::ROLL_KEY)
    }
}
