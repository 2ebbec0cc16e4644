//! Keeps the offers that were made lately. One is used only while its instances and the rights
//! are the same, so no answer lags behind the catalog.

use std::collections::HashMap;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use hickory_proto::rr::{Name, RecordType};
use parking_lot::{Mutex, MutexGuard};
use tidings::NodeId;
use tidings::services::{PackedInstance, PackedListing};
use tidings_server::acl::{Resource, Rights};

use super::key::Key;
use super::offer::Offer;
use super::records::Question;

pub(super) struct Offers(Mutex<Recent>);

struct Recent {
    since: Instant,
    all: HashMap<Topic, (Basis, Arc<Offer>)>,
    weight: usize,
}

#[derive(PartialEq, Eq, Hash)]
pub(super) struct Topic {
    name: Key<Name>,
    kind: RecordType,
    /// The node from which a prepared query measures distances.
    origin: Option<NodeId>,
    /// If the offer serves all names of a domain that choose the same instances: their address.
    selection: Option<usize>,
}

/// What an offer was made of. The catalog replaces what changes, so equal addresses prove equal content.
#[derive(Clone)]
pub(super) enum Basis {
    Service { listing: Weak<PackedListing>, rules: [u128; 2] },
    Query { instances: Arc<[Arc<PackedInstance>]>, ttl: Duration },
}

/// Round trips and the names of other nodes change without notice.
const LIFETIME: Duration = Duration::from_secs(1);
/// Records and instances in all offers. With more, all are dropped early.
const WEIGHT_MAX: usize = 100_000;

impl Offers {
    pub(super) fn new() -> Offers {
        Offers(Mutex::new(Recent::new()))
    }

    pub(super) fn get(&self, topic: &Topic, basis: &Basis) -> Option<Arc<Offer>> {
        let recent = self.recent();
        let (known, offer) = recent.all.get(topic)?;
        known.is_same(basis).then(|| Arc::clone(offer))
    }

    pub(super) fn keep(&self, topic: Topic, basis: Basis, offer: Arc<Offer>) -> Arc<Offer> {
        let mut recent = self.recent();
        if recent.weight > WEIGHT_MAX {
            *recent = Recent::new();
        }

        recent.weight += basis.weight() + offer.len() + offer.aliases.len();
        recent.all.insert(topic, (basis, Arc::clone(&offer)));
        offer
    }

    fn recent(&self) -> MutexGuard<'_, Recent> {
        let mut recent = self.0.lock();
        if recent.since.elapsed() > LIFETIME {
            *recent = Recent::new();
        }
        recent
    }
}

impl Recent {
    fn new() -> Recent {
        Recent { since: Instant::now(), all: HashMap::new(), weight: 0 }
    }
}

impl Topic {
    pub(super) fn new(question: Question<'_>, origin: Option<NodeId>) -> Topic {
        use RecordType::{A, AAAA, ANY, CNAME, NULL, SRV};

        // All other types have the same empty answer.
        let has_records = matches!(question.kind, A | AAAA | ANY | CNAME | SRV);
        let kind = if has_records { question.kind } else { NULL };
        Topic { name: Key(question.name.clone()), kind, origin, selection: None }
    }

    /// The topic of all names that choose these instances. A template has any number of names.
    pub(super) fn shared(
        question: Question<'_>,
        origin: Option<NodeId>,
        instances: &Arc<[Arc<PackedInstance>]>,
    ) -> Topic {
        let of_domain = Topic::new(Question { name: &question.domain.name, ..question }, origin);
        Topic { selection: Some(Arc::as_ptr(instances).addr()), ..of_domain }
    }
}

impl Basis {
    pub(super) fn of_service(listing: &Arc<PackedListing>, rights: &Rights) -> Basis {
        let rules =
            [Resource::Node, Resource::Service].map(|resource| rights.fingerprint(resource));
        Basis::Service { listing: Arc::downgrade(listing), rules }
    }

    fn is_same(&self, other: &Basis) -> bool {
        match (self, other) {
            (
                Basis::Service { listing, rules },
                Basis::Service { listing: theirs, rules: their_rules },
            ) => listing.ptr_eq(theirs) && rules == their_rules,
            (
                Basis::Query { instances, ttl },
                Basis::Query { instances: theirs, ttl: their_ttl },
            ) => {
                ttl == their_ttl
                    && (Arc::ptr_eq(instances, theirs)
                        || instances.iter().map(Arc::as_ptr).eq(theirs.iter().map(Arc::as_ptr)))
            }
            _ => false,
        }
    }

    fn weight(&self) -> usize {
        match self {
            Basis::Service { .. } => 1,
            Basis::Query { instances, .. } => instances.len(),
        }
    }
}
