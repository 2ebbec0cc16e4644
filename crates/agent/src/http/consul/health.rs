//! Consul's health endpoints: services with their checks.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use serde_json::Value;
use tidings::services::{Health, Instance};
use tidings::{Member, NodeId, Status};

use super::filter::{Element, Filter};
use super::shape::{self, NodeFacts};
use crate::http::server::blocking::{self, Wait};
use crate::http::server::publication::JOIN_WAIT;
use crate::http::server::query::Query;
use crate::http::server::{ApiError, App, json};

/// `/v1/health/service/NAME`: the instances of a service.
pub(super) async fn service(
    State(app): State<Arc<App>>,
    Path(name): Path<String>,
    query: Query,
) -> Result<Response, ApiError> {
    may_look_up(&app, &query).await?;
    let (passing, wanted) = (passing(&query)?, Selection::parse(&query)?);
    let (filter, near) = (Filter::parse(&query, Element::HealthEntry)?, Near::parse(&query));
    let listing = Wait::parse(&query)?.follow(app.catalog.follow(&name), |l| l.index).await?;
    let fits = |i: &&Arc<Instance>| (!passing || i.health() == Health::Passing) && wanted.admits(i);
    let mut instances: Vec<&Arc<Instance>> = listing.instances.iter().filter(fits).collect();
    near.sort(&app, &mut instances, |instance| instance.host.id).await?;
    let entries = instances.iter().map(|i| shape::health_entry(i, app.datacenter()));
    let entries: Vec<Value> = entries.filter(|entry| filter.admits(entry)).collect();
    Ok((blocking::headers(listing.index), json(&entries, query.pretty())?).into_response())
}

/// `/v1/health/checks/NAME`: the checks of all instances of a service.
pub(super) async fn checks(
    State(app): State<Arc<App>>,
    Path(name): Path<String>,
    query: Query,
) -> Result<Response, ApiError> {
    may_look_up(&app, &query).await?;
    let (wanted, filter) = (Selection::parse(&query)?, Filter::parse(&query, Element::Check)?);
    let listing = Wait::parse(&query)?.follow(app.catalog.follow(&name), |l| l.index).await?;
    let instances = listing.instances.iter().filter(|instance| wanted.admits(instance));
    let checks = instances.flat_map(|i| shape::service_checks(i));
    let checks: Vec<Value> = checks.filter(|check| filter.admits(check)).collect();
    Ok((blocking::headers(listing.index), json(&checks, query.pretty())?).into_response())
}

/// `/v1/health/node/NAME`: the checks of a node and its services.
pub(super) async fn node(
    State(app): State<Arc<App>>,
    Path(name): Path<String>,
    query: Query,
) -> Result<Response, ApiError> {
    may_look_up(&app, &query).await?;
    let filter = Filter::parse(&query, Element::Check)?;
    let index = app.follow_all(&query).await?;
    let members = app.node.members();
    let member = members.iter().find(|member| member.name == name && is_listed(member));
    let mut checks = member.map_or(Vec::new(), |member| checks_on(&app, member));
    checks.retain(|check| filter.admits(check));
    Ok((blocking::headers(index), json(&checks, query.pretty())?).into_response())
}

/// `/v1/health/state/STATE`: all checks with this result, or `any`.
pub(super) async fn state(
    State(app): State<Arc<App>>,
    Path(state): Path<String>,
    query: Query,
) -> Result<Response, ApiError> {
    may_look_up(&app, &query).await?;
    if state != "any" && Health::parse(&state).is_none() {
        let text = format!("state {state:?}: expected any, passing, warning or critical");
        return Err(ApiError::bad(text));
    }
    let filter = Filter::parse(&query, Element::Check)?;
    let index = app.follow_all(&query).await?;
    let members = app.node.members();
    let all = members.iter().filter(|member| is_listed(member)).flat_map(|m| checks_on(&app, m));
    let fits = |c: &Value| (state == "any" || c["Status"] == *state) && filter.admits(c);
    let checks: Vec<Value> = all.filter(fits).collect();
    Ok((blocking::headers(index), json(&checks, query.pretty())?).into_response())
}

