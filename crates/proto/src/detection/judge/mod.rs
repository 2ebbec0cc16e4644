//! Judges members: takes evidence about one, and says what the node has to do.
//!
//! Each member in question has one record, which is an open suspicion or a closed case. The judge
//! sends nothing and never sees the member table.

mod terms;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::time::Duration;

pub(crate) use terms::{Channel, Circle, Finding, Hearing, Listing, Publicity, Question, Ruling};

use crate::base::id::NodeId;
use crate::base::time::Time;
use crate::detection::suspicion::{Case, Ending, Suspicion, Timeouts};
use crate::limits::{EVIDENCE_MAX, SUSPICIONS_MAX};
use crate::membership::record::Accusers;
use crate::membership::table::Slot;

#[derive(Clone, Debug)]
pub(crate) struct Judge {
    me: NodeId,
    open: BTreeMap<Slot, Suspicion>,
    closed: BTreeMap<Slot, Case>,
    /// Earlier accusations by this node are unknown: another process made them, or their cases
    /// were dropped.
    remembers_since: Time,
    /// The next time at which a suspicion needs attention.
    attention: Time,
}

/// Packets that come this soon after an accusation may have been sent before it.
const IN_FLIGHT: Duration = Duration::from_millis(100);
/// Several cases go at once, because finding the oldest reads all of them.
const DROPPED_AT_ONCE: usize = EVIDENCE_MAX / 16;

impl Judge {
    pub(crate) fn new(me: NodeId, now: Time) -> Judge {
        Judge {
            me,
            open: BTreeMap::new(),
            closed: BTreeMap::new(),
            remembers_since: now,
            attention: Time::NEVER,
        }
    }

    /// SWIM's suspicion: an accusation opens a suspicion, further accusers shorten it, a sign of life
    /// ends it, and at its deadline the member is failed if enough have accused it.
    ///
    /// Only a member that is listed as live has an open suspicion. The rulings are in the order in
    /// which they have to be carried out.
    pub(crate) fn weigh(&mut self, finding: Finding<'_>, hearing: &Hearing<'_>) -> Vec<Ruling> {
        match (finding, hearing.listing) {
            // 1. Evidence against the member.
            (Finding::Accused(accusers, channel), Listing::Live) => {
                self.on_accused(accusers, channel, hearing)
            }
            (Finding::Swept(own), Listing::Live) => self.on_swept(own, hearing),

            // 2. The deadline.
            (Finding::TimePassed, _) => self.on_time_passed(hearing),

            // 3. The verdicts of other members.
            (Finding::Condemned { accusers, channel, is_news }, Listing::Live) => {
                Vec::from_iter(self.on_condemned(accusers, channel, is_news, hearing))
            }
            (Finding::Seconded { own, others }, Listing::GivenUp) => {
                self.on_seconded(own, others, hearing)
            }
            (Finding::Reported(accusers), _) => {
                self.close(Ending::Reported, Some(accusers), hearing)
            }

            // 4. Evidence for the member, or its departure.
            (other, _) => match self.ending_by(&other, hearing) {
                Some(ending) => self.close(ending, None, hearing),
                None => Vec::new(),
            },
        }
    }

    fn ending_by(&self, finding: &Finding<'_>, hearing: &Hearing<'_>) -> Option<Ending> {
        // Any packet disproves a failure that only this node believes in.
        if let (Finding::Heard | Finding::Answered(_), Listing::GivenUp) =
            (finding, hearing.listing)
        {
            return Some(Ending::Answered);
        }

        let started = self.suspicion(hearing.slot)?.started;
        match finding {
            // The answer to an earlier ping says nothing about the time since.
            Finding::Answered(sent) if started <= *sent => Some(Ending::Answered),
            Finding::Refuted => Some(Ending::Refuted),
            Finding::Left => Some(Ending::Left),
            Finding::Replaced => Some(Ending::Replaced),
            _ => None,
        }
    }

    /// This process was paused, so its questions prove nothing. No verdict comes before `until`.
    pub(crate) fn on_pause(&mut self, until: Time) {
        self.open.values_mut().for_each(|suspicion| suspicion.hold_until(until));
    }

    /// The member was removed from the table.
    pub(crate) fn forget(&mut self, slot: Slot) {
        assert!(!self.open.contains_key(&slot), "a suspect is live, so it stays in the table");
        self.closed.remove(&slot);
    }

