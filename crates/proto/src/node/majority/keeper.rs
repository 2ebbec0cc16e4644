//! Holds the roll, the members that count for a majority, and says when to compare it with the
//! member table.

use std::collections::BTreeSet;
use std::time::Duration;

use super::answering::Owed;
use super::attendance::Attendance;
use crate::base::time::Time;
use crate::config::{Config, SplitPolicy};
use crate::membership::facts::Facts;
use crate::membership::record::Standing;
use crate::membership::roll::{Edition, Register, Roll, Votes};
use crate::node::env::Env;
use crate::node::swim::Swim;
use crate::state::disk;

pub(super) struct RollKeeper {
    pub register: Register,
    /// This process has found a roll on its disk.
    pub began_on_disk: bool,
    pub upkeep: Upkeep,
    /// Members on the roll that are known to be gone for good, even if the table no longer says so.
    pub released: BTreeSet<u64>,
    /// The lost members without which this side has continued, under [`Upkeep::ByOwners`].
    pub written_off: BTreeSet<u64>,
    /// As of the last review.
    pub attendance: Attendance,
    /// The changes of members since then.
    unreviewed: usize,
    pub review_at: Time,
    pub owed: Option<Owed>,
    /// This node is not on the roll, but has answered a call that may put it on the next edition.
    pub is_candidate: bool,
    /// The roll that this node has last fetched and not taken, and when it may fetch it again.
    pub declined: Option<(Edition, Time)>,
    /// The differences that are due to members which keep failing and returning.
    restless: usize,
}

/// How closely the roll follows the table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Upkeep {
    /// Ownership depends on the roll, so every change goes in at once. A member that leaves counts
    /// and votes until then: it may return with its disk, where it still counts.
    Exact,
    /// Only a side that continues removes its lost members. So the roll tells a newcomer which
    /// losses are over.
    ByOwners,
    /// Changes are collected until they are a fixed share of the roll. A call reaches every member,
    /// so a change then costs the same in a cluster of any size.
    Lazy,
}

const LAZY_SHARE: usize = 32;
/// A flapping member is worth a call once it has stayed away, or stayed, for this many periods.
const RESTLESS_PERIODS: u32 = 30;
/// A leave is put to the vote after this time. If all members are stopped together, the last one
/// to get its signal would otherwise be the only one that counts when they return.
const LEAVE_DELAY: Duration = Duration::from_millis(500);

impl Upkeep {
    fn of(config: &Config) -> Upkeep {
        match config.split_policy {
            SplitPolicy::KeepMajority => Upkeep::Exact,
            SplitPolicy::None => Upkeep::Lazy,
            _ => Upkeep::ByOwners,
        }
    }
}

impl RollKeeper {
    pub(super) fn new(config: &Config) -> RollKeeper {
        RollKeeper {
            register: Register::default(),
            began_on_disk: false,
            upkeep: Upkeep::of(config),
            released: BTreeSet::new(),
            written_off: BTreeSet::new(),
            attendance: Attendance::default(),
            unreviewed: 0,
            review_at: Time::NEVER,
            owed: None,
            is_candidate: false,
            declined: None,
            restless: 0,
        }
    }

    pub(super) fn restore(&mut self, register: Register, now: Time) {
        if register.roll.exists() {
            self.register = register;
            self.began_on_disk = true;
            self.review_at = now;
        }
    }

    /// Begins with a roll whose members are all live, as a simulation does.
    pub(super) fn begin_complete(&mut self, roll: &Roll, me: u64) {
        self.register.roll = roll.clone();
        self.attendance = Attendance::complete(roll, me);
    }

    pub(super) fn reconfigure(&mut self, config: &Config, now: Time) {
        self.upkeep = Upkeep::of(config);
        self.written_off.clear();
        self.review_soon(now);
    }

    pub(super) fn is_exact(&self) -> bool {
        self.upkeep == Upkeep::Exact
    }

    pub(super) fn decides_ownership(&self) -> bool {
        self.is_exact() && self.has_roll()
    }

