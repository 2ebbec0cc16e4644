//! `/v1/agent/health/service/`: the health of this agent's services as a status code, for load
//! balancers. The checks of the node count too.

use std::sync::Arc;

use axum::extract::{Path, State};
use axum::http::{HeaderMap, HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use serde::Serialize;
use tidings::Service;
use tidings::services::{Check, Health};
use tidings_server::acl::Resource;
use tidings_server::api::catalog as api;
use tidings_server::checks::CheckView;

use super::shape;
use crate::server::message::query::Query;
use crate::server::{ApiError, App, Caller, json};

/// From good to bad, so the worst is the greatest.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Status {
    Checked(Health),
    Maintenance,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Entry {
    aggregated_status: &'static str,
    service: Option<api::Service>,
    checks: Option<Vec<api::Check>>,
}

/// A service with its own checks and those of the node.
struct Local {
    service: Service,
    checks: Vec<CheckView>,
}

/// All instances with exactly this name. The worst one decides.
pub(super) async fn by_name(
    State(app): State<Arc<App>>,
    caller: Caller,
    Path(name): Path<String>,
    query: Query,
    headers: HeaderMap,
) -> Result<Response, ApiError> {
    caller.read(Resource::Service, &name)?;
    let services = app.registrar.services_named(&name).into_iter();
    let all: Vec<Local> = services.map(|service| Local::new(&app, service)).collect();
    let status = all.iter().map(Local::status).max();
    let entries: Vec<Entry> = all.iter().map(|local| local.entry(&app)).collect();
    answer(status.ok_or(format!("ServiceName {name} Not Found")), &entries, &query, &headers)
}

pub(super) async fn by_id(
    State(app): State<Arc<App>>,
    caller: Caller,
    Path(id): Path<String>,
    query: Query,
    headers: HeaderMap,
) -> Result<Response, ApiError> {
    let local = app.registrar.service(&id).map(|service| Local::new(&app, service));
    local.iter().try_for_each(|it| caller.read(Resource::Service, &it.service.name))?;
    let missing = Entry { aggregated_status: "critical", service: None, checks: None };
    let entry = local.as_ref().map_or(missing, |local| local.entry(&app));
    let status = local.as_ref().map(Local::status);
    answer(status.ok_or(format!("ServiceId {id} not found")), &entry, &query, &headers)
}

/// `status` is an error if there is no such service.
fn answer(
    status: Result<Status, String>,
    body: &impl Serialize,
    query: &Query,
    headers: &HeaderMap,
) -> Result<Response, ApiError> {
    let (code, reason) = match status {
        Ok(status) => (status.code(), status.as_str().to_owned()),
        Err(reason) => (StatusCode::NOT_FOUND, reason),
    };
    // The name in a reason comes from the client, and may not fit into a header.
    let shown = HeaderValue::from_str(&reason).unwrap_or(HeaderValue::from_static("not found"));
    let accepted = headers.get(header::ACCEPT).map(HeaderValue::as_bytes).unwrap_or_default();
    let is_text = match query.text("format") {
        Some(format) => format.trim().eq_ignore_ascii_case("text"),
        None => accepted.starts_with(b"text/plain"),
    };
    let body = if is_text { reason.into_response() } else { json(body, query.pretty())? };
    Ok((code, [("x-consul-reason", shown)], body).into_response())
}

impl Local {
    fn new(app: &App, service: Service) -> Local {
        let mut checks = app.registrar.checks_of(Some(&service.id));
        checks.extend(app.registrar.checks_of(None));
        Local { service, checks }
    }

    fn status(&self) -> Status {
        let worst = self.checks.iter().map(|view| Status::of(&view.check)).max();
        worst.unwrap_or(Status::Checked(Health::Passing))
    }

    fn entry(&self, app: &App) -> Entry {
        let checks = self.checks.iter().map(|view| shape::own_check(app.node.name(), view));
        Entry {
            aggregated_status: self.status().as_str(),
            service: Some(shape::service(&self.service, 1, 1)),
            checks: Some(checks.collect()),
        }
    }
}

impl Status {
    fn of(check: &Check) -> Status {
        if check.kind == "maintenance" {
            Status::Maintenance
        } else {
            Status::Checked(check.health)
        }
    }

    fn as_str(self) -> &'static str {
        match self {
            Status::Checked(health) => health.as_str(),
            Status::Maintenance => "maintenance",
        }
    }

    fn code(self) -> StatusCode {
        match self {
            Status::Checked(Health::Passing) => StatusCode::OK,
            Status::Checked(Health::Warning) => StatusCode::TOO_MANY_REQUESTS,
            _ => StatusCode::SERVICE_UNAVAILABLE,
        }
    }
}
