//! Turns accusations into suspicions, and suspicions into failure verdicts unless the suspect
//! refutes them. A verdict carries the names of its accusers.

use std::net::SocketAddr;
use std::time::Duration;

use crate::base::id::NodeId;
use crate::base::time::Time;
use crate::config::Config;
use crate::detection::message::{Accusation, Refutation};
use crate::detection::probe::Purpose;
use crate::detection::suspicion::{Suspicion, Timeouts, is_witness, required_accusers};
use crate::dissemination::queue::Topic;
use crate::dissemination::trail::Provenance;
use crate::flow;
use crate::io::{Alarm, MemberChange};
use crate::limits::{EVIDENCE_MAX, PROBES_MAX};
use crate::membership::record::{
    Accusers, Cause, Precedence, Record, SPARE_INCARNATIONS, Standing,
};
use crate::membership::table::{ME, Slot};
use crate::node::env::Handled;
use crate::node::env::Source;
use crate::node::gossip::REFUTATION_FLAG;
use crate::node::swim::{Swim, SwimCx};

/// The evidence that `tidings why` prints.
#[derive(Clone, Debug)]
pub(crate) struct FailureRecord {
    pub incarnation: u64,
    pub accusers: Accusers,
    /// This node itself accused the member at this incarnation.
    pub own: bool,
    pub first_accused: Time,
    pub decided: Option<Time>,
    pub outcome: &'static str,
}

/// The outcome of a suspicion that had too few accusers, and in which this node was none of them.
const NOT_CONFIRMED: &str = "not confirmed";

/// No suspect is asked while this many probes are in flight, which leaves room for regular ones.
const ASKING_MAX: usize = PROBES_MAX * 3 / 4;

/// The incarnation of a member may rise by this much at once, and by 100 per second since its last
/// change. Honest members never exceed that, so records that do are rejected.
pub(crate) const INCARNATION_JUMP: u64 = 1 << 20;

impl Swim {
    pub(super) fn timeouts(&self, config: &Config) -> Timeouts {
        let min = flow::suspicion_min(config, self.table.size());
        // Members that could confirm a suspicion: all except this node and the suspect.
        let eligible = self.table.size().saturating_sub(2);
        Timeouts {
            min,
            max: min.mul_f64(config.suspicion_beta),
            confirmations: config.suspicion_confirmations.min(eligible),
            required: required_accusers(config.accusers_required, eligible),
            refused_wait: config.refused_wait,
        }
    }

    /// Whether this node is the only accuser and has often been wrong recently. Then it keeps the
    /// suspicion to itself: even the suspect would make all members spread a refutation.
    pub(crate) fn is_suppressed_suspicion(&self, accusers: &Accusers) -> bool {
        accusers.len() == 1
            && accusers.contains(self.me().id)
            && self.health.suppresses_suspicions()
    }

    /// Whether an incarnation rose faster than an honest member raises it.
    pub(crate) fn is_incarnation_jump(&self, slot: Slot, incarnation: u64, now: Time) -> bool {
        let usual = self.table.incarnation(slot).saturating_add(INCARNATION_JUMP);
        let seconds = || now.since(self.table.since(slot)).as_secs();
        incarnation > usual && incarnation > usual.saturating_add(seconds() * 100)
    }
}

