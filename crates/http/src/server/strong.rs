//! What the handlers of strong keys, sessions and transactions share.

use std::sync::Arc;

use axum::body::{Body, HttpBody};
use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderName, HeaderValue, StatusCode};
use axum::response::Response;
use tidings_consensus::model::Age;
use tidings_consensus::service::Consistency;

use crate::server::message::body::json_body;
use crate::server::message::query::Query;
use crate::server::request::budget::Footprint;
use crate::server::waiting::blocking;
use crate::server::{ApiError, App, Claim};

/// The state of an agent that uses consensus. Any other one answers 501.
pub(crate) struct UsingConsensus(pub(crate) Arc<App>);

impl FromRequestParts<Arc<App>> for UsingConsensus {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, app: &Arc<App>) -> Result<Self, ApiError> {
        match app.uses_consensus() {
            true => Ok(UsingConsensus(Arc::clone(app))),
            false => Err(ApiError::needs_consensus(app, parts.uri.path())),
        }
    }
}

/// The claim of sessions and transactions. A joining agent may not have heard of the log yet.
pub(crate) const IN_LOG: Claim =
    Claim::Varies(|app, _| if app.uses_consensus() { Claim::Raft } else { Claim::Relayed });

/// An agent without consensus answers 501 to every method.
pub(crate) async fn wrong_method(_: UsingConsensus) -> StatusCode {
    StatusCode::METHOD_NOT_ALLOWED
}

/// The consistency that a client asks for.
pub(crate) fn consistency(query: &Query, default: Consistency) -> Consistency {
    match (query.has("stale"), query.has("consistent")) {
        // Any voter may be too far behind, and only the leader is not.
        (true, _) if query.has("max_stale") => Consistency::Preferred,
        (true, _) => Consistency::Stale,
        (_, true) => Consistency::Linearizable,
        _ => default,
    }
}

/// The headers of an answer from the Raft log.
pub(crate) fn headers(index: u64, consistency: Consistency, age: Option<Age>) -> HeaderMap {
    const EFFECTIVE: HeaderName = HeaderName::from_static("x-consul-effective-consistency");
    let mut headers = blocking::headers(index);
    if consistency == Consistency::Linearizable {
        headers.insert(EFFECTIVE, const { HeaderValue::from_static("consistent") });
    }
    // A client that reads stale asks the leader again if the copy is too old.
    if let Some(Age { behind, knows_leader }) = age {
        let milliseconds = u64::try_from(behind.as_millis()).unwrap_or(u64::MAX);
        let known = if knows_leader { "true" } else { "false" };
        headers.insert("x-consul-lastcontact", milliseconds.into());
        headers.insert("x-consul-knownleader", HeaderValue::from_static(known));
    }
    headers
}

/// An answer in JSON that counts for the budget if it is rendered in chunks.
pub(crate) fn listed(body: Body, footprint: Footprint) -> Response {
    let mut response = json_body(body);
    if response.body().size_hint().exact().is_none() {
        response.extensions_mut().insert(footprint);
    }
    response
}
