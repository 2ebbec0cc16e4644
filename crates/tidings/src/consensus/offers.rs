//! What members say about consensus in their reserved tags, which the member list hides.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;

use tidings_proto::base::policy::RETIRES_TAG;
use tidings_proto::io::Member;
use tidings_proto::{NodeId, View};

use crate::members::VOTER_TAG;
use crate::mutex::locked;

#[derive(Default)]
pub(super) struct Offers {
    /// The ids that members offer as voters.
    voters: Mutex<BTreeMap<NodeId, u64>>,
    /// The members that leave for good.
    retiring: Mutex<BTreeSet<NodeId>>,
}

impl Offers {
    pub(super) fn voter(&self, member: NodeId) -> Option<u64> {
        locked(&self.voters).get(&member).copied()
    }

    pub(super) fn retires(&self, member: NodeId) -> bool {
        locked(&self.retiring).contains(&member)
    }

    /// `new` takes the slot of `old`, which may have moved to another one.
    pub(super) fn copy(&self, view: &View<'_>, old: Option<&Member>, new: Option<&Member>) {
        let (mut voters, mut retiring) = (locked(&self.voters), locked(&self.retiring));
        if let Some(old) = old.filter(|it| voters.contains_key(&it.id) || retiring.contains(&it.id))
            && view.facts(old.id).is_none()
        {
            voters.remove(&old.id);
            retiring.remove(&old.id);
        }
        let Some(new) = new else { return };
        match new.tag(RETIRES_TAG) {
            Some(_) => retiring.insert(new.id),
            None => retiring.remove(&new.id),
        };
        match new.tag(VOTER_TAG).and_then(|id| u64::from_str_radix(id, 16).ok()) {
            Some(id) => voters.insert(new.id, id),
            None => voters.remove(&new.id),
        };
    }
}