    /// Computes the next time of attention, `soonest` at the earliest.
    pub(crate) fn schedule(&mut self, timeouts: &Timeouts, soonest: Time) {
        let next = self.open.values().map(|suspicion| suspicion.attention(timeouts)).min();
        self.attention = next.map_or(Time::NEVER, |next| next.max(soonest));
    }

    pub(crate) fn next_deadline(&self) -> Time {
        self.attention
    }

    pub(crate) fn suspicion(&self, slot: Slot) -> Option<&Suspicion> {
        self.open.get(&slot)
    }

    pub(crate) fn suspicions(&self) -> impl Iterator<Item = (Slot, &Suspicion)> {
        self.open.iter().map(|(&slot, suspicion)| (slot, suspicion))
    }

    pub(crate) fn suspects(&self) -> usize {
        self.open.len()
    }

    pub(crate) fn closed_cases(&self) -> usize {
        self.closed.len()
    }

    /// The latest case of a member, open or closed.
    pub(crate) fn case(&self, slot: Slot) -> Option<&Case> {
        self.suspicion(slot).map(|suspicion| &suspicion.case).or_else(|| self.closed.get(&slot))
    }

    pub(crate) fn case_at(&self, slot: Slot, incarnation: u64) -> Option<&Case> {
        self.case(slot).filter(|case| case.incarnation == incarnation)
    }

    /// Whether this node is certain that it has not accused this incarnation after `since`.
    pub(crate) fn never_accused(&self, slot: Slot, incarnation: u64, since: Time) -> bool {
        self.remembers_since < since && self.case_at(slot, incarnation).is_none_or(|case| !case.own)
    }

    fn on_accused(
        &mut self,
        reported: &Accusers,
        channel: Channel,
        hearing: &Hearing<'_>,
    ) -> Vec<Ruling> {
        let mut rulings = Vec::new();
        let is_first = !self.open.contains_key(&hearing.slot);
        if is_first && self.open.len() >= SUSPICIONS_MAX {
            return vec![Ruling::Overflow];
        } else if is_first {
            rulings.push(self.open_suspicion(channel, hearing));
        }

        let suspicion = self.open.get_mut(&hearing.slot).expect("it is open by now");
        suspicion.is_hearsay &= channel != Channel::Own;
        let accusers = &mut suspicion.case.accusers;
        let (before, was_paused) = (accusers.len(), accusers.show_pause());
        if !add_accusers(accusers, reported, hearing) && !is_first {
            return rulings;
        }

        let is_accuser = accusers.contains(self.me);
        let moves_deadline = accusers.show_pause() && !was_paused;
        if accusers.refusals() > 0 {
            suspicion.refused.get_or_insert(hearing.now);
        }
        if moves_deadline {
            suspicion.hold_until(hearing.now); // a final check that has begun is too early
        }
        suspicion.case.own |= is_accuser;
        rulings.push(Ruling::NoteAccusers);

        if hearing.is_reticent && reported.is_only(self.me) {
            rulings.push(Ruling::Spread(Publicity::Withheld));
        } else if channel != Channel::Synced {
            // With hearsay, each side of a healed partition would suspect its own members.
            let is_first = is_first || moves_deadline;
            rulings.push(Ruling::Spread(Publicity::News { is_first, before }));
        }
        if is_first && !is_accuser {
            rulings.push(Ruling::Ask(Question::Witness(Circle::Few)));
        }
        self.attend(hearing);
        rulings
    }

    fn open_suspicion(&mut self, channel: Channel, hearing: &Hearing<'_>) -> Ruling {
        let mut case = self.take_case(hearing);

        // Accusers that were too few lately still count, if the member has been silent since.
        let is_continued = hearing.last_heard <= Some(case.first_accused)
            && case.end.is_some_and(|(ending, at)| {
                ending == Ending::NotConfirmed && hearing.now.since(at) <= hearing.timeouts.max
            });
        if !is_continued {
            case.accusers = Accusers::default();
        }
        case.end = None;

        let ruling = Ruling::Suspect(case.accusers.clone());
        let mut suspicion = Suspicion::new(case, hearing.now, hearing.probe_period);
        suspicion.is_hearsay = channel == Channel::Synced;
        self.open.insert(hearing.slot, suspicion);
        ruling
    }

