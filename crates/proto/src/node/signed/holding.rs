//! Decides which documents this node holds, and keeps their fingerprint.

use std::sync::Arc;
use std::time::Duration;

use crate::base::id::NodeId;
use crate::base::time::Time;
use crate::io::Alarm;
use crate::limits::{DOCUMENTS_MAX, PROTECTED_MAX};
use crate::node::signed::ahead::is_ahead;
use crate::node::signed::{Held, Signed, SignedCx};
use crate::signed::change::SignedChange;
use crate::signed::content::{Blob, Blobs, Content};
use crate::signed::inventory::Inventory;
use crate::signed::retained::Version;
use crate::signed::root::SignedRoot;
use crate::signed::{Authorship, SignedDocument, Subject};
use crate::trust::{Flaw, is_bound};

const ROOT: &str = "a signed root";
pub(super) const CONTENT: &str = "the content of a signed document";
pub(super) const MISMATCH: &str = "it does not match the signed root";

/// How this node has come by a version.
#[derive(Clone, Copy)]
pub(super) enum Learned<'a> {
    Own,
    /// A peer has pushed its records.
    Change(&'a SignedChange),
    /// A peer has pushed its root.
    Root,
    Comparison,
}

impl Signed {
    fn rest_until(&self, subject: &Subject) -> Time {
        let held = self.documents.get(subject).map(|held| held.rest_until);
        let refused = self.refused.get(subject).map(|refused| refused.rest_until);
        held.max(refused).unwrap_or(Time::ZERO)
    }

    /// The node must hold no other version of it.
    pub(super) fn hold(&mut self, held: Held) {
        self.sizes.add(&held.document);
        self.documents.insert(held.document.root.subject.clone(), held);
    }

    /// The documents that count whole.
    pub(super) fn offered(&self) -> impl Iterator<Item = &SignedDocument> {
        self.documents.values().filter(|held| !held.is_withdrawn).map(|held| &held.document)
    }

    /// The limit that a first version of this document would exceed.
    pub(super) fn limit_for(&self, root: &SignedRoot) -> Option<(&'static str, usize)> {
        let protected = || self.documents.keys().filter(|it| it.author.is_empty()).count();
        if self.documents.contains_key(&root.subject) {
            None
        } else if self.documents.len() >= DOCUMENTS_MAX {
            Some(("signed documents", DOCUMENTS_MAX))
        } else {
            let is_full = root.authorship == Authorship::Publishers && protected() >= PROTECTED_MAX;
            is_full.then_some(("protected keyspaces", PROTECTED_MAX))
        }
    }
}

