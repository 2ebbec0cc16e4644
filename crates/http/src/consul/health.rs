//! Consul's health endpoints: services with their checks.

use std::sync::Arc;

use tidings::services::last_known::restore_last_known;
use tidings::services::{Health, PackedInstance};

use super::filter::Element;
use super::lookup::{Endpoint, Source};
use super::selection::Selection;
use super::shape;
use super::states::{self, Listed};
use crate::server::{ApiError, digests};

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
        source: Source::Everything,
        element: Element::Check,
        render: node,
    },
    Endpoint {
        path: "/v1/health/state/",
        name: "check state",
        source: Source::Everything,
        element: Element::Check,
        render: states::state,
    },
];

/// The instances of a service.
fn service(wanted: &Selection<'_>) -> Result<Vec<u8>, ApiError> {
    let (mut instances, datacenter) = (wanted.instances(), wanted.datacenter);
    fall_back(wanted, &mut instances)?;
    if wanted.passing()? {
        instances.retain(|it| it.health == Health::Passing);
        if instances.iter().any(|it| it.host.avoided) {
            // The filter comes first, because the last instance that it admits has to stay.
            instances.retain(|it| wanted.keeps(|| shape::health_entry(&it.unpack(), datacenter)));
            PackedInstance::avoid_suspects(&mut instances);
        }
    }
    wanted.list(instances.iter().map(|packed| {
        let instance = packed.unpack();
        (shape::health_entry(&instance, datacenter), wanted.digest(|| digests::instance(&instance)))
    }))
}

/// Puts back the instances behind a cut, if there are no others. That also applies without
/// `?passing`, because proxies such as Traefik read the checks themselves.
fn fall_back(
    wanted: &Selection<'_>,
    instances: &mut Vec<Arc<PackedInstance>>,
) -> Result<(), ApiError> {
    // Only some of those proxies use an instance that warns, so it cannot stand in for one that passes.
    let worst_wanted = if wanted.passing()? { Health::Passing } else { Health::Warning };
    for worst in [Health::Passing, worst_wanted] {
        let serves = |instance: &PackedInstance| {
            instance.health <= worst
                && wanted.keeps(|| shape::health_entry(&instance.unpack(), wanted.datacenter))
        };
        if let Some(since) = restore_last_known(instances, wanted.freshness(), serves)? {
            wanted.last_known.set(Some(since));
        }
    }
    Ok(())
}

/// The checks of all instances of a service.
fn checks(wanted: &Selection<'_>) -> Result<Vec<u8>, ApiError> {
    wanted.list(wanted.instances().iter().flat_map(|packed| {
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
