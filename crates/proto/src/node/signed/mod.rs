//! Holds the signed state of a node that signs, and keeps it equal to that of its peers. A node with
//! signatures off does not have this component.
//!
//! A second instance holds the keys of members, once any member has some. It spreads, compares and
//! fetches documents in the same way. Its rules are in `runs` and `own_keys`, and it stores nothing.
//!
//! | file | what it does |
//! |---|---|
//! | `holding` | takes in documents, and drops those that no longer count |
//! | `statements` | takes in revocations and delegations |
//! | `forgetting` | drops the services of forgotten members |
//! | `ahead`, `lineage` | finds published versions that have a wrong time, or that have lost |
//! | `shown` | makes one set of keys of the documents, for readers |
//! | `sizes` | counts what the documents of each keyspace take |
//! | `room` | refuses versions that the memory cannot hold, and shows what fits of them |
//! | `writing` | signs this node's own documents |
//! | `spreading`, `pushing` | passes on what is new: along the tree, or to random peers |
//! | `arriving` | applies the changes that peers pass on |
//! | `repairing`, `lag` | decides when to compare, and knows since when this node is behind |
//! | `offers` | the pushed roots that wait to be fetched |
//! | `pulling`, `answering` | compares with a peer, and fetches blobs |
//! | `storing` | writes to the disk, and reads it at the start |
//! | `mirroring` | copies between signed and unsigned entries while members are in `warn` |
//! | `countersigning` | signs what other administrators have written |
//! | `revoked` | keeps the deletes that only a revoked administrator has signed |
//! | `runs`, `own_keys` | lets the keys of members follow their records; writes those of this node |
//! | `last_keys` | delivers the keys of this node before it leaves |

mod ahead;
mod answering;
mod arriving;
mod countersigning;
mod forgetting;
mod holding;
mod lag;
mod last_keys;
mod lineage;
mod mirroring;
mod offers;
mod own_keys;
mod pulling;
mod pushing;
mod repairing;
mod revoked;
mod room;
mod runs;
mod shown;
mod sizes;
mod spreading;
mod statements;
mod storing;
mod writing;

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::time::Duration;

use crate::base::time::Time;
use crate::io::Alarm;
use crate::membership::facts::Facts;
use crate::membership::table::Slot;
use crate::node::env::Env;
use crate::node::env::guard::Guard;
use crate::node::gossip::{Gossip, GossipCx};
use crate::node::majority::Majorities;
use crate::node::replica::{Replica, ReplicaCx};
use crate::node::swim::{Swim, SwimCx};
use crate::signed::collection::Collection;
use crate::signed::content::Content;
use crate::signed::fingerprint::SignedFingerprint;
use crate::signed::inventory::{Extent, Inventory};
use crate::signed::retained::Retained;
use crate::signed::{SignedDocument, Subject};
use crate::trust::certificate::AuthorityId;
use ahead::Ahead;
pub(crate) use answering::is_for_signed;
use arriving::PushedVersions;
pub(crate) use arriving::Route;
use countersigning::Countersigning;
use forgetting::ForgottenServices;
use lag::Lag;
pub use last_keys::KeyDelivery;
use last_keys::LastKeys;
use own_keys::OwnKeys;
use pulling::Pulls;
use pushing::Fresh;
use repairing::SignedRepair;
use revoked::Revoked;
use room::RefusedVersion;
use runs::HeldRuns;
use shown::Shown;
pub(crate) use shown::{ShownItem, is_signed_write};
use sizes::Sizes;
use spreading::Spreading;
use storing::Unstored;
pub(crate) use storing::recover_verifier;
use writing::OwnWrites;

/// The state of the component.
pub(crate) struct Signed {
    collection: Collection,
    documents: BTreeMap<Subject, Held>,
    inventory: Inventory,
    /// The authorities whose statements are in the inventory.
    filed_authorities: Vec<AuthorityId>,
    /// The prints of roots that were properly signed, but whose content is invalid.
    rejected: VecDeque<u128>,
    refused: BTreeMap<Subject, RefusedVersion>,
    forgotten: ForgottenServices,
    shown: Shown,
    sizes: Sizes,
    writes: OwnWrites,
    arrivals: PushedVersions,
    spreading: Spreading,
    fresh: Fresh,
    repair: SignedRepair,
    lag: Lag,
    pulls: Pulls,
    retained: Retained,
    unstored: Unstored,
    countersigning: Countersigning,
    revoked: Revoked,
    runs: HeldRuns,
    own_keys: OwnKeys,
    /// Set once this node is about to leave.
    last_keys: Option<LastKeys>,
    /// When to look for members and documents whose certificate no longer counts.
    review_at: Time,
    /// At these times of the wall clock, a review would find nothing among the members and documents.
    sound_ms: Range<u64>,
    /// The wall clock at the last review.
    reviewed_ms: u64,
    /// When a peer last had the same fingerprint.
    agreed_at: Time,
    mirror_at: Time,
    /// The node has gone from `require` to `warn`, and the unsigned entries may lack its writes.
    is_going_back: bool,
    /// When the end of this node's certificate may be reported again.
    warn_at: Time,
}