impl SignedCx<'_> {
    /// Whether this node has seen the content of a version, and would not take it now either.
    pub(super) fn is_rejected(&self, root: &SignedRoot) -> bool {
        self.signed.rejected.contains(&root.print) || self.is_still_refused(root)
    }

    pub(super) fn lacks(&self, root: &SignedRoot) -> bool {
        if let Some(run) = root.run() {
            return self.lacks_keys(root, run);
        }
        if self.is_revoked(root) {
            return self.signed.revoked.awaits(root, self.env.now.mono);
        }

        let held = self.signed.documents.get(&root.subject);
        held.is_none_or(|held| root.replaces(&held.document.root) || self.signed.is_stray(held))
            && !self.has_forgotten(root)
    }

    /// Whether a document has lately changed so much that its next version has to wait. Before
    /// its first sync, a node must skip no version, or it could sign above an old one of its own.
    pub(super) fn rests(&self, subject: &Subject) -> bool {
        self.signed.is_synced() && self.signed.rest_until(subject) > self.env.now.mono
    }

    /// Whether a root from a peer is newer than what this node holds, and properly signed.
    pub(super) fn wants(&mut self, root: &Arc<SignedRoot>) -> bool {
        let now = self.env.now.wall_ms;
        if is_ahead(root, now) {
            self.signed.on_shared(&root.subject, self.env.now.mono);
        }
        if !self.lacks(root) || self.is_rejected(root) {
            return false;
        }
        if let Some(run) = root.run() {
            return self.accepts_keys(root, run);
        }
        let verifier = match self.is_revoked(root) {
            true => Arc::new(self.guard().verifier.without_revocations()),
            false => Arc::clone(&self.guard().verifier),
        };
        if let Err(flaw) = root.screen(&verifier, now) {
            // Peers learn of a revocation or of the time a little earlier or later.
            if flaw == Flaw::Foreign {
                self.env.report_foreign(root.certificate().name());
            }
            return false;
        }
        if !root.has_role() {
            self.env.reject(ROOT, "its author's certificate lacks the role");
            return false;
        }
        if let Some((what, max)) = self.signed.limit_for(root) {
            self.env.alarm(Alarm::Full { what, max });
            return false;
        }
        if !self.env.may_check() {
            return false;
        }
        if root.check(&verifier, now).is_err() {
            self.env.reject_forgery(ROOT);
            return false;
        }
        if is_ahead(root, now) {
            self.report_ahead(root);
            return false;
        }
        self.signed.lag.on_wanted(root, self.env.now.mono);
        true
    }

    /// Lets a root use a certificate that this node holds, which saves its memory and its check.
    pub(super) fn share_certificate(&self, mut root: SignedRoot) -> Arc<SignedRoot> {
        if let Some(held) = self.signed.document(&root.subject) {
            root.share_certificate(held.root.shared_certificate());
        }
        if let Some(name) = root.shared_certificate().map(|certificate| certificate.name()) {
            let table = self.swim.table();
            let proof = table.find_name(name).and_then(|slot| table.facts(slot).proof.as_ref());
            root.share_certificate(proof.map(|proof| &proof.certificate));
        }
        Arc::new(root)
    }

    /// Takes a version whose blobs are all here. Returns false if it is of no use.
    pub(super) fn complete(
        &mut self,
        root: Arc<SignedRoot>,
        top: Blob,
        arrived: &Blobs,
        learned: Learned<'_>,
    ) -> bool {
        let before = self.signed.content(&root.subject);
        let Ok(content) = Content::assemble(top, before, arrived, root.authorship.limits()) else {
            self.reject_content(&root);
            return false;
        };
        self.take(root, content, learned)
    }

    /// Takes the content of a checked root from a peer. Returns false if it is of no use.
    pub(super) fn take(
        &mut self,
        root: Arc<SignedRoot>,
        content: Content,
        learned: Learned<'_>,
    ) -> bool {
        self.signed.lag.on_content(&root);

        // A revocation or another record may have arrived since the root.
        let is_revoked = self.is_revoked(&root);
        let counts = match root.run() {
            Some(run) => self.slot_of_run(run).is_some(),
            None => root.screen(&self.guard().verifier, self.env.now.wall_ms).is_ok(),
        };
        if !is_revoked && !counts {
            return false;
        }

        let (keys_max, bytes_max) = root.authorship.limits();
        let fits = content.key_count() <= keys_max && content.bytes() <= bytes_max;
        if !fits || !has_own_keys(&root, &content, self.signed.content(&root.subject)) {
            self.reject_content(&root);
            return false;
        }

        let document = SignedDocument { root, content: Arc::new(content) };
        if is_revoked {
            self.keep_revoked(document);
        } else if !self.outbids(&document.root, &document.content) && !self.refuses(&document) {
            self.install(document, learned);
        }
        true
    }

    fn reject_content(&mut self, root: &SignedRoot) {
        self.signed.lag.on_content(root);
        self.signed.rejected.truncate(REJECTED_MAX - 1);
        self.signed.rejected.push_front(root.print);

        // The author has signed this content, so the relay is not to blame.
        self.blaming(self.author_of(root), |node| {
            node.env.reject(ROOT, "its content is invalid, or not its author's to write");
        });
    }

    /// Makes a complete version the one that this node holds, and passes it on.
    pub(super) fn install(&mut self, new: SignedDocument, learned: Learned<'_>) {
        assert_eq!(new.content.hash, new.root.hash, "only what was signed is held");
        let subject = new.root.subject.clone();
        let now = self.env.now;
        let period = self.env.config.probe_period;
        let sum_before = self.fingerprint().present.all;

        let held = Held::new(new.clone(), now.mono, self.rest_after(&new, learned));
        let old = self.take_document(&subject);
        self.signed.hold(held);
        self.file_document(&subject);
        self.signed.lag.on_content(&new.root);
        self.env.stats.documents_installed += 1;

        let fingerprint = self.fingerprint();
        let added = fingerprint.present.all.wrapping_sub(sum_before);
        fingerprint.on_version(new.root.version, added, now, period);

        self.store_document(&subject, old.as_ref(), Some(&new));
        if let Some(old) = &old {
            self.signed.retained.on_replaced(Version::of(old), now.mono);
        }
        if let Some(old) = old.as_ref().filter(|_| new.root.authorship == Authorship::Publishers) {
            self.report_if_lost(old, &new);
        }

        let before = old.map(|old| old.content);
        self.spread(before.as_deref().unwrap_or(Content::empty()), &new, learned);
        match new.root.run() {
            Some(run) => self.show_keys(run, new.content),
            None => self.show_when_stored(new.root, before, Some(new.content)),
        }
        self.end_refusal(&subject);
    }

    /// No author can make the others take more than 200 versions or a megabyte a second.
    pub(super) fn rest_after(&self, new: &SignedDocument, learned: Learned<'_>) -> Time {
        let now = self.env.now.mono;
        let paid_until = self.signed.rest_until(&new.root.subject).max(now - SAVED_REST);

        let added = new.content.bytes_not_in(self.signed.content(&new.root.subject));
        let rest_for = |bytes: usize| Duration::from_micros(bytes as u64);
        match learned {
            Learned::Own => paid_until,
            // Its leaves were only hashed here, which is much cheaper than to fetch and read them.
            Learned::Change(change) => {
                paid_until + VERSION_REST + rest_for(change.bytes() + added / 32)
            }
            Learned::Root | Learned::Comparison => paid_until + VERSION_REST + rest_for(added),
        }
    }

    pub(super) fn take_document(&mut self, subject: &Subject) -> Option<SignedDocument> {
        let held = self.signed.documents.remove(subject)?;
        self.signed.sizes.remove(&held.document);
        if held.filed.is_some() {
            self.change_inventory(|inventory| inventory.remove_document(&held.document.root));
        }
        Some(held.document)
    }

    /// Brings the inventory up to date about a held document.
    pub(super) fn file_document(&mut self, subject: &Subject) {
        let Some(document) = self.signed.document(subject).cloned() else { return };
        let extent = self.extent_of(&document.root);
        let is_author_known = !self.is_orphan(&document.root);
        let held = self.signed.documents.get_mut(subject).expect("found above");
        held.was_author_known |= is_author_known;

        let (root, sound) = (&document.root, &mut self.signed.sound_ms);
        match root.authorship {
            _ if held.ahead.is_some() || !is_author_known => sound.end = 0,
            Authorship::Owners => sound.end = sound.end.min(root.certificate().grant.expires_ms),
            // If the clock is set back, the version may be ahead.
            Authorship::Publishers => sound.start = sound.start.max(root.version),
            Authorship::Shared(_) | Authorship::Runs => {}
        }

        let filed = extent.filter(|_| !held.is_withdrawn);
        if std::mem::replace(&mut held.filed, filed) != filed {
            self.change_inventory(|inventory| match filed {
                Some(extent) => inventory.add_document(&document, extent),
                None => inventory.remove_document(&document.root),
            });
        }
    }

    pub(super) fn change_inventory(&mut self, change: impl FnOnce(&mut Inventory)) {
        change(&mut self.signed.inventory);
        self.fingerprint().present = self.signed.inventory.sums();
    }

    /// Drops the documents whose certificate no longer counts, and the services of forgotten names.
    pub(super) fn review_documents(&mut self) {
        let (verifier, now) = (Arc::clone(&self.guard().verifier), self.env.now.wall_ms);
        let mut dropped = self.review_versions();
        dropped.extend(self.review_services());
        for held in self.signed.documents.values_mut() {
            let root = &held.document.root;
            let is_flawed = root.screen(&verifier, now).is_err();
            held.is_withdrawn = is_flawed || held.ahead.is_some();
            if is_flawed && root.authorship != Authorship::Publishers {
                dropped.push(root.subject.clone());
            }
        }
        for subject in dropped {
            let Some(old) = self.take_document(&subject) else { continue };
            self.store_document(&subject, Some(&old), None);

            // The pull that has brought the revocation may have brought a later version too.
            let kept = self.signed.revoked.documents.get(&subject);
            if self.is_revoked(&old.root) && kept.is_none_or(|kept| !kept.root.replaces(&old.root))
            {
                self.keep_revoked(old.clone());
            }
            self.show_when_stored(old.root, Some(old.content), None);
        }
        self.review_revoked();
        self.review_refusals();

        for subject in Vec::from_iter(self.signed.documents.keys().cloned()) {
            self.file_document(&subject);
        }
    }
}

/// Whether a version changes only keys that its author may write.
pub(super) fn has_own_keys(root: &SignedRoot, content: &Content, before: &Content) -> bool {
    let mut checked = None;
    root.authorship != Authorship::Owners
        || content.edits_since(before).keys().all(|key| {
            let Some(owner) = key.first_chunk().map(|id| NodeId(*id)) else { return false };
            checked.replace(owner) == Some(owner) || is_bound(owner, root.certificate().name())
        })
}

const REJECTED_MAX: usize = 256;
const VERSION_REST: Duration = Duration::from_millis(5);
/// A document that was calm may have a burst of versions.
const SAVED_REST: Duration = Duration::from_secs(1);
