//! Keeps documents and revocations on disk. A protected keyspace shows a version only once it is
//! stored, so that a restart never brings back an older one.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use crate::base::policy::SERVICES;
use crate::base::time::Time;
use crate::io::{CommandError, CommandId, Reply};
use crate::node::signed::revoked::{REVOKED_MARK, stored_as};
use crate::node::signed::{Held, Signed, SignedCx};
use crate::signed::collection::Collection;
use crate::signed::content::{Blob, BlobHash, Content};
use crate::signed::health::differ_only_in_health;
use crate::signed::inventory::Extent;
use crate::signed::root::SignedRoot;
use crate::signed::{Authorship, SignedDocument, Subject};
use crate::state::disk::{DiskChange, signed_change};
use crate::trust::delegation::Delegation;
use crate::trust::revocation::Revocation;
use crate::trust::verifier::Verifier;
use crate::wire::codec::put_bytes;

/// What the disk does not have yet, and what waits for that.
pub(super) struct Unstored {
    changes: BTreeMap<Vec<u8>, Option<Vec<u8>>>,
    /// The stored version and the present one. Those between them never reach the disk.
    documents: BTreeMap<Subject, [Option<SignedDocument>; 2]>,
    store_at: Time,
    /// The same for the services of other members in which only the health has changed.
    health_changes: BTreeMap<Subject, [Option<SignedDocument>; 2]>,
    store_health_at: Time,
    /// When to delete further revocations of a retired authority.
    forget_at: Time,
    /// Each with its transaction, once that was sent.
    waiting: VecDeque<(Option<u64>, AfterStoring)>,
}

enum AfterStoring {
    Reply(CommandId, Reply),
    Show(Arc<SignedRoot>, Option<Arc<Content>>, Option<Arc<Content>>),
}

impl Default for Unstored {
    fn default() -> Unstored {
        Unstored {
            changes: BTreeMap::new(),
            documents: BTreeMap::new(),
            store_at: Time::NEVER,
            health_changes: BTreeMap::new(),
            store_health_at: Time::NEVER,
            forget_at: Time::NEVER,
            waiting: VecDeque::new(),
        }
    }
}

impl Unstored {
    pub(super) fn next_deadline(&self) -> Time {
        self.store_at.min(self.store_health_at).min(self.forget_at)
    }

    fn include_health(&mut self) {
        (self.store_at, self.store_health_at) = (Time::ZERO, Time::NEVER);
        for (of, versions) in std::mem::take(&mut self.health_changes) {
            let other = self.documents.insert(of, versions);
            assert!(other.is_none(), "a document waits in one of the two maps");
        }
    }
}

impl Signed {
    /// All documents and revocations, as a data directory would hold them.
    pub(crate) fn encoded(&self, verifier: &Verifier) -> Vec<(Vec<u8>, Vec<u8>)> {
        let valid = self.documents.iter().map(|(of, held)| (of.clone(), &held.document));
        let revoked = self.revoked.documents.iter().map(|(of, document)| (stored_as(of), document));
        let documents = valid.chain(revoked);
        let changes = documents.flat_map(|(of, document)| changes(&of, None, Some(document)));
        let all = changes.chain(verifier.all_revocations().map(revocation_change));
        let all = all.chain(verifier.delegations().map(delegation_change));
        all.filter_map(|(at, value)| Some((at, value?))).collect()
    }
}

/// Adds the stored revocations and delegations. `pairs` are those of signed state.
pub(crate) fn recover_verifier(pairs: &[(Vec<u8>, Vec<u8>)], verifier: &mut Verifier) {
    let stored = pairs.iter().filter(|(at, _)| at.first() == Some(&REVOCATION));
    stored.flat_map(|(_, value)| Revocation::decode(value)).for_each(|it| verifier.revoke(it));
    let stored = pairs.iter().filter(|(at, _)| at.first() == Some(&DELEGATION));
    stored.flat_map(|(_, value)| Delegation::decode(value)).for_each(|it| verifier.delegate(it));
}