impl SwimCx<'_> {
    /// Accuses a member because of this node's own observation.
    pub(crate) fn accuse(&mut self, subject: NodeId, cause: Cause) {
        let Some(slot) = self.swim.table.find(subject) else { return };
        if !self.swim.table.is_live(slot) {
            return;
        }
        if self.swim.table.standing(slot) == Standing::Leaving {
            // The member had announced that it would leave, so this is no failure.
            return self.change_standing(slot, Standing::Left);
        }
        let mut accused = false;
        if let Some(suspicion) = self.swim.suspicions.get_mut(slot) {
            suspicion.is_hearsay = false;
            accused = suspicion.accusers.contains(self.env.id);
        }
        self.env.stats.own_suspicions += u64::from(!accused);
        let incarnation = self.swim.table.incarnation(slot);
        let accusers = self.own_accusation(subject, incarnation, cause);
        self.suspect(slot, incarnation, &accusers, Source::Own);
    }

    /// Handles an accusation by other members.
    pub(crate) fn on_accusation(
        &mut self,
        accusation: &Accusation,
        via: Source,
        from: SocketAddr,
    ) -> Handled {
        let (slot, accusers) = match self.resolve_accusation(accusation, from) {
            Ok(resolved) => resolved,
            Err(handled) => return handled,
        };
        let can_suspect =
            self.swim.table.is_live(slot) && self.swim.table.standing(slot) == Standing::Alive;
        if can_suspect && !accusers.is_empty() {
            self.suspect(slot, accusation.incarnation, &accusers, via);
        } else if self.swim.table.is_unconfirmed(slot) {
            self.second_unconfirmed(slot, &accusers);
        }
        Handled::Fresh
    }

    /// Handles a failure verdict by other members. If this node does not know the incarnation, it
    /// ignores the verdict; the fingerprints will differ and start a sync.
    pub(crate) fn on_verdict(
        &mut self,
        accusation: &Accusation,
        via: Source,
        from: SocketAddr,
    ) -> Handled {
        let (slot, accusers) = match self.resolve_accusation(accusation, from) {
            Ok(resolved) => resolved,
            Err(handled) => return handled,
        };
        let (id, incarnation) = (self.swim.table.id(slot), accusation.incarnation);
        let (standing, sum) = (Standing::Failed, self.swim.table.precedence(slot).sum);
        // The equal checksum means that the facts are not decoded.
        let record = Record { id, incarnation, standing, sum, facts: &[], accusers };
        if self.is_stale(Some(slot), record.precedence(), via) {
            return Handled::Duplicate;
        }
        self.update_member(slot, &record, via)
    }

    /// Returns the accused member, if this node knows it at the same incarnation, and the accusers
    /// that it knows. If this node itself is accused, it refutes.
    fn resolve_accusation(
        &mut self,
        accusation: &Accusation,
        from: SocketAddr,
    ) -> Result<(Slot, Accusers), Handled> {
        if accusation.subject == self.env.id.short() {
            // No member can have a higher incarnation from this node than it has signed.
            if accusation.incarnation > self.swim.incarnation && self.env.requires_signatures() {
                return Err(Handled::Fresh);
            }
            if accusation.incarnation >= self.swim.incarnation && accusation.is_recall() {
                self.refute_in_full(accusation.incarnation);
            } else {
                let mut accusers = Accusers::default();
                for &(accuser, cause) in &accusation.accusers {
                    let Some(known) = self.swim.table.find_short(accuser) else { continue };
                    accusers.add(self.swim.table.id(known), cause);
                }
                self.refute_accusers(accusation.incarnation, &accusers);
            }
            return Err(Handled::Fresh);
        }
        let slot = self.swim.table.find_short(accusation.subject).ok_or(Handled::Fresh)?;
        if self.swim.table.incarnation(slot) != accusation.incarnation {
            self.env.stats.updates_duplicate += 1;
            return Err(Handled::Duplicate);
        }
        let mut accusers = Accusers::default();
        for (at, &(accuser, cause)) in accusation.accusers.iter().enumerate() {
            let Some(known) = self.swim.table.find_short(accuser) else { continue };
            if known == ME && self.never_accused(slot) {
                self.env.stats.accusations_forged += 1;
                let name = self.swim.table.facts(slot).name.to_string();
                self.env.alarm(Alarm::ForgedAccusation { name, from });
            } else {
                let signature = accusation.signatures.get(at).copied().flatten();
                accusers.add_signed(self.swim.table.id(known), cause, signature);
            }
        }
        let (subject, incarnation) = (self.swim.table.id(slot), accusation.incarnation);
        if self.swim.table.standing(slot).is_live() {
            accusers = self.vet_accusers(subject, incarnation, accusers);
        }
        Ok((slot, accusers))
    }

    /// Whether this node is certain that it never accused the member at its incarnation. It is not
    /// if an accusation by an earlier process with our id may still be on its way, or if old cases
    /// were dropped.
    fn never_accused(&self, slot: Slot) -> bool {
        let incarnation = self.swim.table.incarnation(slot);
        let case = self.swim.cases.get(&self.swim.table.id(slot));
        let accused = case.is_some_and(|c| c.own && c.incarnation == incarnation);
        let remembers = self.env.now.mono.since(self.swim.suspicions.began())
            > self.timeouts().max * 2
            && self.swim.failure_order.len() < EVIDENCE_MAX;
        remembers && !accused
    }

    /// Opens a suspicion or adds accusers to it, and broadcasts what is new. Some members are
    /// chosen at random to probe the suspect as well.
    pub(crate) fn suspect(
        &mut self,
        slot: Slot,
        incarnation: u64,
        accusers: &Accusers,
        via: Source,
    ) {
        // Hearsay is not broadcast: after a partition, each side would suspect its own members.
        let hearsay = !via.is_pushed();
        let opened = self.swim.suspicions.get(slot).is_none();
        if opened && !self.open_suspicion(slot, incarnation, hearsay) {
            return;
        }
        let (mut changed, reported) = (opened, accusers);
        let before = self.swim.suspicions.get(slot).map_or(0, |it| it.accusers.len());
        for (accuser, cause, signature) in reported.signed() {
            let has_accused = |it: &Suspicion| self.swim.has_accused(accuser, &it.accusers);
            if self.env.requires_signatures()
                && self.swim.suspicions.get(slot).is_some_and(has_accused)
            {
                continue;
            }
            let Some(suspicion) = self.swim.suspicions.get_mut(slot) else { return };
            changed |= suspicion.accusers.add_signed(accuser, cause, signature.copied());
        }
        let Some(suspicion) = self.swim.suspicions.get_mut(slot) else { return };
        if !changed {
            return;
        }
        if suspicion.refused.is_none() && suspicion.accusers.refusals() > 0 {
            suspicion.refused = Some(self.env.now.mono);
        }
        let accusers = suspicion.accusers.clone();
        self.swim.past.accuse(self.swim.table.id(slot), &accusers, Some(self.env.now.wall_ms));
        if self.swim.is_suppressed_suspicion(reported) {
            self.env.stats.suspicions_withheld += 1;
        } else if !hearsay {
            self.broadcast_accusers(slot, &accusers, opened, before, via);
        }
        if let Some(case) = self.swim.cases.get_mut(&self.swim.table.id(slot)) {
            case.own |= accusers.contains(self.env.id);
            case.accusers = accusers;
        }
        if opened {
            self.probe_as_witness(slot, self.env.config.witnesses);
        }
        self.swim.suspicions.attend(slot, &self.timeouts());
    }

    /// Broadcasts accusers as long as they help other members: the first one, those that are needed
    /// for a verdict, and those that shorten the suspicion timeout. `before` is their earlier number.
    fn broadcast_accusers(
        &mut self,
        slot: Slot,
        accusers: &Accusers,
        opened: bool,
        before: usize,
        via: Source,
    ) {
        let required = self.env.config.accusers_required;
        let refusals = accusers.refusals();
        // In an outage, accusations are collected and sent once per tick.
        let storm = self.swim.in_outage();
        // One more round misses some members, whose lookups would then wait for the verdict.
        let begins_avoidance = self.env.config.avoids_suspects()
            && (before + 1..=accusers.len())
                .contains(&self.swim.accusers_to_avoid(&self.env.config));
        let key = u64::from(slot);
        if refusals > required {
            // A verdict needs no more accusers than were broadcast already.
        } else if refusals > 0 && !storm && matches!(via, Source::Tree(..)) {
            // The tree brings it to all others too.
        } else if refusals > 0 && !storm {
            // This leads to a verdict within a second, and happens once per failure, because a
            // process that is gone does not refute.
            self.gossip().broadcast(Topic::Accusation, key, Provenance::NONE);
            if via == Source::Own {
                self.gossip().prefer_tree(Topic::Accusation, slot, Provenance::NONE);
            }
        } else if opened && storm {
            self.gossip().relay_accusers(slot);
        } else if refusals > 0 || opened || begins_avoidance && !storm {
            self.gossip().repeat(Topic::Accusation, key);
        } else if accusers.len() <= (self.env.config.suspicion_confirmations + 1).max(required) {
            self.gossip().relay_accusers(slot);
        }
    }

    fn open_suspicion(&mut self, slot: Slot, incarnation: u64, is_hearsay: bool) -> bool {
        let now = self.env.now.mono;
        let accusers = self.earlier_accusers(slot, incarnation);
        let suspicion = Suspicion {
            incarnation,
            started: now,
            accusers: accusers.clone(),
            refused: None,
            failed_elsewhere: false,
            is_hearsay,
            asked: None,
            not_before: Time::ZERO,
            attempt: 0,
            solicit_at: now + self.env.config.probe_period * 2,
        };
        if !self.swim.suspicions.open(slot, suspicion) {
            self.env.stats.suspicion_limit += 1;
            return false;
        }
        self.env.stats.suspicions += 1;
        self.swim.table.set_suspect(slot, true);
        self.record_failure(slot, incarnation, accusers, "open");
        self.member_event(MemberChange::Suspect, slot);
        true
    }

    /// The accusers in a suspicion of this member that recently ended without a verdict. They still
    /// count, because the member has given no sign of life since.
    fn earlier_accusers(&self, slot: Slot, incarnation: u64) -> Accusers {
        let case = self.swim.cases.get(&self.swim.table.id(slot));
        let kept = case.filter(|c| {
            let decided = c.decided.unwrap_or(Time::ZERO);
            let heard_since =
                self.swim.table.last_heard(slot).is_some_and(|at| at > c.first_accused);
            c.incarnation == incarnation
                && c.outcome == NOT_CONFIRMED
                && self.env.now.mono.since(decided) <= self.timeouts().max
                && !heard_since
        });
        kept.map_or_else(Accusers::default, |c| c.accusers.clone())
    }

    /// Probes the suspect if a hash of the suspicion selects this node as a witness. Returns
    /// whether it does.
    fn probe_as_witness(&mut self, slot: Slot, witnesses: usize) -> bool {
        let Some(suspicion) = self.swim.suspicions.get(slot) else { return false };
        let subject = self.swim.table.id(slot);
        let drawn = is_witness(
            &self.env.key,
            self.env.id,
            subject,
            suspicion.incarnation,
            suspicion.attempt,
            witnesses,
            self.swim.table.size(),
        );
        let done = suspicion.accusers.contains(self.env.id) && suspicion.attempt == 0;
        // Always send a new ping: a node in bad local health repeats an earlier one only after
        // seconds.
        if drawn && !done {
            self.env.stats.witness_probes += 1;
            let given = self.swim.health.stretch(self.env.config.probe_period);
            self.probe(slot, Purpose::Witness, given);
        }
        drawn
    }

    /// The member answered a probe that was sent at `sent`, or its heartbeat counter rose then.
    /// Ends suspicions that are older.
    pub(crate) fn reached(&mut self, id: NodeId, sent: Time) {
        let Some(slot) = self.swim.table.find(id) else { return };
        self.swim.on_any_answer(self.env.now.mono);
        self.on_alive(slot);
        if self.swim.table.is_unconfirmed(slot) {
            self.undo_unconfirmed(slot);
        }
        if self.swim.suspicions.get(slot).is_some_and(|s| s.started <= sent) {
            self.end_suspicion(slot, "answered");
        }
        self.check_name_conflict(slot);
    }

    /// Any packet from a member disproves a failure that only this node believes in.
    pub(crate) fn on_sign_of_life(&mut self, sender: NodeId) {
        if let Some(slot) = self.swim.slot_of(sender) {
            self.swim.sender = slot;
            self.swim.table.on_contact(slot, self.env.now.mono);
            self.gossip.on_heard(slot);
            if self.swim.table.is_unconfirmed(slot) {
                self.undo_unconfirmed(slot);
            }
        }
    }

    /// Ends a suspicion without a failure.
    pub(crate) fn end_suspicion(&mut self, slot: Slot, outcome: &'static str) {
        let Some(suspicion) = self.swim.suspicions.close(slot) else { return };
        if suspicion.accusers.contains(self.env.id) {
            self.swim.health.judged(true);
        }
        self.gossip.withdraw(Topic::Accusation, u64::from(slot));
        self.swim.table.set_suspect(slot, false);
        self.complete_failure_record(slot, outcome);
        self.member_event(MemberChange::Refute, slot);
    }

    pub(crate) fn run_suspicions(&mut self) {
        let now = self.env.now.mono;
        if self.swim.suspicions.next_due() > now {
            return;
        }
        let terms = self.timeouts();
        let lately = now - (terms.refused_wait + self.env.config.probe_period / 2);
        for slot in self.swim.suspicions.slots() {
            let Some(suspicion) = self.swim.suspicions.get_mut(slot) else { continue };
            let is_due = suspicion.deadline(&terms) <= now;
            if is_due && suspicion.rests_on_refusal_before(lately) {
                // The last accusation has come late, and the member may have restarted meanwhile.
                suspicion.hold_until(now + terms.refused_wait);
                self.ask_suspect(slot, self.swim.last_witnesses(&self.env.config));
            } else if is_due {
                self.decide(slot, &terms);
            } else if suspicion.ask_at(&terms) <= now {
                self.ask_suspect(slot, self.swim.last_witnesses(&self.env.config));
            } else if suspicion.solicit_at <= now {
                self.seek_accusers(slot, &terms);
            }
        }
        // Handle many open suspicions together instead of one by one.
        let soonest = now + self.env.config.probe_period / 50;
        self.swim.suspicions.schedule(&terms, soonest);
    }

    /// Draws the witnesses of an open suspicion again, and repeats an accusation that few share.
    fn seek_accusers(&mut self, slot: Slot, terms: &Timeouts) {
        let Some(suspicion) = self.swim.suspicions.get_mut(slot) else { return };
        suspicion.attempt += 1;
        suspicion.solicit_at = self.env.now.mono + self.env.config.probe_period * 2;

        let accusers = suspicion.accusers.clone();
        let is_accuser = accusers.contains(self.env.id);
        let is_confirmed = accusers.len() > terms.confirmations;

        // After a large loss, the few copies of the accusation may all have gone to dead members.
        let is_overdue = self.env.now.mono.since(suspicion.started) >= terms.min;
        let needs_support = is_accuser && is_overdue && !is_confirmed && !suspicion.is_hearsay;
        if needs_support && !self.swim.is_suppressed_suspicion(&accusers) {
            self.gossip().relay_accusers(slot);
        }

        // Nobody else may know of a suspicion that has only this accuser.
        if is_accuser && accusers.len() == 1 {
            self.probe_as_witness(slot, self.swim.table.size());
        } else if !is_confirmed || !self.swim.in_outage() {
            self.probe_as_witness(slot, self.env.config.witnesses);
        }
    }

    /// Asks the suspect before a verdict. No node may leave that to others: after a partition it
    /// can be the only one that still has the suspicion. Accusers and witnesses probe on all paths,
    /// the rest of a large cluster sends one ping.
    fn ask_suspect(&mut self, slot: Slot, witnesses: usize) {
        if self.swim.probes.len() >= ASKING_MAX {
            return; // the question stays due, and the verdict waits for it
        }
        let Some(suspicion) = self.swim.suspicions.get_mut(slot) else { return };
        suspicion.asked = Some(self.env.now.mono);
        suspicion.attempt += 1;
        let accuses = suspicion.accusers.contains(self.env.id);
        let witnesses = if accuses { self.swim.table.size() } else { witnesses };
        if !self.probe_as_witness(slot, witnesses) {
            self.probe(slot, self.harmless_purpose(), self.env.config.refused_wait);
        }
    }

    fn decide(&mut self, slot: Slot, terms: &Timeouts) {
        let now = self.env.now.mono;
        let Some(suspicion) = self.swim.suspicions.get(slot) else { return };
        let accusers = suspicion.accusers.clone();
        if self.heard_since_suspicion(slot) {
            // The member has not answered a probe, but was heard. Witnesses keep trying until the
            // longest timeout.
            if let Some(suspicion) = self.swim.suspicions.get_mut(slot) {
                suspicion.hold_until(now + terms.min);
            }
        } else if accusers.len() >= terms.required {
            self.swim.suspicions.close(slot);
            if accusers.contains(self.env.id) {
                self.swim.health.judged(false);
            }
            self.env.stats.verdicts += 1;
            let incarnation = self.swim.table.incarnation(slot);
            self.record_failure(slot, incarnation, accusers, "verdict");
            self.change_standing(slot, Standing::Failed);
        } else if accusers.contains(self.env.id) {
            self.fail_unconfirmed(slot);
        } else {
            self.end_suspicion(slot, NOT_CONFIRMED);
        }
    }

    /// Whether the suspect was heard after the suspicion began. That outweighs any accuser, but not
    /// beyond the longest timeout, because a member that receives nothing can still send.
    fn heard_since_suspicion(&self, slot: Slot) -> bool {
        let Some(suspicion) = self.swim.suspicions.get(slot) else { return false };
        let began = suspicion.started + Duration::from_millis(100);
        let lasting = self.env.now.mono.since(suspicion.started) >= self.timeouts().max;
        !lasting && self.swim.table.last_heard(slot).is_some_and(|at| at > began)
    }

    pub(crate) fn timeouts(&self) -> Timeouts {
        self.swim.timeouts(&self.env.config)
    }

    /// Handles a failure verdict about a member that is live here. The accusers may have lost
    /// contact where this node has not, or lie, so this node probes the member before it believes
    /// them. A verdict found during a sync may be old and only opens a normal suspicion.
    pub(crate) fn suspect_as_reported(&mut self, slot: Slot, record: &Record<'_>, via: Source) {
        // If this node has just heard the member, its silence was that of a cut which has healed.
        let lately = self.env.now.mono - self.env.config.probe_period;
        let is_disproved = record.accusers.refusals() == 0
            && self.swim.table.last_heard(slot).is_some_and(|at| at > lately);

        let fresh = via.is_pushed() && !is_disproved;
        let opened = self.swim.suspicions.get(slot).is_none();
        self.env.stats.verdicts_reopened += u64::from(opened);
        self.suspect(slot, record.incarnation, &record.accusers, via);
        if opened && !fresh && self.swim.probes.len() < ASKING_MAX {
            // The ping tells the member of the verdict, and its refutation corrects the peer.
            self.search(slot);
        }
        let terms = self.timeouts();
        let Some(suspicion) = self.swim.suspicions.get_mut(slot) else { return };
        if !fresh || suspicion.accusers.len() < terms.required {
            return;
        }
        suspicion.failed_elsewhere = true;
        if opened {
            let (all, some) = (self.swim.table.size(), self.swim.last_witnesses(&self.env.config));
            self.ask_suspect(slot, if self.swim.in_outage() { some } else { all });
        }
        self.swim.suspicions.attend(slot, &self.timeouts());
    }

    /// Refutes a suspicion of this node at `incarnation` by announcing a higher one.
    pub(crate) fn refute(&mut self, incarnation: u64) {
        if self.raise_incarnation(incarnation) {
            self.update_own_record(Standing::Alive);
            // Refutations do not carry their hops and age, to keep them short when there are many.
            // A signed one is a whole record.
            let flag = if self.env.guard.is_some() { 0 } else { REFUTATION_FLAG };
            self.gossip().broadcast(Topic::Member, u64::from(ME) | flag, Provenance::NONE);
            self.env.reserve(self.swim.incarnation);
        }
    }

    /// A member has removed this node from its table, and others may have too. Announces the full
    /// record.
    fn refute_in_full(&mut self, incarnation: u64) {
        if self.raise_incarnation(incarnation) {
            self.announce(Standing::Alive);
        }
    }

    fn raise_incarnation(&mut self, incarnation: u64) -> bool {
        if incarnation > self.swim.incarnation.saturating_add(INCARNATION_JUMP) {
            self.env.stats.record_incarnation_jump += 1;
            return false;
        }
        let next = incarnation.max(self.swim.incarnation) + 1;
        if self.env.incarnations_after(next) < SPARE_INCARNATIONS {
            // The incarnation must not exceed what is reserved on disk. Reserve more, and refute
            // when accused again.
            self.env.reserve(next);
            return false;
        }
        self.env.stats.refutations_own += 1;
        self.swim.health.on_suspected();
        self.swim.incarnation = next;
        true
    }

    /// Handles a refutation: a higher incarnation with a checksum over the facts. If the checksum
    /// matches the facts that this node has, the refutation is genuine.
    pub(crate) fn on_refutation(&mut self, refutation: Refutation, via: Source) -> Handled {
        let (subject, precedence) = refutation.claim();
        let Some(slot) = self.swim.table.find_short(subject).filter(|&slot| slot != ME) else {
            return Handled::Fresh;
        };
        if self.is_stale(Some(slot), precedence, via) {
            return Handled::Duplicate;
        }
        if self.env.requires_signatures() {
            self.env.reject("a refutation", "its member has not signed it");
            return Handled::Fresh;
        }
        if precedence.facts_sum() != self.swim.table.precedence(slot).facts_sum() {
            // The member changed its facts before, and that update did not arrive. A sync fetches
            // both.
            self.env.stats.rebuttals_unproven += 1;
            self.swim.schedule_comparison(&self.env.config, self.env.now.mono);
            return Handled::Fresh;
        }
        let (id, accusers) = (self.swim.table.id(slot), Accusers::default());
        let Precedence { incarnation, standing, sum, .. } = precedence;
        let record = Record { id, incarnation, standing, sum, facts: &[], accusers };
        self.update_member(slot, &record, via)
    }

    pub(crate) fn record_failure(
        &mut self,
        slot: Slot,
        incarnation: u64,
        accusers: Accusers,
        outcome: &'static str,
    ) {
        let (id, now, at_ms) = (self.swim.table.id(slot), self.env.now.mono, self.env.now.wall_ms);
        let (past, facts) = (&mut self.swim.past, self.swim.table.facts(slot));
        match outcome {
            "open" => {
                past.open(facts, incarnation, at_ms);
                past.accuse(id, &accusers, None);
            }
            "reported" => past.reported(facts, incarnation, &accusers, at_ms),
            _ => past.end(id, outcome, at_ms),
        }
        let decided = (outcome != "open").then_some(now);
        let before = self.swim.cases.get(&id).filter(|c| c.incarnation == incarnation);
        let first_accused = before.map_or(now, |c| c.first_accused);
        let own = accusers.contains(self.env.id) || before.is_some_and(|c| c.own);
        let case = FailureRecord { incarnation, accusers, own, first_accused, decided, outcome };
        if self.swim.cases.insert(id, case).is_none() {
            self.swim.failure_order.push_back(id);
            if self.swim.failure_order.len() > EVIDENCE_MAX
                && let Some(oldest) = self.swim.failure_order.pop_front()
            {
                self.swim.cases.remove(&oldest);
            }
        }
    }

    pub(super) fn complete_failure_record(&mut self, slot: Slot, outcome: &'static str) {
        self.swim.past.end(self.swim.table.id(slot), outcome, self.env.now.wall_ms);
        if let Some(case) = self.swim.cases.get_mut(&self.swim.table.id(slot)) {
            case.decided = Some(self.env.now.mono);
            case.outcome = outcome;
        }
    }

    /// Changes the standing of a member by a decision of this node: a verdict, a forced departure,
    /// or the end of a leaving member.
    pub(crate) fn change_standing(&mut self, slot: Slot, standing: Standing) {
        assert!(slot != ME, "a node does not judge itself");
        let old = self.swim.table.precedence(slot);
        let precedence = Precedence::new(old.incarnation, standing, old.sum);
        // Under `require`, peers do not take this node's word for more than a failure.
        let is_sent = standing == Standing::Failed || !self.env.requires_signatures();
        self.install(slot, None, precedence, is_sent.then(|| Provenance::here(self.env.now.mono)));
    }

    /// Other members consider this live member retired, because an operator removed it or another
    /// process took its name while it was unreachable. Notifies the member, which then continues
    /// under a new identity whose record retires this one. If it does not answer, it is retired at
    /// once.
    pub(crate) fn ask_if_retired(&mut self, slot: Slot) {
        if !self.swim.probes.is_asked(self.swim.table.id(slot), Purpose::Retired) {
            let wait = self.env.config.refused_wait;
            self.probe(slot, Purpose::Retired, wait);
        }
    }

    /// Retires a member that did not answer, or whose address another node uses.
    pub(crate) fn retire(&mut self, subject: NodeId) {
        let slot = self.swim.table.find(subject);
        if let Some(slot) = slot.filter(|&slot| self.swim.table.is_live(slot)) {
            self.change_standing(slot, Standing::Retired);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::alone::{Alone, addr};

    fn accusation(node: &Alone, subject: Slot, accuser: Slot, cause: Cause) -> Accusation {
        Accusation {
            signatures: Vec::new(),
            subject: node.swim.table.id(subject).short(),
            incarnation: node.swim.table.incarnation(subject),
            accusers: vec![(node.swim.table.id(accuser).short(), cause)],
        }
    }

    #[test]
    fn an_accused_node_refutes_with_a_higher_incarnation() {
        let mut node = Alone::new(Config::lan());
        let other = node.add_member(2);
        let accused = accusation(&node, ME, other, Cause::Silence);
        node.swim().on_accusation(&accused, Source::stream(NodeId::default()), addr(2));
        assert_eq!(node.swim.incarnation, accused.incarnation + 1);
        assert!(
            node.gossip.is_queued(Topic::Member, u64::from(ME) | REFUTATION_FLAG),
            "the refutation is broadcast"
        );
        // An old accusation changes nothing.
        node.swim().on_accusation(&accused, Source::stream(NodeId::default()), addr(2));
        assert_eq!(node.swim.incarnation, accused.incarnation + 1);
    }

    #[test]
    fn the_last_question_to_a_suspect_is_repeated_before_the_verdict() {
        for config in [Config::local(), Config::lan(), Config::wan()] {
            let mut node = Alone::new(config.clone());
            let suspect = node.add_member(2);
            let id = node.swim.table.id(suspect);
            node.swim.next_probe = Time::NEVER;
            node.swim().accuse(id, Cause::Silence);

            node.swim().ask_suspect(suspect, 1);
            node.wait(config.refused_wait * 3 / 4);
            node.swim().run_probes();

            assert_eq!(node.env.stats.probes_repeated, 1);
            assert_eq!(node.env.stats.stream_probes_sent, 1);
        }
    }

    #[test]
    fn two_accusers_are_enough_to_declare_a_silent_member_failed() {
        let mut node = Alone::new(Config::lan());
        let (a, b, suspect) = (node.add_member(2), node.add_member(3), node.add_member(4));
        for accuser in [a, b] {
            let accused = accusation(&node, suspect, accuser, Cause::Refused);
            node.swim().on_accusation(&accused, Source::stream(NodeId::default()), addr(2));
        }
        assert!(node.swim.table.is_live(suspect), "an accusation only opens a suspicion");
        let mut asked = false;
        for _ in 0..100 {
            node.wait(Duration::from_millis(100));
            node.swim().run_probes();
            node.swim().run_suspicions();
            let failed = node.swim.table.standing(suspect) == Standing::Failed;
            asked |= node.sent_to().contains(&addr(4));
            if failed {
                assert!(asked, "the suspect is asked first");
                return;
            }
        }
        panic!("it is live after ten seconds");
    }
}