struct Held {
    document: SignedDocument,
    /// The certificate of a protected keyspace's publisher no longer counts, or the version is too far
    /// ahead. It is still shown, but not passed on.
    is_withdrawn: bool,
    ahead: Option<Ahead>,
    installed_at: Time,
    /// After large or many changes, the next version waits until then.
    rest_until: Time,
    /// Where it is in the inventory.
    filed: Option<Extent>,
    was_author_known: bool,
}

impl Held {
    fn new(document: SignedDocument, installed_at: Time, rest_until: Time) -> Held {
        Held {
            document,
            is_withdrawn: false,
            ahead: None,
            installed_at,
            rest_until,
            filed: None,
            was_author_known: false,
        }
    }
}

/// The component, and what it uses of the others.
pub(crate) struct SignedCx<'a> {
    pub env: &'a mut Env,
    pub gossip: &'a mut Gossip,
    pub swim: &'a mut Swim,
    pub majority: &'a Majorities,
    pub replica: &'a mut Replica,
    pub signed: &'a mut Signed,
}

impl Signed {
    pub(crate) fn new(collection: Collection, now: Time) -> Signed {
        Signed {
            collection,
            documents: BTreeMap::new(),
            inventory: Inventory::default(),
            filed_authorities: Vec::new(),
            rejected: VecDeque::new(),
            refused: BTreeMap::new(),
            forgotten: ForgottenServices::default(),
            shown: Shown::default(),
            sizes: Sizes::default(),
            writes: OwnWrites::default(),
            arrivals: PushedVersions::default(),
            spreading: Spreading::default(),
            fresh: Fresh::default(),
            repair: SignedRepair::new(now),
            lag: Lag::default(),
            pulls: Pulls::new(),
            retained: Retained::default(),
            unstored: Unstored::default(),
            countersigning: Countersigning::default(),
            revoked: Revoked::default(),
            runs: HeldRuns::default(),
            own_keys: OwnKeys::default(),
            last_keys: None,
            review_at: now,
            sound_ms: 0..0,
            reviewed_ms: 0,
            agreed_at: Time::ZERO,
            mirror_at: now,
            is_going_back: false,
            warn_at: now,
        }
    }

    pub(crate) fn next_deadline(&self) -> Time {
        let own = match self.collection {
            Collection::SignedState => (self.review_at.min(self.mirror_at))
                .min(self.writes.next_deadline())
                .min(self.forgotten.next_deadline())
                .min(self.unstored.next_deadline()),
            Collection::MemberKeys => match &self.last_keys {
                Some(last_keys) if self.own_keys.is_published() => last_keys.next_deadline(),
                _ => self.own_keys.next_deadline(),
            },
        };
        own.min(self.arrivals.next_deadline())
            .min(self.spreading.next_deadline())
            .min(self.repair.next_deadline())
            .min(self.fresh.next_deadline())
            .min(self.pulls.next_deadline())
    }

    /// Has the next input review all certificates.
    pub(crate) fn review_soon(&mut self) {
        (self.review_at, self.sound_ms) = (Time::ZERO, 0..0);
    }

    /// The same, unless nothing can have become invalid.
    pub(crate) fn keep_house(&mut self) {
        self.review_at = Time::ZERO;
    }

    /// A member or a document may have to go from this wall clock time on.
    pub(crate) fn doubt_from(&mut self, wall_ms: u64) {
        self.sound_ms.end = self.sound_ms.end.min(wall_ms);
    }

    fn note_expiry(&mut self, member: &Facts) {
        // A member without a certificate is refused when it arrives, or when the mode changes.
        if let Some(proof) = &member.proof {
            self.doubt_from(proof.certificate.grant.expires_ms);
        }
    }

    pub(crate) fn document(&self, subject: &Subject) -> Option<&SignedDocument> {
        self.documents.get(subject).map(|held| &held.document)
    }

    /// Empty if this node holds no version.
    fn content(&self, subject: &Subject) -> &Content {
        self.document(subject).map_or(Content::empty(), |document| &document.content)
    }

    pub(crate) fn is_withdrawn(&self, subject: &Subject) -> bool {
        self.documents.get(subject).is_some_and(|held| held.is_withdrawn)
    }

