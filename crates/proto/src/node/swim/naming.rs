//! Keeps names unique. All nodes agree on which of several live members keeps a name, and the
//! others leave. A new identity retires older ones under its name.

use std::net::SocketAddr;

use crate::base::id::NodeId;
use crate::detection::probe::Purpose;
use crate::io::{Alarm, Event};
use crate::membership::facts::Facts;
use crate::membership::names::keeps_name_against;
use crate::membership::record::{Precedence, Record, Standing};
use crate::membership::table::{ME, Slot};
use crate::node::swim::{MemberNotice, Swim, SwimCx};

impl Swim {
    /// Whether this identity belongs to a live process at an address other than `addr`.
    pub(crate) fn is_live_elsewhere(&self, id: NodeId, addr: SocketAddr) -> bool {
        let is_live = |&slot: &Slot| slot == ME || self.table.is_live(slot);
        self.table.find(id).filter(is_live).is_some_and(|slot| self.table.addr(slot) != addr)
    }

    /// Whether these facts describe an earlier identity of this node: one with our name at our
    /// address, or the one that we replaced, unless a process still uses it elsewhere.
    pub(crate) fn is_own_old_identity(&self, facts: &Facts, standing: Standing) -> bool {
        let me = self.me();
        let here = facts.addr == me.addr;
        // A refusal of a join can make this node name any identity, even that of another member.
        let may_replace = facts.name == me.name || me.proof.as_ref().is_none_or(|it| !it.requires);
        here && facts.name == me.name
            || me.replaces == Some(facts.id) && may_replace && (here || !standing.is_live())
    }
}

impl SwimCx<'_> {
    /// Retires identities that a new one replaces: the one that it names in `replaces`, unless a
    /// live process uses it elsewhere, and those under its name that are no longer alive. This
    /// happens before the new identity is announced.
    pub(crate) fn retire_replaced(&mut self, facts: &Facts) {
        let replaces = facts.replaces.filter(|&old| self.swim.may_replace(facts, old, self.env));
        if let Some(old) =
            replaces.filter(|&old| old != self.env.id && self.swim.table.find(old).is_none())
        {
            self.remember_removed(old, u64::MAX);
            self.swim.notices.push(MemberNotice::Replaced(old));
        }
        let mut over = Vec::new();
        self.swim.table.each_named(&facts.name, |slot| {
            if slot != ME && self.swim.table.id(slot) != facts.id && !self.swim.table.is_live(slot)
            {
                over.push(slot);
            }
        });
        if self.env.requires_signatures() {
            // Any member can send the record of an earlier identity again.
            over.retain(|&slot| facts.succeeds(self.swim.table.facts(slot)));
        }
        let replaced = replaces.filter(|&old| !self.swim.is_live_elsewhere(old, facts.addr));
        over.extend(replaced.and_then(|old| self.swim.table.find(old)).filter(|&slot| slot != ME));
        for slot in over {
            let old = self.swim.table.precedence(slot);
            if old.standing.is_live() {
                self.change_standing(slot, Standing::Retired);
            } else if old.standing != Standing::Retired {
                // Every node concludes this from the new record, so it is not broadcast.
                let retired = Precedence::new(old.incarnation, Standing::Retired, old.sum);
                self.install(slot, None, retired, None);
            }
        }
    }

    /// Resolves a conflict between live members with the same name. Every node picks the same
    /// winner.
    pub(crate) fn resolve_name_conflict(&mut self, slot: Slot) {
        let facts = self.swim.table.facts(slot).clone();
        let mut rivals = Vec::new();
        self.swim.table.each_named(&facts.name, |other| {
            // Two identities at one address belong to one node. The later one announces that it
            // replaces the other.
            let elsewhere = self.swim.table.addr(other) != facts.addr;
            if other != slot && elsewhere && (other == ME || self.swim.table.is_live(other)) {
                rivals.push(other);
            }
        });
        for rival in rivals {
            let theirs = self.swim.table.facts(rival).clone();
            let (holder, loser) =
                if keeps_name_against(&facts, &theirs) { (slot, rival) } else { (rival, slot) };
            self.env.stats.name_conflicts += 1;
            let alarm = Alarm::NameConflict {
                name: facts.name.to_string(),
                holder: self.swim.table.id(holder),
                loser: self.swim.table.id(loser),
            };
            if loser == ME {
                self.env.out.event(Event::Alarm(alarm));
            } else {
                self.env.alarm(alarm);
            }
            if loser == ME {
                // The holder may be dead and this node its successor, so probe it first.
                self.probe(holder, Purpose::Witness, self.env.config.probe_period);
            }
        }
    }

    /// The member at `holder` has answered. If it has won our name, this node must leave.
    pub(crate) fn check_name_conflict(&mut self, holder: Slot) {
        let (me, theirs) = (self.swim.me(), self.swim.table.facts(holder));
        let contested = me.name == theirs.name && me.addr != theirs.addr;
        if contested && self.swim.table.is_live(holder) && keeps_name_against(theirs, me) {
            let holder = theirs.id;
            self.swim.notices.push(MemberNotice::NameLost(holder));
        }
    }

    /// Raises an alarm because another node was refused our name.
    pub(crate) fn on_name_claim(&mut self, claim: Record<'_>) {
        let me = self.swim.me().clone();
        let ours = self
            .swim
            .facts
            .decode(claim.facts)
            .is_ok_and(|f| f.name == me.name && f.boot != me.boot);
        if ours {
            self.env.stats.name_conflicts += 1;
            let alarm = Alarm::NameConflict {
                name: me.name.to_string(),
                holder: self.env.id,
                loser: claim.id,
            };
            self.env.alarm(alarm);
        }
    }
}
