//! Decides which documents and revocations this node holds, and keeps their fingerprint.

use std::sync::Arc;
use std::time::Duration;

use crate::base::hash::content_address;
use crate::base::id::NodeId;
use crate::io::{Alarm, Event};
use crate::limits::{DOCUMENTS_MAX, PROTECTED_MAX};
use crate::node::signed::ahead::is_ahead;
use crate::node::signed::{Held, Signed, SignedCx};
use crate::signed::content::Content;
use crate::signed::retained::Version;
use crate::signed::root::SignedRoot;
use crate::signed::{Authorship, SignedDocument, Subject};
use crate::trust::delegation::Delegation;
use crate::trust::revocation::Revocation;
use crate::trust::verifier::Verifier;
use crate::trust::{Flaw, is_bound};
use crate::wire::codec::Decoded;
use crate::wire::frame::{kind, put_frame};

pub(super) const ROOT: &str = "a signed root";
const REVOCATION: &str = "a revocation";

/// A revocation or a delegation, as it travels.
#[derive(Clone, Copy)]
pub(super) struct Statement<'a> {
    kind: u8,
    pub name: &'a str,
    bytes: &'a [u8],
}

impl Statement<'_> {
    /// Those of the trusted authorities. Revocations come first, because they can end the others.
    pub(super) fn all(verifier: &Verifier) -> impl Iterator<Item = Statement<'_>> {
        let revocations = verifier.revocations().map(|it| (kind::REVOCATION, &it.name, it.bytes()));
        let delegations =
            verifier.delegations().map(|it| (kind::DELEGATION, &it.scope.issuer, it.bytes()));
        revocations.chain(delegations).map(|(kind, name, bytes)| Statement { kind, name, bytes })
    }

    /// Its part in fingerprints.
    pub(super) fn print(self) -> u64 {
        content_address(self.bytes) as u64
    }

    pub(super) fn put(self, out: &mut Vec<u8>) {
        put_frame(out, self.kind, |out| out.extend_from_slice(self.bytes));
    }
}