    /// The accusers may have lost contact where this node has not, or lie, so it asks the member
    /// before it believes them. A verdict that may be old is only an ordinary suspicion.
    fn on_condemned(
        &mut self,
        accusers: &Accusers,
        channel: Channel,
        is_news: bool,
        hearing: &Hearing<'_>,
    ) -> Option<Ruling> {
        // If this node has just heard the member, its silence was that of a cut which has healed.
        let is_disproved = accusers.refusals() == 0
            && hearing.last_heard > Some(hearing.now - hearing.probe_period);
        if channel == Channel::Synced || is_disproved {
            return (is_news && hearing.has_room_to_ask).then_some(Ruling::Ask(Question::Notify));
        }

        let suspicion = self.open.get_mut(&hearing.slot)?;
        if suspicion.case.accusers.len() < hearing.timeouts.required {
            return None;
        }
        suspicion.failed_elsewhere = true;

        let question = if is_news { self.ask_last(Circle::All, hearing) } else { None };
        self.attend(hearing);
        question
    }

    fn on_swept(&mut self, own: &Accusers, hearing: &Hearing<'_>) -> Vec<Ruling> {
        // A suspicion with enough accusers is about to end in a verdict for all. That of a lone
        // accuser is not, even where one is enough, because it has the longest deadline.
        let accusers = self.suspicion(hearing.slot).map(|suspicion| suspicion.case.accusers.len());
        if accusers >= Some(hearing.timeouts.required.max(2)) {
            return Vec::new();
        }
        self.close(Ending::Unconfirmed, Some(own), hearing)
    }

    fn on_seconded(
        &mut self,
        own: &Accusers,
        others: &Accusers,
        hearing: &Hearing<'_>,
    ) -> Vec<Ruling> {
        let mut accusers = own.clone();
        add_accusers(&mut accusers, others, hearing);

        // One accuser may be enough only because this node has given up the other members.
        if accusers.len() < hearing.timeouts.required.max(2) {
            return Vec::new();
        }
        self.close(Ending::Verdict, Some(&accusers), hearing)
    }

    fn on_time_passed(&mut self, hearing: &Hearing<'_>) -> Vec<Ruling> {
        let Hearing { now, timeouts, .. } = *hearing;
        let Some(suspicion) = self.open.get_mut(&hearing.slot) else { return Vec::new() };
        let lately = now - (timeouts.refused_wait + hearing.probe_period / 2);
        let is_due = suspicion.deadline(&timeouts) <= now;

        if is_due && suspicion.rests_on_refusal_before(lately) {
            // The last accusation has come late, and the member may have restarted meanwhile.
            suspicion.hold_until(now + timeouts.refused_wait);
            Vec::from_iter(self.ask_last(Circle::Many, hearing))
        } else if is_due {
            self.decide(hearing)
        } else if suspicion.ask_at(&timeouts) <= now {
            Vec::from_iter(self.ask_last(Circle::Many, hearing))
        } else if suspicion.solicit_at <= now {
            self.seek_accusers(hearing)
        } else {
            Vec::new()
        }
    }

    /// Draws the witnesses again, and repeats an accusation that few share.
    fn seek_accusers(&mut self, hearing: &Hearing<'_>) -> Vec<Ruling> {
        let suspicion = self.open.get_mut(&hearing.slot).expect("only a suspect has witnesses");
        suspicion.attempt += 1;
        suspicion.solicit_at = hearing.now + hearing.probe_period * 2;

        let accusers = &suspicion.case.accusers;
        let is_alone = accusers.is_only(self.me);
        let is_confirmed = accusers.len() > hearing.timeouts.confirmations;
        let mut rulings = Vec::new();

        // After a large loss, the few copies of the accusation may all have gone to dead members.
        let is_overdue = hearing.now.since(suspicion.started) >= hearing.timeouts.min;
        let is_private = suspicion.is_hearsay || is_alone && hearing.is_reticent;
        if accusers.contains(self.me) && is_overdue && !is_confirmed && !is_private {
            rulings.push(Ruling::Spread(Publicity::Reminder));
        }

        if is_alone {
            // Nobody else may know of this suspicion.
            rulings.push(Ruling::Ask(Question::Witness(Circle::All)));
        } else if !is_confirmed || !hearing.in_outage {
            rulings.push(Ruling::Ask(Question::Witness(Circle::Few)));
        }
        rulings
    }

