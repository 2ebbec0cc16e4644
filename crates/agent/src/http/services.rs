//! Consul's agent endpoints: the services and checks of this agent.

use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use serde_json::{Map, Value};
use tidings::Error;
use tidings::services::Health;

use super::blocking::{News, Reading, Wait};
use super::filter::{Element, Filter};
use super::query::Query;
use super::{App, Fault, body_within, json, shape};
use crate::checks::{CheckDefinition, Definition, Fields, Refusal, Source};

/// Bytes of a registration. A longer one is refused.
const BODY_BYTES_MAX: usize = 256 * 1024;
/// How long a request waits until a change is published. The agent keeps trying afterwards.
const PUBLISH_WAIT: Duration = Duration::from_secs(3);

pub(super) async fn services(State(app): State<Arc<App>>, query: Query) -> Result<Response, Fault> {
    let (services, filter) = (app.registrar.services(), Filter::parse(&query, Element::Service)?);
    let entry = |s: &tidings::Service| (s.id.clone(), shape::service(s, 1, 1));
    let entries = services.iter().map(entry).filter(|(_, entry)| filter.admits(entry));
    json(&entries.collect::<Map<String, Value>>(), query.pretty())
}

/// `/v1/agent/service/ID`. Clients can wait for a change with the hash of the last answer.
pub(super) async fn service(
    State(app): State<Arc<App>>,
    Path(id): Path<String>,
    query: Query,
) -> Result<Response, Fault> {
    let read = || async {
        let services = app.registrar.services();
        let own = services.iter().find(|service| service.id == id);
        let own = own.ok_or_else(|| unknown("service", &id))?;
        let value = shape::service(own, 1, 1);
        let hash = blake3::hash(value.to_string().as_bytes());
        let hash = u64::from_be_bytes(*hash.as_bytes().first_chunk().expect("32 bytes"));
        Ok(Reading { index: hash, signature: hash, value })
    };
    let wait = Wait::parse_hash(&query)?;
    let reading = wait.read(app.catalog.latest(), |index| *index, News::Other, read).await?;
    let (hash, mut service) = (format!("{:016x}", reading.index), reading.value);
    service["ContentHash"] = hash.clone().into();
    service["Datacenter"] = app.datacenter().into();
    let headers = [("x-consul-contenthash", hash)];
    Ok((headers, json(&service, query.pretty())?).into_response())
}

pub(super) async fn checks(State(app): State<Arc<App>>, query: Query) -> Result<Response, Fault> {
    let (node, checks) = (app.node.name(), app.registrar.checks());
    let filter = Filter::parse(&query, Element::Check)?;
    let entry = |c: &crate::checks::CheckView| (c.check.id.clone(), shape::own_check(node, c));
    let entries = checks.iter().map(entry).filter(|(_, entry)| filter.admits(entry));
    json(&entries.collect::<Map<String, Value>>(), query.pretty())
}

pub(super) async fn register(
    State(app): State<Arc<App>>,
    query: Query,
    body: Body,
) -> Result<Response, Fault> {
    let definition = Definition::read(&fields(body).await?, Source::Http).map_err(Fault::bad)?;
    let only = query.has("replace-existing-checks");
    let id = definition.service.id.clone();
    published(&app, app.registrar.register(definition, only)?, "service", &id).await
}

pub(super) async fn deregister(
    State(app): State<Arc<App>>,
    Path(id): Path<String>,
) -> Result<Response, Fault> {
    published(&app, app.registrar.deregister(&id)?, "service", &id).await
}

pub(super) async fn register_check(
    State(app): State<Arc<App>>,
    body: Body,
) -> Result<Response, Fault> {
    let fields = fields(body).await?;
    let service = fields.text("ServiceID").map_err(Fault::bad)?;
    let name = fields.text("Name").map_err(Fault::bad)?;
    let Some(name) = name else {
        return Err(Fault::bad(fields.refuse("Name", "the name of the check")));
    };
    let check = CheckDefinition::read(&fields, Source::Http, &name, &name).map_err(Fault::bad)?;
    let known = app.registrar.add_check(check, service.as_deref())?;
    published(&app, known, "service", &service.unwrap_or_default()).await
}

