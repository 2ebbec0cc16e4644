//! Holds back the return of members that restart again and again, as BGP does with routes. Their
//! departures spread like any other, because such a member is the one most likely to be dead.

use crate::base::id::NodeId;
use crate::base::policy::PLANNED_TAG;
use crate::base::time::Time;
use crate::config::SplitPolicy;
use crate::io::{Alarm, MemberChange};
use crate::limits::PlantedFault;
use crate::membership::facts::Facts;
use crate::membership::flaps::Flaps;
use crate::membership::record::Standing;
use crate::membership::table::{ME, Slot, name_hash};
use crate::node::env::{Env, Phase};
use crate::node::gossip::rates::Limit;
use crate::node::swim::{Swim, SwimCx};

/// Lookups do without a flapping member for this many probe periods after each return.
const HELD_BACK_PERIODS: u32 = 30;

/// The half-life of a return in company, in probe periods. It is short, because cuts recur too.
const JOINT_HALF_LIFE_PERIODS: u32 = 300;

/// A return that counts against a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Flap {
    /// It had announced its leave, or was stopped on purpose.
    Planned,
    AfterFailure,
    /// It keeps failing together with others.
    Relapse,
}

/// What is known of members that were lost together.
#[derive(Debug, Default)]
pub(super) struct JointLosses {
    /// When the last such member that has returned was lost.
    last: Option<Time>,
    /// The same for a loss of at least half of the members.
    last_large: Option<Time>,
    returns: Flaps,
}

impl Flap {
    pub(super) fn single(is_planned: bool) -> Flap {
        if is_planned { Flap::Planned } else { Flap::AfterFailure }
    }
}

/// Whether the process was restarted or has moved to another address.
pub(crate) fn is_restart(before: &Facts, after: &Facts) -> bool {
    before.boot != after.boot || before.addr != after.addr
}

/// Whether this process says that the one before it was stopped on purpose.
pub(super) fn is_planned_start(facts: &Facts, env: &Env) -> bool {
    facts.tags.contains_key(PLANNED_TAG)
        && env.config.limits.planted != Some(PlantedFault::PlannedRestartsFlap)
}

impl Swim {
    fn is_leaver(&self, slot: Slot) -> bool {
        matches!(self.table.standing(slot), Standing::Leaving | Standing::Left)
    }

    /// Remembers that a member has announced its leave, if it is about to be retired.
    pub(super) fn note_leave(&mut self, slot: Slot, next: Standing) {
        if self.is_leaver(slot) && next == Standing::Retired {
            self.retired_after_leave.insert(self.table.id(slot));
        }
    }

    /// Whether a member of this name has announced its leave. Its successor may have another id.
    pub(crate) fn has_left(&self, successor: &Facts) -> bool {
        // Gossip can bring the retirement of the old identity before the record of the new one.
        let mut has_left =
            successor.replaces.is_some_and(|old| self.retired_after_leave.contains(&old));
        self.table.each_named(&successor.name, |slot| {
            has_left |= self.is_leaver(slot);
        });
        has_left
    }

    /// How it counts that a member returns. If others went missing at about the
    /// same time, there was probably a cut, so only a quick series counts.
    pub(super) fn flap_of_return(
        &mut self,
        slot: Slot,
        restarted: Option<&Facts>,
        env: &Env,
    ) -> Option<Flap> {
        if restarted.is_some() || !self.table.is_lost(slot) {
            let is_new_process = |facts: &&Facts| facts.boot != self.table.facts(slot).boot;
            let new_process = restarted.filter(is_new_process);
            let is_planned = new_process.is_some_and(|facts| is_planned_start(facts, env));
            return Some(Flap::single(is_planned || self.is_leaver(slot)));
        }

        let window = self.timeouts(&env.config).max;
        let lost_at = self.table.since(slot);
        let is_close = |at: Time| at.since(lost_at).max(lost_at.since(at)) <= window;
        let company = || self.table.lost().iter().filter(|&&lost| is_close(self.table.since(lost)));

        let signs = self.cut_signs();
        let joint = &mut self.joint_losses;
        let is_alone = !joint.last.is_some_and(is_close) && company().nth(1).is_none();
        if is_alone {
            return Some(Flap::AfterFailure);
        }
        joint.last = Some(lost_at);

        // A node that has lost half of the members, or alone misses this one, may be at fault.
        if joint.last_large.is_some_and(is_close) || self.table.is_unconfirmed(slot) {
            return None;
        }
        if signs.misses_half(self.table.lost().len()) && signs.misses_half(company().count()) {
            joint.last_large = Some(lost_at);
            return None;
        }

        let name = name_hash(&self.table.facts(slot).name);
        let half_life = env.config.probe_period * JOINT_HALF_LIFE_PERIODS;
        joint.returns.add(name, half_life, env.now.mono);
        joint.returns.is_suppressed(name, half_life, env.now.mono).then_some(Flap::Relapse)
    }