/// Checks the parameters that all lookups share, and that this agent knows the catalog. After an
/// empty answer, a proxy would drop all its backends; after an error, it keeps them.
pub(super) async fn may_look_up(app: &App, query: &Query) -> Result<(), ApiError> {
    query.check_common(app.datacenter())?;
    // The box keeps parked requests small.
    let joined = Box::pin(app.node.joined_within(JOIN_WAIT)).await;
    joined.map_err(|error| ApiError::new(StatusCode::SERVICE_UNAVAILABLE, error.to_string()))
}

fn checks_on(app: &App, member: &Member) -> Vec<Value> {
    let mut checks =
        shape::node_checks(&NodeFacts::from(member), &app.catalog.node_checks(member.id));
    checks.extend(app.catalog.on_node(member.id).iter().flat_map(|i| shape::service_checks(i)));
    checks
}

/// Whether the catalog shows a member: until it leaves.
pub(super) fn is_listed(member: &Member) -> bool {
    !matches!(member.status, Status::Left | Status::Leaving)
}

/// `passing`, `passing=` and `passing=1` mean the same.
fn passing(query: &Query) -> Result<bool, ApiError> {
    match query.text("passing").as_deref() {
        None | Some("0" | "f" | "F" | "false" | "False" | "FALSE") => Ok(false),
        Some("" | "1" | "t" | "T" | "true" | "True" | "TRUE") => Ok(true),
        Some(_) => Err(ApiError::bad("Invalid value for ?passing")),
    }
}

/// The node from which round trips are estimated, to list what is near it first.
pub(super) struct Near(Option<String>);

impl Near {
    pub(super) fn parse(query: &Query) -> Near {
        Near(query.text("near").filter(|name| !name.is_empty()))
    }

    /// Sorts by the round trip to the node of each element. Unknown ones come last.
    pub(super) async fn sort<T>(
        &self,
        app: &App,
        elements: &mut [T],
        node_of: impl Fn(&T) -> NodeId,
    ) -> Result<(), ApiError> {
        let Some(name) = self.0.clone() else { return Ok(()) };
        let nodes: Vec<NodeId> = elements.iter().map(&node_of).collect();
        let ways = app.node.query(move |view, _| {
            let from = if name == "_agent" { Some(view.me()) } else { view.member(&name) };
            let way =
                |to: NodeId| Some((to, view.rtt(from.as_ref()?.id, to).map(|way| way.estimate)?));
            nodes.into_iter().filter_map(way).collect::<BTreeMap<NodeId, Duration>>()
        });
        let ways = ways.await?;
        elements
            .sort_by_key(|element| ways.get(&node_of(element)).copied().unwrap_or(Duration::MAX));
        Ok(())
    }
}

/// Which instances a client asks for.
pub(super) struct Selection {
    /// All of them, in any case.
    tags: Vec<String>,
    /// Tags of the node with their values, all of them.
    node_meta: Vec<(String, String)>,
}

impl Selection {
    pub(super) fn parse(query: &Query) -> Result<Selection, ApiError> {
        let tags = query.all("tag").filter(|tag| !tag.is_empty()).collect();
        let pair = |text: String| {
            let (name, value) = text.split_once(':').unwrap_or((&text, ""));
            (name.to_owned(), value.to_owned())
        };
        Ok(Selection { tags, node_meta: query.all("node-meta").map(pair).collect() })
    }

    pub(super) fn admits(&self, instance: &Instance) -> bool {
        let own = &instance.service.tags;
        self.tags.iter().all(|tag| own.iter().any(|t| t.to_lowercase() == tag.to_lowercase()))
            && self.admits_node(&instance.host.tags)
    }

    pub(super) fn admits_node(&self, tags: &BTreeMap<String, String>) -> bool {
        self.node_meta.iter().all(|(name, value)| tags.get(name) == Some(value))
    }
}