    fn documents_of(&self, keyspace: &str) -> impl Iterator<Item = &SignedDocument> {
        let from = self.documents.range(Subject::of(keyspace, "")..);
        let documents = from.map(|(_, held)| &held.document);
        documents.take_while(move |document| **document.root.keyspace() == *keyspace)
    }
}

impl SignedCx<'_> {
    pub(crate) fn run_timers(&mut self) {
        let now = self.env.now.mono;
        if self.signed.collection == Collection::SignedState && self.signed.review_at <= now {
            let (wall_ms, grant) = (self.env.now.wall_ms, &self.guard().trust.certificate.grant);
            // This node gives up what it owns at the moment at which its certificate ends.
            let left = Duration::from_millis(grant.expires_ms.saturating_sub(wall_ms));
            self.signed.review_at = if left.is_zero() { Time::NEVER } else { now + left.min(HOUR) };
            let reviewed_ms = std::mem::replace(&mut self.signed.reviewed_ms, wall_ms);
            self.swim().on_acceptance_changed();
            self.review_statements();
            if self.signed.sound_ms.contains(&wall_ms) {
                self.review_revoked();
                self.review_refusals();
            } else {
                self.review_all(reviewed_ms);
            }
            self.review_lag();
            self.disown_former_services();
            self.renew_own_documents();
            self.warn_of_expiry();
        }
        self.signed.retained.expire(now);
        self.fingerprint().expire(now);
        self.follow_members();

        self.run_arrivals();
        self.run_pulls();
        self.run_repair();
        match self.signed.collection {
            Collection::SignedState => {
                self.run_return();
                self.run_mirror();
                self.run_writes();
                self.run_storing();
            }
            Collection::MemberKeys => {
                self.run_own_keys();
                self.run_last_keys();
            }
        }
        self.run_spreading();
        self.run_pushing();
    }

    /// Reads every member and every document, and finds out when that is needed again.
    fn review_all(&mut self, reviewed_ms: u64) {
        let now_ms = self.env.now.wall_ms;
        self.signed.sound_ms = now_ms..now_ms + HOUR.as_millis() as u64;
        self.swim().expel_uncertified(reviewed_ms);
        self.review_documents();

        let table = self.swim.table();
        for &slot in table.live().iter().chain(table.lost()) {
            self.signed.note_expiry(table.facts(slot));
        }
    }

    /// Files the documents of the members that have changed.
    pub(crate) fn follow_members(&mut self) {
        match self.signed.collection {
            Collection::SignedState => self.follow_services(),
            Collection::MemberKeys => self.follow_runs(),
        }
    }

    /// Pings read it from `env`.
    fn fingerprint(&mut self) -> &mut SignedFingerprint {
        match self.signed.collection {
            Collection::SignedState => &mut self.guard_mut().fingerprint,
            Collection::MemberKeys => &mut self.env.keys_fingerprint,
        }
    }

    /// Warns once an hour while the certificate is due for renewal.
    fn warn_of_expiry(&mut self) {
        let (grant, now) = (&self.guard().trust.certificate.grant, self.env.now);
        if let Some(left) = grant.left_if_due(now.wall_ms)
            && self.signed.warn_at <= now.mono
        {
            self.signed.warn_at = now.mono + if left.is_zero() { HOUR } else { left.min(HOUR) };
            self.env.alarm(Alarm::CertificateExpires { left });
        }
    }

    fn guard(&self) -> &Guard {
        self.env.guard.as_ref().expect("only a node that signs has signed state")
    }

    fn guard_mut(&mut self) -> &mut Guard {
        self.env.guard.as_mut().expect("only a node that signs has signed state")
    }

    fn own_subject(&self, keyspace: &str) -> Subject {
        Subject::of(keyspace, &self.swim.me().name)
    }

    fn own_content(&self, keyspace: &str) -> &Content {
        self.signed.content(&self.own_subject(keyspace))
    }

    fn gossip(&mut self) -> GossipCx<'_> {
        self.swim.gossip(self.env, self.gossip, self.replica)
    }

    fn swim(&mut self) -> SwimCx<'_> {
        SwimCx {
            env: self.env,
            gossip: self.gossip,
            swim: self.swim,
            counted: self.majority,
            state: self.replica,
        }
    }

    fn replica(&mut self) -> ReplicaCx<'_> {
        ReplicaCx {
            env: self.env,
            gossip: self.gossip,
            swim: self.swim,
            majority: self.majority,
            replica: self.replica,
        }
    }
}

/// Whether a member holds this collection too.
fn takes_part(collection: Collection, slot: Slot, swim: &Swim, env: &Env) -> bool {
    collection == Collection::MemberKeys || swim.is_certified(slot, env)
}

const HOUR: Duration = Duration::from_secs(3600);
