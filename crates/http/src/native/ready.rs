//! Whether this agent is alive, and whether it can serve clients.

use std::sync::Arc;

use axum::extract::State;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use tidings::errors::CommandError;
use tidings_proto::ConnectionState;
use tidings_server::health::readiness::why_not_ready;

use crate::server::message::query::Query;
use crate::server::{ApiError, App};

pub(super) async fn healthz(State(app): State<Arc<App>>) -> Result<Response, ApiError> {
    app.node.query(|_, _| ()).await?;
    Ok("ok\n".into_response())
}

/// Ready: synced with a peer (or alone on purpose), and able to store writes.
/// With `?connected`, which is for load balancers, it must not be isolated either.
pub(super) async fn readyz(app: &App, query: &Query) -> Result<Response, ApiError> {
    let is_isolated = matches!(app.node.connection(), ConnectionState::Isolated { .. });
    let cut = (is_isolated && query.has("connected")).then(|| CommandError::Isolated.to_string());
    let obstacle = app.node.query(|view, _| why_not_ready(view).or(cut));
    match obstacle.await? {
        None => Ok("ready\n".into_response()),
        Some(reason) => Err(ApiError::new(StatusCode::SERVICE_UNAVAILABLE, reason)),
    }
}
