//! Reloads the settings over HTTP. The answer lists those that changed and those that need a restart,
//! and the members that a forced change of the keyring cut off.

use std::sync::Arc;

use axum::extract::State;
use axum::response::Response;

use crate::server::message::query::Query;
use crate::server::reload::reloaded;
use crate::server::{ApiError, App, json};

pub(super) async fn reload(
    State(app): State<Arc<App>>,
    query: Query,
) -> Result<Response, ApiError> {
    json(&reloaded(&app, query.has("force")).await?, query.pretty())
}
