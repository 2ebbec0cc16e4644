//! What members say about consensus in their reserved tags, which the member list hides.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;

use tidings_proto::base::policy::{CAPACITY_TAG, RETIRES_TAG};
use tidings_proto::io::Member;
use tidings_proto::{NodeId, View};

use crate::members::VOTER_TAG;
use crate::mutex::locked;

#[derive(Default)]
pub(super) struct Offers {
    voters: Mutex<BTreeMap<NodeId, Offer>>,
    /// The members that leave for good.
    retiring: Mutex<BTreeSet<NodeId>>,
}

struct Offer {
    id: u64,
    capacity: Option<u64>,
}

impl Offers {
    pub(super) fn voter(&self, member: NodeId) -> Option<u64> {
        locked(&self.voters).get(&member).map(|offer| offer.id)
    }

    pub(super) fn capacity(&self, member: NodeId) -> Option<u64> {
        locked(&self.voters).get(&member)?.capacity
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
        let capacity = new.tag(CAPACITY_TAG).and_then(|bytes| bytes.parse().ok());
        match new.tag(VOTER_TAG).and_then(|id| u64::from_str_radix(id, 16).ok()) {
            Some(id) => voters.insert(new.id, Offer { id, capacity }),
            None => voters.remove(&new.id),
        };
    }
}
