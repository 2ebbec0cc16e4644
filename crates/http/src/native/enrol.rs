//! The routes of an issuer: a host enrols with a token, renews with its key, and needs both for
//! secrets.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use axum::Extension;
use axum::body::Body;
use axum::extract::State;
use axum::http::StatusCode;
use axum::response::Response;
use tidings::signatures::enrolment::{Application, Denial};
use tidings_proto::trust::delegation::Scope;
use tidings_server::acl::{Resource, Rights};
use tidings_server::config::fingerprints::Fingerprints;
use tidings_server::enrolment::{Claim, Issuing, is_enrolled};
use tidings_server::health::reported::{Inquiry, inquire};
use tidings_server::tls::Secured;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;

use crate::server::message::query::Query;
use crate::server::request::claims;
use crate::server::{ApiError, App, Caller, body_within, json};

/// Further hosts are asked once these have answered.
const ASKED_AT_ONCE: usize = 32;
const ANSWER_WAIT: Duration = Duration::from_secs(2);

pub(super) async fn enrol(
    State(app): State<Arc<App>>,
    caller: Caller,
    body: Body,
) -> Result<String, ApiError> {
    let token = token(&caller)?;
    let asked = read(&app, body).await?;
    let issuer =
        app.enrolment.issuer(&app.node, &asked, Claim::Token(token)).await.map_err(refused)?;

    // Write permissions would also let a group's token change the catalog.
    let issuing = app.enrolment.issuing();
    let services = if issuing.is_some_and(|issuing| issuing.is_token_of(&issuer, token)) {
        check_name(issuer.scope(), asked.name())?;
        issuer.scope().services.clone()
    } else {
        caller.write(Resource::Node, asked.name())?;
        services(issuer.scope(), caller.rights())
    };

    let answer = issuer.enrol(&asked, services.clone()).await.map_err(refused)?;
    tracing::info!("enrolled {:?} with the services {services:?}", asked.name());
    Ok(answer)
}

pub(super) async fn renew(State(app): State<Arc<App>>, body: Body) -> Result<String, ApiError> {
    let asked = read(&app, body).await?;
    let issuer = app.enrolment.issuer(&app.node, &asked, Claim::Certificate).await;
    issuer.map_err(refused)?.renew(&asked).await.map_err(refused)
}

pub(super) async fn succession(State(app): State<Arc<App>>) -> Result<Response, ApiError> {
    json(&issuing(&app)?.notice, false)
}

pub(super) async fn secrets(
    State(app): State<Arc<App>>,
    caller: Caller,
    secured: Option<Extension<Secured>>,
    body: Body,
) -> Result<Response, ApiError> {
    let token = token(&caller)?;
    let issuing = issuing(&app)?;
    if secured.is_none() {
        return Err(ApiError::new(StatusCode::FORBIDDEN, "no secrets: expected HTTPS"));
    }

    let asked = read(&app, body).await?;
    let handout = issuing.secrets(&app.node, &asked, token).await.map_err(refused)?;
    tracing::info!("gave {:?} the secrets of its group", asked.name());
    json(&handout, false)
}

/// Asks each live host with a certificate from an issuer which files it has loaded.
pub(super) async fn enrolled(
    State(app): State<Arc<App>>,
    query: Query,
) -> Result<Response, ApiError> {
    let names = app.node.query(|view, _| {
        let live = view.members().filter(|member| member.status.is_live());
        Vec::from_iter(live.map(|member| member.name).filter(|name| is_enrolled(view, name)))
    });

    let places = Arc::new(Semaphore::new(ASKED_AT_ONCE));
    let mut asked = JoinSet::new();
    for name in names.await? {
        let place = Arc::clone(&places).acquire_owned().await.expect("nobody closes it");
        let node = app.node.clone();
        asked.spawn(async move {
            let _place = place;
            let files: Option<Fingerprints> =
                inquire(&node, &name, Inquiry::Files, ANSWER_WAIT).await;
            (name, files)
        });
    }
    json(&BTreeMap::from_iter(asked.join_all().await), query.pretty())
}

/// Clouds give their hosts names such as `ip-10-0-0-13`, which no group covers.
fn check_name(scope: &Scope, name: &str) -> Result<(), ApiError> {
    if scope.covers(name) {
        return Ok(());
    }

    let text = format!(
        "{name:?} is not among the names of its group: expected a host name or TIDINGS_NAME that \
         matches {}",
        scope.names.join(" or ")
    );
    Err(ApiError::new(StatusCode::FORBIDDEN, text))
}

/// No default policy or default token lets a stranger become a member.
fn token(caller: &Caller) -> Result<&[u8], ApiError> {
    let text = "Permission denied: an enrolment needs a token that this agent knows";
    let known = caller.secret().filter(|_| caller.has_token());
    known.ok_or_else(|| ApiError::new(StatusCode::FORBIDDEN, text))
}

fn issuing(app: &App) -> Result<Arc<Issuing>, ApiError> {
    let missing = || ApiError::new(StatusCode::NOT_FOUND, "this agent has no issuer_groups");
    app.enrolment.issuing().ok_or_else(missing)
}

async fn read(app: &App, body: Body) -> Result<Application, ApiError> {
    let body = body_within(body, Application::BYTES_MAX, "application").await?;
    if !app.enrolment.is_issuer() {
        return Err(ApiError::new(StatusCode::NOT_FOUND, "this agent has no issuer_key"));
    }
    // Until then it knows neither the members nor the revocations.
    if claims::is_joining(app) {
        return Err(refused(Denial::Unavailable("this agent has not joined yet".to_owned())));
    }
    let asked = Application::read(&String::from_utf8_lossy(&body));
    let malformed = || ApiError::bad("expected the signed application that an agent sends");
    asked.ok_or_else(malformed)
}

/// The names and patterns of either side that both allow in full.
fn services(scope: &Scope, rights: &Rights) -> Vec<String> {
    let mut candidates = [scope.services.clone(), rights.writable_services()].concat();
    // The widest come first, and make the others needless.
    candidates.sort_by_key(|it| (!it.ends_with('*'), it.len()));
    let mut both = Scope::default();
    for service in candidates {
        let is_writable = match service.strip_suffix('*') {
            Some(prefix) => rights.may_write_tree(Resource::Service, prefix),
            None => rights.may_write(Resource::Service, &service),
        };
        if is_writable && scope.includes(&service) && !both.includes(&service) {
            both.services.push(service);
        }
    }
    both.services
}

fn refused(denial: Denial) -> ApiError {
    match denial {
        Denial::Forbidden(text) => ApiError::new(StatusCode::FORBIDDEN, text),
        Denial::Conflict(text) => ApiError::new(StatusCode::CONFLICT, text),
        Denial::Unavailable(text) => ApiError::new(StatusCode::SERVICE_UNAVAILABLE, text),
    }
}
