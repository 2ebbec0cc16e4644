//! Certificates: proof that every member of an agreed membership has applied some writes.
//!
//! All members have to report the same membership. A member that joins is admitted by some member,
//! whose fingerprint changes at that moment. If all members have the same fingerprint as this node
//! when they confirm, then no other member was admitted earlier by a node without the writes. A
//! member that is admitted later receives a state that includes them.

use super::survey::{Own, Survey};
use crate::base::id::NodeId;
use crate::io::Certificate;

/// The certificate for `members`, including this node `me`, or `None` if a member has not confirmed
/// everything. This node must have applied the writes.
pub fn certify(
    survey: &Survey,
    me: NodeId,
    members: impl Iterator<Item = NodeId>,
    own: Own,
    wall_ms: u64,
) -> Option<Certificate> {
    let mut certified = vec![me];
    for member in members.filter(|&member| member != me) {
        let progress = survey.answer(member)?;
        if survey.missing(member, own).is_some() || progress.members != own.members {
            return None;
        }
        certified.push(member);
    }
    certified.sort_unstable();
    let writes = survey.goal().runs.clone();
    Some(Certificate { writes, members: certified, fingerprint: own.members, at_ms: wall_ms })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::clocks::Run;
    use crate::base::time::Time;
    use crate::convergence::message::{Answer, ReceiptAnswer};
    use crate::convergence::survey::Goal;

    #[test]
    fn a_member_with_another_membership_prevents_a_certificate() {
        let id = NodeId::from_u128;
        let run = Run { origin: id(1), from: 4, to: 4 };
        let goal = Goal { runs: vec![run], durable: false, same_members: false, same_state: false };
        let mut survey = Survey::new(goal);
        let own = Own { members: 7, state: 1 };
        let yes = |members| {
            let answers = vec![ReceiptAnswer { run, applied: true, way: None }];
            Answer { durable: false, number: 0, members, state: 1, answers, signed: None }
        };
        for member in [id(3), id(2)] {
            survey.ask(member, Time::ZERO);
        }
        let try_it = |survey: &Survey| {
            certify(survey, id(1), [1, 2, 3].into_iter().map(id), own, 5).map(|c| c.members)
        };
        survey.on_answer(id(2), &yes(7), own);
        assert_eq!(try_it(&survey), None, "one member has not answered");
        survey.on_answer(id(3), &yes(8), own);
        assert_eq!(try_it(&survey), None, "one knows other members");
        survey.on_answer(id(3), &yes(7), own);
        assert_eq!(try_it(&survey), Some(vec![id(1), id(2), id(3)]));
    }
}
