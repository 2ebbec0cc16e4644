//! Asks the agent's main loop for a reload, for both interfaces.

use axum::http::StatusCode;
use tidings_server::api::reload::Reloaded;
use tidings_server::failure::Failure;
use tokio::sync::oneshot;

use crate::server::waiting::publication::all_published;
use crate::server::{ApiError, App};

/// A request for a reload. The agent's main loop answers one after another.
pub struct ReloadRequest {
    /// Reloads even if this cuts off a live member or hides a service.
    pub force: bool,
    pub answer: oneshot::Sender<Result<Reloaded, Failure>>,
}

pub(crate) async fn reloaded(app: &App, force: bool) -> Result<Reloaded, ApiError> {
    let (answer, answered) = oneshot::channel();
    let ending = || ApiError::new(StatusCode::SERVICE_UNAVAILABLE, "the agent is shutting down");
    app.reloads.send(ReloadRequest { force, answer }).await.map_err(|_| ending())?;
    let reloaded = answered.await.map_err(|_| ending())?.map_err(|failure| match failure {
        Failure::Misuse(text) => ApiError::bad(text),
        Failure::Failed(text) | Failure::Refused(_, text) => {
            ApiError::new(StatusCode::SERVICE_UNAVAILABLE, text)
        }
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
