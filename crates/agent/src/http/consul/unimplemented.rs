//! Refuses the parts of Consul's API that this agent lacks, and names an alternative.

use axum::http::{StatusCode, Uri};

use crate::http::server::ApiError;

/// Answers paths without a handler. Clients of Consul understand 404 as "does not exist" and
/// continue, so endpoints that only Consul has answer 501 with the reason and an alternative.
pub(crate) async fn no_endpoint(uri: Uri) -> ApiError {
    let path = uri.path();
    let mut parts = path.strip_prefix("/v1/").unwrap_or_default().split('/');
    let instead = match (parts.next().unwrap_or_default(), parts.next().unwrap_or_default()) {
        ("" | "tidings", _) => {
            return ApiError::new(StatusCode::NOT_FOUND, format!("no such endpoint: {path}"));
        }
        ("session" | "txn", _) => return ApiError::needs_consensus(path),
        ("query", _) => "ask for /v1/health/service/NAME?passing&near=_agent",
        ("catalog", "register" | "deregister") => {
            "register at the agent of the node: /v1/agent/service/register"
        }
        ("catalog", "node-services") => "ask for /v1/catalog/node/NAME",
        ("agent", "health") => "ask for /v1/health/service/NAME",
        ("agent", "metrics") => "/metrics has the metrics in the format of Prometheus",
        ("agent", "host") => "ask for /v1/tidings/status",
        ("coordinate", "update") => "every agent measures its own coordinate",
        ("operator", "keyring") => "use `tidings keys`, or /v1/tidings/keys",
        ("operator", _) => {
            "there are no servers and no Raft; use `tidings status` and `tidings members`"
        }
        ("snapshot", _) => "use `tidings snapshot`, or /v1/tidings/snapshot",
        ("acl", _) | ("agent", "token") => "tokens are in the file of --http-tokens",
        ("connect" | "config" | "discovery-chain", _)
        | ("agent" | "catalog" | "health", "connect") => "there is no service mesh",
        _ => "docs/guides/services.md lists the supported parts of Consul's API",
    };
    ApiError::new(StatusCode::NOT_IMPLEMENTED, format!("{path} is not implemented: {instead}"))
}
