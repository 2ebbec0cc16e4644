//! Consul's health endpoints: services with their checks.

use std::sync::Arc;

use tidings::services::last_known::restore_last_known;
use tidings::services::{Health, Host, PackedInstance};
use tidings_server::api::catalog::Check;

use super::filter::Element;
use super::lookup::{Endpoint, Source};
use super::selection::Selection;
use super::shape;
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
        render: state,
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
    wanted.list(wanted.node_or_id().iter().flat_map(|host| checks_on(wanted, host, "any")))
}

/// All checks with this result, or `any`. Consul also knows the state `unknown`, which none has.
fn state(wanted: &Selection<'_>) -> Result<Vec<u8>, ApiError> {
    wanted.list(wanted.nodes().iter().flat_map(|host| checks_on(wanted, host, wanted.name)))
}

/// A check that is described only when its turn comes, because each repeats the tags of its service.
enum Listed {
    OfNode(Box<Check>),
    OfService(Arc<PackedInstance>, usize),
}

fn checks_on(
    wanted: &Selection<'_>,
    host: &Host,
    state: &str,
) -> impl Iterator<Item = (Check, u64)> {
    let is_any = state.eq_ignore_ascii_case("any");
    let fits = |status: &str| is_any || state.eq_ignore_ascii_case(status);

    let mut by_id = Vec::new();
    for check in shape::node_checks(host).into_iter().filter(|check| fits(&check.status)) {
        by_id.push((check.id.to_lowercase(), Listed::OfNode(check.into())));
    }
    for instance in wanted.instances_on(host) {
        for (place, (id, health)) in instance.service.results().enumerate() {
            if fits(health.as_str()) {
                by_id.push((id.to_lowercase(), Listed::OfService(Arc::clone(&instance), place)));
            }
        }
    }
    by_id.sort_by(|(one, _), (other, _)| one.cmp(other));

    by_id.into_iter().map(|(_, listed)| match listed {
        Listed::OfNode(check) => {
            let digest = wanted.digest(|| digests::node_check(host, &check.id));
            (*check, digest)
        }
        Listed::OfService(packed, place) => {
            let instance = packed.unpack();
            let check = &instance.service.checks[place];
            let digest = wanted.digest(|| digests::service_check(&instance, &check.id));
            (shape::service_check(&instance, check), digest)
        }
    })
}