impl Signed {
    /// The documents that this node passes on.
    pub(super) fn passed_on(&self) -> impl Iterator<Item = &SignedDocument> {
        self.offered().chain(self.revoked.documents.values())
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
    pub(super) fn lacks(&self, root: &SignedRoot) -> bool {
        if self.is_revoked(root) {
            return self.signed.revoked.awaits(root, self.env.now.mono);
        }

        let held = self.signed.documents.get(&root.subject);
        held.is_none_or(|held| root.replaces(&held.document.root) || self.signed.is_stray(held))
    }

    /// Whether a root from a peer is newer than what this node holds, and properly signed.
    pub(super) fn wants(&mut self, root: &SignedRoot) -> bool {
        let now = self.env.now.wall_ms;
        if is_ahead(root, now) {
            self.signed.on_shared(&root.subject, self.env.now.mono);
        }
        if !self.lacks(root) || self.signed.pulls.is_rejected(root) {
            return false;
        }
        let verifier = match self.is_revoked(root) {
            true => Arc::new(self.guard().verifier.without_revocations()),
            false => Arc::clone(&self.guard().verifier),
        };
        if let Err(flaw) = root.screen(&verifier, now) {
            // Peers learn of a revocation or of the time a little earlier or later.
            if flaw == Flaw::Foreign {
                self.env.report_foreign(root.certificate.name());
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
        true
    }

    /// Makes a complete version the one that this node holds.
    pub(super) fn install(&mut self, new: SignedDocument) {
        let (subject, now) = (new.root.subject.clone(), self.env.now.mono);
        let old = self.take_document(&subject);
        let is_new = |hash| !old.as_ref().is_some_and(|old| old.content.blobs.contains_key(hash));
        let added = new.content.blobs.iter().filter(|it| is_new(it.0)).map(|it| it.1.len());
        let rest = Duration::from_micros(added.sum::<usize>().saturating_sub(FREE_BYTES) as u64);
        self.add_to_sum(new.root.print as u64);
        let held = Held::new(new.clone(), now, now + rest);
        self.signed.documents.insert(subject.clone(), held);
        self.env.stats.documents_installed += 1;
        self.store_document(&subject, old.as_ref(), Some(&new));
        if let Some(old) = &old {
            self.signed.retained.on_replaced(Version::of(old), now);
        }
        if let Some(old) = old.as_ref().filter(|_| new.root.authorship == Authorship::Publishers) {
            self.report_if_lost(old, &new);
        }
        self.show_when_stored(new.root, old.map(|old| old.content), Some(new.content));
    }

    fn take_document(&mut self, subject: &Subject) -> Option<SignedDocument> {
        let held = self.signed.documents.remove(subject)?;
        if !held.is_withdrawn {
            self.add_to_sum((held.document.root.print as u64).wrapping_neg());
        }
        Some(held.document)
    }

    pub(super) fn add_to_sum(&mut self, print: u64) {
        let guard = self.guard_mut();
        guard.sum = guard.sum.wrapping_add(print);
    }

    /// Drops the documents whose certificate no longer counts, and adds up the fingerprint again.
    pub(super) fn review_documents(&mut self) {
        let (verifier, now) = (Arc::clone(&self.guard().verifier), self.env.now.wall_ms);
        let mut dropped = self.review_versions();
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
            if self.is_revoked(&old.root) && kept.is_none_or(|kept| old.root.replaces(&kept.root)) {
                self.keep_revoked(old.clone());
            }
            self.show_when_stored(old.root, Some(old.content), None);
        }
        self.review_revoked();

        let documents = self.signed.passed_on().map(|document| document.root.print as u64);
        let prints = documents.chain(Statement::all(&verifier).map(Statement::print));
        self.guard_mut().sum = prints.fold(0, u64::wrapping_add);
    }

    /// Handles a delegation from a peer. Returns whether it is new.
    pub(crate) fn on_delegation(&mut self, body: &[u8]) -> Decoded<bool> {
        let delegation = Delegation::decode(body)?;
        if self.guard().verifier.has_delegation(&delegation) || !self.env.may_check() {
            return Ok(false);
        }
        let checked = self.guard().verifier.check_delegation(&delegation);
        match checked {
            Ok(()) => self.delegate(delegation),
            Err(Flaw::Forged) => self.env.reject_forgery("a delegation"),
            Err(_) => self.env.report_foreign(&delegation.scope.issuer),
        }
        Ok(checked.is_ok())
    }

    /// Adds a delegation that was checked.
    pub(crate) fn delegate(&mut self, delegation: Delegation) {
        if self.guard().verifier.has_delegation(&delegation) {
            return;
        }
        if self.signed.pulls.is_synced() {
            self.signed.fresh.add_statement(kind::DELEGATION, delegation.bytes());
        }
        self.store_delegation(&delegation);
        Arc::make_mut(&mut self.guard_mut().verifier).delegate(delegation);
        self.signed.review_soon();
    }

    /// Handles a revocation from a peer. Returns whether it is new.
    pub(crate) fn on_revocation(&mut self, body: &[u8]) -> Decoded<bool> {
        let revocation = Revocation::decode(body)?;
        if !self.guard().verifier.lacks(&revocation) || !self.env.may_check() {
            return Ok(false);
        }
        let checked = self.guard().verifier.check_revocation(&revocation);
        match checked {
            Ok(()) => self.revoke(revocation),
            Err(Flaw::Forged) => self.env.reject_forgery(REVOCATION),
            Err(_) => self.env.report_foreign(&revocation.name),
        }
        Ok(checked.is_ok())
    }

    /// Adds a revocation that was checked.
    pub(crate) fn revoke(&mut self, revocation: Revocation) {
        if !self.guard().verifier.lacks(&revocation) {
            return;
        }
        // Those that a new node finds in its file or fetches first are old.
        let is_recent = self.signed.pulls.is_synced();
        if is_recent {
            let alarm = Alarm::Revoked { name: revocation.name.clone() };
            self.env.out.event(Event::Alarm(alarm));
            self.signed.fresh.add_statement(kind::REVOCATION, revocation.bytes());
        }
        self.signed.revoked.on_revocation(&revocation.name, self.env.now.mono);
        self.store_revocation(&revocation);
        Arc::make_mut(&mut self.guard_mut().verifier).revoke(revocation);
        self.signed.review_soon();
    }
}

/// Whether a document has only keys that its author may write.
pub(super) fn has_own_keys(root: &SignedRoot, content: &Content) -> bool {
    let mut checked = None;
    root.authorship != Authorship::Owners
        || content.items.keys().all(|key| {
            let Some(owner) = key.first_chunk().map(|id| NodeId(*id)) else { return false };
            checked.replace(owner) == Some(owner) || is_bound(owner, root.certificate.name())
        })
}

/// Each further byte of a change delays the next fetch of its document by a microsecond. So no
/// member can make the others decode and store more than a megabyte a second.
const FREE_BYTES: usize = 64 * 1024;