pub(super) async fn deregister_check(
    State(app): State<Arc<App>>,
    Path(id): Path<String>,
) -> Result<Response, Fault> {
    published(&app, app.registrar.remove_check(&id)?, "check", &id).await
}

pub(super) async fn pass(
    app: State<Arc<App>>,
    id: Path<String>,
    q: Query,
) -> Result<Response, Fault> {
    report(&app, &id, Health::Passing, q.text("note").unwrap_or_default()).await
}

pub(super) async fn warn(
    app: State<Arc<App>>,
    id: Path<String>,
    q: Query,
) -> Result<Response, Fault> {
    report(&app, &id, Health::Warning, q.text("note").unwrap_or_default()).await
}

pub(super) async fn fail(
    app: State<Arc<App>>,
    id: Path<String>,
    q: Query,
) -> Result<Response, Fault> {
    report(&app, &id, Health::Critical, q.text("note").unwrap_or_default()).await
}

/// Takes `{Status, Output}`.
pub(super) async fn update(
    State(app): State<Arc<App>>,
    Path(id): Path<String>,
    body: Body,
) -> Result<Response, Fault> {
    let fields = fields(body).await?;
    let status = fields.text("Status").map_err(Fault::bad)?;
    let health = status.as_deref().and_then(Health::parse);
    let expected = || Fault::bad(fields.refuse("Status", "passing, warning or critical"));
    let output = fields.text("Output").map_err(Fault::bad)?.unwrap_or_default();
    report(&app, &id, health.ok_or_else(expected)?, output).await
}

async fn report(app: &App, id: &str, health: Health, output: String) -> Result<Response, Fault> {
    published(app, app.registrar.report(id, health, output), "check", id).await
}

pub(super) async fn maintain_service(
    State(app): State<Arc<App>>,
    Path(id): Path<String>,
    query: Query,
) -> Result<Response, Fault> {
    let reason = maintenance(&query)?;
    published(&app, app.registrar.maintain(Some(&id), reason)?, "service", &id).await
}

pub(super) async fn maintain_node(
    State(app): State<Arc<App>>,
    query: Query,
) -> Result<Response, Fault> {
    let reason = maintenance(&query)?;
    published(&app, app.registrar.maintain(None, reason)?, "node", "").await
}

/// The reason, or `None` to end the maintenance.
fn maintenance(query: &Query) -> Result<Option<String>, Fault> {
    let reason = query.text("reason").filter(|reason| !reason.is_empty());
    match query.text("enable").as_deref() {
        Some("true" | "1") => Ok(Some(reason.unwrap_or_else(|| NO_REASON.to_owned()))),
        Some("false" | "0") => Ok(None),
        _ => Err(Fault::bad("enable: expected enable=true or enable=false")),
    }
}

const NO_REASON: &str = "Maintenance mode is enabled, without a reason.";

async fn fields(body: Body) -> Result<Fields, Fault> {
    let body = body_within(body, BODY_BYTES_MAX, "registration").await?;
    Fields::parse(&body).map_err(Fault::bad)
}

/// Answers after a change. It waits until the change is published, but not for long: the change
/// stands, and an agent that is still joining or cannot write publishes it later.
async fn published(app: &App, found: bool, what: &str, id: &str) -> Result<Response, Fault> {
    if !found {
        return Err(unknown(what, id));
    }
    match tokio::time::timeout(PUBLISH_WAIT, app.node.services().stored()).await {
        Ok(Err(Error::Stopped)) => return Err(Error::Stopped.into()),
        Ok(Err(error)) => tracing::warn!("{what} {id:?} will be published later: {error}"),
        Ok(Ok(())) | Err(_) => {}
    }
    Ok(StatusCode::OK.into_response())
}

fn unknown(what: &str, id: &str) -> Fault {
    let text = format!("Unknown {what} ID {id:?}: this agent has none with this id");
    Fault::new(StatusCode::NOT_FOUND, text)
}

impl From<Refusal> for Fault {
    fn from(refusal: Refusal) -> Fault {
        match refusal {
            Refusal::Invalid(error) => error.into(),
            Refusal::NotSaved(text) => Fault::new(StatusCode::SERVICE_UNAVAILABLE, text),
        }
    }
}
