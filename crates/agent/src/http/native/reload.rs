//! Reloads the settings over HTTP. The answer lists those that changed and those that need a restart,
//! and the members that a forced change of the keyring cut off.

use std::sync::Arc;

use axum::extract::State;
use axum::response::Response;
use serde_json::json;

use crate::http::server::query::Query;
use crate::http::server::reload::{Reloaded, reloaded};
use crate::http::server::{ApiError, App, json};

pub(super) async fn reload(
    State(app): State<Arc<App>>,
    query: Query,
) -> Result<Response, ApiError> {
    let Reloaded { changed, restart, cut_off } = reloaded(&app, query.has("force")).await?;
    let answer = json!({ "changed": changed, "needs_restart": restart, "cut_off": cut_off });
    json(&answer, query.pretty())
}
