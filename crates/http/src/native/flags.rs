//! Flags over HTTP: reads and changes them.

use std::sync::Arc;

use axum::body::Body;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::Response;
use serde::de::DeserializeOwned;
use serde_json::Value;
use tidings::flags::{Flag, FlagChange, Share, ValueType};
use tidings_proto::state::flag::KEYSPACE;
use tidings_server::acl::Resource;
use tidings_server::api::flags::{self as api, AlarmRequest, SetRequest, StageRequest};
use tidings_server::api::writers::Writers;
use tidings_server::rollouts;

use super::redaction;
use crate::kv::native::written;
use crate::server::caches::stages::Roster;
use crate::server::message::query::Query;
use crate::server::message::receipt::ReceiptRequest;
use crate::server::message::value::typed_flag;
use crate::server::{ApiError, App, Caller, body_within, json, releases};

/// The largest body that is read. The limit of the value itself is much lower.
const BODY_MAX: usize = 64 * 1024;

pub(super) async fn list(
    State(app): State<Arc<App>>,
    caller: Caller,
    query: Query,
) -> Result<Response, ApiError> {
    caller.read(Resource::Keyspace, KEYSPACE)?;
    json(&records(&app, &caller, &app.node.flags().list()).await?, query.pretty())
}

pub(super) async fn read(
    State(app): State<Arc<App>>,
    caller: Caller,
    Path(name): Path<String>,
    query: Query,
) -> Result<Response, ApiError> {
    caller.read(Resource::Keyspace, KEYSPACE)?;
    match app.node.flags().get(&name) {
        Some(flag) => json(&records(&app, &caller, &[flag]).await?[0], query.pretty()),
        None => Err(ApiError::new(StatusCode::NOT_FOUND, format!("flag {name:?}: not set"))),
    }
}

pub(super) async fn set(
    State(app): State<Arc<App>>,
    caller: Caller,
    Path(name): Path<String>,
    query: Query,
    body: Body,
) -> Result<Response, ApiError> {
    let body = body_within(body, BODY_MAX, "flag").await?;
    let held = app.node.flags().get(&name).map(|flag| flag.kind);
    change(&app, &caller, name, parse_set(&body, held)?, &query).await
}

pub(super) async fn stage(
    State(app): State<Arc<App>>,
    caller: Caller,
    Path(name): Path<String>,
    query: Query,
    body: Body,
) -> Result<Response, ApiError> {
    let body = body_within(body, BODY_MAX, "flag").await?;
    let held = app.node.flags().get(&name);
    let mut stage = parse_stage(&body, held.as_ref().map(|flag| flag.kind))?;
    if let FlagChange::Stage { share, .. } = &mut stage {
        // Otherwise a command that only raises the percentage would end the watch unnoticed.
        let watched = held.and_then(|flag| flag.stage.as_ref()?.share.service.clone());
        share.service = share.service.take().or(watched);
        check_service(&app, &caller, &name, share).await?;
    }
    change(&app, &caller, name, stage, &query).await
}

/// Refuses a stage that no failure of its service would stop.
async fn check_service(
    app: &App,
    caller: &Caller,
    flag: &str,
    share: &Share,
) -> Result<(), ApiError> {
    let Some(service) = &share.service else { return Ok(()) };
    caller.write(Resource::Keyspace, KEYSPACE)?;
    caller.read(Resource::Service, service)?;
    let refuse = |why: String| Err(ApiError::new(StatusCode::CONFLICT, why));
    if !rollouts::canaries(app, flag, share).iter().any(|instance| instance.host.alive) {
        return refuse(format!(
            "no selected member runs the service {service:?}: correct its name, or raise the \
             percentage"
        ));
    }

    let members = app.node.members();
    let live = Vec::from_iter(members.iter().filter(|member| member.status.is_live()));
    let releases = releases::announced(&app.node, &live);
    match releases.iter().flatten().any(|release| release.starts_with("0.9.")) {
        true => refuse("members of release 0.9 ignore the service: upgrade them first".to_owned()),
        false => Ok(()),
    }
}

pub(super) async fn alarm(
    State(app): State<Arc<App>>,
    caller: Caller,
    Path(name): Path<String>,
    query: Query,
    body: Body,
) -> Result<Response, ApiError> {
    let body = body_within(body, BODY_MAX, "flag").await?;
    change(&app, &caller, name, parse_alarm(&body)?, &query).await
}

pub(super) async fn promote(
    State(app): State<Arc<App>>,
    caller: Caller,
    Path(name): Path<String>,
    query: Query,
) -> Result<Response, ApiError> {
    change(&app, &caller, name, FlagChange::Promote, &query).await
}

pub(super) async fn roll_back(
    State(app): State<Arc<App>>,
    caller: Caller,
    Path(name): Path<String>,
    query: Query,
) -> Result<Response, ApiError> {
    change(&app, &caller, name, FlagChange::RollBack, &query).await
}

pub(super) async fn delete(
    State(app): State<Arc<App>>,
    caller: Caller,
    Path(name): Path<String>,
    query: Query,
) -> Result<Response, ApiError> {
    change(&app, &caller, name, FlagChange::Delete, &query).await
}

/// Answers like other writes: with the token, and with a receipt if the client asked for one.
async fn change(
    app: &App,
    caller: &Caller,
    name: String,
    change: FlagChange,
    query: &Query,
) -> Result<Response, ApiError> {
    caller.write(Resource::Keyspace, KEYSPACE)?;
    let wanted = ReceiptRequest::parse(query)?;
    let token = app.node.flags().change(name, change).await?;
    written(app, caller, &token, wanted, query.pretty()).await
}

