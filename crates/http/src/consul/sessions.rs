//! `/v1/session`: the sessions that hold locks.

use axum::body::Body;
use axum::http::{StatusCode, Uri};
use axum::response::Response;
use serde::Serialize;
use serde_json::json;
use tidings_consensus::model::{Behavior, Command, List, Session, SessionId};
use tidings_consensus::service::{Consistency, SessionScope};
use tidings_consensus::{Error, state};
use tidings_server::acl::Resource;

use super::bodies::Refusal;
use super::bodies::session::{self, NODE_IS_ALIVE};
use super::shape::uuid;
use crate::server::caches::renderings::{self, Form, Shape};
use crate::server::message::chunks;
use crate::server::message::query::{Query, path_bytes};
use crate::server::request::budget::{Footprint, StrongRead};
use crate::server::strong::{self, IN_LOG, UsingConsensus};
use crate::server::waiting::blocking::Wait;
use crate::server::{ApiError, App, Caller, Need, Routes, body_within, json};

/// Enough for the largest session, however its JSON is written.
const BODY_BYTES_MAX: usize = 64 * 1024;

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Record {
    #[serde(rename = "ID")]
    id: String,
    name: String,
    node: String,
    lock_delay: u128,
    behavior: &'static str,
    #[serde(rename = "TTL")]
    ttl: String,
    node_checks: Vec<String>,
    service_checks: Option<Vec<serde_json::Value>>,
    create_index: u64,
    modify_index: u64,
}

pub(super) fn routes() -> Routes {
    let mut routes = Routes::new().put("/v1/session/create", Need::ByName, IN_LOG, create).get(
        "/v1/session/list",
        Need::ByName,
        IN_LOG,
        list,
    );
    for end in ["", "{*name}"] {
        routes = routes
            .put(&format!("/v1/session/destroy/{end}"), Need::ByName, IN_LOG, destroy)
            .urgent_put(&format!("/v1/session/renew/{end}"), Need::ByName, IN_LOG, renew)
            .quick_get(&format!("/v1/session/info/{end}"), Need::ByName, IN_LOG, info)
            .get(&format!("/v1/session/node/{end}"), Need::ByName, IN_LOG, node);
    }
    routes.needing_consensus()
}

async fn create(
    UsingConsensus(app): UsingConsensus,
    caller: Caller,
    query: Query,
    body: Body,
) -> Result<Response, ApiError> {
    let body = body_within(body, BODY_BYTES_MAX, "session").await?;
    query.check_at(&app)?;
    let mut spec = session::parse(&body, app.node.name())?;
    spec.node = member_name(&app, spec.node);
    caller.write(Resource::Session, &spec.node)?;
    state::check(&Command::CreateSession { id: SessionId([0; 16]), spec: spec.clone() })?;
    match app.node.consensus().create_session(spec).await {
        Ok(session) => json(&json!({ "ID": session.id.to_string() }), query.pretty()),
        // The leader may not know a new node or check yet, so the client should try again.
        Err(Error::Invalid { reason }) => Err(ApiError::internal(reason)),
        Err(error) => Err(error.into()),
    }
}

async fn destroy(
    UsingConsensus(app): UsingConsensus,
    caller: Caller,
    uri: Uri,
    query: Query,
) -> Result<Response, ApiError> {
    query.check_at(&app)?;
    let id = id(&uri, "/v1/session/destroy/")?;
    if may_change(&app, &caller, id).await? {
        app.node.consensus().destroy_session(id).await?;
    }
    json(&true, query.pretty())
}

async fn renew(
    UsingConsensus(app): UsingConsensus,
    caller: Caller,
    uri: Uri,
    query: Query,
) -> Result<Response, ApiError> {
    query.check_at(&app)?;
    let id = id(&uri, "/v1/session/renew/")?;
    let renewed = match may_change(&app, &caller, id).await? {
        true => app.node.consensus().renew_session(id).await,
        false => Err(Error::UnknownSession { id }),
    };
    match renewed {
        Ok(session) => json(&[record(&session)], query.pretty()),
        Err(Error::UnknownSession { id }) => {
            Err(ApiError::new(StatusCode::NOT_FOUND, format!("Session id '{id}' not found")))
        }
        Err(error) => Err(error.into()),
    }
}

/// False if there is no such session. A caller with the right to all sessions saves the read.
async fn may_change(app: &App, caller: &Caller, id: SessionId) -> Result<bool, ApiError> {
    if caller.rights().may_write_tree(Resource::Session, "") {
        return Ok(true);
    }
    let found =
        app.node.consensus().sessions(SessionScope::One(id), Consistency::Linearizable, None);
    // A voter that checks tokens hides a forbidden session, and refuses the change itself.
    let is_rechecked = app.node.consensus().sends_tokens();
    let Some(session) = found.await?.sessions.first().cloned() else { return Ok(is_rechecked) };
    caller.write(Resource::Session, &session.spec.node).map(|()| true)
}

