//! Decides whether the slots of the next ring are linearizable.

use std::collections::BTreeSet;

use tidings_proto::View;
use tidings_store::ring::Ring;

use super::{Change, Fate, Next, Plan};
use crate::members::VOTER_TAG;
use crate::store::RingError;
use crate::store::links::is_live;

/// What gossip knows about the releases of the nodes.
pub(in crate::store) struct Releases {
    /// The nodes that have last run a release with linearizable slots.
    capable: BTreeSet<String>,
    /// These pass rings on, and an earlier release drops the field when it does.
    voters: Vec<String>,
}

impl Releases {
    /// Spares count as voters, because one can replace a voter at any time.
    pub(in crate::store) fn of(view: &View<'_>, mut voters: Vec<String>) -> Releases {
        let mut capable = BTreeSet::new();
        for node in view.members() {
            if is_live(&node) && node.tag(VOTER_TAG).is_some() {
                voters.push(node.name.clone());
            }
            // An earlier holder of the name may still be listed.
            if view.member(&node.name).is_some_and(|holder| holder.protocol >= PROTOCOL_MIN) {
                capable.insert(node.name);
            }
        }
        Releases { capable, voters }
    }
}

impl Plan {
    /// Follows [`Plan::with_ordering`].
    pub(in crate::store) fn with_linearizable(
        mut self,
        current: Option<&Ring>,
        change: &Change,
        releases: &Releases,
    ) -> Result<Plan, RingError> {
        let ends_ordering = change.ordering == Some(false);
        if ends_ordering && change.linearizable == Some(true) {
            let text = "linearizable slots need ordering, which this change turns off";
            return Err(RingError::Invalid(text.to_owned()));
        }

        let was_on = self.is_linearizable;
        let obstacle = self.obstacle(releases);
        let by_default = self.has_ordering && (was_on || current.is_none() && obstacle.is_none());
        let is_on = change.linearizable.unwrap_or(by_default);
        if let Some(text) = obstacle.filter(|_| is_on) {
            return Err(RingError::Invalid(text));
        }

        // The field may be off already, after a commit that has given up waiting.
        let turns_off = ends_ordering || change.linearizable == Some(false);
        if turns_off && current.is_some_and(Ring::has_been_linearizable) {
            self.after_batches = Some(change.clone());
        }

        self.is_linearizable = is_on;
        self.has_ordering |= is_on;
        self.next = match (self.next, current) {
            (Next::Ring(next), _) => Next::Ring(next.with_linearizable(is_on)),
            (Next::Nothing, Some(ring)) if is_on != was_on => {
                Next::Ring(Ring { epoch: ring.epoch + 1, ..ring.clone() }.with_linearizable(is_on))
            }
            (next, _) => next,
        };
        Ok(self)
    }

    /// Why the next ring cannot have the field.
    fn obstacle(&self, releases: &Releases) -> Option<String> {
        // Once it is on, a node that was downgraded must not stand in the way of other changes.
        let was_on = self.is_linearizable;
        for member in &self.members {
            let name = &member.name;
            if !was_on && !member.is_alive {
                return Some(format!(
                    "{name} is down, and may lack linearizable slots: start or remove it first"
                ));
            }

            let matters = !was_on || matches!(member.fate, Fate::Joins | Fate::Replaced);
            if matters && !releases.capable.contains(name) {
                return Some(format!(
                    "{name} runs a release without linearizable slots: upgrade it first"
                ));
            }
        }
        if was_on {
            return None;
        }

        let name = releases.voters.iter().find(|&name| !releases.capable.contains(name))?;
        Some(format!("the voter {name} may lack linearizable slots: upgrade and start it first"))
    }
}

/// That of release 0.5.
const PROTOCOL_MIN: u8 = 4;

#[cfg(test)]
mod tests {
    use tidings_store::ring::{Member, StoreId};

    use super::*;

    /// Each letter is a node, and `v` is the voter.
    fn next(
        ring: Option<&Ring>,
        offering: &str,
        capable: &str,
        change: &Change,
    ) -> Result<Ring, RingError> {
        let offers = Vec::from_iter(offering.chars().map(|name| Member {
            id: StoreId(name.into()),
            name: name.to_string().into(),
            zone: "".into(),
            weight: 1,
        }));
        let capable = capable.chars().map(String::from).collect();
        let releases = Releases { capable, voters: vec!["v".to_owned()] };

        let plan = Plan::new(ring, None, 1, &offers, change)?
            .with_ordering(ring, change, &[])?
            .with_linearizable(ring, change, &releases)?;
        plan.next_ring().map(Option::unwrap)
    }

    #[test]
    fn a_new_store_is_linearizable_unless_a_member_or_a_voter_is_older() {
        let first = |capable| next(None, "a", capable, &Change::new()).unwrap();
        assert!(first("av").is_linearizable());
        for ring in [first("a"), first("v")] {
            assert!(ring.has_ordering() && !ring.has_been_linearizable());
        }
    }

    #[test]
    fn an_existing_store_needs_a_commit_that_all_members_and_voters_support() {
        let first = next(None, "a", "av", &Change::new().ordering(false)).unwrap();
        assert!(!next(Some(&first), "ab", "abv", &Change::new()).unwrap().is_linearizable());

        let on = Change::new().linearizable(true);
        let refusals = [("a", "v", "a runs"), ("", "av", "a is down"), ("a", "a", "the voter v")];
        for (offering, capable, why) in refusals {
            let refusal = next(Some(&first), offering, capable, &on).unwrap_err().to_string();
            assert!(refusal.starts_with(why), "{refusal}");
        }

        let second = next(Some(&first), "a", "av", &on).unwrap();
        assert!(second.is_linearizable());
        assert_eq!(second.ordered_since.0, Some(2));
        assert!(next(Some(&first), "a", "av", &on.ordering(false)).is_err());
    }

    #[test]
    fn no_older_member_joins_a_linearizable_store() {
        let first = next(None, "a", "av", &Change::new()).unwrap();
        assert!(next(Some(&first), "ab", "av", &Change::new()).is_err());
        assert!(next(Some(&first), "ab", "b", &Change::new()).unwrap().is_linearizable());
    }
}