/// `held` is the type of the flag, if it exists.
pub(super) fn parse_set(body: &[u8], held: Option<ValueType>) -> Result<FlagChange, ApiError> {
    let asked: SetRequest = parse(body, "{\"value\":…,\"type\":…}")?;
    let kind = match asked.r#type {
        Some(text) => ValueType::parse(&text).ok_or_else(|| {
            let types = ValueType::ALL.map(ValueType::as_str).join(", ");
            ApiError::bad(format!("type {text:?}: expected one of {types}"))
        })?,
        None => held.unwrap_or_else(|| natural(&asked.value)),
    };
    Ok(FlagChange::Set { kind, value: text_of(&asked.value, kind)? })
}

pub(super) fn parse_stage(body: &[u8], held: Option<ValueType>) -> Result<FlagChange, ApiError> {
    let asked: StageRequest = parse(body, "{\"value\":…,\"percent\":…,\"zone\":…,\"tolerate\":…}")?;
    let basis_points = (asked.percent * 100.0).round();
    if !(1.0..=10_000.0).contains(&basis_points) {
        let percent = asked.percent;
        return Err(ApiError::bad(format!("percent {percent:?}: expected 0.01 to 100")));
    }
    let tolerate = asked.tolerate.unwrap_or(0.0);
    if !(0.0..=f64::from(Share::TOLERATED_POINTS_MAX)).contains(&(tolerate * 100.0)) {
        return Err(ApiError::bad(format!("tolerate {tolerate:?}: expected 0 to 50")));
    }
    let value = text_of(&asked.value, held.unwrap_or_else(|| natural(&asked.value)))?;
    let share = Share::percent(asked.percent).tolerating(tolerate);
    let share = Share { zone: asked.zone, service: asked.service, ..share };
    Ok(FlagChange::Stage { value, share })
}

pub(super) fn parse_alarm(body: &[u8]) -> Result<FlagChange, ApiError> {
    let asked: AlarmRequest = parse(body, "{\"reason\":…}")?;
    Ok(FlagChange::Stop { reason: asked.reason })
}

fn parse<T: DeserializeOwned>(body: &[u8], expected: &str) -> Result<T, ApiError> {
    serde_json::from_slice(body)
        .map_err(|error| ApiError::bad(format!("body: {error}: expected {expected}")))
}

/// The type for a new flag without a declared type.
fn natural(value: &Value) -> ValueType {
    match value {
        Value::Bool(_) => ValueType::Bool,
        Value::Number(number) if number.is_i64() => ValueType::Integer,
        Value::Number(_) => ValueType::Number,
        Value::String(_) => ValueType::Text,
        Value::Null | Value::Array(_) | Value::Object(_) => ValueType::Json,
    }
}

/// Converts a JSON value to the flag's type. Accepts every type as a string too, so that command
/// lines need not know the type.
fn text_of(value: &Value, kind: ValueType) -> Result<String, ApiError> {
    let text = match (kind, value) {
        (_, Value::String(text)) => text.clone(),
        (ValueType::Text, _) => return Err(ApiError::bad("value: expected a string")),
        _ => value.to_string(),
    };
    if kind == ValueType::Json
        && let Err(error) = serde_json::from_str::<Value>(&text)
    {
        return Err(ApiError::bad(format!("value: {error}: expected a JSON document")));
    }
    Ok(text)
}

async fn records(
    app: &App,
    caller: &Caller,
    flags: &[Arc<Flag>],
) -> Result<Vec<api::Flag>, ApiError> {
    // Other flags are served from the mirror alone, without a turn of the node.
    let is_tolerant =
        flags.iter().flat_map(|flag| &flag.stage).any(|stage| stage.share.tolerated_points > 0);
    let failures = match is_tolerant {
        true => app.node.query(|view, _| view.stage_failures()).await?,
        false => Default::default(),
    };

    let (members, mut writers) = (app.node.members(), app.writers(caller));
    let roster = Roster::new(&members, &app.about.cluster);
    let records = flags.iter().map(|flag| {
        let failed = app.rollouts.failed(flag).or(failures.get(flag.name.as_bytes()).copied());
        record(app, caller, flag, failed, &roster, &mut writers)
    });
    Ok(records.collect())
}

fn record(
    app: &App,
    caller: &Caller,
    flag: &Flag,
    failed: Option<usize>,
    roster: &Roster<'_>,
    writers: &mut Writers,
) -> api::Flag {
    let shown = |text: &str| typed_flag(text, flag.kind);
    let stage = flag.stage.as_ref().map(|stage| {
        let mut stops: Vec<String> = stage.stops.iter().map(ToString::to_string).collect();
        let mut service = stage.share.service.clone();
        let is_hidden = service.take_if(|name| !caller.sees(Resource::Service, name)).is_some();
        if is_hidden || !caller.sees_all(Resource::Node) {
            stops.iter_mut().for_each(redaction::withhold);
        }
        let tolerated_points = stage.share.tolerated_points;
        api::Stage {
            value: shown(&stage.value),
            percent: f64::from(stage.share.basis_points) / 100.0,
            zone: stage.share.zone.clone(),
            tolerate: (tolerated_points > 0).then(|| f64::from(tolerated_points) / 100.0),
            service,
            failed: failed.filter(|_| tolerated_points > 0),
            here: stage.here,
            members: Some(roster.selected(&flag.name, &stage.share, &app.stages)),
            members_total: Some(roster.total()),
            stopped: (!stops.is_empty()).then_some(stops),
        }
    });
    api::Flag {
        name: flag.name.clone(),
        r#type: flag.kind.as_str().to_owned(),
        value: shown(&flag.value),
        base: shown(&flag.base),
        stage,
        concurrent: flag.concurrent,
        revision: flag.revision,
        dot: writers.dot(flag.dot),
        at_ms: flag.timestamp.wall_ms(),
    }
}
