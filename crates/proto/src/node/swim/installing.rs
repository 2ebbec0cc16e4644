//! Writes a member record that has won into the table and to the disk, and notifies watchers.

use std::sync::Arc;

use crate::config::SplitPolicy;
use crate::detection::judge::Finding;
use crate::dissemination::queue::Topic;
use crate::dissemination::trail::Provenance;
use crate::io::{Event, Member, MemberChange, Status};
use crate::membership::facts::Facts;
use crate::membership::record::{Precedence, Standing};
use crate::membership::table::{ME, Slot};
use crate::node::env::Env;
use crate::node::gossip::REFUTATION_FLAG;
use crate::node::swim::flapping::is_restart;
use crate::node::swim::{MemberNotice, Swim, SwimCx};

impl Swim {
    fn state_before(&self, slot: Slot) -> Before {
        let standing = self.table.standing(slot);
        let (leaving, listed) = (standing == Standing::Leaving, self.table.is_listed(slot));
        Before { live: self.table.is_live(slot), leaving, listed }
    }

    pub(crate) fn status_of(&self, slot: Slot) -> Status {
        match self.table.standing(slot) {
            _ if self.table.is_unconfirmed(slot) => Status::Failed,
            Standing::Alive if self.table.is_suspect(slot) => Status::Suspect,
            Standing::Alive => Status::Alive,
            Standing::Failed => Status::Failed,
            Standing::Leaving => Status::Leaving,
            Standing::Left | Standing::Retired => Status::Left,
        }
    }

    pub(crate) fn member(&self, slot: Slot, env: &Env) -> Member {
        let facts = self.table.facts(slot);
        Member {
            id: facts.id,
            name: facts.name.to_string(),
            addr: facts.addr,
            tags: facts.tags.iter().map(|(k, v)| (k.to_string(), v.to_string())).collect(),
            status: self.status_of(slot),
            incarnation: self.table.incarnation(slot),
            confirmed: !self.table.is_unconfirmed(slot),
            suppressed: self.is_suppressed(slot, env),
            protocol: facts.protocol,
            run: facts.boot,
        }
    }
}

