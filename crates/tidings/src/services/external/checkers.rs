//! Decides which agents run the checks of an external node, and combines their results.
//!
//! Every reader does both by itself, so it needs no leader, and works on each side of a partition.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use tidings_proto::NodeId;

use super::format::Part;
use super::results::{CheckOutcome, CheckerResult, DefinedCheck};
use crate::members::Members;
use crate::owners::Owners;
use crate::services::record::{Check, Health};

/// The checks that the cluster runs, the members that can run them, and what those have found.
#[derive(Debug, Default)]
pub struct Checkers {
    candidates: BTreeSet<NodeId>,
    /// By the key of the check's entry, as are the next two.
    checks: BTreeMap<Vec<u8>, Tracked>,
    /// A result can arrive before its check, and can outlast it.
    results: BTreeMap<Vec<u8>, Vec<(NodeId, CheckerResult)>>,
    unsettled: BTreeSet<Vec<u8>>,
    /// Rises when the candidates or the definitions change.
    revision: u64,
    /// Rises when a combined status changes.
    status_revision: u64,
    /// The combined statuses from before a restart, by fingerprint, until their checks are read.
    pub(super) restored: BTreeMap<u64, Health>,
    /// The node has synced with its cluster, so it has heard the checkers.
    has_joined: bool,
}

#[derive(Debug)]
struct Tracked {
    check: Arc<DefinedCheck>,
    registered: Health,
    /// `None` while the registered status applies.
    combined: Option<Health>,
}

impl Checkers {
    /// Picks the checkers of an external node, by its name in lower case.
    pub fn choice(&self, members: &Members) -> Owners {
        let candidates = members.iter().filter(|member| self.candidates.contains(&member.id));
        Owners::among(candidates).copies(CHECKERS)
    }

    /// Whether any live member can run checks.
    pub fn has_candidates(&self) -> bool {
        !self.candidates.is_empty()
    }

    /// The checks that have a definition, on the nodes that ask for checking.
    pub fn checks(&self) -> impl Iterator<Item = &Arc<DefinedCheck>> {
        self.checks.values().map(|tracked| &tracked.check)
    }

    /// One of these.
    pub fn check(&self, node: &str, id: &str) -> Option<&Arc<DefinedCheck>> {
        Some(&self.checks.get(&Part::Check(id).key(node))?.check)
    }

    /// The results that count. One for an earlier definition does not.
    pub fn outcomes(&self, check: &DefinedCheck) -> Vec<(NodeId, CheckOutcome)> {
        let all = self.results.get(&check.key).into_iter().flatten();
        let current = all.filter(|(_, result)| result.digest == check.digest);
        current.map(|(checker, result)| (*checker, result.outcome)).collect()
    }

    /// What the results have shown so far. It is `None` while the registered status applies.
    pub fn last_status(&self, check: &DefinedCheck) -> Option<Health> {
        self.checks.get(&check.key).filter(|it| it.check.digest == check.digest)?.combined
    }

    /// Those of all checks, by their fingerprints.
    pub fn last_statuses(&self) -> BTreeMap<u64, Health> {
        self.checks.values().filter_map(|it| Some((it.check.fingerprint(), it.combined?))).collect()
    }

    /// Whether so many checkers refuse the check that the others cannot make it critical.
    pub fn is_refused(&self, check: &DefinedCheck) -> bool {
        let outcomes = self.outcomes(check);
        let refusals = outcomes.iter().filter(|(_, it)| *it == CheckOutcome::Refused).count();
        refusals > 0 && 2 * refusals >= outcomes.len()
    }

    pub(in crate::services) fn revision(&self) -> u64 {
        self.revision
    }

    pub(in crate::services) fn status_revision(&self) -> u64 {
        self.status_revision
    }

    pub(super) fn keys(&self) -> impl Iterator<Item = &[u8]> {
        self.checks.keys().map(Vec::as_slice)
    }

