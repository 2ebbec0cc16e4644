//! Consul's catalog endpoints: which services and nodes there are.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use axum::extract::{Path, State};
use axum::response::{IntoResponse, Response};
use serde_json::{Map, Value, json};
use tidings::Member;
use tidings::services::Instance;

use super::filter::{Element, Filter};
use super::health::{Near, Selection, is_listed, may_look_up};
use super::shape::{self, NodeFacts};
use crate::http::server::blocking::{self, Wait};
use crate::http::server::query::Query;
use crate::http::server::{ApiError, App, json};

/// `/v1/catalog/services`: the names of all services with their tags.
pub(super) async fn services(
    State(app): State<Arc<App>>,
    query: Query,
) -> Result<Response, ApiError> {
    may_look_up(&app, &query).await?;
    let wanted = Selection::parse(&query)?;
    let filter = Filter::parse(&query, Element::CatalogEntry)?;
    // A selection can change although all names and tags stay the same.
    let selects = query.has("node-meta") || query.has("filter");
    let index = match selects {
        true => app.follow_all(&query).await?,
        false => Wait::parse(&query)?.follow(app.catalog.names(), |names| names.index).await?.index,
    };
    let names = app.catalog.names().borrow().clone();
    let fits = |i: &&Arc<Instance>| {
        wanted.admits(i) && filter.admits(&shape::catalog_entry(i, app.datacenter()))
    };
    let mut services: BTreeMap<&str, BTreeSet<String>> = BTreeMap::new();
    for (name, tags) in &names.tags {
        if !selects {
            services.insert(name, tags.clone());
            continue;
        }
        let listing = app.catalog.service(name);
        for instance in listing.instances.iter().filter(fits) {
            services.entry(name).or_default().extend(instance.service.tags.iter().cloned());
        }
    }
    Ok((blocking::headers(index), json(&services, query.pretty())?).into_response())
}

/// `/v1/catalog/service/NAME`: the instances of a service, in the order of `/v1/health/service`.
pub(super) async fn service(
    State(app): State<Arc<App>>,
    Path(name): Path<String>,
    query: Query,
) -> Result<Response, ApiError> {
    may_look_up(&app, &query).await?;
    let wanted = Selection::parse(&query)?;
    let (filter, near) = (Filter::parse(&query, Element::CatalogEntry)?, Near::parse(&query));
    let listing = Wait::parse(&query)?.follow(app.catalog.follow(&name), |l| l.index).await?;
    let mut instances: Vec<&Arc<Instance>> =
        listing.instances.iter().filter(|instance| wanted.admits(instance)).collect();
    near.sort(&app, &mut instances, |instance| instance.host.id).await?;
    let entries = instances.iter().map(|i| shape::catalog_entry(i, app.datacenter()));
    let entries: Vec<Value> = entries.filter(|entry| filter.admits(entry)).collect();
    Ok((blocking::headers(listing.index), json(&entries, query.pretty())?).into_response())
}

/// `/v1/catalog/nodes`: all members that have not left.
pub(super) async fn nodes(State(app): State<Arc<App>>, query: Query) -> Result<Response, ApiError> {
    may_look_up(&app, &query).await?;
    let wanted = Selection::parse(&query)?;
    let (filter, near) = (Filter::parse(&query, Element::Node)?, Near::parse(&query));
    let index = app.follow_all(&query).await?;
    let members = app.node.members();
    let fits = |m: &&Member| is_listed(m) && wanted.admits_node(&m.tags);
    let mut members: Vec<&Member> = members.iter().filter(fits).collect();
    near.sort(&app, &mut members, |member| member.id).await?;
    let nodes = members.iter().map(|m| shape::node(&NodeFacts::from(*m), app.datacenter()));
    let nodes: Vec<Value> = nodes.filter(|node| filter.admits(node)).collect();
    Ok((blocking::headers(index), json(&nodes, query.pretty())?).into_response())
}

/// `/v1/catalog/node/NAME`: a node with its services.
pub(super) async fn node(
    State(app): State<Arc<App>>,
    Path(name): Path<String>,
    query: Query,
) -> Result<Response, ApiError> {
    may_look_up(&app, &query).await?;
    let filter = Filter::parse(&query, Element::Service)?;
    let index = app.follow_all(&query).await?;
    let members = app.node.members();
    let member = members.iter().find(|member| member.name == name && is_listed(member));
    let answer = member.map_or(Value::Null, |member| {
        let instances = app.catalog.on_node(member.id);
        let service = |i: &Arc<Instance>| {
            (i.service.id.clone(), shape::service(&i.service, i.created, i.modified))
        };
        let services: Map<String, Value> =
            instances.iter().map(service).filter(|(_, it)| filter.admits(it)).collect();
        let node = shape::node(&NodeFacts::from(member), app.datacenter());
        json!({ "Node": node, "Services": services })
    });
    Ok((blocking::headers(index), json(&answer, query.pretty())?).into_response())
}

/// `/v1/catalog/datacenters`: there is only one.
pub(super) async fn datacenters(
    State(app): State<Arc<App>>,
    query: Query,
) -> Result<Response, ApiError> {
    json(&[app.datacenter()], query.pretty())
}
