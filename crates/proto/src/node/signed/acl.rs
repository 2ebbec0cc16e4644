//! Keeps the records of access control complete in the document of every administrator, so that the
//! loss of one document neither removes a token nor revives one.

use std::sync::Arc;

use crate::base::policy::{ACL, BOOTSTRAPPED};
use crate::membership::facts::Facts;
use crate::node::signed::{Signed, SignedCx};
use crate::node::swim::Swim;
use crate::signed::content::Items;
use crate::trust::certificate::{Role, TIME_MAX};

#[derive(Default)]
pub(super) struct AclProgress {
    /// This process has compared its documents with those of a peer, while it reached a majority of
    /// the members or of the administrators.
    has_compared: bool,
    /// Another document may have items that the one of this node lacks.
    pub(super) has_changed: bool,
}

impl Signed {
    /// Why this node must not sign the keyspace now, even if it has the role.
    pub(crate) fn acl_obstacle(&self, swim: &Swim) -> Option<String> {
        // Its disk may be an old copy, and its next version would then replace later deletes.
        let is_whole_cluster = swim.table().size() == 1 && swim.is_majority();
        if !self.acl.has_compared && !is_whole_cluster {
            let why = "this administrator has not reached most administrators or most members since \
                its start: bring them back, or remove them with `tidings force-leave --failed`";
            return Some(why.to_owned());
        }
        if self.documents_of(ACL).next().is_some() {
            return None;
        }
        // A release before issuers ends each pull at a root of this keyspace.
        let is_older = |facts: &&Facts| facts.proof.as_ref().is_some_and(|it| !it.knows_issuers);
        let live = swim.table().live().iter().map(|&slot| &**swim.table().facts(slot));
        let older = live.chain(swim.absent().map(|(facts, _)| facts)).find(is_older)?;
        Some(format!("{:?} cannot read signed policies: upgrade it, or remove it", older.name))
    }
}

/// Other administrators sign the records of this one too, so they have what its disk may have lost.
fn reaches_most_administrators(swim: &Swim) -> bool {
    let is_administrator = |facts: &&Facts| {
        facts.proof.as_ref().is_some_and(|proof| proof.certificate.has(Role::Administrator))
    };
    let live = swim.table().live().iter().map(|&slot| &**swim.table().facts(slot));
    let reached = live.filter(is_administrator).count();
    let missed = swim.absent().map(|(facts, _)| facts).filter(is_administrator).count();
    reached > 0 && reached >= missed
}

impl SignedCx<'_> {
    pub(super) fn on_compared(&mut self) {
        let acl = &mut self.signed.acl;
        acl.has_compared =
            acl.has_compared || self.swim.is_majority() || reaches_most_administrators(self.swim);
    }

    /// Signs what other administrators have written. Returns false if it has to be tried again.
    pub(super) fn countersign(&mut self) -> bool {
        if self.env.check_role(Role::Administrator, "").is_err() {
            return true;
        }
        let has_unsigned = !self.env.requires_signatures()
            && self.replica.store().with_prefix(ACL, b"").any(|it| *it.entry.key != *BOOTSTRAPPED);
        if !self.signed.acl.has_changed && !has_unsigned {
            return true;
        }
        if self.may_sign(ACL).is_err() {
            return false;
        }
        if !self.signed.acl.has_changed {
            return true;
        }
        // Nobody could overwrite an item with the last possible time, so it ends with its author.
        let shown = self.signed.items(ACL, b"").filter(|it| it.1.item.written_ms < TIME_MAX / 2);
        let own = self.signed.document(&self.own_subject(ACL)).map(|it| &it.content.items);
        let lacking: Items = shown
            .filter(|(key, shown)| own.and_then(|it| it.get(*key)) != Some(&shown.item))
            .map(|(key, shown)| (Arc::clone(key), shown.item.clone()))
            .collect();
        if !lacking.is_empty() {
            let mut items = self.own_items(ACL);
            items.extend(lacking);
            if let Err(error) = self.sign(ACL, items) {
                self.replica().count_refusal(&error);
                return false;
            }
        }
        self.signed.acl.has_changed = false;
        true
    }
}