impl SignedCx<'_> {
    /// Takes the stored documents. Peers supply a damaged one again.
    pub(crate) fn recover(&mut self, pairs: &[(Vec<u8>, Vec<u8>)]) {
        let of_class = |class| pairs.iter().filter(move |(at, _)| at.first() == Some(&class));
        let blobs = of_class(BLOB).map(|(_, bytes)| Blob::new(bytes));
        let blobs: BTreeMap<BlobHash, Arc<[u8]>> = blobs.map(|it| (it.hash, it.bytes)).collect();
        let proofs = self.swim.absent().filter_map(|(facts, _)| facts.proof.as_ref());
        let certificates = proofs.map(|proof| Arc::clone(&proof.certificate));
        let certificates = BTreeMap::from_iter(certificates.map(|it| (it.key, it)));
        let read = |bytes: &[u8]| {
            let mut root = SignedRoot::decode(bytes).ok()?;
            root.share_certificate(certificates.get(&root.certificate().key));
            let top = Blob { hash: root.hash, bytes: blobs.get(&root.hash)?.clone() };
            let content =
                Content::assemble(top, Content::empty(), &blobs, root.authorship.limits()).ok()?;
            Some(SignedDocument { root: Arc::new(root), content: Arc::new(content) })
        };
        for (place, bytes) in of_class(ROOT) {
            let Some(document) = read(bytes) else {
                self.env.journal.unreadable += 1;
                continue;
            };
            let SignedDocument { root, content } = document.clone();
            if place.ends_with(REVOKED_MARK.as_bytes()) && !root.subject.author.is_empty() {
                self.change_inventory(|inventory| inventory.add_document(&document, Extent::Live));
                self.signed.revoked.documents.insert(root.subject.clone(), document);
            } else {
                self.signed.hold(Held::new(document, self.env.now.mono, Time::ZERO));
            }
            self.show(root, None, Some(&content));
        }

        self.signed.revoked.is_newcomer = self.signed.documents.is_empty();
        self.review_statements();
        self.review_documents();
    }

    pub(super) fn store_document(
        &mut self,
        of: &Subject,
        old: Option<&SignedDocument>,
        new: Option<&SignedDocument>,
    ) {
        if !self.env.config.durable || self.signed.collection != Collection::SignedState {
            return;
        }

        let now = self.env.now.mono;
        let unstored = &mut self.signed.unstored;
        if let Some([_, present]) = unstored.documents.get_mut(of) {
            *present = new.cloned();
            return;
        }

        let is_their_service = is_service_of_another(of, &self.swim.me().name);
        let is_only_health = is_their_service
            && old
                .zip(new)
                .is_some_and(|(old, new)| differ_only_in_health(&old.content, &new.content));
        let stored = unstored.health_changes.remove(of).map_or(old.cloned(), |[stored, _]| stored);
        let versions = [stored, new.cloned()];

        if is_only_health {
            unstored.health_changes.insert(of.clone(), versions);
            unstored.store_health_at = unstored.store_health_at.min(now + HEALTH_DELAY);
        } else {
            let delay = if is_their_service { SERVICES_DELAY } else { STORE_DELAY };
            unstored.documents.insert(of.clone(), versions);
            unstored.store_at = unstored.store_at.min(now + delay);
        }
    }

    pub(super) fn store_revocation(&mut self, revocation: &Revocation) {
        self.store_at_once(revocation_change(revocation));
    }

    pub(super) fn store_delegation(&mut self, delegation: &Delegation) {
        self.store_at_once(delegation_change(delegation));
    }

    /// Deletes the revocations of the authorities that are no longer trusted, a few in each turn.
    pub(super) fn forget_retired(&mut self) {
        if self.guard().verifier.retired().is_none() {
            self.signed.unstored.forget_at = Time::NEVER;
            return;
        }

        let verifier = Arc::make_mut(&mut self.guard_mut().verifier);
        let retired = std::iter::from_fn(|| verifier.take_retired()).take(FORGOTTEN_PER_TURN);
        for revocation in Vec::from_iter(retired) {
            let (place, _) = revocation_change(&revocation);
            self.store_at_once((place, None));
        }
        self.signed.unstored.forget_at = self.env.now.mono + FORGET_PAUSE;
    }

    fn store_at_once(&mut self, change: DiskChange) {
        if self.env.config.durable {
            self.signed.unstored.changes.extend([change]);
            self.signed.unstored.store_at = Time::ZERO;
        }
    }

    pub(super) fn show_when_stored(
        &mut self,
        root: Arc<SignedRoot>,
        old: Option<Arc<Content>>,
        new: Option<Arc<Content>>,
    ) {
        match root.authorship {
            Authorship::Publishers => self.after_storing(AfterStoring::Show(root, old, new)),
            _ => self.show(root, old.as_deref(), new.as_deref()),
        }
    }

    pub(super) fn reply_when_stored(&mut self, command: CommandId, reply: Reply) {
        self.after_storing(AfterStoring::Reply(command, reply));
    }

    fn after_storing(&mut self, then: AfterStoring) {
        if !self.env.config.durable {
            return self.finish(then, true);
        }
        self.signed.unstored.waiting.push_back((None, then));
        self.signed.unstored.store_at = Time::ZERO;
    }

    fn finish(&mut self, then: AfterStoring, is_stored: bool) {
        match then {
            AfterStoring::Reply(command, reply) if is_stored => self.env.reply(command, Ok(reply)),
            AfterStoring::Reply(command, _) => {
                self.env.reply(command, Err(CommandError::OutcomeUnknown));
            }
            // A node whose disk has failed must not be left with an old configuration.
            AfterStoring::Show(root, old, new) => self.show(root, old.as_deref(), new.as_deref()),
        }
    }

    pub(super) fn run_storing(&mut self) {
        if self.signed.unstored.forget_at <= self.env.now.mono {
            self.forget_retired();
        }
        if self.signed.unstored.store_health_at <= self.env.now.mono {
            self.signed.unstored.include_health();
        }
        if self.signed.unstored.store_at <= self.env.now.mono {
            self.store_now(SERVICES_BYTES_MAX);
        }
    }

    /// Stores the health of other members too.
    pub(crate) fn store_all(&mut self) {
        self.signed.unstored.include_health();
        self.store_now(usize::MAX);
    }

    /// Stores about so many bytes of the services of other members, and all else. A transaction
    /// takes twice its size in memory, which the process would keep.
    fn store_now(&mut self, mut room: usize) {
        let (unstored, me) = (&mut self.signed.unstored, &self.swim.me().name);
        let fits = |of: &Subject, [_, present]: &mut [Option<SignedDocument>; 2]| {
            if !is_service_of_another(of, me) {
                return true;
            }
            let has_room = room > 0;
            room = room.saturating_sub(present.as_ref().map_or(0, |it| it.content.bytes()));
            has_room
        };
        for (of, [stored, present]) in unstored.documents.extract_if(.., fits) {
            self.env.journal.member_changes.extend(changes(&of, stored.as_ref(), present.as_ref()));
        }
        unstored.store_at = if unstored.documents.is_empty() {
            Time::NEVER
        } else {
            self.env.now.mono + STORE_PAUSE
        };

        self.env.journal.member_changes.append(&mut self.signed.unstored.changes);
        self.replica().flush_disk(true);
        let seq = self.env.journal.persist_seq;
        self.signed.unstored.waiting.iter_mut().for_each(|it| it.0 = it.0.or(Some(seq)));
        self.on_disk_event();
    }

    /// Goes on with what has waited for the transactions that have succeeded or failed.
    pub(crate) fn on_disk_event(&mut self) {
        let (has_failed, upto) = (self.replica.has_disk_failed(), self.env.journal.durable_upto);
        let is_over = |it: &mut (Option<u64>, _)| it.0.is_some_and(|seq| has_failed || seq <= upto);
        while let Some((_, then)) = self.signed.unstored.waiting.pop_front_if(is_over) {
            self.finish(then, !has_failed);
        }
    }
}

