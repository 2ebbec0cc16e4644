//! Keeps the records of access control, the external services and the prepared queries complete in the
//! document of every administrator. So the loss of one document neither removes nor revives any.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::base::policy::{ACL, BOOTSTRAPPED, EXTERNALS};
use crate::io::{Alarm, CommandError};
use crate::membership::facts::Facts;
use crate::node::signed::{Signed, SignedCx};
use crate::node::swim::{Electorate, Swim};
use crate::signed::content::{Edits, SignedItem};
use crate::trust::certificate::{Role, TIME_MAX};

pub(super) const COUNTERSIGNED: [&str; 2] = [ACL, EXTERNALS];

#[derive(Default)]
pub(super) struct Countersigning {
    /// This process has compared its documents with those of a peer, while it reached a majority of
    /// the members or of the administrators.
    has_compared: bool,
    /// The keyspaces in which another document may have items that the one of this node lacks.
    changed: BTreeSet<&'static str>,
    /// The keys that have changed since this node last had all items of a keyspace. It has to look at
    /// the whole of a keyspace that is not listed.
    changed_keys: BTreeMap<&'static str, BTreeSet<Arc<[u8]>>>,
}

impl Countersigning {
    pub(super) fn note_change(&mut self, keyspace: &str, key: &Arc<[u8]>) {
        self.changed.extend(COUNTERSIGNED.into_iter().find(|name| *name == keyspace));
        if let Some(keys) = self.changed_keys.get_mut(keyspace) {
            keys.insert(Arc::clone(key));
        }
    }

    /// The disk may be an old copy, and the next version would then replace later deletes.
    fn may_be_behind(&self, swim: &Swim, counted: &dyn Electorate) -> bool {
        let is_whole_cluster = swim.table().size() == 1 && counted.is_held(swim);
        !self.has_compared && !is_whole_cluster
    }
}

/// Nobody could overwrite an item with the last possible time, so it ends with its author.
pub(super) fn may_outlast_author(item: &SignedItem) -> bool {
    item.written_ms < TIME_MAX / 2
}

impl Signed {
    /// Why this node must not sign the keyspace now, even if it has the role.
    pub(crate) fn acl_obstacle(&self, swim: &Swim, counted: &dyn Electorate) -> Option<String> {
        let why = "this administrator has not reached most administrators or most members since \
            its start: bring them back, or remove them with `tidings force-leave --failed`";
        self.countersigning.may_be_behind(swim, counted).then(|| why.to_owned())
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
        let has_compared = &mut self.signed.countersigning.has_compared;
        *has_compared = *has_compared
            || self.majority.is_held(self.swim)
            || reaches_most_administrators(self.swim);

        if *has_compared {
            self.signed.revoked.on_compared(self.env.now.mono, self.env.config.probe_period);
        }
    }

    /// Signs what other administrators have written. Returns false if it has to be tried again.
    pub(super) fn countersign(&mut self) -> bool {
        if self.env.check_role(Role::Administrator, "").is_err() {
            self.signed.countersigning.changed_keys.clear();
            return true;
        }

        let mut changed = self.signed.countersigning.changed.clone();
        changed.retain(|keyspace| !self.countersign_in(keyspace));
        self.signed.countersigning.changed = changed;

        let has_unsigned = !self.env.requires_signatures()
            && self.replica.store().with_prefix(ACL, b"").any(|it| *it.entry.key != *BOOTSTRAPPED);
        let waits_to_mirror = has_unsigned && self.may_sign(ACL).is_err();
        self.signed.countersigning.changed.is_empty() && !waits_to_mirror
    }

    /// Returns false if it has to be tried again.
    fn countersign_in(&mut self, keyspace: &'static str) -> bool {
        let changed_keys = self.signed.countersigning.changed_keys.remove(keyspace);
        if self.signed.countersigning.may_be_behind(self.swim, self.majority)
            || self.may_sign(keyspace).is_err()
        {
            return false;
        }

        let all_keys =
            || self.signed.items(keyspace, b"").map(|(key, _)| Arc::clone(key)).collect();
        let keys = changed_keys.unwrap_or_else(all_keys);
        let own = self.own_content(keyspace);
        let lacking: Edits = (keys.iter().filter_map(|key| self.signed.item(keyspace, key)))
            .filter(|(_, shown)| may_outlast_author(&shown.item))
            .filter(|(key, shown)| own.get(key) != Some(&shown.item))
            .map(|(key, shown)| (Arc::clone(key), Some(shown.item.clone())))
            .collect();

        let signed = if lacking.is_empty() { Ok(()) } else { self.sign(keyspace, lacking) };
        match signed {
            Ok(()) => {
                self.signed.countersigning.changed_keys.insert(keyspace, BTreeSet::new());
                true
            }
            // Only a change can make room, and that starts another attempt.
            Err(CommandError::Full { what, max }) => {
                self.env.alarm(Alarm::Full { what, max });
                true
            }
            Err(error) => {
                self.replica().count_refusal(&error);
                false
            }
        }
    }
}
