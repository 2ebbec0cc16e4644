//! Decides when this node calls the roll, and what it asks next.
//!
//! A *count* confirms that the edition is the latest. A *change* chooses the next edition. One call
//! serves the whole side: members take turns by rank, and a later one calls only if it has heard
//! nothing by then.

use std::collections::BTreeSet;
use std::time::Duration;

use super::MajorityCx;
use super::attendance::Presence;
use super::keeper::is_register_stored;
use super::ownership::Succession;
use super::round::{Part, RollRound, RoundOutcome, pass_time};
use super::tenure::{MEMBERS_ASSUMED, stable_time};
use crate::base::id::NodeId;
use crate::base::time::Time;
use crate::detection::reach::{Batch, Carrier};
use crate::limits::ROLL_CHANGE_MAX;
use crate::membership::call::{Call, Request, RollAnswer};
use crate::membership::record::Standing;
use crate::membership::roll::{Ballot, Change, Proposal, Roll};
use crate::membership::table::{ME, Slot};
use crate::node::env::requests::{PendingRequest, RequestKind};
use crate::node::env::{BytesFor, Phase};

pub(super) struct Calling {
    round: Option<RollRound>,
    rounds: u32,
    count_at: Time,
    change_at: Time,
    /// No count or change begins before these times, because one was made lately.
    count_after: Time,
    change_after: Time,
    /// Until then, another caller is taken to be at work on a change.
    rival_until: Time,
    /// Attempts to change this edition that have come to nothing.
    failures: u32,
    /// The highest number of a ballot that a member has promised.
    outbid_by: u64,
}

/// The pause after a failed change doubles this many times, from one probe period.
const DOUBLINGS_MAX: u32 = 4;

impl Calling {
    pub(super) fn after_round(rounds: u32) -> Calling {
        Calling {
            round: None,
            rounds,
            count_at: Time::NEVER,
            change_at: Time::NEVER,
            count_after: Time::ZERO,
            change_after: Time::ZERO,
            rival_until: Time::ZERO,
            failures: 0,
            outbid_by: 0,
        }
    }

    /// When the round with this number began, if it is still open.
    pub(super) fn began(&self, number: u32) -> Option<Time> {
        self.round.as_ref().filter(|round| round.call.round == number).map(|round| round.began)
    }

    pub(super) fn next_deadline(&self) -> Time {
        match &self.round {
            Some(round) => round.next,
            None => self.count_at.min(self.change_at),
        }
    }

    pub(super) fn on_new_edition(&mut self) {
        let Calling { rounds, count_after, .. } = *self;
        *self = Calling { count_after, ..Calling::after_round(rounds) };
    }
}

