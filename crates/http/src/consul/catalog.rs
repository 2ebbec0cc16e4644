//! Consul's catalog endpoints: which services and nodes there are.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use axum::extract::State;
use axum::response::Response;
use tidings::services::{Host, PackedInstance};
use tidings_server::acl::Resource;
use tidings_server::api::catalog::{NodeServices, Service};

use super::filter::Element;
use super::lookup::{Endpoint, Source};
use super::selection::Selection;
use super::shape;
use crate::server::query::Query;
use crate::server::{ApiError, App, digests, json};

pub(super) const ENDPOINTS: &[Endpoint] = &[
    Endpoint {
        path: "/v1/catalog/services",
        name: "",
        source: Source::Registrations,
        element: Element::CatalogEntry,
        render: services,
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
        source: Source::Everything,
        element: Element::Node,
        render: nodes,
    },
    Endpoint {
        path: "/v1/catalog/node/",
        name: "node name",
        source: Source::Everything,
        element: Element::Service,
        render: node,
    },
    Endpoint {
        path: "/v1/catalog/node-services/",
        name: "node name",
        source: Source::Everything,
        element: Element::Service,
        render: node_services,
    },
];

/// `/v1/catalog/datacenters`: this one first, then the others by their round trip.
pub(super) async fn datacenters(
    State(app): State<Arc<App>>,
    query: Query,
) -> Result<Response, ApiError> {
    #[cfg(feature = "sites")]
    let others = super::sites::other_names(&app).await;
    #[cfg(not(feature = "sites"))]
    let others = Vec::<String>::new();

    let names = [app.datacenter()].into_iter().chain(others.iter().map(String::as_str));
    json(&Vec::from_iter(names), query.pretty())
}

/// The names of all services with their tags.
fn services(wanted: &Selection<'_>) -> Result<Vec<u8>, ApiError> {
    let (app, names) = (wanted.app, wanted.app.catalog.names().borrow().clone());
    let mut services: BTreeMap<&str, BTreeSet<String>> = BTreeMap::new();
    let fits = |instance: &&Arc<PackedInstance>| {
        wanted.keeps(|| shape::catalog_entry(&instance.unpack(), app.datacenter()))
    };
    for (name, tags) in
        names.tags.iter().filter(|it| wanted.caller.sees(Resource::Service, &**it.0))
    {
        if !wanted.may_describe(1 + tags.len() / 50) {
            break;
        }
        wanted.count_registrations(name);
        if !wanted.has_conditions() {
            services.insert(name, tags.clone());
            continue;
        }
        let instances = wanted.instances_in(&app.catalog.packed(name));
        for instance in
            instances.iter().filter(|instance| instance.service.name() == &**name).filter(fits)
        {
            services.entry(name).or_default().extend(instance.service.tags().map(str::to_owned));
        }
    }

    app.registrations.sweep(&names);
    wanted.count(wanted.digest(|| digests::of(&services)));
    wanted.json(&services)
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
    wanted.list(wanted.nodes().iter().map(|host| {
        (shape::node(host, wanted.app.datacenter()), wanted.digest(|| digests::node(host)))
    }))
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
