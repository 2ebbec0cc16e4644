//! Decides for whom a consistent read waits, and whether it may succeed. It does no I/O.
//!
//! 1. A round begins with the members of that moment, and awaits all that are live.
//! 2. It stops waiting for one that answers, cannot answer, is avoided, fails or leaves.
//! 3. It succeeds unless those that it had to skip may be the larger side of a partition.

use std::collections::BTreeMap;

use tidings_proto::NodeId;
use tidings_proto::io::CommandError;

use crate::errors::Stopped;

/// In a larger cluster, consistent reads are refused. Their messages grow with the square of the
/// number of members, because each of them may have readers.
const MEMBERS_MAX: usize = 1000;

/// Which acknowledged writes a node has after a round.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Coverage {
    /// Those of all live members.
    Complete,
    /// Some may be missing: a member was skipped, or the keyspace is signed.
    Partial,
}

/// Why a node cannot show that it has the acknowledged writes.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RoundError {
    /// The cluster is too large.
    #[error(
        "a consistent read of a gossip key asks all {members} members: expected at most \
         {MEMBERS_MAX}; use strong keys, with `tidings consensus prefix add PREFIX`"
    )]
    TooManyMembers {
        /// The live members, with this node.
        members: usize,
    },
    /// Members that count as alive have not answered in time.
    #[error("no answer to a consistent read from {members} of the live members: try again")]
    Unanswered {
        /// How many.
        members: usize,
    },
    /// The verdicts of a partition may be under way.
    #[error(
        "this node may be isolated: it reaches {reached} of {members} members, itself included: \
         expected more than half for a consistent read"
    )]
    Outnumbered {
        /// The members that take part, with this node.
        reached: usize,
        /// These and the silent ones.
        members: usize,
    },
    /// The writes that the members have named did not arrive in time.
    #[error("this node still lacks writes that other members have acknowledged: try again")]
    Behind,
    /// The node is joining, isolated or busy.
    #[error(transparent)]
    Refused(#[from] CommandError),
    /// The node has ended.
    #[error(transparent)]
    Stopped(#[from] Stopped),
}

/// What this node believes about another member. Those that left or failed long ago have none.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Condition {
    Live,
    /// It is live, but its release does not know the question.
    Older,
    /// Lookups leave it out, although it has not failed yet.
    Avoided,
    Failed,
}

pub(super) type Conditions = BTreeMap<NodeId, Condition>;

/// The part that a member has in a round.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Part {
    Awaited,
    Answered,
    Older,
    /// It was avoided, or has failed during the round.
    Skipped,
    FailedBefore,
}

#[derive(Debug)]
pub(super) struct Round {
    parts: BTreeMap<NodeId, Part>,
}

impl Round {
    pub(super) fn begin(others: &Conditions) -> Result<Round, RoundError> {
        let members = 1 + others.values().filter(|&&it| it != Condition::Failed).count();
        if members > MEMBERS_MAX {
            return Err(RoundError::TooManyMembers { members });
        }

        let part = |condition| match condition {
            Condition::Live => Part::Awaited,
            Condition::Older => Part::Older,
            Condition::Avoided => Part::Skipped,
            Condition::Failed => Part::FailedBefore,
        };
        Ok(Round { parts: others.iter().map(|(&id, &condition)| (id, part(condition))).collect() })
    }

    pub(super) fn awaits(&self, member: NodeId) -> bool {
        self.parts.get(&member) == Some(&Part::Awaited)
    }

    pub(super) fn awaited(&self) -> usize {
        self.count(Part::Awaited)
    }

    pub(super) fn on_answer(&mut self, member: NodeId) {
        self.parts.insert(member, Part::Answered);
    }

    /// A node of the library names no release, so only its refusal shows that it is older.
    pub(super) fn on_unsupported(&mut self, member: NodeId) {
        self.parts.insert(member, Part::Older);
    }

