//! Refuses the parts of Consul's API that this agent lacks, and names an alternative.

use std::sync::Arc;

use axum::extract::State;
use axum::http::{StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use tidings_server::audit::without_secrets;

use crate::server::message::query::{cleaned, moved};
use crate::server::{ApiError, App};

/// Paths that have a handler if a name follows.
const NEED_A_NAME: [&str; 23] = [
    "acl/policy/",
    "acl/policy/name/",
    "acl/role/",
    "acl/role/name/",
    "acl/token/",
    "agent/check/deregister/",
    "agent/check/fail/",
    "agent/check/pass/",
    "agent/check/update/",
    "agent/check/warn/",
    "agent/health/service/id/",
    "agent/health/service/name/",
    "agent/service/deregister/",
    "agent/service/maintenance/",
    "catalog/node/",
    "catalog/node-services/",
    "catalog/service/",
    "coordinate/node/",
    "health/checks/",
    "health/node/",
    "health/service/",
    "health/state/",
    "query/",
];

/// Answers paths without a handler.
pub(crate) async fn no_endpoint(State(app): State<Arc<App>>, uri: Uri) -> Response {
    match uri.path().strip_prefix('/').and_then(cleaned).filter(|path| path.starts_with("v1/")) {
        Some(clean) => moved(&uri, &format!("/{clean}")),
        None => refusal(&app, uri.path()).into_response(),
    }
}

/// Clients of Consul understand 404 as "does not exist" and continue, so endpoints that only Consul
/// has answer 501 with the reason and an alternative.
fn refusal(app: &App, path: &str) -> ApiError {
    if NEED_A_NAME.iter().any(|known| path.strip_prefix("/v1/") == Some(known)) {
        return ApiError::bad(format!("Missing name: expected {path}NAME"));
    }
    let path = &without_secrets(path, true);
    let mut parts = path.strip_prefix("/v1/").unwrap_or_default().split('/');
    let instead = match (parts.next().unwrap_or_default(), parts.next().unwrap_or_default()) {
        ("session" | "txn", _) if !app.uses_consensus() => {
            return ApiError::needs_consensus(app, path);
        }
        ("agent", "metrics") => "/metrics has the metrics in the format of Prometheus",
        ("agent", "host") => "ask for /v1/tidings/status",
        ("coordinate", "update") => "every agent measures its own coordinate",
        ("operator", "keyring") => "use `tidings keyring list`, or /v1/tidings/keys",
        ("operator", _) => "use `tidings status`, `tidings members` and `tidings consensus`",
        ("snapshot", _) => "use `tidings backup`, or /v1/tidings/snapshot for the keys alone",
        ("acl", "replication") => "every agent has its own copy; `tidings status` shows problems",
        ("acl", _) => "use policies, roles and tokens; see docs/operating/acl.md",
        ("agent", "token") => "the agent's own tokens are in the file of --http-tokens",
        ("connect" | "config" | "discovery-chain", _)
        | ("agent" | "catalog" | "health", "connect") => "there is no service mesh",
        ("agent" | "catalog" | "coordinate" | "event" | "health" | "status" | "internal", _)
        | ("namespace" | "namespaces" | "partition" | "partitions" | "peering" | "peerings", _)
        | ("exported-services", _) => {
            "docs/reference/consul.md lists the supported parts of Consul's API"
        }
        _ => return ApiError::new(StatusCode::NOT_FOUND, format!("no such endpoint: {path}")),
    };
    ApiError::new(StatusCode::NOT_IMPLEMENTED, format!("{path} is not implemented: {instead}"))
}
