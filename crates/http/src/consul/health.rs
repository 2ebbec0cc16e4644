//! Consul's health endpoints: services with their checks.

use std::collections::HashSet;
use std::sync::Arc;

use tidings::services::lookup::{Chosen, Fitness, choose, fitness};
use tidings::services::{Health, PackedInstance};

use super::filter::Element;
use super::lookup::{Endpoint, Source};
use super::selection::Selection;
use super::states::{self, Listed};
use super::{outline, shape};
use crate::server::ApiError;
use crate::server::caches::digests;

pub(super) const ENDPOINTS: &[Endpoint] = &[
    Endpoint {
        path: "/v1/health/service/",
        name: "service name",
        source: Source::Service,
        element: Element::HealthEntry,
        render: service,
    },
    Endpoint {
        path: "/v1/health/checks/",
        name: "service name",
        source: Source::Service,
        element: Element::Check,
        render: checks,
    },
    Endpoint {
        path: "/v1/health/node/",
        name: "node name",
        source: Source::Node,
        element: Element::Check,
        render: node,
    },
    Endpoint {
        path: "/v1/health/state/",
        name: "check state",
        source: Source::State,
        element: Element::Check,
        render: states::state,
    },
];

/// The instances of a service.
fn service(wanted: &Selection<'_>) -> Result<Vec<u8>, ApiError> {
    let chosen = chosen(wanted)?;
    let instances = if wanted.passing()? { chosen.offered() } else { chosen.shown() };
    let held_back = held_back_as_suspects(&chosen);

    let likely = instances.iter().filter(|it| wanted.may_keep(|| outline::health_entry(it)));
    wanted.list(likely.map(|packed| {
        let instance = packed.unpack();
        if held_back.contains(&Arc::as_ptr(packed)) {
            let digest = wanted.digest(|| digests::held_back(&instance));
            (shape::held_back_entry(&instance, wanted.datacenter), digest)
        } else {
            let digest = wanted.digest(|| digests::instance(&instance));
            (shape::health_entry(&instance, wanted.datacenter), digest)
        }
    }))
}

/// The instances that `?passing` leaves out only because their hosts are suspects. The rules treat
/// a passing instance alike with and without that parameter.
fn held_back_as_suspects(chosen: &Chosen) -> HashSet<*const PackedInstance> {
    let mut instances = chosen.held_back();
    instances.retain(|instance| instance.health == Health::Passing && instance.host.is_suspect());
    instances.iter().map(Arc::as_ptr).collect()
}

/// Last known instances also appear without `?passing`, because proxies such as Traefik read the
/// checks themselves.
fn chosen(wanted: &Selection<'_>) -> Result<Chosen, ApiError> {
    let instances = wanted.instances();
    let worst = if wanted.passing()? { Health::Passing } else { Health::Warning };

    // The filter is costly, and runs again on the result. Here it matters only if one instance may
    // replace another.
    let is_calm = instances.iter().all(|it| !it.host.avoided && it.host.behind_cut.is_none());
    let judge = |instance: &PackedInstance| {
        let describe = || shape::health_entry(&instance.unpack(), wanted.datacenter);
        let is_kept = || wanted.keeps_by(|| outline::health_entry(instance), describe);
        let is_admitted = instance.health <= worst && (is_calm || is_kept());
        if is_admitted { fitness(instance.health, worst) } else { Fitness::Unfit }
    };

    let chosen = choose(instances, wanted.freshness(), judge)?;
    wanted.last_known.set(chosen.last_known);
    Ok(chosen)
}

/// The checks of all instances of a service.
fn checks(wanted: &Selection<'_>) -> Result<Vec<u8>, ApiError> {
    let may_have_wanted = |it: &&Arc<PackedInstance>| {
        let outline = |result| outline::check(&it.host.name, (it.id(), &it.service), result);
        it.service.results().any(|result| wanted.may_keep(|| outline(result)))
    };
    wanted.list(wanted.instances().iter().filter(may_have_wanted).flat_map(|packed| {
        let instance = packed.unpack();
        shape::service_checks(&instance).into_iter().map(move |check| {
            let digest = wanted.digest(|| digests::service_check(&instance, &check.id));
            (check, digest)
        })
    }))
}

/// The checks of a node and its services.
fn node(wanted: &Selection<'_>) -> Result<Vec<u8>, ApiError> {
    let mut checks = Vec::new();
    if let Some(host) = wanted.node_or_id() {
        for check in shape::node_checks(&host) {
            checks.push(Listed::OfNode(Arc::clone(&host), check.into()));
        }
        for instance in wanted.instances_on(&host) {
            let places = 0..instance.service.results().count();
            checks.extend(places.map(|place| Listed::OfService(Arc::clone(&instance), place)));
        }
    }

    checks.sort_by_cached_key(|check| check.id().to_lowercase());
    wanted.list(checks.into_iter().map(|check| check.describe(wanted)))
}
