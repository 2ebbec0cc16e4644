//! Chooses the instances of a service that a query wants.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, PoisonError, Weak};

use tidings::services::last_known::{CutOff, Freshness, restore_last_known};
use tidings::services::{Health, PackedInstance, PackedListing};
use tokio::time::Instant;

use super::definition::Wanted;
use crate::acl::{Resource, Rights};

/// The latest choices from large services, so that not every run looks at every instance.
#[derive(Default)]
pub(super) struct Selections(Mutex<VecDeque<Selection>>);

struct Selection {
    wanted: Wanted,
    /// The catalog replaces a listing that changes.
    listing: Weak<PackedListing>,
    rules: [u128; 2],
    selected: Selected,
}

#[derive(Clone)]
pub(super) struct Selected {
    pub(super) instances: Arc<[Arc<PackedInstance>]>,
    pub(super) held_back: Arc<[Arc<PackedInstance>]>,
    /// Whether the rights hide an instance.
    pub(super) is_filtered: bool,
    /// When the instances were last known, if they are behind a cut.
    pub(super) last_known: Result<Option<Instant>, CutOff>,
}

const SMALL_SERVICE_MAX: usize = 8;
const KEPT_MAX: usize = 64;

impl Selections {
    pub(super) fn select(
        &self,
        wanted: &Wanted,
        listing: &Arc<PackedListing>,
        rights: &Rights,
    ) -> Selected {
        if listing.instances.len() <= SMALL_SERVICE_MAX {
            return wanted.select(listing, rights);
        }

        let locked = || self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let rules =
            [Resource::Node, Resource::Service].map(|resource| rights.fingerprint(resource));
        let weak = Arc::downgrade(listing);
        let fits = |kept: &&Selection| {
            kept.listing.ptr_eq(&weak) && kept.rules == rules && kept.wanted == *wanted
        };
        if let Some(kept) = locked().iter().find(fits) {
            return kept.selected.clone();
        }

        let selected = wanted.select(listing, rights);
        let mut all = locked();
        all.retain(|kept| kept.listing.strong_count() > 0);
        all.push_front(Selection {
            wanted: wanted.clone(),
            listing: weak,
            rules,
            selected: selected.clone(),
        });
        all.truncate(KEPT_MAX);
        selected
    }
}

impl Wanted {
    fn select(&self, listing: &PackedListing, rights: &Rights) -> Selected {
        let mut instances = listing.instances.clone();
        instances.retain(|it| {
            rights.may_read(Resource::Service, it.service.name())
                && rights.may_read(Resource::Node, &it.host.name)
        });
        let is_filtered = instances.len() < listing.instances.len();
        instances.retain(|it| self.has_tags(it) && self.has_meta(it));

        // A cut takes nothing from a query that also wants the instances of failed hosts.
        let last_known = match self.ignored_checks.iter().any(|check| check == "serfHealth") {
            true => Ok(None),
            false => restore_last_known(&mut instances, self.freshness(), |instance| {
                self.is_healthy(instance)
            }),
        };
        instances.retain(|instance| last_known.is_ok() && self.is_healthy(instance));

        let held_back = PackedInstance::avoid_suspects(&mut instances).into();
        Selected { instances: instances.into(), held_back, is_filtered, last_known }
    }

    fn freshness(&self) -> Freshness {
        let takes_any =
            self.tags.is_empty() && self.node_meta.is_empty() && self.service_meta.is_empty();
        if takes_any { Freshness::Preferred } else { Freshness::Required }
    }

    fn is_healthy(&self, PackedInstance { host, service, health, .. }: &PackedInstance) -> bool {
        let worst = if self.only_passing { Health::Passing } else { Health::Warning };
        let is_fine =
            |(id, health)| health <= worst || self.ignored_checks.iter().any(|it| it == id);
        let failed = (!host.alive).then_some(("serfHealth", Health::Critical));
        let of_node = host.checks.iter().map(|check| (&*check.id, check.health)).chain(failed);
        *health <= worst || of_node.chain(service.results()).all(is_fine)
    }

    fn has_tags(&self, instance: &PackedInstance) -> bool {
        let has = |tag: &str| instance.service.tags().any(|own| lower(own).eq(lower(tag)));
        self.tags.iter().all(|tag| tag.strip_prefix('!').map_or_else(|| has(tag), |tag| !has(tag)))
    }

    fn has_meta(&self, instance: &PackedInstance) -> bool {
        let of_service = || instance.service.unpack("").meta;
        includes(&instance.host.tags, &self.node_meta)
            && (self.service_meta.is_empty() || includes(&of_service(), &self.service_meta))
    }
}

fn lower(text: &str) -> impl Iterator<Item = char> {
    text.chars().flat_map(char::to_lowercase)
}

fn includes(all: &BTreeMap<String, String>, some: &BTreeMap<String, String>) -> bool {
    some.iter().all(|(name, value)| all.get(name) == Some(value))
}