    /// The flapping members that have returned lately, and those that lose most packets.
    pub(crate) fn held_back(&self, now: Time) -> impl Iterator<Item = NodeId> + '_ {
        let is_flapping =
            move |member: &NodeId| self.held_back.get(member).is_some_and(|&until| now < until);
        let lossy = self.held_back_for_loss().filter(move |member| !is_flapping(member));
        self.held_back.keys().copied().filter(is_flapping).chain(lossy)
    }

    /// Until when this node acts as if it were still frozen, because it will probably freeze again at
    /// once. Any packet would put off its verdict. With a policy it never does, because the others
    /// may then have to stop owning while they list it. Neither does a node that leaves.
    pub(crate) fn silent_until(&self, env: &Env) -> Option<Time> {
        self.freezes.expected_until(env.now.mono).filter(|_| {
            env.phase == Phase::Running
                && env.config.split_policy == SplitPolicy::None
                && !env.config.flap_half_life.is_zero()
        })
    }

    pub(crate) fn is_suppressed(&self, slot: Slot, env: &Env) -> bool {
        let flaps = &self.flaps;
        let name = || name_hash(&self.table.facts(slot).name);
        slot != ME
            && !flaps.is_empty()
            && flaps.is_suppressed(name(), env.config.flap_half_life, env.now.mono)
    }
}

impl SwimCx<'_> {
    pub(crate) fn on_flap(&mut self, slot: Slot, flap: Flap) {
        let is_planned = flap == Flap::Planned;
        self.env.stats.flaps += 1;
        let name = name_hash(&self.swim.table.facts(slot).name);
        let add = match flap {
            Flap::Planned => Flaps::add_clean,
            Flap::AfterFailure => Flaps::add,
            Flap::Relapse => Flaps::add_relapse,
        };
        if add(&mut self.swim.flaps, name, self.env.config.flap_half_life, self.env.now.mono) {
            self.env.stats.flaps_suppressed += 1;
            self.suppression_changed(name);
            if !is_planned {
                let name = self.swim.table.facts(slot).name.to_string();
                self.env.alarm(Alarm::Flapping { name });
            }
            self.member_event(MemberChange::Update, slot);
        }

        if !is_planned && self.swim.is_suppressed(slot, self.env) {
            let until = self.env.now.mono + self.env.config.probe_period * HELD_BACK_PERIODS;
            self.swim.held_back.insert(self.swim.table.id(slot), until);
        }
    }

    /// Whether this node broadcasts the record of a member that has started again. Only a fast loop
    /// reaches the limit, and syncs deliver what is not broadcast.
    pub(crate) fn may_broadcast_return(&mut self, slot: Slot) -> bool {
        let has_returned = self.swim.table.standing(slot) == Standing::Alive;
        if !has_returned || !self.swim.is_suppressed(slot, self.env) {
            return true;
        }

        // A process without a disk returns under a new identity, so its name pays.
        let name = name_hash(&self.swim.table.facts(slot).name) as u32;
        let (config, now) = (&self.env.config, self.env.now.mono);
        let allowed = self.gossip.limits().try_take(Limit::FlappingReturns, name, config, now);
        if !allowed {
            self.env.stats.flaps_not_forwarded += 1;
            self.swim.members_pace.overrun();
        }
        allowed
    }

    /// Records the change for all members with this hash of their name, and returns them.
    fn suppression_changed(&mut self, name: u64) -> Vec<Slot> {
        let mut slots = Vec::new();
        self.swim.table.each_of_hash(name, |slot| slots.push(slot));
        slots.iter().for_each(|&slot| self.swim.table.record_change(slot));
        slots
    }

    /// Ends the suppression of members that have been stable for long enough.
    pub(crate) fn run_flaps(&mut self) {
        let now = self.env.now.mono;
        self.swim.held_back.retain(|_, until| now < *until);
        let half_life = self.env.config.probe_period * JOINT_HALF_LIFE_PERIODS;
        self.swim.joint_losses.returns.fade(half_life, now);

        if self.swim.flaps.is_empty() {
            return;
        }
        for name in self.swim.flaps.fade(self.env.config.flap_half_life, self.env.now.mono) {
            let mut released = self.suppression_changed(name);
            released.retain(|&slot| slot != ME && self.swim.table.is_live(slot));
            for slot in released {
                self.member_event(MemberChange::Update, slot);
            }
        }
    }
}
