//! Lets services follow their member: out of the usual comparisons when it is no longer live, and out
//! of this node when no identity of its name is remembered. A member that returns signs them anew.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use crate::base::id::NodeId;
use crate::base::policy::SERVICES;
use crate::base::time::Time;
use crate::limits::REMOVED_MEMBERS_MAX;
use crate::membership::record::Standing;
use crate::membership::table::name_hash;
use crate::node::env::Phase;
use crate::node::signed::SignedCx;
use crate::signed::content::{Content, Edits};
use crate::signed::inventory::Extent;
use crate::signed::root::SignedRoot;
use crate::signed::{Authorship, SignedDocument, Subject};

#[derive(Clone, Default)]
pub(super) struct ForgottenServices {
    /// The last version of each dropped document, by the hash of its author.
    versions: BTreeMap<u64, u64>,
    order: VecDeque<u64>,
    /// The changes of the member table that were followed.
    table_index: u64,
    /// The last return of this node for which it has signed.
    returned_at: Option<u64>,
    sign_at: Option<Time>,
}

/// What the member table has of a name.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Author {
    Unknown,
    Left,
    Failed,
    Live { since: Time },
}

impl ForgottenServices {
    pub(super) fn next_deadline(&self) -> Time {
        self.sign_at.unwrap_or(Time::NEVER)
    }

    pub(super) fn last_version(&self, author: u64) -> Option<u64> {
        self.versions.get(&author).copied()
    }

    pub(super) fn remember(&mut self, author: u64, version: u64) {
        if self.versions.insert(author, version).is_none() {
            self.order.push_back(author);
        }
        if self.order.len() > REMOVED_MEMBERS_MAX
            && let Some(oldest) = self.order.pop_front()
        {
            self.versions.remove(&oldest);
        }
    }
}

