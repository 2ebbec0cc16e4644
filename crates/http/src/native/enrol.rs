//! The routes of an issuer: a host enrols with a token, and renews with its key.

use std::sync::Arc;

use axum::body::Body;
use axum::extract::State;
use axum::http::StatusCode;
use tidings::signatures::enrolment::{Application, Denial, Issuer};
use tidings_proto::trust::delegation::Scope;
use tidings_server::acl::{Resource, Rights};

use crate::server::{ApiError, App, Caller, body_within};

pub(super) async fn enrol(
    State(app): State<Arc<App>>,
    caller: Caller,
    body: Body,
) -> Result<String, ApiError> {
    // No default policy or default token lets a stranger become a member.
    if !caller.has_token() {
        let text = "Permission denied: an enrolment needs a token that this agent knows";
        return Err(ApiError::new(StatusCode::FORBIDDEN, text));
    }
    let (issuer, asked) = read(&app, body).await?;
    caller.write(Resource::Node, asked.name())?;
    let services = services(issuer.scope(), caller.rights());
    let answer = issuer.enrol(&asked, services.clone()).await.map_err(refused)?;
    tracing::info!("enrolled {:?} with the services {services:?}", asked.name());
    Ok(answer)
}

pub(super) async fn renew(State(app): State<Arc<App>>, body: Body) -> Result<String, ApiError> {
    let (issuer, asked) = read(&app, body).await?;
    issuer.renew(&asked).await.map_err(refused)
}

async fn read(app: &App, body: Body) -> Result<(Issuer<'_>, Application), ApiError> {
    let body = body_within(body, Application::BYTES_MAX, "application").await?;
    let Some(issuer) = app.enrolment.issuer(&app.node).await else {
        return Err(ApiError::new(StatusCode::NOT_FOUND, "this agent has no issuer_key"));
    };
    // Until then it knows neither the members nor the revocations.
    if !app.has_joined() {
        return Err(refused(Denial::Unavailable("this agent has not joined yet".to_owned())));
    }
    let asked = Application::read(&String::from_utf8_lossy(&body));
    let malformed = || ApiError::bad("expected the signed application that an agent sends");
    Ok((issuer.map_err(refused)?, asked.ok_or_else(malformed)?))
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
