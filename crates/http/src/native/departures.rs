//! Lists the instances that have left the catalog, each with its cause.

use std::sync::Arc;

use axum::Extension;
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use tidings::services::Instance;
use tidings::services::departures::{Cause, Departure};
use tidings_server::api::services as api;
use tidings_server::health::reports::{Reports, Source};

use super::output::{ASKED_MAX, is_found, target};
use crate::server::message::page::Page;
use crate::server::message::query::Query;
use crate::server::{ApiError, App, Caller, json};

/// `/v1/tidings/departures`: newest first, and with `service` only those of that one.
pub(super) async fn list(
    State(app): State<Arc<App>>,
    caller: Caller,
    Extension(reports): Extension<Arc<Reports>>,
    query: Query,
) -> Result<Response, ApiError> {
    let (page, service) = (Page::parse(&query)?, query.text("service"));
    let service = service.map(|name| name.to_lowercase());
    let is_wanted = |Departure { instance, .. }: &Departure| {
        service.as_ref().is_none_or(|name| instance.service.name().to_lowercase() == *name)
            && caller.sees_instance(instance)
    };
    let wanted = app.catalog.departures().into_iter().filter(is_wanted);
    let found = wanted.map(|it| (it.instance.unpack(), it)).filter(|(it, _)| {
        is_found(&page, it) || (service.is_none() && page.matches(&it.service.name))
    });
    let (listed, headers) = page.cut(found.collect());
    let mut described = Vec::from_iter(listed.iter().map(|(it, gone)| describe(it, gone)));

    // Only its own agent knows why it has withdrawn an instance.
    let withdrawn = listed.iter().enumerate().filter(|(_, (_, it))| it.cause == Cause::Withdrawn);
    let sources = withdrawn.take(ASKED_MAX).map(|(at, (instance, _))| {
        (at, Source { instance, agent: instance.host.id, agent_name: instance.host.name.clone() })
    });
    let (places, sources): (Vec<_>, Vec<_>) = sources.unzip();
    for (at, outcome) in places.into_iter().zip(reports.of(&app, &sources).await) {
        let cause = &mut described[at].cause;
        match outcome.map(|report| report.removal.clone()) {
            Ok(Some(reason)) => *cause = reason,
            Ok(None) => {}
            Err(error) => *cause = format!("{cause}, and cannot be asked why: {error}"),
        }
    }
    Ok((headers, json(&described, query.pretty())?).into_response())
}

fn describe(instance: &Instance, departure: &Departure) -> api::Departure {
    let cause = match (departure.cause, instance.host.alive) {
        (Cause::Withdrawn, _) => "its node no longer publishes it",
        (Cause::Renamed, _) => "its node gave its id to another service",
        (Cause::Uncertified, _) => "the certificate of its node does not list the service",
        (Cause::Deregistered, true) => "it was deregistered from the catalog",
        (Cause::Deregistered, false) => {
            "it was deregistered from the catalog after its node failed"
        }
        (Cause::NodeLeft, true) => "its node left the cluster",
        (Cause::NodeLeft, false) => "its node failed, and was then listed as left",
        (Cause::NodeReplaced, _) => "another node took over the name or the address of its node",
        (Cause::NodeForgotten, true) => "its node was removed from the member list",
        (Cause::NodeForgotten, false) => "its node failed, and was removed from the member list",
    };
    api::Departure {
        service: instance.service.name.clone(),
        id: instance.service.id.clone(),
        node: instance.host.name.clone(),
        address: target(instance),
        at_ms: departure.at_ms,
        status: instance.health().as_str().to_owned(),
        cause: cause.to_owned(),
    }
}