    /// Follows the failure detector. A member that has left has handed over its writes.
    pub(super) fn review(&mut self, others: &Conditions) {
        self.parts.retain(|id, &mut part| part != Part::Awaited || others.contains_key(id));
        for (id, part) in self.parts.iter_mut().filter(|(_, part)| **part == Part::Awaited) {
            *part = match others[id] {
                Condition::Live => Part::Awaited,
                Condition::Older => Part::Older,
                Condition::Avoided | Condition::Failed => Part::Skipped,
            };
        }
    }

    /// The result, once nobody is awaited or the time is up.
    pub(super) fn end(&self) -> Result<Coverage, RoundError> {
        if self.awaited() > 0 {
            return Err(RoundError::Unanswered { members: self.awaited() });
        }

        // Both halves of a partition avoid each other before either is isolated. The verdicts come
        // one by one, so the first ones count too. After the last, isolation alone decides.
        let (older, skipped) = (self.count(Part::Older), self.count(Part::Skipped));
        let reached = 1 + self.count(Part::Answered) + older;
        let silent = skipped + self.count(Part::FailedBefore);
        if skipped > 0 && silent >= reached {
            return Err(RoundError::Outnumbered { reached, members: reached + silent });
        }

        Ok(if older + skipped == 0 { Coverage::Complete } else { Coverage::Partial })
    }

    fn count(&self, wanted: Part) -> usize {
        self.parts.values().filter(|&&part| part == wanted).count()
    }
}

#[cfg(test)]
mod tests {
    use super::Condition::{Avoided, Failed, Live, Older};
    use super::*;

    fn conditions(others: &[Condition]) -> Conditions {
        (0..).map(NodeId::from_u128).zip(others.iter().copied()).collect()
    }

    /// The result if all live members answer.
    fn result(others: &[Condition]) -> Result<Coverage, RoundError> {
        let others = conditions(others);
        let mut round = Round::begin(&others)?;
        others.iter().filter(|(_, it)| **it == Live).for_each(|(&id, _)| round.on_answer(id));
        round.end()
    }

    #[test]
    fn above_a_thousand_live_members_a_round_is_refused_in_favour_of_strong_keys() {
        assert_eq!(result(&[&[Live; 999][..], &[Failed]].concat()), Ok(Coverage::Complete));

        let refusal = result(&[Live; 1000]).unwrap_err();
        assert_eq!(refusal, RoundError::TooManyMembers { members: 1001 });
        assert!(refusal.to_string().contains("use strong keys"));
    }

    #[test]
    fn only_the_larger_side_of_a_partition_may_skip_the_other() {
        let outnumbered = Err(RoundError::Outnumbered { reached: 3, members: 6 });
        assert_eq!(result(&[Live, Live, Avoided, Avoided, Avoided]), outnumbered);
        assert_eq!(result(&[Live, Live, Avoided, Failed, Failed]), outnumbered);
        assert_eq!(result(&[Live, Avoided]), Ok(Coverage::Partial));
        assert_eq!(result(&[Older, Avoided]), Ok(Coverage::Partial));
        assert_eq!(result(&[Live, Failed, Failed, Failed]), Ok(Coverage::Complete));
    }

    #[test]
    fn a_silent_member_fails_the_round_until_it_is_avoided_fails_or_leaves() {
        let cases = [
            (&[Live, Live][..], Err(RoundError::Unanswered { members: 1 })),
            (&[Live, Avoided], Ok(Coverage::Partial)),
            (&[Live, Failed], Ok(Coverage::Partial)),
            (&[Live], Ok(Coverage::Complete)),
        ];
        for (later, expected) in cases {
            let mut round = Round::begin(&conditions(&[Live, Live])).unwrap();
            round.on_answer(NodeId::from_u128(0));
            round.review(&conditions(later));
            assert_eq!(round.end(), expected, "{later:?}");
        }
    }

    #[test]
    fn a_member_that_does_not_know_the_question_is_not_awaited() {
        let mut round = Round::begin(&conditions(&[Live])).unwrap();
        round.on_unsupported(NodeId::from_u128(0));
        assert_eq!(round.end(), Ok(Coverage::Partial));
    }
}
