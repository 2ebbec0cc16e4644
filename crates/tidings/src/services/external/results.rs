//! How the results of external checks travel: as member keys of their checkers. So they are signed,
//! never reach a disk, cost nothing while they are unchanged, and end with their checker's run.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use tidings_proto::base::hash::content_address;
use tidings_proto::base::policy::RELEASE_TAG;
use tidings_proto::io::{Member, Status};
use tidings_proto::signed::content::Content;
use tidings_proto::trust::certificate::Role;
use tidings_proto::wire::codec::Reader;
use tidings_proto::{NodeId, View};

use super::checkers::Checkers;
use super::format::Part;
use crate::services::record::Health;

/// A check of an external node, as far as its checkers need it.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct DefinedCheck {
    /// In lower case.
    pub node: String,
    /// Unique on its node.
    pub id: String,
    /// Consul's `Definition` as JSON.
    pub definition: String,
    /// That of its entry.
    pub(super) key: Vec<u8>,
    /// Of the definition.
    pub(super) digest: u64,
}

/// What one checker has found.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CheckOutcome {
    /// It has run the probe.
    Ran(Health),
    /// The definition is invalid, or its target is one that no agent probes.
    Refused,
    /// It lacks something that the probe needs. This is the last status, if it knows one.
    Abstained(Option<Health>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct CheckerResult {
    pub(super) digest: u64,
    pub(super) outcome: CheckOutcome,
}

/// Tells [`Checkers`] what has changed among the members and their keys.
#[derive(Debug, Default)]
pub(super) struct ResultReader {
    index: u64,
    /// The keys of candidates, as they were last read.
    heard: BTreeMap<NodeId, Arc<Content>>,
}

impl DefinedCheck {
    pub(super) fn new(node: &str, id: &str, definition: &str) -> DefinedCheck {
        DefinedCheck {
            node: node.to_owned(),
            id: id.to_owned(),
            definition: definition.to_owned(),
            key: Part::Check(id).key(node),
            digest: content_address(definition.as_bytes()) as u64,
        }
    }

    /// Of its node, its id and its definition. Agents store it.
    pub(super) fn fingerprint(&self) -> u64 {
        content_address(&[&self.key[..], &self.digest.to_le_bytes()].concat()) as u64
    }

    /// The member key under which a checker publishes its result.
    pub fn result_key(&self) -> Vec<u8> {
        [PREFIX, &self.key].concat()
    }

    /// The value of that key.
    pub fn result(&self, outcome: CheckOutcome) -> Vec<u8> {
        let code = outcome.health().map_or(REFUSED, |health| health as u8);
        let mut bytes = [&[VERSION, code][..], &self.digest.to_le_bytes()].concat();
        bytes.extend(matches!(outcome, CheckOutcome::Abstained(_)).then_some(ABSTAINS));
        bytes
    }
}

impl CheckOutcome {
    /// `None` stands for the registered status.
    pub fn health(self) -> Option<Health> {
        match self {
            CheckOutcome::Ran(health) => Some(health),
            CheckOutcome::Refused => None,
            CheckOutcome::Abstained(last) => last,
        }
    }
}

impl CheckerResult {
    /// `None` for another version. Later releases may append fields, which this one ignores.
    fn decode(bytes: &[u8]) -> Option<CheckerResult> {
        let (&[VERSION, code], rest) = bytes.split_first_chunk()? else { return None };
        let outcome = match code {
            REFUSED => CheckOutcome::Refused,
            _ => CheckOutcome::Ran(Health::decode(&mut Reader::new(&[code])).ok()?),
        };
        let (digest, outcome) = match rest.split_first_chunk()? {
            (digest, [ABSTAINS, ..]) => (digest, CheckOutcome::Abstained(outcome.health())),
            (digest, _) => (digest, outcome),
        };
        Some(CheckerResult { digest: u64::from_le_bytes(*digest), outcome })
    }
}

impl ResultReader {
    /// Begins again with a core that was replaced. It may not know the earlier candidates.
    pub(super) fn restart(&mut self, view: &View<'_>, checkers: &mut Checkers) {
        self.index = 0;
        self.read(view, &checkers.candidates().collect(), checkers);
    }

    /// `members` are those whose records have changed.
    pub(super) fn read(&mut self, view: &View<'_>, members: &BTreeSet<NodeId>, to: &mut Checkers) {
        let since = std::mem::replace(&mut self.index, view.member_keys_index());
        let writers = view.member_keys_since(since).map(|member| member.id);

        for id in writers.chain(members.iter().copied()) {
            let candidate = view.member_by_id(id).filter(|member| is_candidate(view, member));
            to.put_member(id, candidate.is_some());

            // A reader that is cut off loses its checkers one by one. If suspects still voted, the
            // last of them would decide alone, even from behind a firewall.
            let voter = candidate.filter(|member| member.status == Status::Alive);
            self.replace_keys(id, voter.and_then(|_| view.member_keys(id)), to);
        }
    }

    fn replace_keys(&mut self, checker: NodeId, new: Option<&Arc<Content>>, to: &mut Checkers) {
        let old = match new {
            Some(new) => self.heard.insert(checker, Arc::clone(new)),
            None => self.heard.remove(&checker),
        };

        let [old, new] = [old.as_ref(), new].map(|keys| keys.map_or(Content::empty(), |it| it));
        for (key, item) in new.edits_since(old) {
            let Some(key) = key.strip_prefix(PREFIX) else { continue };
            let result = item.and_then(|item| CheckerResult::decode(&item.value?));
            to.put_result(checker, key, result);
        }
    }
}

/// Only agents announce a release. Programs run no external checks.
fn is_candidate(view: &View<'_>, member: &Member) -> bool {
    let is_able = member.tag(RELEASE_TAG).is_some();
    let has_role =
        || Some(view.facts(member.id)?.proof.as_ref()?.certificate.has(Role::Administrator));

    member.status.is_live() && is_able && (view.trust().is_none() || has_role() == Some(true))
}

const PREFIX: &[u8] = b".check/";
const VERSION: u8 = 1;
/// The lower codes are those of [`Health`].
/// It follows the digest.
const ABSTAINS: u8 = 1;
const REFUSED: u8 = 3;

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_result_keeps_its_format_and_later_fields_are_ignored() {
        let check = DefinedCheck::new("db", "up", "{}");
        assert_eq!(check.result_key(), b".check/db\tcup");

        let ran = [Health::Passing, Health::Warning, Health::Critical].map(CheckOutcome::Ran);
        for (code, outcome) in (0..).zip(ran.into_iter().chain([CheckOutcome::Refused])) {
            let bytes = [check.result(outcome), vec![9]].concat();
            assert_eq!((bytes.len(), &bytes[..2]), (11, &[1, code][..]));
            let expected = CheckerResult { digest: check.digest, outcome };
            assert_eq!(CheckerResult::decode(&bytes), Some(expected));

            let abstention = CheckOutcome::Abstained(outcome.health());
            let marked = [&bytes[..10], &[1]].concat();
            assert_eq!(check.result(abstention), marked);
            assert_eq!(CheckerResult::decode(&marked).map(|it| it.outcome), Some(abstention));
        }
    }

    proptest! {
        #[test]
        fn only_whole_results_of_this_version_are_read(bytes in prop::collection::vec(0..5u8, 0..14)) {
            let is_whole = bytes.len() >= 10 && bytes[0] == VERSION;
            prop_assert_eq!(CheckerResult::decode(&bytes).is_some(), is_whole);
        }
    }
}
