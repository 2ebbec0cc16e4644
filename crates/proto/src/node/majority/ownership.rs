//! Decides what this node may own of the things that need a single owner, and tells the program.

use std::sync::Arc;

use super::sides::OwnSide;
use super::tenure::{MEMBERS_ASSUMED, Tenure, TenureStage, TenureTimes, term};
use super::vacancies::Vacancies;
use super::{Majorities, MajorityCx};
use crate::base::time::Time;
use crate::config::SplitPolicy;
use crate::flow;
use crate::io::{Event, FreeMember, Ownership, TakeOver};
use crate::limits::{MEMBERS_MAX, PlantedFault};
use crate::membership::facts::Facts;
use crate::membership::record::Standing;
use crate::membership::roll::Roll;
use crate::membership::table::ME;
use crate::node::env::Phase;
use crate::node::swim::{MemberNotice, Swim};

#[derive(Debug)]
pub(super) struct Owner {
    /// What the program was last told.
    told: Arc<TakeOver>,
    next: Time,
    started: Time,
    /// Exists while the roll decides.
    agreed: Option<Box<AgreedOwner>>,
    sides: OwnSide,
}

#[derive(Debug)]
struct AgreedOwner {
    tenure: Tenure,
    vacancies: Vacancies,
    /// A new member does not say `no` while it is still looking for its cluster.
    patient_until: Time,
}

/// How a new roll relates to the one before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Succession {
    Next,
    /// The node has missed editions between them.
    Later,
    OtherOrigin,
}

/// What a node may do, and when to decide again.
pub(super) type Decision = (Ownership, Time);

impl Owner {
    pub(super) fn new(policy: SplitPolicy, now: Time) -> Owner {
        let may_hold = policy != SplitPolicy::None;
        let owning = if may_hold { Ownership::Yes } else { Ownership::Undecided };
        Owner {
            told: Arc::new(TakeOver { owning, may_hold, free: Vec::new() }),
            next: Time::ZERO,
            started: now,
            agreed: None,
            sides: OwnSide::default(),
        }
    }

    pub(super) fn take_over(&self) -> &TakeOver {
        &self.told
    }

    pub(super) fn is_returning(&self, now: Time) -> bool {
        self.agreed.as_ref().is_some_and(|agreed| {
            agreed.tenure.stage() != TenureStage::Holding && !agreed.tenure.has_expired(now)
        })
    }

    /// Others may have taken over from a node that starts with a roll on its disk.
    pub(super) fn on_return(&mut self) {
        let owning = Ownership::Undecided;
        self.told = Arc::new(TakeOver { owning, may_hold: false, free: Vec::new() });
    }

    pub(super) fn next_deadline(&self) -> Time {
        self.next
    }

    pub(super) fn decide_soon(&mut self, now: Time) {
        self.next = self.next.min(now);
    }

    /// Whether this member's things are free here, or are about to be.
    pub(super) fn awaits_things_of(&self, member: u64) -> bool {
        self.agreed.as_ref().is_some_and(|agreed| agreed.vacancies.contains(member))
    }

    fn stage(&self) -> Option<TenureStage> {
        self.agreed.as_ref().map(|agreed| agreed.tenure.stage())
    }
}

impl AgreedOwner {
    fn forfeit(&mut self) {
        self.tenure.forfeit();
        self.vacancies.restart_all();
    }
}

