//! Keeps the deletes of a revoked administrator in force until another one has signed them.
//!
//! Members keep its last document and pass it on, but only its deletes count. A thief of the key could
//! sign further ones. So a node takes such a document only just after it has learned of the revocation:
//! a moment earlier, it would have taken anything with that signature.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use crate::base::policy::ACL;
use crate::base::time::Time;
use crate::node::signed::countersigning::{COUNTERSIGNED, may_outlast_author};
use crate::node::signed::{Signed, SignedCx};
use crate::signed::content::SignedItem;
use crate::signed::inventory::Extent;
use crate::signed::root::SignedRoot;
use crate::signed::{SignedDocument, Subject};
use crate::trust::Flaw;

#[derive(Default)]
pub(super) struct Revoked {
    pub(super) documents: BTreeMap<Subject, SignedDocument>,
    /// The names whose revocation this node has only just learned.
    recent: BTreeSet<String>,
    /// When they stop being recent. It is set once this node has reached its cluster.
    recent_until: Option<Time>,
    /// The node has started without documents, and has not synced yet. So all revocations are recent.
    pub(super) is_newcomer: bool,
}

impl Revoked {
    pub(super) fn on_revocation(&mut self, name: &str, now: Time) {
        if self.recent_until.take().is_some_and(|until| until <= now) {
            self.recent.clear();
        }
        self.recent.insert(name.to_owned());
    }

    pub(super) fn on_compared(&mut self, now: Time, probe_period: Duration) {
        if *self.recent_until.get_or_insert(now + probe_period * RECENT_PERIODS) <= now {
            self.recent.clear();
        }
    }

    /// Whether this node would take that version of a revoked author.
    pub(super) fn awaits(&self, root: &SignedRoot, now: Time) -> bool {
        self.recent.contains(root.certificate().name())
            && self.recent_until.is_none_or(|until| now < until)
            && self.documents.get(&root.subject).is_none_or(|held| root.replaces(&held.root))
    }

    pub(super) fn latest_delete(&self, keyspace: &str, key: &[u8]) -> Option<&SignedItem> {
        let documents = self.documents.values().filter(|held| **held.root.keyspace() == *keyspace);
        let items = documents.filter_map(|document| document.content.get(key));
        items.filter(|item| is_delete(keyspace, key, item)).max()
    }
}

impl Signed {
    /// Whether a value would return without this document.
    fn hides_value(&self, SignedDocument { root, content }: &SignedDocument) -> bool {
        let keyspace = root.keyspace();
        let mut deletes = content.iter().filter(|(key, item)| is_delete(keyspace, key, item));
        deletes.any(|(key, delete)| {
            let valid = self.latest_valid(keyspace, key);
            valid.is_some_and(|valid| valid.value.is_some() && valid < delete)
        })
    }
}

impl SignedCx<'_> {
    /// Whether only the deletes under this root can count.
    pub(super) fn is_revoked(&self, root: &SignedRoot) -> bool {
        COUNTERSIGNED.contains(&&**root.keyspace())
            && root.screen(&self.guard().verifier, self.env.now.wall_ms) == Err(Flaw::Revoked)
    }

    pub(super) fn keep_revoked(&mut self, document: SignedDocument) {
        assert!(self.is_revoked(&document.root), "a valid document counts whole");
        self.replace_revoked(Arc::clone(&document.root), Some(document));
    }

    /// Drops the documents whose deletes another administrator has signed.
    pub(super) fn review_revoked(&mut self) {
        // Before that, the values that they hide may still be on their way.
        if self.signed.is_synced() {
            self.drop_revoked(|node, document| {
                !node.is_revoked(&document.root) || !node.signed.hides_value(document)
            });
        }
    }

    /// A newcomer leaves old revocations to a live administrator that has signed before. Otherwise each
    /// new host would give the thief of a key another chance.
    pub(super) fn on_first_sync(&mut self) {
        if !std::mem::take(&mut self.signed.revoked.is_newcomer) {
            return;
        }

        self.signed.revoked.recent.clear();
        self.drop_revoked(|node, revoked| {
            let table = node.swim.table();
            let mut others = table.live().iter().map(|&slot| &table.facts(slot).name);
            let keyspace = revoked.root.keyspace();
            others.any(|name| node.signed.document(&Subject::of(keyspace, name)).is_some())
        });
    }

    fn drop_revoked(&mut self, is_over: impl Fn(&Self, &SignedDocument) -> bool) {
        let over = self.signed.revoked.documents.values().filter(|held| is_over(self, held));
        for root in Vec::from_iter(over.map(|document| Arc::clone(&document.root))) {
            self.replace_revoked(root, None);
        }
    }

    fn replace_revoked(&mut self, root: Arc<SignedRoot>, new: Option<SignedDocument>) {
        let old = self.signed.revoked.documents.remove(&root.subject);
        if let Some(old) = &old {
            self.change_inventory(|inventory| inventory.remove_document(&old.root));
        }
        if let Some(new) = &new {
            self.change_inventory(|inventory| inventory.add_document(new, Extent::Live));
            self.signed.revoked.documents.insert(root.subject.clone(), new.clone());
        }

        self.store_document(&stored_as(&root.subject), old.as_ref(), new.as_ref());
        self.show_when_stored(root, old.map(|old| old.content), new.map(|new| new.content));
    }
}

pub(super) fn stored_as(subject: &Subject) -> Subject {
    Subject::of(&subject.keyspace, &format!("{}{REVOKED_MARK}", subject.author))
}

/// In `.acl`, a delete also has a record of its own.
fn is_delete(keyspace: &str, key: &[u8], item: &SignedItem) -> bool {
    let is_record_of_delete = keyspace == ACL && key.starts_with(b"deleted/");
    item.value.is_some() == is_record_of_delete && may_outlast_author(item)
}

/// On disk, this follows the author of a revoked document, because a new host may get the same name.
pub(super) const REVOKED_MARK: &str = "\0";
const RECENT_PERIODS: u32 = 30;