impl SignedCx<'_> {
    /// Files the services of the members that have changed.
    pub(super) fn follow_services(&mut self) {
        let table = self.swim.table();
        let followed = std::mem::replace(&mut self.signed.forgotten.table_index, table.index());
        if followed == table.index() {
            return;
        }

        let changed = table.changed_since(followed).filter(|&slot| table.in_use(slot));
        let members =
            changed.map(|slot| table.facts(slot)).inspect(|it| self.signed.note_expiry(it));
        let subjects = members.map(|member| Subject::of(SERVICES, &member.name));
        for subject in Vec::from_iter(subjects) {
            self.file_document(&subject);
        }
    }

    /// `None` if this node does not pass the document on. Newcomers do not learn of members that have
    /// left, so they would refuse their services.
    pub(super) fn extent_of(&self, root: &SignedRoot) -> Option<Extent> {
        if let Some(run) = root.run() {
            return self.slot_of_run(run).map(|_| Extent::Live);
        }
        if root.authorship != Authorship::Owners {
            return Some(Extent::Live);
        }
        match self.author(root) {
            Author::Live { .. } => Some(Extent::Live),
            Author::Unknown | Author::Left => None,
            Author::Failed => Some(Extent::All),
        }
    }

    /// Whether these are the services of a name that this node does not know.
    pub(super) fn is_orphan(&self, root: &SignedRoot) -> bool {
        root.authorship == Authorship::Owners && self.author(root) == Author::Unknown
    }

    /// Whether this node takes the version only after a record of its author.
    pub(super) fn awaits_author(&self, root: &SignedRoot) -> bool {
        match root.run() {
            Some(run) => self.slot_of_run(run).is_none(),
            None => self.is_orphan(root),
        }
    }

    /// Whether this node has dropped that version of services, or a later one.
    pub(super) fn has_forgotten(&self, root: &SignedRoot) -> bool {
        let dropped = self.signed.forgotten.versions.get(&name_hash(&root.subject.author));
        if root.authorship != Authorship::Owners || dropped.is_none_or(|&last| root.version > last)
        {
            return false;
        }

        // A new host of that name would otherwise offer nothing while its clock is behind.
        let patience = self.env.config.probe_period * RETURN_PERIODS;
        let has_had_time = match self.author(root) {
            Author::Live { since } => self.env.now.mono.since(since) >= patience,
            Author::Unknown | Author::Left | Author::Failed => false,
        };
        !has_had_time
    }

    /// Returns the services to drop, and remembers their versions.
    pub(super) fn review_services(&mut self) -> Vec<Subject> {
        let roots = self.signed.documents_of(SERVICES).map(|document| &document.root);
        let mut orphans = Vec::from_iter(roots.filter(|root| self.is_orphan(root)).cloned());
        if orphans.is_empty() || !self.signed.is_synced() {
            return Vec::new();
        }

        // After a restart, the members that this node has yet to meet again are not in its table.
        let absent = BTreeSet::from_iter(self.swim.absent().map(|(facts, _)| &*facts.name));
        orphans.retain(|root| !absent.contains(root.certificate().name()));

        for root in &orphans {
            // An author whose record is merely late has no reason to sign anew.
            if self.signed.documents[&root.subject].was_author_known {
                let version = root.version.min(self.env.now.wall_ms);
                self.signed.forgotten.remember(name_hash(root.certificate().name()), version);
            }
        }
        orphans.iter().map(|root| root.subject.clone()).collect()
    }

    /// A node cannot know who has forgotten it. So it signs its services anew after its start, and
    /// after each verdict. A mere suspicion does not count: it is frequent under overload, and every
    /// member would have to check the new signature.
    pub(super) fn run_return(&mut self) {
        let now = self.env.now.mono;
        if !self.signed.is_synced() || self.env.phase != Phase::Running {
            self.signed.forgotten.returned_at = None;
            self.signed.forgotten.sign_at = None;
            return;
        }

        let latest = self.swim.returned_at();
        let has_returned = self.signed.forgotten.returned_at.replace(latest) != Some(latest);
        if has_returned && self.own_services().is_some() {
            // Its record goes first.
            self.signed.forgotten.sign_at.get_or_insert(now + self.env.requested.tick);
        }

        if self.signed.forgotten.sign_at.take_if(|due_at| *due_at <= now).is_some()
            && let Some(own) = self.own_services()
        {
            self.sign_again(&own, self.next_version(SERVICES));
        }
    }

    /// Drops the services of a forgotten identity that had the name of this node.
    pub(super) fn disown_former_services(&mut self) {
        let owner = owner_of(self.own_content(SERVICES));
        if owner.is_some_and(|id| self.swim.table().find(id).is_none())
            && self.may_sign(SERVICES).is_ok()
            && let Err(error) = self.sign(SERVICES, Edits::new())
        {
            self.replica().count_refusal(&error);
        }
    }

    /// A former host of this name may have signed with a clock that was ahead, and this node did not
    /// find that version at its start. Returns whether it has signed its own services above it.
    pub(super) fn outbids(&mut self, root: &SignedRoot, content: &Content) -> bool {
        if root.authorship != Authorship::Owners || *root.subject.author != *self.swim.me().name {
            return false;
        }

        let table = self.swim.table();
        let owner = owner_of(content).and_then(|id| table.find(id));
        let is_former = owner.is_none_or(|slot| !table.is_live(slot));
        let Some(own) = self.own_services().filter(|_| is_former && self.signed.is_synced()) else {
            return false;
        };

        self.sign_again(&own, root.version + 1);
        !self.lacks(root)
    }

    /// The services that this identity has offered.
    fn own_services(&self) -> Option<SignedDocument> {
        let document = self.signed.document(&self.own_subject(SERVICES))?;
        (owner_of(&document.content) == Some(self.env.id)).then(|| document.clone())
    }

    fn author(&self, root: &SignedRoot) -> Author {
        let table = self.swim.table();
        let mut author = Author::Unknown;
        table.each_named(root.certificate().name(), |slot| {
            let identity = match table.standing(slot) {
                _ if table.is_live(slot) => Author::Live { since: table.since(slot) },
                Standing::Left | Standing::Retired => Author::Left,
                _ => Author::Failed,
            };
            author = author.max(identity);
        });
        author
    }
}

fn owner_of(services: &Content) -> Option<NodeId> {
    services.keys().next()?.first_chunk().map(|id| NodeId(*id))
}

/// The new signature of a member that has returned reaches all others within this many probe periods.
const RETURN_PERIODS: u32 = 30;