impl MajorityCx<'_> {
    pub(crate) fn run_ownership(&mut self) {
        if self.majority.owner.next <= self.env.now.mono || self.env.phase == Phase::Left {
            self.update_ownership();
        }
    }

    pub(super) fn note_for_ownership(&mut self, notice: &MemberNotice) {
        if self.env.config.split_policy == SplitPolicy::None {
            return;
        }

        let owner = &mut self.majority.owner;
        match (notice, &mut owner.agreed) {
            (MemberNotice::Stands(facts, standing), Some(agreed)) => {
                agreed.vacancies.on_standing(facts, *standing);
                if self.env.config.limits.planted == Some(PlantedFault::OneWaitForAllLosses) {
                    agreed.vacancies.restart_waits();
                }
            }
            (MemberNotice::Announced(_), Some(_)) => return,
            (MemberNotice::Announced(change), None) => {
                owner.sides.on_change(*change, owner.told.owning, self.swim, self.env);
            }
            _ => {}
        }
        owner.decide_soon(self.env.now.mono);
    }

    /// The decision cannot wait for its timer, because the next edition may come before that.
    pub(super) fn on_new_roll(&mut self, succession: Succession) {
        let Some(agreed) = &mut self.majority.owner.agreed else { return };
        match succession {
            Succession::Next => {}
            Succession::Later => agreed.vacancies.restart_waits(),
            Succession::OtherOrigin => agreed.vacancies.restart_all(),
        }
        self.update_ownership();
    }

    pub(super) fn tenure_times(&self) -> TenureTimes {
        let counted = self.majority.keeper.roll().members().len();
        TenureTimes::new(self.env.config.probe_period, counted, self.swim.known())
    }

    fn update_ownership(&mut self) {
        if !self.majority.keeper.decides_ownership() {
            self.majority.owner.agreed = None;
        } else if self.majority.owner.agreed.is_none() {
            self.majority.owner.agreed = Some(Box::new(self.begin_agreement()));
            self.plan_calls();
        }

        let (owning, next) = self.decide_ownership();
        self.majority.owner.next = if next <= self.env.now.mono { Time::NEVER } else { next };

        let has_changed = owning != self.majority.owning();
        self.tell_program(owning);

        // The program has to know whom it takes over from, and the operator who is missing.
        let has_decided = has_changed && owning != Ownership::Undecided;
        if has_decided && self.swim.is_synced() && self.majority.owner.agreed.is_some() {
            self.swim().list_unmet();
        }
    }

    fn decide_ownership(&mut self) -> Decision {
        if self.env.config.split_policy == SplitPolicy::None {
            return (Ownership::Undecided, Time::NEVER);
        }

        let next_period = self.env.now.mono + self.env.config.probe_period;
        let owner = &mut self.majority.owner;
        let has_left = self.env.phase == Phase::Left && owner.agreed.is_some();
        if has_left || self.env.has_expired() || self.env.refusal().is_some() {
            // The others go on without this node, whatever its side would be.
            owner.agreed.iter_mut().for_each(|agreed| agreed.forfeit());
            return (Ownership::No, next_period);
        }

        if let Some(mut agreed) = owner.agreed.take() {
            self.follow_roll(&mut agreed);
            let decision = self.decide_by_roll(&mut agreed);
            self.majority.owner.agreed = Some(agreed);
            decision
        } else if self.is_looking_for_cluster() {
            (Ownership::Undecided, next_period)
        } else {
            let Majorities { owner, keeper, .. } = &mut *self.majority;
            owner.sides.decide(owner.told.owning, keeper, self.swim, self.env)
        }
    }

    /// Such a node does not know which members it is missing.
    fn is_looking_for_cluster(&self) -> bool {
        !self.swim.is_synced() || self.swim.is_searching()
    }

    fn begin_agreement(&self) -> AgreedOwner {
        let now = self.env.now.mono;
        let keeper = &self.majority.keeper;
        let is_alone = keeper.counts_only(self.env.id.short()) && self.swim.absent().count() == 0;

        // Programs know members by name, so a successor waits as its predecessor would.
        let has_run_before = self.env.writer != self.env.id;
        let has_past = has_run_before || self.swim.me().replaces.is_some();
        let stage = if self.majority.owner.told.may_hold || is_alone {
            TenureStage::Holding
        } else if has_past {
            TenureStage::Outside
        } else {
            let shortest_term = term(self.env.config.probe_period, MEMBERS_ASSUMED);
            TenureStage::Newcomer { until: self.majority.owner.started + shortest_term }
        };

        let table = self.swim.table();
        let mut vacancies = Vacancies::default();
        for slot in table.slots().filter(|&slot| slot != ME) {
            vacancies.on_standing(table.facts(slot), table.standing(slot));
        }
        for (facts, _) in self.swim.absent() {
            vacancies.on_standing(&Arc::new(facts.clone()), Standing::Failed);
        }

        let tenure = Tenure::new(stage, &self.tenure_times(), now);
        AgreedOwner { tenure, vacancies, patient_until: now }
    }

    fn follow_roll(&self, agreed: &mut AgreedOwner) {
        let now = self.env.now.mono;
        let times = self.tenure_times();
        let me = self.env.id.short();
        let roll = self.majority.keeper.roll();

        // No edition can be chosen without the only member that counts, however long it is paused.
        let counts_alone = self.majority.keeper.counts_only(me);
        let confirmed = if counts_alone { Some(now) } else { self.majority.confirming.latest() };

        // This comes first, or a confirmation would hide that the term has ended during a pause.
        if agreed.tenure.has_expired(now) && !counts_alone {
            agreed.forfeit();
        }

        if !roll.contains(me) {
            agreed.tenure.on_removed();
        } else if let Some(at) = confirmed {
            let margin = flow::suspicion_min(&self.env.config, self.swim.table().size());
            agreed.tenure.renew(at, &times, margin, now);
        }

        let nobody = Roll::default();
        let is_planted = self.env.config.limits.planted == Some(PlantedFault::TakesOverByOwnList);
        let counted = if is_planted { &nobody } else { roll };
        agreed.vacancies.advance(counted, agreed.tenure.confirmed(), &times, now);

        let is_known =
            |member| self.swim.table().find_short(member).is_some() || self.swim.is_unmet(member);
        agreed.vacancies.forget(is_known, MEMBERS_MAX * 2, now);
    }

    fn decide_by_roll(&self, agreed: &mut AgreedOwner) -> Decision {
        let now = self.env.now.mono;
        let told = &self.majority.owner.told;
        let is_synced = self.swim.is_synced();

        // A program can outlive its agent, and then it still holds what it had before the restart.
        let keeper = &self.majority.keeper;
        let is_removed = keeper.began_on_disk && !keeper.roll().contains(self.env.id.short());
        if told.may_hold || keeper.began_on_disk {
            agreed.patient_until = now;
        } else if !is_synced {
            agreed.patient_until = now + self.tenure_times().term;
        }

        let is_outnumbered = agreed.tenure.has_expired(now) && agreed.patient_until <= now;
        let owning = match agreed.tenure.stage() {
            TenureStage::Holding if is_synced && agreed.vacancies.are_failed_ones_free() => {
                Ownership::Yes
            }
            TenureStage::Holding => Ownership::Undecided,
            _ if is_outnumbered || is_removed => Ownership::No,
            _ if told.may_hold || told.owning == Ownership::No => Ownership::No,
            _ => Ownership::Undecided,
        };

        let check_at = if is_synced { Time::NEVER } else { now + self.env.config.probe_period };
        let own = agreed.tenure.deadlines().into_iter().chain([agreed.patient_until]);
        let deadlines = own.chain(agreed.vacancies.deadlines()).filter(|&at| at > now);
        (owning, deadlines.fold(check_at, Time::min))
    }

    fn tell_program(&mut self, owning: Ownership) {
        let owner = &self.majority.owner;
        let told = &owner.told;
        let may_hold = match owner.stage() {
            Some(stage) => {
                stage == TenureStage::Holding && (told.may_hold || self.swim.is_synced())
            }
            None if self.env.config.split_policy == SplitPolicy::None => false,
            None if owning == Ownership::Undecided => {
                told.may_hold && !self.is_looking_for_cluster()
            }
            None => owning == Ownership::Yes,
        };
        assert!(owning != Ownership::No || !may_hold, "a node that says no holds nothing");

        let free = || {
            let naming = owner.agreed.iter().filter(|_| may_hold);
            let free = naming.flat_map(|agreed| agreed.vacancies.free());
            free.filter(|facts| !has_successor(self.swim, facts))
        };
        let names_same = free().map(|facts| facts.id).eq(told.free.iter().map(|free| free.id));
        if (owning, may_hold) == (told.owning, told.may_hold) && names_same {
            return;
        }

        let named = |facts: &Facts| FreeMember { id: facts.id, name: facts.name.to_string() };
        let take_over = Arc::new(TakeOver { owning, may_hold, free: free().map(named).collect() });
        if owning != told.owning {
            self.env.out.event(Event::Ownership(owning));
        }
        self.env.out.event(Event::TakeOver(Arc::clone(&take_over)));
        self.majority.owner.told = take_over;
    }
}

/// Whether another identity has this member's name now. The name then stands for that one.
fn has_successor(swim: &Swim, facts: &Facts) -> bool {
    let table = swim.table();
    table.find_name(&facts.name).is_some_and(|slot| table.id(slot) != facts.id)
}
