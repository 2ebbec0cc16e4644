//! Decides whether a staged value has made a service fail. It does no I/O.

use std::collections::BTreeSet;

use tidings::flags::Share;

/// An instance of the service on a member that has the staged value.
pub(super) struct Canary<'a> {
    pub(super) member: &'a str,
    pub(super) id: &'a str,
    pub(super) state: State,
}

#[derive(Clone, Copy)]
pub(super) enum State {
    Passing,
    Warning,
    /// Also if its host has failed.
    Critical,
    InMaintenance,
}

#[derive(Default)]
pub(super) struct Failures {
    /// The instances that have passed during the stage, by member and id.
    passed: BTreeSet<(String, String)>,
    /// The members in the order of their failures. Those that recover stay, or a value that crashes
    /// one after the other would never be stopped.
    failed: Vec<String>,
}

/// One member too many has failed.
#[derive(Debug, PartialEq)]
pub(super) struct Excess {
    pub(super) last: String,
    pub(super) failed: usize,
    pub(super) all: usize,
}

impl Failures {
    pub(super) fn count(&self) -> usize {
        self.failed.len()
    }

    /// Takes all present instances.
    pub(super) fn observe(&mut self, canaries: &[Canary<'_>], share: &Share) -> Option<Excess> {
        // 1. An instance fails if it turns critical after it has passed. One that leaves or enters
        //    maintenance begins anew, because it is critical again until its first check.
        let mut before = std::mem::take(&mut self.passed);
        for canary in canaries {
            let instance = (canary.member.to_owned(), canary.id.to_owned());
            match (canary.state, before.remove(&instance)) {
                (State::Passing, _) | (State::Warning, true) => drop(self.passed.insert(instance)),
                (State::Critical, true) if !self.failed.contains(&instance.0) => {
                    self.failed.push(instance.0);
                }
                _ => {}
            }
        }

        // 2. The tolerance is a share of the members that run the service, or did until they failed.
        let members = canaries.iter().map(|canary| canary.member);
        let all = BTreeSet::from_iter(members.chain(self.failed.iter().map(String::as_str))).len();
        let failed = self.failed.len();
        assert!(failed <= all, "a member counts once");
        let last = self.failed.last().filter(|_| failed > share.tolerated(all))?;
        Some(Excess { last: last.clone(), failed, all })
    }
}

#[cfg(test)]
mod tests {
    use super::State::{Critical, InMaintenance, Passing, Warning};
    use super::*;

    /// Each step has the states of the members a, b, c and d, as far as they run the service.
    fn last_verdict(tolerate: f64, steps: &[&[State]]) -> Option<Excess> {
        let (mut failures, share) = (Failures::default(), Share::percent(5.0).tolerating(tolerate));
        let verdicts = steps.iter().map(|states| {
            let canaries = ["a", "b", "c", "d"].into_iter().zip(*states);
            let canaries = canaries.map(|(member, &state)| Canary { member, id: "web", state });
            failures.observe(&Vec::from_iter(canaries), &share)
        });
        Vec::from_iter(verdicts).pop().flatten()
    }

    #[test]
    fn only_an_instance_that_has_passed_can_fail() {
        assert!(last_verdict(0.0, &[&[Passing], &[Warning], &[Critical]]).is_some());
        assert_eq!(last_verdict(0.0, &[&[Critical], &[Warning], &[Critical]]), None);
        assert_eq!(last_verdict(0.0, &[&[Passing], &[InMaintenance], &[Critical]]), None);
        assert_eq!(last_verdict(0.0, &[&[Passing], &[], &[Critical]]), None);
    }

    #[test]
    fn a_member_counts_once_also_after_it_has_recovered() {
        let (sound, a_fails) = ([Passing; 4], [Critical, Passing, Passing, Passing]);
        assert_eq!(last_verdict(25.0, &[&sound, &a_fails, &sound, &a_fails]), None);
        let verdict =
            last_verdict(25.0, &[&sound, &a_fails, &[Passing, Critical, Passing, Passing]]);
        assert_eq!(verdict, Some(Excess { last: "b".to_owned(), failed: 2, all: 4 }));
    }
}
