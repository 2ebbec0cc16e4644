//! Consul's agent endpoints: the services and checks of this agent.

use std::collections::HashSet;
use std::sync::Arc;

use axum::body::Body;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use serde::Serialize;
use tidings::services::{Health, PackedService, Subject};
use tidings_proto::base::searched::{NO_TTL, UNKNOWN_CHECK, UNKNOWN_SERVICE};
use tidings_server::acl::Resource;
use tidings_server::api::catalog::Service;
use tidings_server::audit::{Action, Change};
use tidings_server::checks::{CheckDefinition, Definition, Source, Unreported};
use tidings_server::document::Fields;
use tokio::time::timeout;

use super::early::{self, Changed};
use super::filter::{Element, Filter};
use super::registering::{may_change, may_change_check, may_define, may_offer};
use super::selection::DESCRIBING_STEPS;
use super::{outline, shape};
use crate::server::message::body::json_body;
use crate::server::message::query::Query;
use crate::server::message::streamed;
use crate::server::request::audited::recording;
use crate::server::waiting::blocking::{IndexKind, ReadResult, Wait};
use crate::server::waiting::publication::{
    CHANGE_WAIT, STALLED, published, report_published, unfinished,
};
use crate::server::work::{self, Meter};
use crate::server::{ApiError, App, Caller, body_within, json};

/// Bytes of a registration. A longer one is refused.
const BODY_BYTES_MAX: usize = 256 * 1024;

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct HashedService<'a> {
    #[serde(flatten)]
    service: Service,
    content_hash: String,
    datacenter: &'a str,
}

pub(super) async fn services(
    State(app): State<Arc<App>>,
    caller: Caller,
    query: Query,
) -> Result<Response, ApiError> {
    let rendering = work::compute(move |meter| {
        let filter = Filter::parse(query.text("filter").as_deref(), Element::Service, meter)?;
        let mut ids = affordable_ids(&app, meter);
        if filter.needs_only(outline::fields(Element::Service)) {
            let admits = |id: &str, it: &_| filter.admits_within(&outline::service(id, it), meter);
            drop_unwanted(&mut ids, &app, &caller, admits);
        }

        let services = ids.into_iter().filter_map(|id| app.registrar.service(&id));
        let visible = services.filter(|service| caller.sees(Resource::Service, &service.name));
        let entries = visible.map(|service| (service.id.clone(), shape::service(&service, 1, 1)));
        filtered(entries, &filter, &query, meter)
    });
    rendering.await
}

fn affordable_ids(app: &App, meter: &Meter) -> Vec<String> {
    let ids = app.registrar.service_ids();
    if meter.allows(ids.len() * DESCRIBING_STEPS) { ids } else { Vec::new() }
}

/// Hidden services stay. Otherwise the header that admits to them would show whether a filter of the
/// caller's choice fits one.
fn drop_unwanted(
    ids: &mut Vec<String>,
    app: &App,
    caller: &Caller,
    admits: impl Fn(&str, &PackedService) -> bool,
) {
    let is_hidden = |it: &PackedService| !caller.rights().may_read(Resource::Service, it.name());
    ids.retain(|id| app.registrar.packed(id).is_none_or(|it| is_hidden(&it) || admits(id, &it)));
}

/// An object with the entries that the filter of the request admits.
fn filtered(
    entries: impl Iterator<Item = (String, impl Serialize)>,
    filter: &Filter,
    query: &Query,
    meter: &Meter,
) -> Result<Response, ApiError> {
    let entries = entries.take_while(|_| meter.allows(0));
    let kept = entries.filter(|(_, entry)| filter.is_empty() || filter.admits_within(entry, meter));
    Ok(json_body(meter.json(&streamed::object(kept), query.pretty())?.into()))
}

