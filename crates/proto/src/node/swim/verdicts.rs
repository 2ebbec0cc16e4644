//! Reads accusations, verdicts and refutations for the judge, and refutes those about this node.

use std::net::SocketAddr;

use crate::base::id::NodeId;
use crate::base::time::Time;
use crate::config::Config;
use crate::detection::judge::{Channel, Finding};
use crate::detection::message::{Accusation, Refutation};
use crate::detection::probe::Purpose;
use crate::detection::suspicion::{Timeouts, required_accusers};
use crate::dissemination::queue::Topic;
use crate::dissemination::trail::Provenance;
use crate::flow;
use crate::io::Alarm;
use crate::membership::record::{
    Accusers, Cause, Precedence, Record, SPARE_INCARNATIONS, Standing,
};
use crate::membership::table::{ME, Slot};
use crate::node::env::Handled;
use crate::node::env::Source;
use crate::node::gossip::REFUTATION_FLAG;
use crate::node::swim::{Swim, SwimCx};

/// The incarnation of a member may rise by this much at once, and by 100 per second since its last
/// change. Honest members never exceed that, so records that do are rejected.
pub(crate) const INCARNATION_JUMP: u64 = 1 << 20;

impl Swim {
    /// The incarnation with which this node has last returned, at its start or after a verdict.
    pub(crate) fn returned_at(&self) -> u64 {
        self.returned_at
    }

    /// A member has taken this node for gone. That also counts if the node has refuted the suspicion
    /// first, as it does when it reads its packets after a long pause.
    pub(super) fn note_own_verdict(&mut self, incarnation: u64) {
        if (self.returned_at..self.incarnation).contains(&incarnation) {
            self.returned_at = self.incarnation;
        }
    }

    pub(super) fn timeouts(&self, config: &Config) -> Timeouts {
        let min = flow::suspicion_min(config, self.table.size());
        // Members that could confirm a suspicion: all except this node and the suspect.
        let eligible = self.table.size().saturating_sub(2);
        let required = required_accusers(config.accusers_required, eligible);

        // Members that have died with the suspect confirm nothing. Without this limit, two dead
        // members of five would get twice the time of one.
        let accusers_max = self.table.size().div_ceil(2).max(required);
        let confirmations = config.suspicion_confirmations.min(eligible).min(accusers_max - 1);

        Timeouts {
            min,
            max: min.mul_f64(config.suspicion_beta),
            paused: min.max(config.pause_tolerated * 2),
            confirmations,
            required,
            refused_wait: config.refused_wait,
        }
    }

    /// Whether this node is the only accuser and has often been wrong recently. Then it keeps the
    /// suspicion to itself: even the suspect would make all members spread a refutation.
    pub(crate) fn is_suppressed_suspicion(&self, accusers: &Accusers) -> bool {
        accusers.is_only(self.me().id) && self.health.suppresses_suspicions()
    }

    /// The accusers in the latest case of a member.
    pub(crate) fn accusers_of(&self, slot: Slot) -> &Accusers {
        static NONE: Accusers = Accusers::NONE;
        self.judge.case(slot).map_or(&NONE, |case| &case.accusers)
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

        self.env.stats.own_suspicions += u64::from(!self.is_own_suspect(slot));
        let incarnation = self.swim.table.incarnation(slot);
        let accusers = self.own_accusation(subject, incarnation, cause);
        self.suspect(slot, &accusers, Source::Own);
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
            self.suspect(slot, &accusers, via);
        } else if self.swim.table.is_unconfirmed(slot) {
            let own = &self.own_case_against(slot);
            self.weigh(slot, Finding::Seconded { own, others: &accusers });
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
        let resolved = self.resolve_accusation(accusation, from);
        if accusation.subject == self.env.id.short() {
            self.swim.note_own_verdict(accusation.incarnation);
        }
        let (slot, accusers) = match resolved {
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

    /// Whether no accusation of the member by this node can still be on its way.
    fn never_accused(&self, slot: Slot) -> bool {
        let since = self.env.now.mono - self.timeouts().max * 2;
        self.swim.judge.never_accused(slot, self.swim.table.incarnation(slot), since)
    }

    pub(crate) fn suspect(&mut self, slot: Slot, accusers: &Accusers, via: Source) {
        self.weigh_from(slot, Finding::Accused(accusers, channel_of(via)), via);
    }

    /// The member answered a probe that was sent at `sent`, or its heartbeat counter rose then.
    /// Ends suspicions that are older.
    pub(crate) fn reached(&mut self, id: NodeId, sent: Time) {
        let Some(slot) = self.swim.table.find(id) else { return };
        self.swim.on_any_answer(self.env.now.mono);
        self.on_alive(slot);
        if self.swim.table.is_unconfirmed(slot) || self.swim.table.is_suspect(slot) {
            self.weigh(slot, Finding::Answered(sent));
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
                self.weigh(slot, Finding::Heard);
            }
        }
    }

    pub(crate) fn timeouts(&self) -> Timeouts {
        self.swim.timeouts(&self.env.config)
    }

    /// Handles a failure verdict about a member that is live here.
    pub(crate) fn suspect_as_reported(&mut self, slot: Slot, record: &Record<'_>, via: Source) {
        let accusers = &record.accusers;
        let is_news = !self.swim.table.is_suspect(slot);
        self.env.stats.verdicts_reopened += u64::from(is_news);

        self.suspect(slot, accusers, via);
        self.weigh(slot, Finding::Condemned { accusers, channel: channel_of(via), is_news });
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
            self.swim.note_own_verdict(incarnation);
        }
    }

    fn raise_incarnation(&mut self, incarnation: u64) -> bool {
        if self.swim.silent_until(self.env).is_some() {
            return false; // every ping and ack repeats the verdict, so it is refuted later
        }
        self.swim.freezes.on_accused();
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

fn channel_of(via: Source) -> Channel {
    match via {
        Source::Own => Channel::Own,
        Source::Gossip(..) | Source::Tree(..) => Channel::Pushed,
        Source::Sync | Source::Joining => Channel::Synced,
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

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

            node.wait(node.swim.timeouts(&config).max);
            node.swim().run_suspicions();
            node.wait(config.refused_wait * 3 / 4);
            node.swim().run_probes();

            assert_eq!(node.env.stats.probes_repeated, 1);
            assert_eq!(node.env.stats.stream_probes_sent, 1);
        }
    }

    #[test]
    fn a_short_refused_wait_causes_no_flood_of_pings() {
        for refused_wait in [Duration::from_millis(1), Duration::ZERO] {
            let config = Config { refused_wait, ..Config::lan() };
            let mut node = Alone::new(config.clone());
            let suspect = node.add_member(2);
            let id = node.swim.table.id(suspect);
            node.swim.next_probe = Time::NEVER;
            node.swim().accuse(id, Cause::Silence);

            node.wait(node.swim.timeouts(&config).max);
            node.swim().run_suspicions();
            for _ in 0..100 {
                node.wait(Duration::from_millis(1));
                node.swim().run_probes();
            }

            assert_eq!(node.env.stats.probes_repeated, 1, "{refused_wait:?}");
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