    pub(super) fn candidates(&self) -> impl Iterator<Item = NodeId> {
        self.candidates.iter().copied()
    }

    pub(super) fn is_candidate(&self, member: NodeId) -> bool {
        self.candidates.contains(&member)
    }

    pub(super) fn put_member(&mut self, member: NodeId, is_candidate: bool) {
        let seats = self.seats();
        let has_changed = match is_candidate {
            true => self.candidates.insert(member),
            false => self.candidates.remove(&member),
        };

        self.revision += u64::from(has_changed);
        if self.seats() != seats {
            self.unsettled.extend(self.checks.keys().cloned());
        }
    }

    pub(super) fn put_result(&mut self, checker: NodeId, key: &[u8], new: Option<CheckerResult>) {
        assert!(new.is_none() || self.is_candidate(checker), "only candidates have results");
        let results = self.results.entry(key.to_vec()).or_default();
        results.retain(|(other, _)| *other != checker);
        results.extend(new.map(|result| (checker, result)));

        if results.is_empty() {
            self.results.remove(key);
        }
        self.unsettled.insert(key.to_vec());
    }

    /// Follows a check that has a definition, and returns its status.
    pub(super) fn put_check(&mut self, node: &str, id: &str, check: &Check) -> Health {
        let key = Part::Check(id).key(node);
        let known = self.checks.remove(&key).filter(|it| it.check.definition == check.definition);
        self.revision += u64::from(known.is_none());

        let mut tracked = known.unwrap_or_else(|| Tracked {
            check: Arc::new(DefinedCheck::new(node, id, &check.definition)),
            registered: check.health,
            combined: None,
        });
        tracked.registered = check.health;
        let before = tracked.combined;
        if !self.restored.is_empty() {
            tracked.combined = before.or(self.restored.remove(&tracked.check.fingerprint()));
        }
        tracked.combined = self.combine(&tracked);
        self.status_revision += u64::from(tracked.combined != before);

        // A restarted node has the registration on its disk, but would offer a dead service by it.
        let initial = if self.has_joined { check.health } else { Health::Critical };
        let status = tracked.combined.unwrap_or(initial);
        self.checks.insert(key, tracked);
        status
    }

    pub(super) fn remove_check(&mut self, node: &str, id: &str) {
        let was_known = u64::from(self.checks.remove(&Part::Check(id).key(node)).is_some());
        self.revision += was_known;
        self.status_revision += was_known;
    }

    /// Returns the keys of the checks that may change.
    pub(super) fn on_joined(&mut self) -> Vec<Vec<u8>> {
        let is_news = !std::mem::replace(&mut self.has_joined, true);
        self.checks.keys().take_while(|_| is_news).cloned().collect()
    }

    /// Combines what has arrived since the last call. Returns the keys of the checks that change.
    pub(super) fn settle(&mut self) -> Vec<Vec<u8>> {
        let mut changed = Vec::new();
        for key in std::mem::take(&mut self.unsettled) {
            let Some(combined) = self.checks.get(&key).map(|it| self.combine(it)) else { continue };
            let tracked = self.checks.get_mut(&key).expect("it was just read");
            if std::mem::replace(&mut tracked.combined, combined) != combined {
                changed.push(key);
            }
        }
        self.status_revision += changed.len() as u64;
        changed
    }