impl MajorityCx<'_> {
    /// Sets the times of the next count and the next change.
    pub(super) fn plan_calls(&mut self) {
        let may_call = self.may_call();
        let turn = self.own_turn();
        let count_due = self.plan_confirmation().filter(|_| may_call);

        let keeper = &self.majority.keeper;
        let is_undecided = keeper.register.votes.accepted.is_some();
        let is_behind = keeper.is_behind();
        let calling = &mut self.majority.calling;

        // All but the first member try questions before they count, because those are cheaper.
        let is_first = keeper.attendance.rank == 0;
        let delay =
            if is_first { Duration::ZERO } else { self.env.config.probe_timeout * 2 + turn };

        // A deadline in the past would look like a pause of this process.
        let now = self.env.now.mono;
        let count_at = |due: Time| calling.count_after.max(due + delay).max(now);
        calling.count_at = count_due.map_or(Time::NEVER, count_at);

        // Otherwise a member that reaches few would go on asking all that it cannot reach.
        let is_confirmed = count_due.is_some_and(|due| due + delay > now);
        calling.round.take_if(|round| is_confirmed && round.call.request == Request::Count);

        calling.change_at = if may_call && (is_behind || is_undecided) {
            // The turn is not stored, because it shrinks when earlier members leave.
            let earliest = calling.change_after.max(calling.rival_until) + turn;
            calling.change_at.min(now + turn).max(earliest).max(now)
        } else {
            Time::NEVER
        };
    }

    /// Leaves a change to another caller for a while.
    pub(super) fn yield_to(&mut self, request: &Request) {
        if request.is_vote() {
            self.majority.calling.rival_until = self.env.now.mono + self.env.config.probe_period;
            self.plan_calls();
        }
    }

    pub(super) fn run_calls(&mut self) {
        let now = self.env.now.mono;
        let calling = &mut self.majority.calling;
        let is_due = calling.count_at.min(calling.change_at) <= now;

        // Members that miss a result get the next one, which must not wait for them.
        let is_outdated = |round: &mut RollRound| {
            is_due && round.call.request.is_result() && round.has_asked_all() && round.next <= now
        };
        calling.round.take_if(is_outdated);

        if calling.round.is_none() && is_due {
            self.begin_call();
        }
        if self.majority.calling.round.as_ref().is_some_and(|round| round.next <= now) {
            self.send_batch();
            self.judge_round();
        }
    }

    pub(super) fn next_call(&mut self, request: Request) -> Call {
        let rounds = &mut self.majority.calling.rounds;
        *rounds = rounds.wrapping_add(1);

        let roll = self.majority.keeper.roll();
        Call { round: *rounds, edition: roll.edition(), request, origin: roll.origin() }
    }

    pub(crate) fn on_roll_answer(&mut self, answer: &RollAnswer, sender: NodeId) {
        let Some(slot) = self.swim.table().find(sender).filter(|&slot| slot != ME) else { return };
        self.catch_up_with(answer.edition, answer.origin, slot);
        self.take_confirmation(answer, sender);
        self.count_answer(answer, slot);
        self.judge_round();
    }

    /// A majority of an outdated roll proves nothing, and must not begin a second roll.
    pub(super) fn drop_call_for_later_roll(&mut self) {
        if self.majority.calling.round.is_some() {
            self.give_up_round();
        }
    }

    /// Ends the round if its outcome is known, and goes on with the next step.
    pub(super) fn judge_round(&mut self) {
        self.count_own_answer();
        let Some(round) = &self.majority.calling.round else { return };
        match round.outcome(self.majority.keeper.roll(), &self.env.config, self.env.now.mono) {
            RoundOutcome::Open => {}
            RoundOutcome::Failed => self.give_up_round(),
            RoundOutcome::Agreed => {
                let round = self.majority.calling.round.take().expect("it has an outcome");
                self.follow_agreement(round);
            }
        }
    }

    fn begin_call(&mut self) {
        let now = self.env.now.mono;
        self.review_roll();

        // Nodes that have not found their cluster yet must not begin a roll of their own.
        let is_member = self.majority.keeper.roll().exists() || self.swim.is_synced();
        let calling = &mut self.majority.calling;
        if !is_member || self.env.phase != Phase::Running {
            calling.count_after = now + self.env.config.tick;
            calling.change_after = now + self.env.config.tick;
            return self.plan_calls();
        }

        if calling.count_at <= now {
            calling.count_after = now + self.env.config.probe_period;
            self.begin_round(Request::Count);
        } else if self.swim.awaits_list() {
            // With half of the list, it would have a majority, and remove the other half as missing.
            calling.change_after = now + self.env.config.tick;
            self.plan_calls();
        } else if calling.change_at <= now && self.majority.keeper.roll().exists() {
            self.prepare();
        } else if self.majority.calling.change_at <= now {
            self.begin_round(Request::Count);
        }
    }

    fn prepare(&mut self) {
        let keeper = &self.majority.keeper;
        let number = keeper.register.votes.promised.number.max(self.majority.calling.outbid_by) + 1;

        // The disk may lack this node's own promise, so a later process could use the number again.
        let caller = self.env.id.short() ^ self.env.boot;
        self.begin_round(Request::Prepare(Ballot { number, caller }));
    }

    fn begin_round(&mut self, request: Request) {
        self.vote(&request);

        let table = self.swim.table();
        let is_asked = |&slot: &Slot| !(request.is_result() && table.is_suspect(slot));
        let asked = self.swim.live_at_distinct_addresses().into_iter().chain([ME]).filter(is_asked);
        let members = Vec::from_iter(asked.map(|slot| (table.id(slot), self.part_of(slot))));

        let is_prepare = matches!(request, Request::Prepare(_));
        let unheard = if is_prepare { self.remaining_after_leave() } else { BTreeSet::new() };

        let call = self.next_call(request);
        let keeper = &mut self.majority.keeper;
        keeper.is_candidate |=
            call.seeks_newcomers() && !keeper.roll().contains(self.env.id.short());
        let mut round = RollRound::new(call, keeper.attendance.quorum, &members, self.env.now.mono);
        round.unheard = unheard;
        self.majority.calling.round = Some(round);
        self.plan_calls();
    }

    fn send_batch(&mut self) {
        let now = self.env.now.mono;
        let Some(round) = &mut self.majority.calling.round else { return };
        let Some(carrier) = round.carrier() else {
            round.next = now + pass_time(&self.env.config);
            return;
        };

        let room = self.swim.room(Batch::RollCall, carrier, self.env);
        let batch = round.take_batch(room, &self.env.config, now);

        let call = round.call.clone();
        for member in batch {
            let is_peer = |&slot: &Slot| slot != ME && self.swim.table().is_live(slot);
            if let Some(slot) = self.swim.table().find(member).filter(is_peer) {
                self.send_call(&call, slot, carrier);
            }
        }
    }

    pub(super) fn send_call(&mut self, call: &Call, slot: Slot, carrier: Carrier) {
        let addr = self.swim.table().addr(slot);
        if addr == self.swim.me().addr {
            return;
        }

        let start = self.env.begin();
        call.put(&mut self.env.out.bytes);
        match carrier {
            Carrier::Datagram => {
                self.gossip().count_since(BytesFor::Probe, start);
                self.gossip().send_bare(start, addr);
            }
            Carrier::Stream => {
                let peer = Some(self.swim.table().id(slot));
                let asked = PendingRequest { ask: RequestKind::RollCall, peer, addr };
                let timeout = self.env.config.probe_period;
                self.gossip().ask(start, asked, timeout);
            }
        }
    }

    fn count_own_answer(&mut self) {
        let Some(round) = &self.majority.calling.round else { return };
        if !round.call.request.is_vote() || is_register_stored(self.env) {
            self.count_answer(&self.own_answer(round.call.round), ME);
        }
    }

    fn count_answer(&mut self, answer: &RollAnswer, slot: Slot) {
        let part = self.part_of(slot);
        let calling = &mut self.majority.calling;
        let Some(round) = &mut calling.round else { return };

        // A member with an earlier edition is fetching this one, and the next pass asks it again.
        if (answer.round, answer.edition) != (round.call.round, round.call.edition) {
            return;
        }
        if round.is_outbid(&answer.votes) {
            calling.outbid_by = calling.outbid_by.max(answer.votes.promised.number);
            calling.rival_until = self.env.now.mono + self.env.config.probe_period;
            return self.give_up_round();
        }
        round.on_answer(self.swim.table().id(slot), part, &answer.votes);
    }

    fn follow_agreement(&mut self, round: RollRound) {
        let roll = self.majority.keeper.roll().clone();
        assert_eq!(round.call.edition, roll.edition(), "a new edition ends the round");
        match round.call.request.clone() {
            Request::Count if !roll.exists() => self.announce_roll(Roll::first(round.newcomers)),
            Request::Count => {
                if !self.confirm_by(&round) {
                    self.settle_proposal();
                }
            }
            Request::Prepare(ballot) => {
                self.confirm_by(&round);
                let earlier = round.pending.map(|proposal| proposal.change);
                let wanted = || self.wanted_change(round.newcomers, &round.unheard);
                let change = earlier.unwrap_or_else(wanted);
                if change.is_empty() {
                    return self.give_up_round();
                }
                self.begin_round(Request::Accept(Proposal { ballot, change }));
            }
            Request::Accept(proposal) => self.announce_roll(roll.changed(&proposal.change)),
            Request::Chosen => self.plan_calls(),
        }
    }

    /// Decides an open proposal that keeps a count from succeeding. It waits for a rival first, or
    /// callers with slow rounds would outbid each other forever.
    fn settle_proposal(&mut self) {
        let free_at = self.majority.calling.rival_until + self.own_turn();
        if free_at <= self.env.now.mono {
            return self.prepare();
        }

        let calling = &mut self.majority.calling;
        calling.count_after = calling.count_after.min(free_at);
        self.plan_calls();
    }

    /// Additions come first, so that no edition is empty. Members that were silent during a leave
    /// go too: without the vote of the leaver, the others might be too few to remove them later.
    fn wanted_change(&self, mut added: Vec<u64>, unheard: &BTreeSet<u64>) -> Change {
        added.retain(|&member| !self.presence(member).has_departed());
        added.truncate(ROLL_CHANGE_MAX / 2);
        let has_departed =
            |member: &&u64| self.presence(**member).has_departed() && !unheard.contains(member);
        let departed = self.majority.keeper.roll().members().iter().filter(has_departed);
        let removed = unheard.iter().chain(departed).copied();
        Change { removed: removed.take(ROLL_CHANGE_MAX - added.len()).collect(), added }
    }

    fn announce_roll(&mut self, roll: Roll) {
        if roll.members().is_empty() {
            return self.give_up_round();
        }
        self.adopt_roll(roll, Succession::Next);
        self.begin_round(Request::Chosen);
    }

    fn give_up_round(&mut self) {
        let calling = &mut self.majority.calling;
        let pause = self.env.config.probe_period * (1 << calling.failures.min(DOUBLINGS_MAX));

        // Counts fail now and then for as long as an edition lasts, and must not delay the next one.
        let is_count = |round: RollRound| {
            round.call.request == Request::Count && !round.call.seeks_newcomers()
        };
        if !calling.round.take().is_some_and(is_count) {
            calling.failures += 1;
            calling.change_after = self.env.now.mono + pause;
        }
        self.plan_calls();
    }

    /// How long this node waits for earlier members to call. The time grows with the logarithm of
    /// its rank, so few call at once, and all have called long before they would give up.
    fn own_turn(&self) -> Duration {
        let logarithm = |members: usize| libm::log2(members as f64 + 1.0);
        let share =
            logarithm(self.majority.keeper.attendance.rank) / logarithm(self.swim.table().size());
        let counted = self.majority.keeper.roll().members().len().max(MEMBERS_ASSUMED);
        (stable_time(self.env.config.probe_period, counted) / 6).mul_f64(share.min(1.0))
    }

    fn part_of(&self, slot: Slot) -> Part {
        let member = self.swim.table().id(slot).short();
        if self.majority.keeper.roll().contains(member) {
            let is_released = self.presence(member) == Presence::Released;
            return if is_released { Part::Listener } else { Part::Counts };
        }

        let is_well = self.swim.table().standing(slot) == Standing::Alive
            && !self.swim.table().is_suspect(slot);
        if is_well { Part::Newcomer } else { Part::Listener }
    }

    /// The members that would remain on the roll, if any member is leaving.
    fn remaining_after_leave(&self) -> BTreeSet<u64> {
        let members = || self.majority.keeper.roll().members().iter().copied();
        if !members().any(|member| self.presence(member) == Presence::Leaving) {
            return BTreeSet::new();
        }
        members().filter(|&member| !self.presence(member).has_departed()).collect()
    }

    /// Whether a call has a chance. The first roll needs most of the members that have not left.
    fn may_call(&self) -> bool {
        if self.swim.table().standing(ME) != Standing::Alive {
            return false;
        }

        let attendance = &self.majority.keeper.attendance;
        if self.majority.keeper.roll().exists() {
            return attendance.has_majority();
        }
        attendance.newcomers > 1 && self.swim.outnumbers_absent()
    }

    fn presence(&self, member: u64) -> Presence {
        self.majority.keeper.presence(member, self.swim)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{Config, SplitPolicy};
    use crate::node::alone::{Alone, addr, identity};

    const RIVAL: Ballot = Ballot { number: 1, caller: 2 };

    /// Node 1 among three, with a roll of these members.
    fn with_roll(counted: &[u8]) -> Alone {
        let mut node =
            Alone::new(Config { split_policy: SplitPolicy::KeepMajority, ..Config::lan() });
        node.add_member(2);
        node.add_member(3);

        let members = counted.iter().map(|&number| identity(number).id.short());
        node.majority().adopt_roll(Roll::first(members), Succession::Next);
        node
    }

    /// Returns whether the node has answered.
    fn hear_rival(node: &mut Alone) -> bool {
        let call = node.majority().next_call(Request::Prepare(RIVAL));
        node.sent_to();
        node.majority().on_roll_call(&call, identity(2).id, addr(2));
        node.sent_to() == [addr(2)]
    }

    #[test]
    fn a_leaver_that_was_removed_does_not_answer_a_call_that_would_add_it() {
        let mut node = with_roll(&[2, 3]);
        assert!(hear_rival(&mut node));

        node.swim().update_own_record(Standing::Leaving);
        assert!(!hear_rival(&mut node));
    }

    #[test]
    fn an_open_proposal_is_left_to_its_caller_for_a_period() {
        let mut node = with_roll(&[1, 2, 3]);
        assert!(hear_rival(&mut node));
        node.majority().settle_proposal();
        assert_eq!(node.majority.keeper.register.votes.promised, RIVAL);

        node.wait(Config::lan().probe_period);
        node.majority().settle_proposal();
        assert!(node.majority.keeper.register.votes.promised > RIVAL);
    }

    #[test]
    fn two_processes_of_one_member_never_use_the_same_ballot() {
        let [first, second] = [7, 8].map(|boot| {
            let mut node = with_roll(&[1, 2, 3]);
            node.env.boot = boot;
            node.majority().prepare();
            node.majority.keeper.register.votes.promised
        });
        assert_ne!(first, second);
    }
}
