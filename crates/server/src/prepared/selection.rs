//! Chooses the instances of a service that a query wants.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use tidings::services::lookup::{Chosen, CutOff, Fitness, Freshness, choose, fitness};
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

        let locked = || self.0.lock();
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

        let chosen = choose(instances, self.freshness(), |instance| self.fitness(instance));
        Selected {
            instances: chosen.as_ref().map(Chosen::offered).unwrap_or_default().into(),
            held_back: chosen.as_ref().map(Chosen::held_back).unwrap_or_default().into(),
            is_filtered,
            last_known: chosen.map(|chosen| chosen.last_known),
        }
    }

    fn freshness(&self) -> Freshness {
        let takes_any =
            self.tags.is_empty() && self.node_meta.is_empty() && self.service_meta.is_empty();
        match takes_any {
            _ if self.ignores("serfHealth") => Freshness::Irrelevant,
            true => Freshness::Preferred,
            false => Freshness::Required,
        }
    }

    fn fitness(&self, PackedInstance { host, service, health, .. }: &PackedInstance) -> Fitness {
        let worst = if self.only_passing { Health::Passing } else { Health::Warning };
        if self.ignored_checks.is_empty() {
            return fitness(*health, worst);
        }

        let of_node = host.checks.iter().map(|check| (&*check.id, check.health));
        let counted = of_node.chain(service.results()).filter(|(id, _)| !self.ignores(id));
        fitness(counted.map(|(_, health)| health).max().unwrap_or(Health::Passing), worst)
    }

    fn ignores(&self, check: &str) -> bool {
        self.ignored_checks.iter().any(|ignored| ignored == check)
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
