//! Lists the keys of the cluster, and which members lack them.

use std::sync::Arc;

use axum::extract::State;
use axum::response::Response;
use tidings_server::api::security::KeyStatus;

use super::redaction;
use crate::server::message::query::Query;
use crate::server::{ApiError, App, Caller, json};

pub(super) async fn keys(
    State(app): State<Arc<App>>,
    caller: Caller,
    query: Query,
) -> Result<Response, ApiError> {
    let keys = app.node.keys().await?;
    let records: Vec<_> = keys
        .into_iter()
        .map(|key| KeyStatus {
            key: key.key,
            in_use: key.in_use,
            held_by: key.held_by,
            missing: key.missing.into_iter().map(|name| redaction::node(&caller, name)).collect(),
            in_keyring: key.in_keyring,
        })
        .collect();
    json(&records, query.pretty())
}
