//! Agrees with the other members on who counts for a majority, and decides what this node may own.
//!
//! It reads the member table, and follows the notices of `swim`.
//!
//! | file | what it does |
//! |---|---|
//! | `keeper` | holds the roll, and says when to compare it with the table |
//! | `attendance` | makes that comparison |
//! | `calling`, `round` | decides when this node calls the roll, and what it asks next |
//! | `answering` | answers the calls of others |
//! | `editions` | catches up with later editions, and chooses between rolls of different origins |
//! | `confirming` | keeps making sure that this node has missed no edition |
//! | `ownership` | tells the program what it may own |
//! | `tenure`, `vacancies` | under `keep-majority`: whether this node may hold, and whose things are free |
//! | `sides` | under the other policies: whether this node's side continues |

mod answering;
pub(crate) mod attendance;
mod calling;
mod confirming;
mod editions;
mod keeper;
mod ownership;
mod round;
mod sides;
mod tenure;
mod vacancies;

use self::attendance::Majority;
use self::calling::Calling;
use self::confirming::Confirming;
use self::keeper::RollKeeper;
use self::ownership::Owner;
use crate::base::time::Time;
use crate::config::Config;
use crate::io::{Ownership, TakeOver};
use crate::limits::MEMBERS_MAX;
use crate::membership::known::Known;
use crate::membership::record::Standing;
use crate::membership::roll::Register;
use crate::membership::table::Slot;
use crate::node::env::{Env, Usage};
use crate::node::gossip::{Gossip, GossipCx};
use crate::node::swim::{Electorate, MemberNotice, Replicated, Swim, SwimCx};

pub(crate) struct Majorities {
    keeper: RollKeeper,
    calling: Calling,
    confirming: Confirming,
    owner: Owner,
}

/// The majority component, and what it uses of the others.
pub(crate) struct MajorityCx<'a> {
    pub env: &'a mut Env,
    pub gossip: &'a mut Gossip,
    pub swim: &'a mut Swim,
    pub majority: &'a mut Majorities,
    pub state: &'a dyn Replicated,
}

impl Majorities {
    pub(crate) fn new(env: &Env) -> Majorities {
        Majorities {
            keeper: RollKeeper::new(&env.config),
            // A late answer to an earlier process must not match a call of this one.
            calling: Calling::after_round(env.boot as u32),
            confirming: Confirming::default(),
            owner: Owner::new(env.config.split_policy, env.now.mono),
        }
    }

    /// Takes the roll found on disk, or that of the members which a simulation gives.
    pub(crate) fn restore(&mut self, stored: &Register, live: Option<&Known>, env: &Env) {
        self.keeper.restore(stored.clone(), env.now.mono);
        if let Some(known) = live {
            self.keeper.begin_complete(known.roll(), env.id.short());
        } else if self.keeper.decides_ownership() {
            self.owner.on_return();
        }
    }

    #[inline]
    pub(crate) fn next_deadline(&self) -> Time {
        (self.keeper.review_at)
            .min(self.calling.next_deadline())
            .min(self.confirming.next_deadline())
            .min(self.owner.next_deadline())
    }

    pub(crate) fn count(&self, swim: &Swim) -> Majority {
        self.keeper.majority(swim)
    }

    pub(crate) fn owning(&self) -> Ownership {
        self.owner.take_over().owning
    }

    pub(crate) fn take_over(&self) -> &TakeOver {
        self.owner.take_over()
    }

    /// Whether this node is back with a majority, and only waits for others to let go.
    pub(crate) fn is_returning(&self, now: Time) -> bool {
        self.owner.is_returning(now)
    }

    /// Whether a node that is leaving should stay, because those who remain may need its vote to
    /// take it off the roll. It stays even if it sees no majority: it may not know all who count.
    pub(crate) fn owes_vote(&self, swim: &Swim) -> bool {
        let keeper = &self.keeper;
        let remains = |&slot: &Slot| swim.table().standing(slot) == Standing::Alive;
        let may_count = self.has_vote(swim) || keeper.is_exact() && keeper.is_candidate;
        may_count && swim.table().live().iter().any(remains)
    }

    /// Whether this node has returned with a vote. It is then no newcomer, even without any keys.
    pub(crate) fn has_returned(&self, swim: &Swim) -> bool {
        self.keeper.began_on_disk && self.has_vote(swim)
    }

    pub(crate) fn usage(&self) -> Usage {
        Usage::of("members on the roll", self.members().len(), MEMBERS_MAX)
    }

    fn has_vote(&self, swim: &Swim) -> bool {
        self.keeper.is_exact() && self.keeper.roll().contains(swim.me().id.short())
    }
}

impl Electorate for Majorities {
    fn members(&self) -> &[u64] {
        self.keeper.roll().members()
    }

    fn is_held(&self, swim: &Swim) -> bool {
        self.keeper.is_majority(swim)
    }

    fn still_counts(&self, swim: &Swim, slot: Slot) -> bool {
        let is_on_roll = self.keeper.roll().contains(swim.table().id(slot).short());
        swim.table().standing(slot) <= Standing::Failed && (is_on_roll || !self.keeper.has_roll())
    }
}

impl MajorityCx<'_> {
    pub(crate) fn run_timers(&mut self) {
        if self.majority.keeper.review_at <= self.env.now.mono {
            self.review_roll();
        }
        self.run_calls();
        self.run_question();
        self.run_ownership();
    }

    pub(crate) fn on_notice(&mut self, notice: &MemberNotice) {
        let now = self.env.now.mono;
        let keeper = &mut self.majority.keeper;
        match notice {
            MemberNotice::Stands(facts, standing) => keeper.on_standing(facts, *standing, now),
            MemberNotice::Replaced(member) => keeper.on_departed(member.short(), now),
            MemberNotice::Released(member) => keeper.release(member.short(), now),
            MemberNotice::Removed(member) => _ = keeper.written_off.remove(&member.short()),
            MemberNotice::Announced(_) | MemberNotice::OwnStanding => {}
            _ => return,
        }
        self.note_for_ownership(notice);
    }

    pub(crate) fn on_new_settings(&mut self, older: &Config) {
        if self.env.config.split_policy != older.split_policy {
            self.majority.keeper.reconfigure(&self.env.config, self.env.now.mono);
        }
        self.majority.owner.decide_soon(self.env.now.mono);
    }

    /// Stops counting all members on the roll that are not live, on the word of an operator.
    pub(crate) fn release_absent(&mut self) {
        let table = self.swim.table();
        let roll = self.majority.keeper.roll().clone();
        for &member in roll.members() {
            if !table.find_short(member).is_some_and(|slot| table.is_live(slot)) {
                self.majority.keeper.release(member, self.env.now.mono);
            }
        }
        self.review_roll();
    }

    fn review_roll(&mut self) {
        self.majority.keeper.review(self.swim, self.env);
        self.majority.owner.decide_soon(self.env.now.mono);
        self.plan_calls();
    }

    fn swim(&mut self) -> SwimCx<'_> {
        let MajorityCx { env, gossip, swim, majority, state } = self;
        SwimCx { env, gossip, swim, counted: *majority, state: *state }
    }

    fn gossip(&mut self) -> GossipCx<'_> {
        self.swim.gossip(self.env, self.gossip, self.state)
    }
}