/// `/v1/agent/service/ID`. Clients can wait for a change with the hash of the last answer.
pub(super) async fn service(
    State(app): State<Arc<App>>,
    caller: Caller,
    Path(id): Path<String>,
    query: Query,
) -> Result<Response, ApiError> {
    let read = || async {
        let own = &app.registrar.service(&id).ok_or_else(|| unknown("service", &id))?;
        caller.read(Resource::Service, &own.name)?;
        let value = shape::service(own, 1, 1);
        let hash = blake3::hash(&serde_json::to_vec(&value).map_err(ApiError::internal)?);
        let hash = u64::from_be_bytes(*hash.as_bytes().first_chunk().expect("32 bytes"));
        Ok(ReadResult { index: hash, signature: hash, value })
    };
    let wait = Wait::parse_hash(&query)?;
    let changes = app.catalog.subscribe(Subject::Instance(app.node.name(), &id));
    let reading = wait.read(changes, |index| *index, IndexKind::Hash, read).await?;
    let (content_hash, datacenter) = (format!("{:016x}", reading.index), app.datacenter());
    let headers = [("x-consul-contenthash", content_hash.clone())];
    let service = HashedService { service: reading.value, content_hash, datacenter };
    Ok((headers, json(&service, query.pretty())?).into_response())
}

pub(super) async fn checks(
    State(app): State<Arc<App>>,
    caller: Caller,
    query: Query,
) -> Result<Response, ApiError> {
    let rendering = work::compute(move |meter| {
        let node = app.node.name();
        let filter = Filter::parse(query.text("filter").as_deref(), Element::Check, meter)?;
        let mut ids = affordable_ids(&app, meter);
        if filter.needs_only(outline::OF_OWNER) {
            drop_unwanted(&mut ids, &app, &caller, |id, packed| {
                filter.admits_within(&outline::checks_of(node, id, packed), meter)
            });
        }

        let owners = ids.iter().map(|id| Some(id.as_str())).chain([None]);
        let visible = owners.flat_map(|owner| app.registrar.checks_of(owner)).filter(|view| {
            match &view.service {
                Some(service) => caller.sees(Resource::Service, &service.name),
                None => caller.sees(Resource::Node, node),
            }
        });

        // Mirrored instances each have the checks of Consul's node.
        let mut seen = HashSet::new();
        let distinct = visible.filter(|view| seen.insert(view.check.id.clone()));
        let entries = distinct.map(|view| (view.check.id.clone(), shape::own_check(node, &view)));
        filtered(entries, &filter, &query, meter)
    });
    rendering.await
}

pub(super) async fn register(
    State(app): State<Arc<App>>,
    caller: Caller,
    query: Query,
    body: Body,
) -> Result<Response, ApiError> {
    const REPLACE: &str = "replace-existing-checks";
    let fields = fields(body).await?;
    let definition = Definition::read(&fields, Source::Http).map_err(ApiError::bad)?;
    fields.refuse_flaws().map_err(ApiError::bad)?;
    let only = truth(&query, REPLACE).unwrap_or(query.has(REPLACE));
    let id = definition.service.id.clone();
    may_offer(&app, &caller, &definition.service.name)?;
    may_change(&app, &caller, Some(&id))?;
    definition.checks.iter().try_for_each(|check| may_define(&app, &caller, check))?;

    let warnings = fields.warnings();
    drop(fields); // many registrations can wait at once
    let _room = app.registrar.reserve(Some(&definition.service), &definition.checks).await?;
    // Another request may have registered this id meanwhile.
    may_change(&app, &caller, Some(&id))?;
    {
        let _turn = early::begin(&app, &caller, Changed::Service(&definition))?;
        app.registrar.register(definition, only, warnings)?;
    }
    let response = changed(&app, true, Some(&id)).await?;
    Ok(recording(response, vec![Change::new(Action::Write, "service", id)]))
}

pub(super) async fn deregister(
    State(app): State<Arc<App>>,
    caller: Caller,
    Path(id): Path<String>,
) -> Result<Response, ApiError> {
    may_change(&app, &caller, Some(&id))?;
    let was_known = {
        let _turn = early::begin(&app, &caller, Changed::Owner(Some(&id)))?;
        app.registrar.deregister(&id, "a request to its agent deregistered it")
    };
    changed(&app, was_known, Some(&id)).await
}

