//! A request to all members: which one to ask next, which have confirmed, and which are missing.
//!
//! Answers belong to an identity. A node that has restarted with a new identity has not answered.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use super::message::{Answer, Delivery, RUNS_PER_REQUEST};
use super::signed::{SignedGoal, SignedReport};
use crate::base::clocks::Run;
use crate::base::id::NodeId;
use crate::base::time::Time;
use crate::io::MissingReason;
use crate::signed::fingerprint::SignedFingerprint;

/// The condition that a member has to meet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Goal {
    /// It has applied these writes, at most [`RUNS_PER_REQUEST`] runs.
    pub runs: Vec<Run>,
    /// They are on its disk. Members with a disk only confirm writes that a crash cannot undo.
    pub durable: bool,
    /// It reported the same members in its last answer.
    pub same_members: bool,
    /// It reported the same state in its last answer.
    pub same_state: bool,
}

/// The present fingerprints of this node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Own {
    pub members: u64,
    pub state: u64,
}

/// What a member has confirmed so far.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MemberProgress {
    /// One bit for each run of the goal.
    applied: u64,
    pub durable: bool,
    pub members: u64,
    pub state: u64,
    signed: Option<SignedReport>,
    /// How it received the last of the writes.
    pub way: Option<Delivery>,
}

#[derive(Debug)]
struct Queried {
    at: Time,
    answer: Option<MemberProgress>,
}

/// A request to all members.
#[derive(Debug)]
pub struct Survey {
    goal: Goal,
    /// `None` unless the goal is the same state, and this node signs.
    signed: Option<SignedGoal>,
    members: BTreeMap<NodeId, Queried>,
    /// Number of members that meet the goal, including members that have departed since.
    satisfied: usize,
    /// Number of members that have answered, including members that have departed since.
    pub answered: usize,
    /// This node's fingerprints when they were counted.
    own: Own,
}

impl Survey {
    pub fn new(goal: Goal) -> Survey {
        assert!(goal.runs.len() <= RUNS_PER_REQUEST, "one request can ask for the goal");
        Survey {
            goal,
            signed: None,
            members: BTreeMap::new(),
            satisfied: 0,
            answered: 0,
            own: Own::default(),
        }
    }

    pub fn goal(&self) -> &Goal {
        &self.goal
    }

    /// The cut as of which members should report their signed state.
    pub fn cut_ms(&self) -> Option<u64> {
        self.signed.map(|signed| signed.cut_ms)
    }

    /// Follows the signed state of this node. Returns whether other members may meet the goal now.
    pub fn follow_signed(
        &mut self,
        own: &SignedFingerprint,
        wait: Range<Time>,
        period: Duration,
    ) -> bool {
        let has_changed = self.goal.same_state
            && self.signed.get_or_insert(SignedGoal::UNSET).follow(own, wait, period);
        if has_changed {
            self.count();
        }
        has_changed
    }

    /// Handles an answer. Returns false if the member was not asked.
    pub fn on_answer(&mut self, from: NodeId, answer: &Answer, own: Own) -> bool {
        self.recount(own);
        let Some(asked) = self.members.get_mut(&from) else { return false };
        let mut applied = 0;
        let mut way = None;
        for (bit, run) in self.goal.runs.iter().enumerate() {
            let found = answer.answers.iter().find(|answer| answer.run == *run);
            applied |= u64::from(found.is_some_and(|answer| answer.applied)) << bit;
            way = found.and_then(|answer| answer.way).or(way);
        }
        let before = asked.answer;
        let reported = before.and_then(|progress| progress.signed);
        let signed = self.signed.as_mut().zip(answer.signed);
        let progress = MemberProgress {
            applied: applied | before.map_or(0, |h| h.applied),
            durable: answer.durable,
            members: answer.members,
            state: answer.state,
            signed: signed.map(|(goal, report)| goal.on_report(report, reported)),
            way: way.or(before.and_then(|h| h.way)),
        };
        asked.answer = Some(progress);
        self.answered += usize::from(before.is_none());
        let counted = |h: &MemberProgress| {
            usize::from(missing_reason(&self.goal, self.signed, h, own).is_none())
        };
        self.satisfied += counted(&progress);
        self.satisfied -= before.as_ref().map_or(0, counted);
        true
    }

    /// Number of members that meet the goal, including members that have departed since. The exact
    /// check is only needed when there are enough.
    pub fn satisfied(&mut self, own: Own) -> usize {
        self.recount(own);
        self.satisfied
    }

    /// Counts again if this node's fingerprints have changed, because the goal may require the same
    /// ones.
    fn recount(&mut self, own: Own) {
        if self.own != own {
            self.own = own;
            self.count();
        }
    }

    fn count(&mut self) {
        let answers = self.members.values().filter_map(|asked| asked.answer.as_ref());
        let reasons =
            answers.map(|progress| missing_reason(&self.goal, self.signed, progress, self.own));
        self.satisfied = reasons.filter(Option::is_none).count();
    }

