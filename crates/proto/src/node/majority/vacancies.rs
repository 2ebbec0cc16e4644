//! Decides whose things are free under `keep-majority`: those of each member that is gone, that the
//! roll lacks, and whose own wait is over.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::tenure::{TenureTimes, TermWait};
use crate::base::time::Time;
use crate::membership::facts::Facts;
use crate::membership::record::Standing;
use crate::membership::roll::Roll;

/// By short id.
#[derive(Debug, Default)]
pub(super) struct Vacancies(BTreeMap<u64, Vacancy>);

#[derive(Debug)]
struct Vacancy {
    member: Arc<Facts>,
    cause: VacancyCause,
    stage: VacancyStage,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum VacancyCause {
    /// `yes` would let the program take over from this member.
    Failure,
    Leave,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum VacancyStage {
    MayHold,
    Removed(TermWait),
    /// A member that is forgotten early stays here until then, or no program would hear of it.
    Free {
        named_until: Time,
    },
}

impl Vacancies {
    pub(super) fn on_standing(&mut self, member: &Arc<Facts>, standing: Standing) {
        if standing.is_live() {
            self.0.remove(&member.id.short());
            return;
        }

        let vacancy = self.0.entry(member.id.short()).or_insert_with(|| Vacancy {
            member: Arc::clone(member),
            cause: VacancyCause::Leave,
            stage: VacancyStage::MayHold,
        });
        if standing == Standing::Failed {
            vacancy.cause = VacancyCause::Failure;
        }
    }

    /// This node has skipped editions, which may have renewed the terms that it waits for. A member
    /// that is free stays so, because its return takes longer than this node's own term.
    pub(super) fn restart_waits(&mut self) {
        for vacancy in self.0.values_mut().filter(|vacancy| !vacancy.is_free()) {
            vacancy.stage = VacancyStage::MayHold;
        }
    }

    /// Any member may have returned without this node's knowledge.
    pub(super) fn restart_all(&mut self) {
        for vacancy in self.0.values_mut() {
            vacancy.stage = VacancyStage::MayHold;
        }
    }

    /// Must see every edition that the node takes.
    pub(super) fn advance(
        &mut self,
        roll: &Roll,
        confirmed: Option<Time>,
        times: &TenureTimes,
        now: Time,
    ) {
        let new_wait = times.wait_from(now);
        for (member, vacancy) in &mut self.0 {
            vacancy.stage = match vacancy.stage {
                _ if roll.contains(*member) => VacancyStage::MayHold,
                VacancyStage::MayHold => VacancyStage::Removed(new_wait),
                VacancyStage::Removed(wait) if wait.is_over(confirmed, now) => {
                    VacancyStage::Free { named_until: new_wait.ends }
                }
                unchanged => unchanged,
            };
        }
    }

    /// Drops the members that the node no longer knows, once they have been named for a while. A
    /// node that names nobody for long keeps at most `limit` members.
    pub(super) fn forget(&mut self, is_known: impl Fn(u64) -> bool, limit: usize, now: Time) {
        let is_full = self.0.len() > limit;
        self.0.retain(|&member, vacancy| {
            let was_named =
                matches!(vacancy.stage, VacancyStage::Free { named_until } if named_until <= now);
            !(was_named || is_full) || is_known(member)
        });
    }

    pub(super) fn contains(&self, member: u64) -> bool {
        self.0.contains_key(&member)
    }

    pub(super) fn are_failed_ones_free(&self) -> bool {
        self.0.values().all(|vacancy| vacancy.is_free() || vacancy.cause == VacancyCause::Leave)
    }

    pub(super) fn free(&self) -> impl Iterator<Item = &Facts> {
        self.0.values().filter(|vacancy| vacancy.is_free()).map(|vacancy| &*vacancy.member)
    }

    pub(super) fn deadlines(&self) -> impl Iterator<Item = Time> {
        self.0.values().filter_map(|vacancy| match vacancy.stage {
            VacancyStage::Removed(wait) => Some(wait.ends),
            _ => None,
        })
    }
}

impl Vacancy {
    fn is_free(&self) -> bool {
        matches!(self.stage, VacancyStage::Free { .. })
    }
}

#[cfg(test)]
mod tests {
    use super::super::tenure::tests::{at, times};
    use super::*;
    use crate::base::clocks::Hlc;
    use crate::base::id::NodeId;
    use crate::node::alone::addr;

    fn member(number: u8) -> Arc<Facts> {
        let id = NodeId([number; 16]);
        Arc::new(Facts::new(id, "n", addr(number), 1, Hlc(0), None, &BTreeMap::new()).unwrap())
    }

    fn failed(numbers: &[u8]) -> Vacancies {
        let mut vacancies = Vacancies::default();
        numbers.iter().for_each(|&number| vacancies.on_standing(&member(number), Standing::Failed));
        vacancies
    }

    /// Who is free at this second, with a confirmation from just then.
    fn free_at(vacancies: &mut Vacancies, second: u32, counted: &[u8]) -> Vec<u8> {
        let roll = Roll::first(counted.iter().map(|&number| member(number).id.short()));
        vacancies.advance(&roll, Some(at(second)), &times(), at(second));
        vacancies.free().map(|facts| facts.id.0[0]).collect()
    }

    #[test]
    fn each_member_is_free_one_wait_after_its_own_removal_and_until_it_counts_again() {
        let mut vacancies = failed(&[2, 3]);
        assert_eq!(free_at(&mut vacancies, 0, &[1, 2, 3]), []);
        assert_eq!(free_at(&mut vacancies, 20, &[1, 3]), []);
        assert_eq!(free_at(&mut vacancies, 25, &[1]), []);
        assert_eq!(free_at(&mut vacancies, 27, &[1]), [2]);
        assert!(!vacancies.are_failed_ones_free());

        assert_eq!(free_at(&mut vacancies, 32, &[1]), [2, 3]);
        assert!(vacancies.are_failed_ones_free());
        assert_eq!(free_at(&mut vacancies, 33, &[1, 2]), [3]);
    }

    #[test]
    fn skipped_editions_begin_only_the_unfinished_waits_again() {
        let mut vacancies = failed(&[2, 3]);
        assert_eq!(free_at(&mut vacancies, 0, &[1, 3]), []);
        assert_eq!(free_at(&mut vacancies, 7, &[1]), [2]);

        vacancies.restart_waits();
        assert_eq!(free_at(&mut vacancies, 14, &[1]), [2]);
        assert_eq!(free_at(&mut vacancies, 21, &[1]), [2, 3]);
    }

    #[test]
    fn a_member_that_is_forgotten_early_is_still_named_for_a_while() {
        let mut vacancies = failed(&[2]);
        for (second, expected) in [(0, &[][..]), (7, &[2]), (13, &[2]), (14, &[])] {
            vacancies.forget(|_| false, 10, at(second));
            assert_eq!(free_at(&mut vacancies, second, &[1]), expected);
        }
    }
}