pub(super) async fn register_check(
    State(app): State<Arc<App>>,
    caller: Caller,
    body: Body,
) -> Result<Response, ApiError> {
    let fields = fields(body).await?;
    let service = fields.text("ServiceID").map_err(ApiError::bad)?;
    let name = fields.text("Name").map_err(ApiError::bad)?;
    let Some(name) = name else {
        return Err(ApiError::bad(fields.refuse("Name", "the name of the check")));
    };
    let check =
        CheckDefinition::read(&fields, Source::Http, &name, &name).map_err(ApiError::bad)?;
    fields.refuse_flaws().map_err(ApiError::bad)?;
    may_change(&app, &caller, service.as_deref())?;
    may_define(&app, &caller, &check)?;
    let _room = app.registrar.reserve(None, std::slice::from_ref(&check)).await?;
    // Another request may have replaced the service meanwhile.
    may_change(&app, &caller, service.as_deref())?;

    let written = Change::new(Action::Write, "check", &check.id);
    let known = {
        let _turn = early::begin(&app, &caller, Changed::NewCheck(service.as_deref(), &check))?;
        app.registrar.add_check(check, service.as_deref(), fields.warnings())?
    };
    Ok(recording(changed(&app, known, service.as_deref()).await?, vec![written]))
}

pub(super) async fn deregister_check(
    State(app): State<Arc<App>>,
    caller: Caller,
    Path(id): Path<String>,
) -> Result<Response, ApiError> {
    may_change_check(&app, &caller, &id)?;
    let service = app.registrar.service_of(&id);
    let was_known = {
        let _turn = early::begin(&app, &caller, Changed::Check(&id))?;
        app.registrar.remove_check(&id)
    };
    if !was_known {
        return Err(unknown_check(&app, &id));
    }
    changed(&app, true, service.as_deref()).await
}

pub(super) async fn pass(
    app: State<Arc<App>>,
    caller: Caller,
    id: Path<String>,
    q: Query,
) -> Result<Response, ApiError> {
    report(&app, &caller, &id, Health::Passing, q.text("note").unwrap_or_default()).await
}

pub(super) async fn warn(
    app: State<Arc<App>>,
    caller: Caller,
    id: Path<String>,
    q: Query,
) -> Result<Response, ApiError> {
    report(&app, &caller, &id, Health::Warning, q.text("note").unwrap_or_default()).await
}

pub(super) async fn fail(
    app: State<Arc<App>>,
    caller: Caller,
    id: Path<String>,
    q: Query,
) -> Result<Response, ApiError> {
    report(&app, &caller, &id, Health::Critical, q.text("note").unwrap_or_default()).await
}

/// Takes `{Status, Output}`.
pub(super) async fn update(
    State(app): State<Arc<App>>,
    caller: Caller,
    Path(id): Path<String>,
    body: Body,
) -> Result<Response, ApiError> {
    let fields = fields(body).await?;
    let status = fields.text("Status").map_err(ApiError::bad)?;
    let health = status.as_deref().and_then(Health::parse);
    let expected = || ApiError::bad(fields.refuse("Status", "passing, warning or critical"));
    let output = fields.text("Output").map_err(ApiError::bad)?.unwrap_or_default();
    report(&app, &caller, &id, health.ok_or_else(expected)?, output).await
}

async fn report(
    app: &App,
    caller: &Caller,
    id: &str,
    health: Health,
    output: String,
) -> Result<Response, ApiError> {
    may_change_check(app, caller, id)?;
    let reported = {
        let _turn = early::begin(app, caller, Changed::Check(id))?;
        app.registrar.report(id, health, output)
    };
    reported.map_err(|refusal| match refusal {
        Unreported::Unknown => unknown_check(app, id),
        // Clients of Consul recognise this status and the start of the text.
        Unreported::NoTtl(kind) => ApiError::internal(format!(
            "CheckID {id:?} {NO_TTL}: this agent runs it as a check of the \
             type {kind}; use maintenance mode to take a service out of use"
        )),
    })?;
    report_published(app, id, health).await?;
    Ok(StatusCode::OK.into_response())
}