impl SwimCx<'_> {
    /// Applies a record that has won: updates the table, and notifies watchers. With a `trail`, it
    /// is gossiped on. `facts` is `None` if they did not change.
    pub(crate) fn install(
        &mut self,
        slot: Slot,
        facts: Option<Arc<Facts>>,
        precedence: Precedence,
        trail: Option<Provenance>,
    ) {
        // A member that only the disk knew may still run its old release.
        let latest = Arc::clone(facts.as_ref().unwrap_or(self.swim.table.facts(slot)));
        if !(precedence.standing.is_live() && self.is_too_old(&latest)) {
            self.install_admitted(slot, facts, precedence, trail);
        }
    }

    fn install_admitted(
        &mut self,
        slot: Slot,
        facts: Option<Arc<Facts>>,
        precedence: Precedence,
        trail: Option<Provenance>,
    ) {
        let now = self.env.now.mono;
        let was = self.swim.state_before(slot);
        let is_short = facts.is_none();
        let renewed =
            facts.as_deref().is_some_and(|new| !new.restates(self.swim.table.facts(slot)));
        let is_live = precedence.standing.is_live();
        if let Some(facts) = facts.as_deref().filter(|_| is_live) {
            self.retire_replaced(facts);
        }
        let restarted = facts.as_deref().filter(|new| is_restart(self.swim.table.facts(slot), new));
        let another = restarted.is_some();
        let alive = precedence.standing == Standing::Alive;
        let returns = alive && (!was.live || was.leaving || another);
        self.swim.note_leave(slot, precedence.standing);
        // A refutation must spread at once, so flap damping does not apply to it.
        let damped = was.leaving || another;
        self.overrule_suspicion(slot, precedence, renewed);
        let flap = returns.then(|| self.swim.flap_of_return(slot, restarted, self.env)).flatten();
        self.update_record(slot, facts, precedence);
        let change = change_of(precedence.standing, was, renewed);
        if let Some(change) = change {
            self.member_event(change, slot);
        }
        let is_weak = self.swim.cut_signs().cheapens_verdicts(self.env.config.accusers_required);
        if change == Some(MemberChange::Failed) && !is_weak {
            let facts = Arc::clone(self.swim.table.facts(slot));
            self.swim.notices.push(MemberNotice::Failed(facts));
        }
        if change == Some(MemberChange::Join) {
            let writer = self.swim.table.id(slot);
            self.swim.notices.push(MemberNotice::MayWrite(writer));
            self.swim.schedule_comparison(&self.env.config, now);
        }
        if was.live && !is_live {
            let down = self.swim.table.id(slot);
            self.swim.notices.push(MemberNotice::Down(down));
        }
        if !is_live || !was.live || another {
            self.persist_member(slot, is_live || precedence.standing == Standing::Failed);
        }
        if is_live && (renewed || !was.live) {
            self.resolve_name_conflict(slot);
        }
        let warns = self.swim.table.facts(slot).proof.as_ref().is_some_and(|it| !it.requires);
        if is_live && renewed && warns {
            self.swim.notices.push(MemberNotice::Warns);
        }
        if let Some(flap) = flap {
            self.on_flap(slot, flap);
        }
        let rebutted = alive && is_short;
        if !rebutted {
            self.gossip.withdraw(Topic::Member, u64::from(slot) | REFUTATION_FLAG);
        }
        match trail {
            None => {}
            _ if damped && !self.may_broadcast_return(slot) => {}
            _ if precedence.standing == Standing::Failed => self.gossip().relay_verdict(slot),
            Some(trail) if rebutted => self.gossip().broadcast_refutation(slot, trail),
            Some(trail) => self.gossip().broadcast(Topic::Member, u64::from(slot), trail),
        }
        self.retire_superseded(slot);
    }

    fn update_record(&mut self, slot: Slot, facts: Option<Arc<Facts>>, precedence: Precedence) {
        let now = self.env.now.mono;
        let swim = &mut *self.swim;
        let is_other_process =
            facts.as_ref().is_some_and(|new| is_restart(swim.table.facts(slot), new));
        let stands_otherwise =
            swim.table.standing(slot) != precedence.standing || swim.table.is_unconfirmed(slot);
        let run_before = swim.table.facts(slot).boot;
        swim.table.update(slot, facts, precedence, now, &mut swim.rng_probe);

        if stands_otherwise {
            swim.forgetting.clear_age(slot);
        }
        if stands_otherwise || is_other_process {
            swim.note_standing(slot);
        }

        let stays_alive = !stands_otherwise && precedence.standing == Standing::Alive;
        if stays_alive && swim.table.facts(slot).boot != run_before {
            let member = Arc::new(swim.member(slot, self.env));
            self.env.out.event(Event::Member { change: MemberChange::Restart, member });
        }
    }

    /// Ends the suspicion of a member, if there is one, because a newer record has won.
    fn overrule_suspicion(&mut self, slot: Slot, precedence: Precedence, renewed: bool) {
        let (id, at_ms) = (self.swim.table.id(slot), self.env.now.wall_ms);
        let alive = precedence.standing == Standing::Alive;
        let suspected = self.swim.judge.suspicion(slot).is_some();
        if alive && suspected {
            self.env.stats.refutations_seen += 1;
            self.on_alive(slot);
            self.weigh(slot, Finding::Refuted);
        } else if suspected {
            self.weigh(slot, if precedence.retired { Finding::Replaced } else { Finding::Left });
        }
        // Only a refutation raises the incarnation without new facts.
        if alive && (suspected || !renewed) {
            self.swim.past.refuted(id, precedence.incarnation, at_ms);
        }
    }

    /// Retires an identity that is gone if another live member has its name, because that one
    /// replaced it.
    pub(crate) fn retire_superseded(&mut self, slot: Slot) {
        if self.swim.table.is_live(slot) || self.swim.table.standing(slot) == Standing::Retired {
            return;
        }
        let mut outlived = false;
        self.swim.table.each_named(&self.swim.table.facts(slot).name, |other| {
            outlived |= other != slot && (other == ME || self.swim.table.is_live(other));
        });
        if outlived && self.swim.may_be_retired(slot, self.env) {
            self.change_standing(slot, Standing::Retired);
        }
    }

    /// Stores a member on disk, to rejoin it after a restart, or deletes it there.
    pub(super) fn persist_member(&mut self, slot: Slot, known: bool) {
        if !self.env.config.durable || slot == ME {
            return;
        }

        match known {
            // The next start takes members on the disk as proof that it has their state too.
            true if !self.swim.synced => {}
            true => {
                self.env.journal.store_member(self.swim.table.facts(slot));
                self.record_seed_at(self.swim.table.addr(slot));
            }
            false => self.env.journal.delete_member(self.swim.table.id(slot)),
        }
    }

    pub(crate) fn member_event(&mut self, change: MemberChange, slot: Slot) {
        let mut member = self.swim.member(slot, self.env);
        if change == MemberChange::Failed {
            member.status = Status::Failed; // also if a newer identity replaced it
        }
        let member = Arc::new(member);
        if change == MemberChange::Failed {
            self.swim.recontact.on_lost(member.id);
        } else if member.status == Status::Leaving && slot != ME {
            self.see_off(member.id);
        }
        self.swim.note_lossy(&member);
        self.swim.partitions.note(change, &member, self.env.now.mono);
        if self.env.config.split_policy != SplitPolicy::None {
            self.swim.notices.push(MemberNotice::Announced(change));
        }
        self.env.out.event(Event::Member { change, member });
    }
}

/// The state of a member before a record changed it.
#[derive(Clone, Copy)]
struct Before {
    live: bool,
    leaving: bool,
    listed: bool,
}

/// The event for watchers, if any. `renewed` means that the member's facts changed.
fn change_of(standing: Standing, was: Before, renewed: bool) -> Option<MemberChange> {
    match standing {
        Standing::Alive if !was.live || was.leaving => Some(MemberChange::Join),
        Standing::Alive => renewed.then_some(MemberChange::Update),
        Standing::Leaving => (was.live && !was.leaving).then_some(MemberChange::Leave),
        Standing::Failed => was.live.then_some(MemberChange::Failed),
        Standing::Left => (was.listed && !was.leaving).then_some(MemberChange::Leave),
        // A successor can retire a leaving member before the last record of that member arrives.
        Standing::Retired if was.live && !was.leaving => Some(MemberChange::Failed),
        Standing::Retired => was.listed.then_some(MemberChange::Reap),
    }
}
