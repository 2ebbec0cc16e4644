//! Why a service is not healthy: its checks with their output, which the agents of the service keep.

use std::cmp::Reverse;
use std::sync::Arc;

use axum::Extension;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use tidings::services::last_known::BehindCut;
use tidings::services::{Health, Instance};
use tidings_proto::base::sorting::ColdSort;
use tidings_server::api::services as api;
use tokio::task::JoinSet;

use super::reports::{self, Outcome, Reports};
use crate::server::page::Page;
use crate::server::query::Query;
use crate::server::{ApiError, App, Caller, json};

/// Instances whose agents are asked. The others are listed without output.
const ASKED_MAX: usize = 32;

/// `/v1/tidings/services/NAME`: the instances. Those that are not healthy have the output of their
/// checks, or the reason why it is missing. With `history`, all have that and their last results.
pub(super) async fn service(
    State(app): State<Arc<App>>,
    caller: Caller,
    Extension(reports): Extension<Arc<Reports>>,
    Path(name): Path<String>,
    query: Query,
) -> Result<Response, ApiError> {
    let (page, history) = (Page::parse(&query)?, query.has("history"));
    let listing = app.catalog.packed(&name);
    let visible = listing.instances.iter().filter(|instance| caller.sees_instance(instance));
    let all: Vec<_> = visible.map(|instance| instance.unpack()).collect();
    if all.is_empty() {
        let text = format!("no node offers the service {name:?}");
        return Err(ApiError::new(StatusCode::NOT_FOUND, text));
    }
    let all = all.iter().map(|instance| &**instance);
    let mut found: Vec<&Instance> = all.filter(|instance| is_found(&page, instance)).collect();
    if page.is_limited() {
        found.sort_by_cached_key(|it| (Reverse(it.health()), it.host.name.as_str()));
    }
    let (listed, headers) = page.cut(found);
    let mut described: Vec<_> = listed.iter().map(|it| describe(it, history)).collect();
    let has_agent = |it: &Instance| it.host.alive && it.host.external.is_none();
    let is_wanted = |it: &Instance| has_agent(it) && (history || it.health() != Health::Passing);
    let mut wanted: Vec<usize> = (0..listed.len()).filter(|at| is_wanted(listed[*at])).collect();
    wanted.cold_sort_by_key(|at| listed[*at].health() == Health::Passing);
    let unasked = wanted.split_off(wanted.len().min(ASKED_MAX));
    let asked: Vec<&Instance> = wanted.iter().map(|at| listed[*at]).collect();
    let outcomes =
        if history { reports.of(&app, &asked).await } else { outputs(&app, &asked).await };
    for (at, outcome) in wanted.into_iter().zip(outcomes) {
        add_report(&mut described[at], outcome);
    }
    for at in unasked.into_iter().filter(|_| history) {
        let text = format!("only {ASKED_MAX} instances are asked at once: narrow the search");
        described[at].error = Some(text);
    }
    Ok((headers, json(&described, query.pretty())?).into_response())
}

fn is_found(page: &Page, instance: &Instance) -> bool {
    let (search, service) = (page.searcher(), &instance.service);
    search.finds_service(&[&instance.host.name, &service.id], &service.tags)
        || search.finds(&target(instance))
}

/// The present outputs of each instance.
async fn outputs(app: &Arc<App>, instances: &[&Instance]) -> Vec<Outcome> {
    let mut asked = JoinSet::new();
    for (at, instance) in instances.iter().enumerate() {
        let (app, host, id) = (Arc::clone(app), instance.host.id, instance.service.id.clone());
        asked.spawn(async move {
            match host == app.node.id() {
                true => (at, Ok(Arc::new(reports::own(&app.registrar, &id, false)))),
                false => (at, reports::ask(&app.node, host, id, false).await),
            }
        });
    }
    let mut outcomes = asked.join_all().await;
    outcomes.cold_sort_by_key(|(at, _)| *at);
    outcomes.into_iter().map(|(_, outcome)| outcome).collect()
}

fn describe(instance: &Instance, history: bool) -> api::Instance {
    let (host, service) = (&instance.host, &instance.service);
    let checks = host.checks.iter().chain(&service.checks).map(|check| api::Check {
        id: check.id.clone(),
        name: check.name.clone(),
        status: check.health.as_str().to_owned(),
        output: if check.output.is_empty() { &check.notes } else { &check.output }.clone(),
        history: history.then(Vec::new),
    });
    api::Instance {
        node: host.name.clone(),
        alive: host.alive,
        avoided: host.avoided,
        last_known: !host.alive && matches!(host.behind_cut, Some(BehindCut::Since(_))),
        id: service.id.clone(),
        address: target(instance),
        tags: service.tags.clone(),
        meta: service.meta.clone(),
        status: instance.health().as_str().to_owned(),
        checks: checks.collect(),
        error: None,
    }
}

fn target(instance: &Instance) -> String {
    match instance.target() {
        (address, port) if address.contains(':') => format!("[{address}]:{port}"),
        (address, port) => format!("{address}:{port}"),
    }
}

fn add_report(described: &mut api::Instance, outcome: Outcome) {
    let report = match outcome {
        Ok(report) => report,
        Err(error) => return described.error = Some(error),
    };
    for check in &mut described.checks {
        if let Some(output) = report.outputs.get(&check.id) {
            check.output.clone_from(output);
        }
        if let Some(results) = report.history.get(&check.id) {
            check.history = Some(results.clone());
        }
    }
}
