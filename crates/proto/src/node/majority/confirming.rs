//! Keeps making sure that this node has missed no edition of the roll.
//!
//! If a majority answers a call with the caller's edition, and none of them has accepted a proposal,
//! then no later edition was chosen before the call began. Every answer passes such a confirmation
//! on, as its age. So one member counts, and the others ask it, or anybody who has done so.

use std::collections::VecDeque;
use std::time::Duration;

use super::MajorityCx;
use super::round::{RollRound, time_to_ask};
use crate::base::id::NodeId;
use crate::base::time::Time;
use crate::membership::call::{Request, RollAnswer};
use crate::membership::table::Slot;

#[derive(Debug)]
pub(super) struct Confirming {
    /// This node knows every edition that was chosen before this time.
    shared: Option<Time>,
    /// The same, except for an edition that would change nothing for this node.
    own: Option<Time>,
    /// Since when this node has needed confirmations.
    needed_since: Option<Time>,
    /// The member that has counted last.
    caller: Option<NodeId>,
    /// The member from which the last confirmation has come.
    source: Option<NodeId>,
    /// The latest first. On a long link, an answer arrives after the next question.
    questions: VecDeque<RollQuestion>,
    ask_at: Time,
    /// The questions since the last confirmation.
    attempts: u32,
}

#[derive(Clone, Copy, Debug)]
struct RollQuestion {
    round: u32,
    sent: Time,
}

/// A term leaves time for this many counts, so a lost one does no harm.
const COUNTS_IN_A_TERM: u32 = 4;
const QUESTIONS_KEPT: usize = 8;

impl Default for Confirming {
    fn default() -> Confirming {
        Confirming {
            shared: None,
            own: None,
            needed_since: None,
            source: None,
            caller: None,
            questions: VecDeque::new(),
            ask_at: Time::NEVER,
            attempts: 0,
        }
    }
}

impl Confirming {
    pub(super) fn next_deadline(&self) -> Time {
        self.ask_at
    }

    pub(super) fn latest(&self) -> Option<Time> {
        self.shared.max(self.own)
    }

    pub(super) fn age(&self, now: Time) -> Option<Duration> {
        self.shared.map(|at| now.since(at))
    }

    pub(super) fn on_counted_by(&mut self, caller: NodeId) {
        self.caller = Some(caller);
    }
}

impl MajorityCx<'_> {
    /// Sets the time of the next question. Returns when the first member should count, if at all.
    pub(super) fn plan_confirmation(&mut self) -> Option<Time> {
        let now = self.env.now.mono;
        let config = &self.env.config;
        let term = self.tenure_times().term;
        let keeper = &self.majority.keeper;
        let confirming = &mut self.majority.confirming;
        let is_needed = keeper.decides_ownership();
        confirming.needed_since = is_needed.then(|| confirming.needed_since.unwrap_or(now));

        let after =
            |pause| confirming.questions.front().map_or(now, |last| now.max(last.sent + pause));
        let Some(needed_since) = confirming.needed_since else {
            // A node without a majority may only have missed later editions.
            let may_be_behind = keeper.has_roll() && !keeper.attendance.has_majority();
            confirming.ask_at =
                if may_be_behind { after(config.probe_period) } else { Time::NEVER };
            return None;
        };

        let count_at = confirming.latest().map(|latest| latest + term / COUNTS_IN_A_TERM);
        let is_urgent = now < confirming.latest().unwrap_or(needed_since) + term;
        let pause = if is_urgent { config.probe_timeout / 2 } else { config.probe_period };

        // Members ask in turn, so that their questions fit into the buffer of one socket.
        let delay = config.probe_timeout + time_to_ask(keeper.attendance.rank);
        confirming.ask_at = after(pause).max(count_at.map_or(now, |at| at + delay));
        Some(count_at.unwrap_or(needed_since))
    }

    pub(super) fn run_question(&mut self) {
        let now = self.env.now.mono;
        if self.majority.confirming.ask_at > now {
            return;
        }

        let call = self.next_call(Request::Chosen);
        let questions = &mut self.majority.confirming.questions;
        questions.truncate(QUESTIONS_KEPT - 1);
        questions.push_front(RollQuestion { round: call.round, sent: now });

        if let Some(slot) = self.member_to_ask() {
            self.send_call(&call, slot, self.swim.carrier());
        }
        self.plan_calls();
    }

    /// Takes the confirmation in an answer. Its age counts from when this node has asked, so a
    /// delay on the way only makes it seem older.
    pub(super) fn take_confirmation(&mut self, answer: &RollAnswer, sender: NodeId) {
        let is_comparable = answer.edition == self.majority.keeper.roll().edition();
        let Some(age) = answer.confirmed.filter(|_| is_comparable) else { return };

        let confirming = &mut self.majority.confirming;
        let question = confirming.questions.iter().find(|question| question.round == answer.round);
        let asked = question.map(|question| question.sent);
        let Some(asked) = asked.or(self.majority.calling.began(answer.round)) else { return };

        // A time before the start of the clock would be rounded up.
        if age <= asked.since(Time::ZERO) && Some(asked - age) > confirming.shared {
            confirming.shared = Some(asked - age);
            confirming.source = Some(sender);
            self.on_confirmed();
        }
    }

    /// A majority has answered. Returns whether that is a confirmation.
    pub(super) fn confirm_by(&mut self, round: &RollRound) -> bool {
        let Some(proposal) = &round.pending else {
            let shared = &mut self.majority.confirming.shared;
            *shared = (*shared).max(Some(round.began));
            self.on_confirmed();
            return true;
        };

        // Full disks can keep a change open for long, and the members must not lose what they hold.
        let returns = |&member: &u64| self.majority.owner.awaits_things_of(member);
        let is_harmless = round.has_majority_of_successor(self.majority.keeper.roll())
            && !proposal.change.removed.contains(&self.env.id.short())
            && !proposal.change.added.iter().any(returns);
        if is_harmless {
            self.majority.confirming.own = Some(round.began);
            self.on_confirmed();
        }
        is_harmless
    }

    fn on_confirmed(&mut self) {
        self.majority.confirming.attempts = 0;
        self.majority.owner.decide_soon(self.env.now.mono);
        self.plan_calls();
    }

    /// The caller has the youngest confirmation, but it may be dead or out of reach.
    fn member_to_ask(&mut self) -> Option<Slot> {
        let table = self.swim.table();
        let confirming = &mut self.majority.confirming;
        let source = match confirming.attempts % 3 {
            0 => confirming.caller.or(confirming.source),
            1 => confirming.source,
            _ => None,
        };
        confirming.attempts = confirming.attempts.wrapping_add(1);

        let source = source.and_then(|source| table.find(source));
        let any = || (!table.live().is_empty()).then(|| self.gossip.choose(table.live()));
        source.filter(|&slot| table.is_live(slot)).or_else(any)
    }
}
