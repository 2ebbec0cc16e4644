//! Decides which default policy an agent without `acl_default_policy` applies.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use tidings::acl::{Administrator, Heard};

use crate::api::status::{AclPolicy, AclSource, Acls};
use crate::config::access::DefaultPolicy;
use crate::config::stance::Stance;

/// What outlasts the administrators that have announced it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Remembered {
    pub(super) policy: AclPolicy,
    /// Without certificates, only these can relax it.
    pub(super) by: BTreeSet<String>,
}

#[derive(Default)]
pub(super) struct Follower {
    pub(super) remembered: Option<Remembered>,
    /// Whether the cluster is known to have, or to have had, ACLs.
    pub(super) has_records: bool,
    pub(super) in_force: Acls,
}

impl Follower {
    pub(super) fn hear(&mut self, heard: &Heard<'_>) {
        self.has_records |= heard.has_records;

        // 1. The strictest announcement counts, even that of a member that has failed or left.
        // Otherwise one lax host would decide while the others restart.
        let announced = Vec::from_iter(
            heard.administrators.iter().filter_map(|it| Some((*it, policy_of(it)?))),
        );
        let strictest = announced.iter().map(|(_, policy)| *policy).max();
        let members = announced.iter().filter(|(_, policy)| Some(*policy) == strictest);

        // 2. Remember it.
        if let Some(policy) = strictest {
            let staying = members.clone().filter(|(it, _)| !it.has_left).map(|(it, _)| &*it.name);
            let listed = BTreeSet::from_iter(announced.iter().map(|(it, _)| &*it.name));
            self.remember(policy, &staying.collect(), &listed, heard);
        }

        // 3. Apply the stricter of the two.
        let names = BTreeSet::from_iter(members.map(|(it, _)| it.name.clone()));
        let (default_policy, source, by) = match (&self.remembered, strictest) {
            (Some(kept), _) if Some(kept.policy) > strictest => {
                (kept.policy, AclSource::Remembered, kept.by.clone())
            }
            (None, None | Some(AclPolicy::Off)) if self.has_records => {
                (AclPolicy::Deny, AclSource::Unannounced, BTreeSet::new())
            }
            (None, None | Some(AclPolicy::Off)) | (_, None) => Default::default(),
            (_, Some(policy)) => (policy, AclSource::Announced, names),
        };
        let by = by.into_iter().take(NAMES_MAX).collect();

        // 4. A part of the announcements relaxes nothing, because the rest may be stricter.
        if heard.is_complete || default_policy > self.in_force.default_policy {
            self.in_force = Acls { default_policy, source, by, fault: None };
        }
    }

    /// `staying` announce this policy and have not left. `listed` announce any.
    fn remember(
        &mut self,
        policy: AclPolicy,
        staying: &BTreeSet<&str>,
        listed: &BTreeSet<&str>,
        heard: &Heard<'_>,
    ) {
        let has_acls = policy > AclPolicy::Off || heard.is_complete && self.has_records;
        let kept = match &mut self.remembered {
            Some(kept) if policy <= kept.policy => kept,
            // A member that has left for good could never relax what it alone has announced.
            none_or_laxer if has_acls && !staying.is_empty() => {
                none_or_laxer.insert(Remembered { policy, by: BTreeSet::new() })
            }
            _ => return,
        };

        if heard.is_complete {
            let has_changed_its_mind = kept.by.iter().any(|name| listed.contains(&**name));
            if policy < kept.policy && !heard.is_certified && !has_changed_its_mind {
                return;
            }
            kept.policy = policy;
            if !staying.is_empty() {
                kept.by.retain(|name| listed.contains(&**name));
            }
        }
        for name in staying.iter().filter(|_| policy == kept.policy) {
            if kept.by.len() < NAMES_MAX {
                kept.by.insert((*name).to_owned());
            }
        }
    }
}

fn policy_of(administrator: &Administrator) -> Option<AclPolicy> {
    match Stance::read(&administrator.tag)? {
        Stance::Off => Some(AclPolicy::Off),
        Stance::Applies(DefaultPolicy::Allow, _) => Some(AclPolicy::Allow),
        Stance::Applies(DefaultPolicy::Deny, _) => Some(AclPolicy::Deny),
        Stance::Follows(_) => None,
    }
}

/// Further names are left out, so that the file is not written for each member that joins.
const NAMES_MAX: usize = 16;
