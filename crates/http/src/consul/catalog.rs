//! Consul's catalog endpoints: which services and nodes there are.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::extract::State;
use axum::response::Response;
use tidings::services::Host;
use tidings_server::api::catalog::{NodeServices, Service};

use super::filter::Element;
use super::lookup::{Endpoint, Source};
use super::selection::Selection;
use super::{service_names, shape};
use crate::server::caches::digests;
use crate::server::message::query::Query;
use crate::server::{ApiError, App, json};

pub(super) const ENDPOINTS: &[Endpoint] = &[
    Endpoint {
        path: "/v1/catalog/services",
        name: "",
        source: Source::Registrations,
        element: Element::CatalogEntry,
        render: service_names::services,
    },
    Endpoint {
        path: "/v1/catalog/service/",
        name: "service name",
        source: Source::Service,
        element: Element::CatalogEntry,
        render: service,
    },
    Endpoint {
        path: "/v1/catalog/nodes",
        name: "",
        source: Source::Hosts,
        element: Element::Node,
        render: nodes,
    },
    Endpoint {
        path: "/v1/catalog/node/",
        name: "node name",
        source: Source::Node,
        element: Element::Service,
        render: node,
    },
    Endpoint {
        path: "/v1/catalog/node-services/",
        name: "node name",
        source: Source::Node,
        element: Element::Service,
        render: node_services,
    },
];

/// `/v1/catalog/datacenters`: this one first, then the others by their round trip.
pub(super) async fn datacenters(
    State(app): State<Arc<App>>,
    query: Query,
) -> Result<Response, ApiError> {
    let others = super::sites::other_names(&app).await;

    let names = [app.datacenter()].into_iter().chain(others.iter().map(String::as_str));
    json(&Vec::from_iter(names), query.pretty())
}

/// The instances of a service, in the order of `/v1/health/service`.
fn service(wanted: &Selection<'_>) -> Result<Vec<u8>, ApiError> {
    wanted.list(wanted.instances().iter().map(|packed| {
        let instance = packed.unpack();
        let digest = wanted.digest(|| digests::registration(&instance));
        (shape::catalog_entry(&instance, wanted.datacenter), digest)
    }))
}

/// All members that have not left, and all external nodes.
fn nodes(wanted: &Selection<'_>) -> Result<Vec<u8>, ApiError> {
    let datacenter = wanted.app.datacenter();
    let admitted =
        |host: &Arc<Host>| wanted.keeps(|| shape::node(host, datacenter)).then(|| Arc::clone(host));
    let hosts = wanted.nearest_first(wanted.of_all_nodes(admitted), |host| host.id);

    wanted.list_admitted(
        hosts
            .iter()
            .map(|host| (shape::node(host, datacenter), wanted.digest(|| digests::node(host)))),
    )
}

/// A node with its services by id, or `null`.
fn node(wanted: &Selection<'_>) -> Result<Vec<u8>, ApiError> {
    let by_id = |services: Vec<Service>| -> BTreeMap<String, Service> {
        services.into_iter().map(|service| (service.id.clone(), service)).collect()
    };
    wanted.json(&wanted.node_or_id().map(|host| NodeServices {
        node: Some(shape::node(&host, wanted.app.datacenter())),
        services: Some(by_id(services_on(wanted, &host))),
    }))
}

/// A node with a list of its services. Both are `null` if there is no such node.
fn node_services(wanted: &Selection<'_>) -> Result<Vec<u8>, ApiError> {
    let host = wanted.node_or_id();
    wanted.json(&NodeServices {
        node: host.as_ref().map(|host| shape::node(host, wanted.app.datacenter())),
        services: host.map(|host| services_on(wanted, &host)),
    })
}

fn services_on(wanted: &Selection<'_>, host: &Host) -> Vec<Service> {
    wanted.count(wanted.digest(|| digests::node(host)));

    let described = wanted.instances_on(host).into_iter().map(|packed| {
        let instance = packed.unpack();
        (shape::offered(&instance), wanted.digest(|| digests::registration(&instance)))
    });
    let mut services: Vec<Service> = wanted.filtered(described).collect();
    services.sort_by_cached_key(|service| service.id.to_lowercase());
    services
}