fn is_service_of_another(document: &Subject, me: &str) -> bool {
    *document.keyspace == *SERVICES && *document.author != *me
}

/// What turns the stored version of a document into another one.
fn changes(
    of: &Subject,
    old: Option<&SignedDocument>,
    new: Option<&SignedDocument>,
) -> Vec<DiskChange> {
    let place = |class: u8, hash: &[u8]| {
        let mut at = vec![class];
        put_bytes(&mut at, of.keyspace.as_bytes());
        put_bytes(&mut at, of.author.as_bytes());
        [&at, hash].concat()
    };
    let [before, after] = [old, new].map(|document| document.map(|document| &*document.content));
    let removed = blobs_only_in(before, after).into_iter().map(|blob| (blob.hash, None));
    let added = blobs_only_in(after, before).into_iter().map(|blob| (blob.hash, Some(blob.bytes)));
    let change = |(hash, bytes): (BlobHash, Option<Arc<[u8]>>)| {
        signed_change(&place(BLOB, &hash), bytes.as_deref())
    };
    let root = signed_change(&place(ROOT, &[]), new.map(|it| it.root.bytes()));
    removed.chain(added).map(change).chain([root]).collect()
}

fn blobs_only_in(content: Option<&Content>, other: Option<&Content>) -> Vec<Blob> {
    match (content, other) {
        (Some(content), Some(other)) => content.blobs_not_in(other).collect(),
        (Some(content), None) => content.blobs().collect(),
        (None, _) => Vec::new(),
    }
}

fn revocation_change(revocation: &Revocation) -> DiskChange {
    let at = [&[REVOCATION], &revocation.authority.0[..], revocation.name.as_bytes()].concat();
    signed_change(&at, Some(revocation.bytes()))
}

fn delegation_change(delegation: &Delegation) -> DiskChange {
    let at = [&[DELEGATION], &delegation.id.0[..]].concat();
    signed_change(&at, Some(delegation.bytes()))
}

/// The first byte of a key. Roots and revocations begin with the version of their format, and a
/// root's format covers its blobs.
const ROOT: u8 = b'D';
const BLOB: u8 = b'B';
const REVOCATION: u8 = b'R';
const DELEGATION: u8 = b'I';
/// Documents of other members are stored together. If a crash loses one, a pull brings it again.
const STORE_DELAY: Duration = Duration::from_millis(500);
/// Some service changes all the time, and a node is not ready before it has compared them anyway.
const SERVICES_DELAY: Duration = Duration::from_secs(10);
/// Health changes far more often, and each transaction writes whole pages.
const HEALTH_DELAY: Duration = Duration::from_secs(300);
const SERVICES_BYTES_MAX: usize = 512 * 1024;
/// Between the transactions of a large catalog.
const STORE_PAUSE: Duration = Duration::from_millis(100);
const FORGOTTEN_PER_TURN: usize = 500;
const FORGET_PAUSE: Duration = Duration::from_millis(100);
