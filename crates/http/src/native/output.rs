//! Why a service is not healthy: its checks with their output, which the agents of the service keep.

mod checkers;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use axum::Extension;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use tidings::services::last_known::BehindCut;
use tidings::services::{Check, Health, Instance};
use tidings_server::api::services as api;
use tidings_server::health::reports::{self, Outcome, Reports, Source};
use tokio::task::JoinSet;

use self::checkers::Panel;
use crate::server::message::body::json_body;
use crate::server::message::chunks;
use crate::server::message::page::Page;
use crate::server::message::query::Query;
use crate::server::request::budget::Footprint;
use crate::server::{ApiError, App, Caller};

/// Instances whose agents are asked. The others are listed without output.
pub(super) const ASKED_MAX: usize = 32;
/// The limit of a registration.
const INSTANCE_BYTES_MAX: usize = 64 << 10;

/// `/v1/tidings/services/NAME`: the instances. Those that are not healthy have the output of their
/// checks, or the reason why it is missing. With `history`, all have that and their last changes.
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
    let mut found = Vec::from_iter(visible.cloned());
    if found.is_empty() {
        let text = format!("no node offers the service {name:?}");
        return Err(ApiError::new(StatusCode::NOT_FOUND, text));
    }
    found.retain(|it| page.search().is_empty() || is_found(&page, &it.unpack()));
    if page.is_limited() {
        found.sort_by(|a, b| b.health.cmp(&a.health).then(a.host.name.cmp(&b.host.name)));
    }
    let (listed, headers) = page.cut(found);

    // Only the instances that are asked stay unpacked, or a few viewers could fill the memory.
    let panel = Panel::new(Arc::clone(&app));
    let mut wanted = Vec::from_iter(0..listed.len());
    wanted.retain(|at| !sources_of(&panel, &listed[*at].unpack(), history).is_empty());
    wanted.sort_by_key(|at| listed[*at].health == Health::Passing);
    let unasked = BTreeSet::from_iter(wanted.split_off(wanted.len().min(ASKED_MAX)));
    let asked = Vec::from_iter(wanted.into_iter().map(|at| (at, listed[at].unpack())));

    let mut sources = Vec::new();
    let mut places = Vec::new();
    for (at, instance) in &asked {
        sources.extend(sources_of(&panel, instance, history));
        places.resize(sources.len(), *at);
    }
    let outcomes =
        if history { reports.of(&app, &sources).await } else { outputs(&app, &sources).await };
    let mut answers = BTreeMap::<usize, Vec<(String, Outcome)>>::new();
    for ((at, source), outcome) in places.into_iter().zip(sources).zip(outcomes) {
        answers.entry(at).or_default().push((source.agent_name, outcome));
    }

    let footprint = Footprint::new(size_of_val(&listed[..]), INSTANCE_BYTES_MAX, None);
    let described = listed.into_iter().enumerate().map(move |(at, packed)| {
        let answers = answers.remove(&at).unwrap_or_default();
        let mut described = explained(&panel, &packed.unpack(), history, answers);
        if history && unasked.contains(&at) {
            let text = format!("only {ASKED_MAX} instances are asked at once: narrow the search");
            described.error = Some(text);
        }
        checkers::redact(&caller, &mut described);
        described
    });
    let body = chunks::json_list(described, query.pretty()).map_err(ApiError::internal)?;
    Ok((headers, Extension(footprint), json_body(body)).into_response())
}

/// The agents to ask about an instance.
fn sources_of<'a>(panel: &Panel, instance: &'a Instance, history: bool) -> Vec<Source<'a>> {
    let host = &instance.host;
    // A passing external instance is wanted too, because one of its checkers may disagree.
    if host.external.is_some() {
        return panel.explain(instance, &mut describe(instance, history));
    }
    let is_wanted = host.alive && (history || instance.health() != Health::Passing);
    let own = || Source { instance, agent: host.id, agent_name: host.name.clone() };
    Vec::from_iter(is_wanted.then(own))
}

/// An instance with the answers of its agents, by their names.
fn explained(
    panel: &Panel,
    instance: &Instance,
    history: bool,
    answers: Vec<(String, Outcome)>,
) -> api::Instance {
    let mut described = describe(instance, history);
    if instance.host.external.is_some() {
        panel.explain(instance, &mut described);
    }
    for (agent, outcome) in answers {
        match instance.host.external {
            Some(_) => checkers::add_report(&mut described, &agent, &outcome),
            None => add_report(&mut described, outcome),
        }
    }
    described
}

pub(super) fn is_found(page: &Page, instance: &Instance) -> bool {
    let (search, service) = (page.searcher(), &instance.service);
    search.finds_service(&[&instance.host.name, &service.id], &service.tags)
        || search.finds(&target(instance))
}

/// The present outputs of each source.
async fn outputs(app: &Arc<App>, sources: &[Source<'_>]) -> Vec<Outcome> {
    let mut asked = JoinSet::new();
    for (at, source) in sources.iter().enumerate() {
        let (app, agent, subject) = (Arc::clone(app), source.agent, source.subject());
        // Only a whole report of a checker says to which status an output belongs.
        let is_whole = source.instance.host.external.is_some();
        asked.spawn(async move {
            match agent == app.node.id() {
                true => (at, Ok(Arc::new(reports::own(&app, &subject, is_whole)))),
                false => (at, reports::ask(&app.node, agent, subject, is_whole).await),
            }
        });
    }
    let mut outcomes = asked.join_all().await;
    outcomes.sort_by_key(|(at, _)| *at);
    outcomes.into_iter().map(|(_, outcome)| outcome).collect()
}

fn describe(instance: &Instance, history: bool) -> api::Instance {
    let (host, service) = (&instance.host, &instance.service);
    let checks = host.checks.iter().chain(&service.checks).map(|it| describe_check(it, history));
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

pub(super) fn describe_check(check: &Check, history: bool) -> api::Check {
    api::Check {
        id: check.id.clone(),
        name: check.name.clone(),
        status: check.health.as_str().to_owned(),
        output: if check.output.is_empty() { &check.notes } else { &check.output }.clone(),
        history: history.then(Vec::new),
        checkers: Vec::new(),
        advice: None,
    }
}

pub(super) fn target(instance: &Instance) -> String {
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
