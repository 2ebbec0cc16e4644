//! Reloads the settings over HTTP. The answer lists those that changed and those that need a restart,
//! and the members that a forced change of the keyring cut off.

use std::sync::Arc;

use axum::extract::State;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use serde_json::json;
use tokio::sync::oneshot;

use super::query::Query;
use super::services::all_published;
use super::{ApiError, App, Reloaded, json};
use crate::Failure;

/// A request for a reload. The agent's main loop answers one after another.
pub(crate) struct ReloadRequest {
    /// Loads the keyring even if this cuts off a live member.
    pub(crate) force: bool,
    pub(crate) answer: oneshot::Sender<Result<Reloaded, Failure>>,
}

pub(super) async fn reload(
    State(app): State<Arc<App>>,
    query: Query,
) -> Result<Response, ApiError> {
    let Reloaded { changed, restart, cut_off } = reloaded(&app, query.has("force")).await?;
    let answer = json!({ "changed": changed, "needs_restart": restart, "cut_off": cut_off });
    json(&answer, query.pretty())
}

/// As in Consul, the answer is empty.
pub(super) async fn consul_reload(State(app): State<Arc<App>>) -> Result<Response, ApiError> {
    reloaded(&app, false).await?;
    Ok(StatusCode::OK.into_response())
}

async fn reloaded(app: &App, force: bool) -> Result<Reloaded, ApiError> {
    let (answer, answered) = oneshot::channel();
    let ending = || ApiError::new(StatusCode::SERVICE_UNAVAILABLE, "the agent is shutting down");
    app.reloads.send(ReloadRequest { force, answer }).await.map_err(|_| ending())?;
    let reloaded = answered.await.map_err(|_| ending())?.map_err(|failure| match failure {
        Failure::Misuse(text) => ApiError::bad(text),
        Failure::Failed(text) => ApiError::new(StatusCode::SERVICE_UNAVAILABLE, text),
        Failure::PipeClosed => ending(),
    })?;
    if reloaded.changed.iter().any(|key| key == "services") {
        all_published(app).await.map_err(|fault| ApiError {
            text: format!("the settings are reloaded, but {}", fault.text),
            ..fault
        })?;
    }
    Ok(reloaded)
}
