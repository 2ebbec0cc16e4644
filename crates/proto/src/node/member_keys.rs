//! Routes what concerns the keys of members. Their component exists only once some member has keys.

use std::sync::Arc;

use super::env::Phase;
use super::signed::{KeyDelivery, Signed, SignedCx};
use super::{Node, View};
use crate::base::id::NodeId;
use crate::io::CommandError;
use crate::membership::facts::Facts;
use crate::signed::collection::Collection;
use crate::signed::content::Content;
use crate::signed::run::MemberRun;
use crate::wire::frame::{Frames, kind, put_frame};

impl Node {
    /// Writes keys of this node's run, all or none; `None` deletes. The next input sends them.
    #[doc(hidden)] // the library has the API for the keys of members
    pub fn write_own_keys(
        &mut self,
        writes: Vec<(Vec<u8>, Option<Vec<u8>>)>,
    ) -> Result<(), CommandError> {
        if matches!(self.env.phase, Phase::Leaving | Phase::Left) {
            return Err(CommandError::Left);
        }
        self.begin_member_keys().write_own_keys(writes)
    }

    /// Begins to deliver this node's keys for a leave. [`View::key_delivery`] shows the outcome.
    #[doc(hidden)]
    pub fn deliver_last_keys(&mut self) {
        if let Some(mut keys) = self.documents(Collection::MemberKeys) {
            keys.deliver_last_keys();
        }
    }

    /// The component for a frame of a peer, unless this node has no use for that frame.
    pub(super) fn receiver_in(&mut self, collection: Collection) -> Option<SignedCx<'_>> {
        match collection {
            Collection::SignedState => self.signed(),
            Collection::MemberKeys => Some(self.begin_member_keys()),
        }
    }

    /// Tells a joiner that members have keys, so that it is not ready without them.
    pub(super) fn announce_member_keys(&self, response: &mut Vec<u8>) {
        let is_fetching = self.member_keys.as_ref().is_some_and(|keys| !keys.is_synced());
        if is_fetching || !self.env.keys_fingerprint.is_empty() {
            put_frame(response, kind::HAS_MEMBER_KEYS, |_| {});
        }
    }

    /// Prepares for the keys that a seed's response announces, and returns whether it does.
    pub(super) fn expect_member_keys(&mut self, response: &[u8]) -> bool {
        Frames::new(response).flatten().any(|(frame, _)| frame == kind::HAS_MEMBER_KEYS)
            && self.receiver_in(Collection::MemberKeys).is_some()
    }

    /// The program does not know of a new identity, so it would not write its keys again.
    pub(super) fn inherit_member_keys(&mut self, old: &Node) {
        if let Some(held) = &old.member_keys {
            self.begin_member_keys().signed.inherit_versions(held);
        }
        if let Some(keys) = old.view().member_keys(old.env.id) {
            self.begin_member_keys().replace_own_keys(Arc::clone(keys));
        }
    }

    fn begin_member_keys(&mut self) -> SignedCx<'_> {
        let is_new = self.member_keys.is_none();
        let now = self.env.now.mono;
        self.member_keys.get_or_insert_with(|| Box::new(Signed::new(Collection::MemberKeys, now)));

        let mut keys = self.documents(Collection::MemberKeys).expect("it was just created");
        // The first keys of a cluster must not make its ready members unready.
        if is_new && keys.swim.is_synced() {
            keys.set_synced();
        }

        // The same packet may have brought the record of a new run.
        keys.follow_members();
        keys
    }
}

#[doc(hidden)]
impl<'a> View<'a> {
    /// The keys of a member's present run, even if it has failed.
    pub fn member_keys(&self, member: NodeId) -> Option<&'a Arc<Content>> {
        let keys = self.node.member_keys.as_ref()?;
        let table = self.node.swim.table();
        let slot = table.find(member)?;
        keys.keys_of(slot, MemberRun::of(table.facts(slot)))
    }

    pub fn key_delivery(&self) -> KeyDelivery {
        let env = &self.node.env;
        let keys = self.node.member_keys.as_ref().filter(|_| env.phase == Phase::Running);
        keys.map_or(KeyDelivery::Done, |keys| keys.key_delivery(env.now.mono))
    }

    /// Rises whenever a member gets other keys. They go only with a change of its record.
    pub fn member_keys_index(&self) -> u64 {
        self.node.member_keys.as_ref().map_or(0, |keys| keys.keys_index())
    }

    /// The members that have got other keys since that index.
    pub fn member_keys_since(&self, index: u64) -> impl Iterator<Item = &'a Facts> + use<'a> {
        let table = self.node.swim.table();
        let keys = self.node.member_keys.iter().filter(move |keys| keys.keys_index() != index);
        let changed = keys.flat_map(move |keys| keys.keys_changed_since(index));
        changed.filter(|&slot| table.in_use(slot)).map(|slot| &**table.facts(slot))
    }
}