pub(super) async fn maintain_service(
    State(app): State<Arc<App>>,
    caller: Caller,
    Path(id): Path<String>,
    query: Query,
) -> Result<Response, ApiError> {
    may_change(&app, &caller, Some(&id))?;
    let reason = maintenance(&query)?;
    let is_known = {
        let _turn = early::begin(&app, &caller, Changed::Owner(Some(&id)))?;
        app.registrar.maintain(Some(&id), reason)?
    };
    changed(&app, is_known, Some(&id)).await
}

pub(super) async fn maintain_node(
    State(app): State<Arc<App>>,
    caller: Caller,
    query: Query,
) -> Result<Response, ApiError> {
    let reason = maintenance(&query)?;
    let is_known = {
        let _turn = early::begin(&app, &caller, Changed::Owner(None))?;
        app.registrar.maintain(None, reason)?
    };
    changed(&app, is_known, None).await
}

/// The reason, or `None` to end the maintenance.
fn maintenance(query: &Query) -> Result<Option<String>, ApiError> {
    let reason = query.text("reason").filter(|reason| !reason.is_empty());
    match truth(query, "enable") {
        Some(true) => Ok(Some(reason.unwrap_or_else(|| NO_REASON.to_owned()))),
        Some(false) => Ok(None),
        None => Err(ApiError::bad("enable: expected enable=true or enable=false")),
    }
}

/// The value of a parameter that says yes or no, in the words of any client.
fn truth(query: &Query, name: &str) -> Option<bool> {
    match query.text(name)?.to_lowercase().as_str() {
        "true" | "t" | "1" | "yes" | "on" => Some(true),
        "false" | "f" | "0" | "no" | "off" => Some(false),
        _ => None,
    }
}

const NO_REASON: &str = "Maintenance mode is enabled, without a reason.";

async fn fields(body: Body) -> Result<Fields, ApiError> {
    let body = body_within(body, BODY_BYTES_MAX, "registration").await?;
    Fields::parse(&body).map_err(ApiError::bad)
}

/// Answers after a change of a service or, without an id, of the node: with success if the change is
/// both published and saved. It stands in any case.
async fn changed(app: &App, found: bool, service: Option<&str>) -> Result<Response, ApiError> {
    if let Some(id) = service.filter(|id| !found && app.registrar.is_mirrored(id)) {
        let text = format!(
            "{UNKNOWN_SERVICE} {id:?}: this agent only mirrors it; change it in Consul, or \
             register it here"
        );
        return Err(ApiError::new(StatusCode::NOT_FOUND, text));
    }
    if !found {
        return Err(unknown("service", service.unwrap_or_default()));
    }
    let (published, saved) =
        tokio::join!(published(app, service), timeout(CHANGE_WAIT, app.registrar.saved()));
    published?;
    let saved = saved.unwrap_or_else(|_| Err(STALLED.to_owned()));
    saved
        .map_err(|why| unfinished("the change is in effect, but a restart would undo it", &why))?;
    Ok(StatusCode::OK.into_response())
}

fn unknown_check(app: &App, id: &str) -> ApiError {
    if !app.registrar.is_mirrored_check(id) {
        return unknown("check", id);
    }
    let text = format!(
        "{UNKNOWN_CHECK} {id:?}: this agent only mirrors it; change it in Consul, or register its \
         service here"
    );
    ApiError::new(StatusCode::NOT_FOUND, text)
}

fn unknown(what: &str, id: &str) -> ApiError {
    let text = format!("Unknown {what} ID {id:?}: this agent has none; ask the one that has it");
    ApiError::new(StatusCode::NOT_FOUND, text)
}
