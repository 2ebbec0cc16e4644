//! Holds back the return of members that restart again and again, as BGP does with routes. Their
//! departures spread like any other, because such a member is the one most likely to be dead.

use crate::base::id::NodeId;
use crate::base::time::Time;
use crate::io::{Alarm, MemberChange};
use crate::membership::facts::Facts;
use crate::membership::flaps::Flaps;
use crate::membership::record::Standing;
use crate::membership::table::{ME, Slot, name_hash};
use crate::node::env::Env;
use crate::node::gossip::rates::Limit;
use crate::node::swim::{Swim, SwimCx};

/// Lookups do without a flapping member for this many probe periods after each return.
const HELD_BACK_PERIODS: u32 = 30;

/// Whether the process was restarted or has moved to another address.
pub(crate) fn is_restart(before: &Facts, after: &Facts) -> bool {
    before.boot != after.boot || before.addr != after.addr
}

impl Swim {
    /// Whether a member has announced its leave. That is remembered if it is about to be retired.
    pub(super) fn note_leave(&mut self, slot: Slot, next: Standing) -> bool {
        let has_left = matches!(self.table.standing(slot), Standing::Leaving | Standing::Left);
        if has_left && next == Standing::Retired {
            self.retired_after_leave.insert(self.table.id(slot));
        }
        has_left
    }

    /// Whether a member of this name has announced its leave. Its successor may have another id.
    pub(crate) fn has_left(&self, successor: &Facts) -> bool {
        // Gossip can bring the retirement of the old identity before the record of the new one.
        let mut has_left =
            successor.replaces.is_some_and(|old| self.retired_after_leave.contains(&old));
        self.table.each_named(&successor.name, |slot| {
            has_left |= matches!(self.table.standing(slot), Standing::Leaving | Standing::Left);
        });
        has_left
    }

    /// Whether no other member went missing at about the same time as this one, which is returning.
    /// Otherwise there was a cut, and that is not the member's fault.
    pub(super) fn was_lost_alone(&mut self, slot: Slot, env: &Env) -> bool {
        if !self.table.is_lost(slot) {
            return true;
        }

        let window = self.timeouts(&env.config).max;
        let lost_at = self.table.since(slot);
        let is_close = |at: Time| at.since(lost_at).max(lost_at.since(at)) <= window;
        let has_company = |&other: &Slot| other != slot && is_close(self.table.since(other));
        let was_cut =
            self.last_cut.is_some_and(is_close) || self.table.lost().iter().any(has_company);
        if was_cut {
            self.last_cut = Some(lost_at);
        }
        !was_cut
    }

    /// The flapping members that have returned lately, and those that lose most packets.
    pub(crate) fn held_back(&self, now: Time) -> impl Iterator<Item = NodeId> + '_ {
        let is_flapping =
            move |member: &NodeId| self.held_back.get(member).is_some_and(|&until| now < until);
        let lossy = self.held_back_for_loss().filter(move |member| !is_flapping(member));
        self.held_back.keys().copied().filter(is_flapping).chain(lossy)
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
    pub(crate) fn on_flap(&mut self, slot: Slot, had_left: bool) {
        self.env.stats.flaps += 1;
        let name = name_hash(&self.swim.table.facts(slot).name);
        let add = if had_left { Flaps::add_clean } else { Flaps::add };
        if add(&mut self.swim.flaps, name, self.env.config.flap_half_life, self.env.now.mono) {
            self.env.stats.flaps_suppressed += 1;
            self.suppression_changed(name);
            if !had_left {
                let name = self.swim.table.facts(slot).name.to_string();
                self.env.alarm(Alarm::Flapping { name });
            }
            self.member_event(MemberChange::Update, slot);
        }

        if !had_left && self.swim.is_suppressed(slot, self.env) {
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
