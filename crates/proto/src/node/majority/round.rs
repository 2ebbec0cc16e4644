//! One request to all members: whom to ask next, who has answered, and what that amounts to.

use std::collections::BTreeSet;
use std::time::Duration;

use super::attendance::{Headcount, Quorum};
use crate::base::id::NodeId;
use crate::base::time::Time;
use crate::config::Config;
use crate::detection::reach::{CALLS_AT_ONCE, Carrier};
use crate::membership::call::{Call, Request};
use crate::membership::roll::{Proposal, Roll, Votes};

pub(super) struct RollRound {
    pub call: Call,
    pub began: Time,
    /// When to send again, or to give up.
    pub next: Time,
    /// The newcomers that have answered.
    pub newcomers: Vec<u64>,
    /// The members that would remain after a leave, and have not answered. The round waits for them.
    pub unheard: BTreeSet<u64>,
    /// The proposal with the highest ballot that any member has accepted.
    pub pending: Option<Proposal>,
    quorum: Quorum,
    agreed: Headcount,
    /// All that have agreed, whether they count or not.
    heard: Vec<u64>,
    silent: BTreeSet<NodeId>,
    /// The newcomers among them. The next edition should have these, so a vote waits for them.
    awaited: BTreeSet<NodeId>,
    /// The members that the current pass has not asked yet.
    unasked: Vec<NodeId>,
    passes: usize,
}

/// What a member is to the caller.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Part {
    Counts,
    Newcomer,
    /// It only has to hear the call.
    Listener,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RoundOutcome {
    Open,
    Agreed,
    Failed,
}

/// Each pass asks those that have not answered. A stream cannot wait for the member's disk, so a
/// second one collects the vote.
const PASSES: [Carrier; 4] =
    [Carrier::Datagram, Carrier::Datagram, Carrier::Stream, Carrier::Stream];

/// The pause between two batches of a pass, so that the answers fit into the socket's buffer.
const BATCH_PAUSE: Duration = Duration::from_millis(5);

impl RollRound {
    /// `members` include the caller, which answers like any other.
    pub(super) fn new(
        call: Call,
        quorum: Quorum,
        members: &[(NodeId, Part)],
        now: Time,
    ) -> RollRound {
        let may_add = call.seeks_newcomers();
        let newcomers = members.iter().filter(|(_, part)| may_add && *part == Part::Newcomer);
        RollRound {
            call,
            began: now,
            next: now,
            newcomers: Vec::new(),
            unheard: BTreeSet::new(),
            pending: None,
            quorum,
            agreed: Headcount::default(),
            heard: Vec::new(),
            silent: members.iter().map(|&(id, _)| id).collect(),
            awaited: newcomers.map(|&(id, _)| id).collect(),
            unasked: Vec::new(),
            passes: 0,
        }
    }

    /// Begins the next pass if the last one is complete. `None` if there is no further one.
    pub(super) fn carrier(&mut self) -> Option<Carrier> {
        if self.unasked.is_empty() {
            self.passes += 1;
            if self.passes <= PASSES.len() {
                self.unasked.extend(&self.silent);
            }
        }
        PASSES.get(self.passes - 1).copied()
    }

    /// The members to ask now, at most `most` of them.
    pub(super) fn take_batch(&mut self, most: usize, config: &Config, now: Time) -> Vec<NodeId> {
        let mut batch = self.unasked.split_off(self.unasked.len().saturating_sub(most));
        batch.retain(|member| self.silent.contains(member));
        self.next = now + if self.unasked.is_empty() { pass_time(config) } else { BATCH_PAUSE };
        batch
    }

    /// Counts the answer of a member with the caller's edition.
    pub(super) fn on_answer(&mut self, member: NodeId, part: Part, votes: &Votes) {
        let agrees = match &self.call.request {
            Request::Prepare(ballot) => votes.promised == *ballot,
            Request::Accept(proposal) => votes.accepted.as_ref() == Some(proposal),
            Request::Count | Request::Chosen => true,
        };
        if !agrees || !self.silent.remove(&member) {
            return;
        }

        self.heard.push(member.short());
        self.unheard.remove(&member.short());
        if self.awaited.remove(&member) {
            self.newcomers.push(member.short());
        }
        if part == Part::Counts {
            self.agreed.add(member.short());
        }
        let ballot_of = |proposal: &Option<Proposal>| proposal.as_ref().map(|known| known.ballot);
        if ballot_of(&votes.accepted) > ballot_of(&self.pending) {
            self.pending.clone_from(&votes.accepted);
        }
    }