async fn info(
    UsingConsensus(app): UsingConsensus,
    caller: Caller,
    uri: Uri,
    query: Query,
) -> Result<Response, ApiError> {
    read(&app, &caller, SessionScope::One(id(&uri, "/v1/session/info/")?), &query).await
}

async fn list(
    UsingConsensus(app): UsingConsensus,
    caller: Caller,
    query: Query,
) -> Result<Response, ApiError> {
    read(&app, &caller, SessionScope::All, &query).await
}

async fn node(
    UsingConsensus(app): UsingConsensus,
    caller: Caller,
    uri: Uri,
    query: Query,
) -> Result<Response, ApiError> {
    let name = member_name(&app, named(&uri, "/v1/session/node/", "node name")?);
    read(&app, &caller, SessionScope::Node(name), &query).await
}

async fn read(
    app: &App,
    caller: &Caller,
    scope: SessionScope,
    query: &Query,
) -> Result<Response, ApiError> {
    query.check_at(app)?;
    let wait = Wait::parse(query)?.in_log();
    let consistency = strong::consistency(query, Consistency::Linearizable);
    let found = app.node.consensus().sessions(scope, consistency, wait).await?;
    let visible = match caller.sees_all(Resource::Session) {
        true => found.sessions,
        false => found.sessions.only(|session| caller.sees(Resource::Session, &session.spec.node)),
    };

    let mut response = render(visible, query)?;
    response.headers_mut().extend(strong::headers(found.index, consistency, found.age.0));
    response.extensions_mut().insert(StrongRead);
    Ok(response)
}

fn render(sessions: List<Session>, query: &Query) -> Result<Response, ApiError> {
    let form = Form { shape: Shape::Records, is_pretty: query.pretty() };
    let records = sessions.iter().map(|session| record(session));
    if let Some(response) = renderings::shared(&sessions, form, records)? {
        return Ok(response);
    }

    let footprint = Footprint::of_list(&sessions);
    let records = (0..sessions.len()).map(move |at| record(&sessions[at]));
    let body = chunks::json_list(records, query.pretty()).map_err(ApiError::internal)?;
    Ok(strong::listed(body, footprint))
}

fn record(session: &Session) -> Record {
    let spec = &session.spec;
    let alive = spec.follows_node.then(|| NODE_IS_ALIVE.to_owned());
    let services = spec.service_checks.iter().map(|id| json!({ "ID": id, "Namespace": "" }));
    Record {
        id: session.id.to_string(),
        name: spec.name.clone(),
        node: spec.node.clone(),
        lock_delay: spec.lock_delay.as_nanos(),
        behavior: match spec.behavior {
            Behavior::Release => "release",
            Behavior::Delete => "delete",
        },
        ttl: spec.ttl_text.clone(),
        node_checks: alive.into_iter().chain(spec.node_checks.iter().cloned()).collect(),
        service_checks: (!spec.service_checks.is_empty()).then(|| services.collect()),
        create_index: session.create_index,
        modify_index: session.create_index,
    }
}

/// A name as its member spells it, because clients may write it in any case, or give the ID.
fn member_name(app: &App, name: String) -> String {
    if name == app.node.name() {
        return name;
    }
    let (members, lower) = (app.node.members(), name.to_lowercase());
    let exact = members.iter().find(|member| member.name == name);
    let member = exact.or_else(|| members.iter().find(|it| it.name.to_lowercase() == lower));
    let member = member.or_else(|| members.iter().find(|it| uuid(it.id.as_u128()) == lower));
    let external = || app.catalog.external_host(&name).map(|host| host.name.clone());
    member.map(|member| member.name.clone()).or_else(external).unwrap_or(name)
}

fn id(uri: &Uri, path: &str) -> Result<SessionId, ApiError> {
    let text = named(uri, path, "session")?;
    let expected = || ApiError::bad(format!("session {text:?}: expected the ID of a session"));
    SessionId::parse(&text).ok_or_else(expected)
}

fn named(uri: &Uri, path: &str, what: &str) -> Result<String, ApiError> {
    match path_bytes(uri.path(), path).as_slice() {
        [] => Err(ApiError::bad(format!("Missing {what}: expected it after {path}"))),
        name => Ok(String::from_utf8_lossy(name).into_owned()),
    }
}

impl From<Refusal> for ApiError {
    fn from(refusal: Refusal) -> ApiError {
        match refusal {
            Refusal::Malformed(text) => ApiError::bad(text),
            Refusal::TooLarge(text) => ApiError::new(StatusCode::PAYLOAD_TOO_LARGE, text),
            Refusal::Unsupported(text) => ApiError::new(StatusCode::NOT_IMPLEMENTED, text),
            Refusal::Ttl(text) => ApiError::internal(text),
        }
    }
}