    pub(super) fn roll(&self) -> &Roll {
        &self.register.roll
    }

    /// Whether no other member counts, or may have been added by a change whose outcome is unknown.
    pub(super) fn counts_only(&self, member: u64) -> bool {
        self.roll().members() == [member] && self.register.votes.accepted.is_none()
    }

    /// A member was added, has come or gone, or runs as another process.
    pub(super) fn on_standing(&mut self, facts: &Facts, standing: Standing, now: Time) {
        let member = facts.id.short();
        if standing != Standing::Failed {
            self.written_off.remove(&member);
        }

        match standing {
            Standing::Leaving if self.is_exact() => {
                self.review_at = self.review_at.min(now + LEAVE_DELAY);
            }
            Standing::Leaving | Standing::Left | Standing::Retired => self.on_departed(member, now),
            Standing::Alive | Standing::Failed => {
                self.released.remove(&member);
                self.note_change(now);
            }
        }
    }

    /// Stops counting a member that is gone for good.
    pub(super) fn release(&mut self, member: u64, now: Time) {
        let is_news = self.roll().contains(member) && self.released.insert(member);
        if is_news {
            self.note_change(now);
        }
    }

    /// This member has left, or another process has taken its name. It may yet run behind a cut,
    /// so where ownership is at stake, it counts until a majority has removed it.
    pub(super) fn on_departed(&mut self, member: u64, now: Time) {
        if !self.is_exact() && self.roll().contains(member) {
            self.released.insert(member);
        }
        self.note_change(now);
    }

    pub(super) fn write_off(&mut self, member: u64, now: Time) {
        if self.upkeep == Upkeep::ByOwners && self.written_off.insert(member) {
            self.note_change(now);
        }
    }

    /// Whether the roll differs enough from the table for a new edition.
    pub(super) fn is_behind(&self) -> bool {
        self.is_worth_a_call(self.attendance.differences().saturating_sub(self.restless))
    }

    pub(super) fn review(&mut self, swim: &Swim, env: &Env) {
        self.attendance = self.take_attendance(swim);
        self.unreviewed = 0;
        self.review_at = Time::NEVER;
        self.restless = 0;

        if self.upkeep == Upkeep::Lazy && self.roll().exists() && self.is_behind() {
            self.excuse_restless(swim, env);
        }
    }

    /// Continues with another roll. The votes concerned the successor of the old one.
    pub(super) fn adopt(&mut self, roll: Roll, env: &mut Env) {
        self.released.retain(|&member| roll.contains(member));
        self.register = Register { roll, votes: Votes::default() };
        self.owed = None;
        self.is_candidate = false;
        self.store(env);
    }

    pub(super) fn store(&self, env: &mut Env) {
        if env.config.durable {
            let (place, value) = disk::roll_change(&self.register);
            env.journal.member_changes.insert(place, value);
        }
    }

    /// Members that freeze again and again would cost two editions each time.
    fn excuse_restless(&mut self, swim: &Swim, env: &Env) {
        let table = swim.table();
        for &slot in table.live().iter().chain(table.lost()) {
            let rests_at = table.since(slot) + env.config.probe_period * RESTLESS_PERIODS;
            let differs = || match table.standing(slot) {
                Standing::Failed => self.roll().contains(table.id(slot).short()),
                _ => table.is_live(slot) && !self.roll().contains(table.id(slot).short()),
            };
            if rests_at > env.now.mono && differs() && swim.is_suppressed(slot, env) {
                self.restless += 1;
                self.review_at = self.review_at.min(rests_at);
            }
        }
    }

    fn is_worth_a_call(&self, differences: usize) -> bool {
        let is_many = differences * LAZY_SHARE >= self.roll().members().len();
        differences > 0 && (is_many || self.upkeep != Upkeep::Lazy)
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

pub(super) fn is_register_stored(env: &Env) -> bool {
    !env.journal.member_changes.contains_key(disk::ROLL_KEY)
        && !env.journal.unsaved.contains(disk::ROLL_KEY)
}