    /// An open proposal may have been chosen behind a cut. So a count also needs a majority of the
    /// edition to which it leads.
    pub(super) fn has_majority_of_successor(&self, roll: &Roll) -> bool {
        let Some(proposal) = &self.pending else { return true };
        let successor = roll.changed(&proposal.change);

        let mut headcount = Headcount::default();
        for &member in self.heard.iter().filter(|&&member| successor.contains(member)) {
            headcount.add(member);
        }
        Quorum::of_all(&successor).is_met_by(headcount)
    }

    /// Whether a member has promised a later caller to refuse this one.
    pub(super) fn is_outbid(&self, votes: &Votes) -> bool {
        match &self.call.request {
            Request::Prepare(ballot) | Request::Accept(Proposal { ballot, .. }) => {
                votes.promised > *ballot
            }
            Request::Count | Request::Chosen => false,
        }
    }

    /// Whether every member was asked once.
    pub(super) fn has_asked_all(&self) -> bool {
        self.passes > 1 || self.passes == 1 && self.unasked.is_empty()
    }

    pub(super) fn outcome(&self, roll: &Roll, config: &Config, now: Time) -> RoundOutcome {
        let has_waited = self.passes > PASSES.len() && now >= self.began + config.probe_period;
        let is_over = has_waited || self.silent.is_empty();
        if self.call.request.is_result() {
            return if is_over { RoundOutcome::Agreed } else { RoundOutcome::Open };
        }

        // A member that was not asked to accept would have to fetch the whole roll.
        let awaits_nobody = self.awaited.is_empty() && self.unheard.is_empty();
        let is_complete = || {
            self.has_asked_all()
                && awaits_nobody
                && (self.call.request != Request::Count || self.has_majority_of_successor(roll))
        };
        if self.quorum.is_met_by(self.agreed) && (is_over || is_complete()) {
            RoundOutcome::Agreed
        } else if is_over {
            RoundOutcome::Failed
        } else {
            RoundOutcome::Open
        }
    }
}

/// How long a pass takes to send this many datagrams.
pub(super) fn time_to_ask(members: usize) -> Duration {
    BATCH_PAUSE * (members / CALLS_AT_ONCE) as u32
}

/// How long a pass waits for its answers.
pub(super) fn pass_time(config: &Config) -> Duration {
    config.probe_timeout / 4
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::membership::roll::{Ballot, Change};

    #[test]
    fn a_count_during_a_change_needs_a_majority_of_both_editions() {
        let ids = [1, 2, 3, 4, 5].map(|byte| NodeId([byte; 16]));
        let roll = Roll::first(ids[..3].iter().map(|id| id.short()));
        let change = Change { removed: Vec::new(), added: vec![ids[3].short(), ids[4].short()] };
        let ballot = Ballot { number: 1, caller: ids[2].short() };
        let votes = Votes { promised: ballot, accepted: Some(Proposal { ballot, change }) };
        let part_of =
            |id: NodeId| if roll.contains(id.short()) { Part::Counts } else { Part::Newcomer };
        let members = ids.map(|id| (id, part_of(id)));

        let outcome_with = |answering: &[usize]| {
            let call =
                Call { round: 1, edition: roll.edition(), request: Request::Count, origin: None };
            let mut round = RollRound::new(call, Quorum::of_all(&roll), &members, Time::ZERO);
            round.carrier();
            round.take_batch(ids.len(), &Config::lan(), Time::ZERO);
            for (id, part) in answering.iter().map(|&place| members[place]) {
                round.on_answer(id, part, &votes);
            }
            round.outcome(&roll, &Config::lan(), Time::ZERO)
        };
        assert_eq!(outcome_with(&[0, 1]), RoundOutcome::Open);
        assert_eq!(outcome_with(&[0, 3, 4]), RoundOutcome::Open);
        assert_eq!(outcome_with(&[0, 1, 3]), RoundOutcome::Agreed);
    }
}
