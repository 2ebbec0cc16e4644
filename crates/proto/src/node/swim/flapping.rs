//! Damps updates about members that restart again and again. They are broadcast rarely; syncs
//! deliver the rest.

use crate::dissemination::queue::Topic;
use crate::io::{Alarm, MemberChange};
use crate::membership::facts::Facts;
use crate::membership::flaps::Flaps;
use crate::membership::record::Standing;
use crate::membership::table::{ME, Slot, name_hash};
use crate::node::env::Env;
use crate::node::gossip::rates::Limit;
use crate::node::swim::{Swim, SwimCx};

/// Whether the process was restarted or has moved to another address.
pub(crate) fn is_restart(before: &Facts, after: &Facts) -> bool {
    before.boot != after.boot || before.addr != after.addr
}

impl Swim {
    /// Whether a member of this name has announced its leave. Its successor may have another id.
    pub(crate) fn has_left(&self, name: &str) -> bool {
        let mut has_left = false;
        self.table.each_named(name, |slot| {
            has_left |= matches!(self.table.standing(slot), Standing::Leaving | Standing::Left);
        });
        has_left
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
    }

    /// Whether this node broadcasts a change or an accusation of this member. Syncs deliver what it
    /// does not broadcast.
    pub(crate) fn may_broadcast(&mut self, slot: Slot, topic: Topic) -> bool {
        if !self.swim.is_suppressed(slot, self.env) {
            return true;
        }
        let limit = match topic {
            Topic::Accusation => Limit::FlappingAccusations,
            _ => Limit::FlappingChanges,
        };
        let (config, now) = (&self.env.config, self.env.now.mono);
        let allowed = self.gossip.limits().try_take(limit, slot, config, now);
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