    /// Why `member` does not meet the goal; `None` if it does.
    pub fn missing(&self, member: NodeId, own: Own) -> Option<MissingReason> {
        match self.members.get(&member).and_then(|asked| asked.answer.as_ref()) {
            Some(progress) => missing_reason(&self.goal, self.signed, progress, own),
            None => Some(MissingReason::NoAnswer),
        }
    }

    pub fn answer(&self, member: NodeId) -> Option<&MemberProgress> {
        self.members.get(&member).and_then(|asked| asked.answer.as_ref())
    }

    /// Whether to ask `member` now: it was never asked, or it does not meet the goal `again` after
    /// the last request.
    pub fn is_due(&self, member: NodeId, now: Time, again: Duration, own: Own) -> bool {
        match self.members.get(&member) {
            None => true,
            Some(asked) => now.since(asked.at) >= again && self.missing(member, own).is_some(),
        }
    }

    pub fn was_asked(&self, member: NodeId) -> bool {
        self.members.contains_key(&member)
    }

    pub fn ask(&mut self, member: NodeId, now: Time) {
        self.members.entry(member).or_insert(Queried { at: now, answer: None }).at = now;
    }

    /// Number of members that were asked.
    pub fn len(&self) -> usize {
        self.members.len()
    }

    pub fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    /// All members that were asked, ordered by identity.
    pub fn asked(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.members.keys().copied()
    }
}

/// Why an answer does not meet the goal, the most important reason first.
fn missing_reason(
    goal: &Goal,
    signed: Option<SignedGoal>,
    progress: &MemberProgress,
    own: Own,
) -> Option<MissingReason> {
    let all = (1 << goal.runs.len()) - 1;
    if progress.applied & all != all {
        return Some(MissingReason::NotApplied);
    }
    if goal.durable && !progress.durable {
        return Some(MissingReason::NoDisk);
    }
    if goal.same_members && progress.members != own.members {
        return Some(MissingReason::OtherMembers);
    }
    if signed.zip(progress.signed).is_some_and(|(signed, report)| !signed.is_met_by(report)) {
        return Some(MissingReason::OtherState);
    }
    (goal.same_state && progress.state != own.state).then_some(MissingReason::OtherState)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::convergence::message::ReceiptAnswer;

    fn run(seq: u64) -> Run {
        Run { origin: NodeId::from_u128(9), from: seq, to: seq }
    }

    fn answer(seqs: &[u64], members: u64) -> Answer {
        let applied = |&seq| ReceiptAnswer { run: run(seq), applied: true, way: None };
        let answers = seqs.iter().map(applied).collect();
        Answer { durable: false, number: 0, members, state: 5, answers, signed: None }
    }

    #[test]
    fn a_member_counts_when_it_has_confirmed_everything() {
        let (a, b) = (NodeId::from_u128(1), NodeId::from_u128(2));
        let goal = Goal {
            runs: vec![run(1), run(2)],
            durable: false,
            same_members: true,
            same_state: false,
        };
        let mut survey = Survey::new(goal);
        let own = Own { members: 7, state: 5 };
        survey.ask(a, Time::from_secs(1));
        assert!(!survey.on_answer(b, &answer(&[1, 2], 7), own), "it was not asked");
        assert_eq!(survey.missing(b, own), Some(MissingReason::NoAnswer));
        survey.on_answer(a, &answer(&[1], 7), own);
        assert_eq!(survey.missing(a, own), Some(MissingReason::NotApplied));
        survey.on_answer(a, &answer(&[2], 6), own);
        assert_eq!(
            (survey.missing(a, own), survey.satisfied(own)),
            (Some(MissingReason::OtherMembers), 0)
        );
        survey.on_answer(a, &answer(&[], 7), own);
        assert_eq!((survey.missing(a, own), survey.satisfied(own)), (None, 1));
        let later = Own { members: 8, state: 5 };
        assert_eq!(
            (survey.missing(a, later), survey.satisfied(later)),
            (Some(MissingReason::OtherMembers), 0)
        );
    }

    #[test]
    fn only_members_that_do_not_meet_the_goal_are_asked_again() {
        let (a, at) = (NodeId::from_u128(1), Time::from_secs);
        let goal =
            Goal { runs: vec![run(1)], durable: true, same_members: false, same_state: false };
        let mut survey = Survey::new(goal);
        let (own, again) = (Own::default(), Duration::from_secs(1));
        assert!(survey.is_due(a, at(1), again, own));
        survey.ask(a, at(1));
        assert!(!survey.is_due(a, at(1), again, own) && survey.is_due(a, at(2), again, own));
        survey.on_answer(a, &answer(&[1], 0), own);
        assert_eq!(survey.missing(a, own), Some(MissingReason::NoDisk));
        survey.on_answer(a, &Answer { durable: true, ..answer(&[1], 0) }, own);
        assert!(!survey.is_due(a, at(9), again, own));
    }
}