    fn combine(&self, tracked: &Tracked) -> Option<Health> {
        // 1. Each result is a vote. A refusal votes for the registered status. Those who abstain
        //    give up their seats if any checker can probe, or two of them would outvote it.
        let mut outcomes = self.outcomes(&tracked.check);
        let reported = outcomes.len();
        if outcomes.iter().any(|(_, it)| matches!(it, CheckOutcome::Ran(_))) {
            outcomes.retain(|(_, it)| !matches!(it, CheckOutcome::Abstained(_)));
        }
        let seats = self.seats().saturating_sub(reported - outcomes.len());
        let mut votes = Vec::from_iter(outcomes.iter().map(|(_, outcome)| outcome.health()));

        // 2. A missing result votes for the last status. Otherwise a checker behind a firewall would
        //    decide alone whenever it is the first to report. The registered status is too old to
        //    break a tie.
        if tracked.combined.is_some() || votes.len() < 2 {
            votes.resize(votes.len().max(seats), tracked.combined);
        }

        // 3. The median wins, and the better one if there are two.
        votes.sort_by_key(|vote| vote.unwrap_or(tracked.registered));
        votes[(votes.len() - 1) / 2]
    }

    /// How many votes a check needs. Without any candidate, that is one for the last status.
    fn seats(&self) -> usize {
        self.candidates.len().clamp(1, CHECKERS)
    }
}

/// The fewest among which one wrong result is outvoted.
const CHECKERS: usize = 3;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::services::record::Health::{Critical, Passing, Warning};

    fn check(definition: &str, health: Health) -> Check {
        Check { definition: definition.to_owned(), health, ..Check::new("c") }
    }

    /// Each letter is a candidate with its result, which `-` lacks and `r` refuses.
    fn hear(checkers: &mut Checkers, definition: &str, votes: &str) {
        let defined = DefinedCheck::new("n", "c", definition);
        for number in 0..5 {
            let (id, vote) = (NodeId([number; 16]), votes.as_bytes().get(usize::from(number)));
            let outcome = match vote {
                Some(b'p') => Some(CheckOutcome::Ran(Passing)),
                Some(b'w') => Some(CheckOutcome::Ran(Warning)),
                Some(b'c') => Some(CheckOutcome::Ran(Critical)),
                Some(b'r') => Some(CheckOutcome::Refused),
                _ => None,
            };
            let result = outcome.map(|outcome| CheckerResult { digest: defined.digest, outcome });
            checkers.put_member(id, vote.is_some());
            checkers.put_result(id, &defined.key, result);
        }
        checkers.settle();
    }

    #[test]
    fn the_median_counts_and_a_missing_result_stands_for_the_last_status() {
        for (registered, steps, expected) in [
            (Passing, &["pcp"][..], Passing),
            (Passing, &["ccp"], Critical),
            (Passing, &["cpw"], Warning),
            (Critical, &["cp"], Passing),
            (Critical, &["cp-"], Passing),
            (Critical, &["cpcp"], Passing),
            (Passing, &["c"], Critical),
            (Passing, &["c--"], Passing),
            (Critical, &["p--"], Critical),
            (Critical, &["ppc", "-pc"], Passing),
            (Critical, &["ppp", "---"], Passing),
            (Passing, &["ccc", ""], Critical),
            (Warning, &["ccc", "rrr"], Warning),
            (Passing, &["rcc"], Critical),
        ] {
            let (mut checkers, check) = (Checkers::default(), check("{}", registered));
            assert_eq!(checkers.put_check("n", "c", &check), Critical, "it has not joined");
            assert_eq!(checkers.on_joined().len(), 1);
            steps.iter().for_each(|votes| hear(&mut checkers, "{}", votes));
            assert_eq!(checkers.put_check("n", "c", &check), expected, "{registered} {steps:?}");
        }
    }

    #[test]
    fn results_survive_a_repeated_registration_but_not_a_new_definition() {
        let mut checkers = Checkers::default();
        checkers.on_joined();
        hear(&mut checkers, "old", "ccc");
        assert_eq!(checkers.put_check("n", "c", &check("old", Passing)), Critical);

        let revision = checkers.revision();
        assert_eq!(checkers.put_check("n", "c", &check("old", Warning)), Critical);
        assert_eq!(checkers.revision(), revision);
        assert_eq!(checkers.put_check("n", "c", &check("new", Passing)), Passing);
        assert!(checkers.revision() > revision);
    }
}