    /// Asks the suspect before a verdict. No node may leave that to others: after a partition it
    /// can be the only one that still has the suspicion.
    fn ask_last(&mut self, usual: Circle, hearing: &Hearing<'_>) -> Option<Ruling> {
        if !hearing.has_room_to_ask {
            return None; // the question stays due, and the verdict waits for it
        }

        let suspicion = self.open.get_mut(&hearing.slot).expect("only a suspect is asked");
        suspicion.asked = Some(hearing.now);
        suspicion.attempt += 1;

        let circle = if suspicion.case.accusers.contains(self.me) {
            Circle::All
        } else if hearing.in_outage {
            Circle::Few
        } else {
            usual
        };
        Some(Ruling::Ask(Question::Last(circle)))
    }

    fn decide(&mut self, hearing: &Hearing<'_>) -> Vec<Ruling> {
        let suspicion = self.open.get_mut(&hearing.slot).expect("only a suspicion is decided");

        // A packet outweighs any accuser, but not forever: a member that receives nothing can send.
        let is_heard = hearing.last_heard > Some(suspicion.started + IN_FLIGHT);
        if is_heard && hearing.now.since(suspicion.started) < hearing.timeouts.max {
            suspicion.hold_until(hearing.now + hearing.timeouts.min);
            return Vec::new();
        }

        let ending = if suspicion.case.accusers.len() >= hearing.timeouts.required {
            Ending::Verdict
        } else if suspicion.case.accusers.contains(self.me) {
            Ending::Unconfirmed
        } else {
            Ending::NotConfirmed
        };
        self.close(ending, None, hearing)
    }

    /// The only way in which a case ends. Any `accusers` replace those that it has.
    fn close(
        &mut self,
        ending: Ending,
        accusers: Option<&Accusers>,
        hearing: &Hearing<'_>,
    ) -> Vec<Ruling> {
        let mut case = self.take_case(hearing);
        case.end = Some((ending, hearing.now));
        if let Some(accusers) = accusers {
            case.own |= accusers.contains(self.me);
            case.accusers = accusers.clone();
        }

        if self.closed.len() >= EVIDENCE_MAX {
            self.drop_oldest_cases(hearing.now);
        }
        self.closed.insert(hearing.slot, case);
        if self.open.is_empty() {
            self.attention = Time::NEVER;
        }

        vec![match ending {
            Ending::Verdict | Ending::Unconfirmed => Ruling::Fail(ending),
            Ending::Answered | Ending::Refuted | Ending::NotConfirmed => Ruling::Clear(ending),
            Ending::Reported | Ending::Left | Ending::Replaced => Ruling::Close(ending),
        }]
    }

    /// Removes the record of the member. Returns its case at this incarnation, or a new one.
    fn take_case(&mut self, hearing: &Hearing<'_>) -> Case {
        let open = self.open.remove(&hearing.slot).map(|suspicion| suspicion.case);
        open.or_else(|| self.closed.remove(&hearing.slot))
            .filter(|case| case.incarnation == hearing.incarnation)
            .unwrap_or_else(|| Case::new(hearing.incarnation, hearing.now))
    }

    fn drop_oldest_cases(&mut self, now: Time) {
        let mut ends = Vec::from_iter(self.closed.iter().map(|(&slot, case)| (case.ended(), slot)));
        for (_, slot) in ends.select_nth_unstable(DROPPED_AT_ONCE).0 {
            self.closed.remove(slot);
        }
        self.remembers_since = now;
    }

    fn attend(&mut self, hearing: &Hearing<'_>) {
        if let Some(suspicion) = self.open.get(&hearing.slot) {
            self.attention = self.attention.min(suspicion.attention(&hearing.timeouts));
        }
    }
}

/// Returns whether anything was new.
fn add_accusers(known: &mut Accusers, reported: &Accusers, hearing: &Hearing<'_>) -> bool {
    let mut has_changed = false;
    for (accuser, cause, signature) in reported.signed() {
        if !(hearing.is_alias)(accuser, known) {
            has_changed |= known.add_signed(accuser, cause, signature.copied());
        }
    }
    has_changed
}
