//! Consul's health endpoints: services with their checks.

use tidings::services::{Health, Host, PackedInstance};
use tidings_server::api::catalog::Check;

use super::filter::Element;
use super::lookup::{Endpoint, Source};
use super::selection::Selection;
use super::shape;
use crate::server::ApiError;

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
    if wanted.passing()? {
        instances.retain(|it| it.health == Health::Passing);
        if instances.iter().any(|it| it.host.avoided) {
            // The filter comes first, because the last instance that it admits has to stay.
            instances.retain(|it| wanted.keeps(|| shape::health_entry(&it.unpack(), datacenter)));
            PackedInstance::avoid_suspects(&mut instances);
        }
    }
    wanted
        .list(instances.iter().map(|instance| shape::health_entry(&instance.unpack(), datacenter)))
}

/// The checks of all instances of a service.
fn checks(wanted: &Selection<'_>) -> Result<Vec<u8>, ApiError> {
    wanted.list(
        wanted.instances().iter().flat_map(|instance| shape::service_checks(&instance.unpack())),
    )
}

/// The checks of a node and its services.
fn node(wanted: &Selection<'_>) -> Result<Vec<u8>, ApiError> {
    wanted.list(wanted.node_or_id().iter().flat_map(|host| checks_on(wanted, host, "any")))
}

/// All checks with this result, or `any`. Consul also knows the state `unknown`, which none has.
fn state(wanted: &Selection<'_>) -> Result<Vec<u8>, ApiError> {
    wanted.list(wanted.nodes().iter().flat_map(|host| checks_on(wanted, host, wanted.name)))
}

fn checks_on(wanted: &Selection<'_>, host: &Host, state: &str) -> Vec<Check> {
    let is_any = state.eq_ignore_ascii_case("any");
    let fits = |status: &str| is_any || state.eq_ignore_ascii_case(status);
    let mut instances = wanted.instances_on(host);
    instances.retain(|it| it.service.results().any(|(_, health)| fits(health.as_str())));
    let mut checks = shape::node_checks(host);
    checks.extend(instances.iter().flat_map(|it| shape::service_checks(&it.unpack())));
    checks.retain(|check| fits(&check.status));
    shape::sorted(checks)
}
