//! Lists the events that this agent received.

use std::sync::Arc;

use axum::extract::State;
use axum::response::Response;
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use tidings_server::api::events::UserEvent;

use crate::server::query::Query;
use crate::server::{ApiError, App, json};

pub(super) async fn events(
    State(app): State<Arc<App>>,
    query: Query,
) -> Result<Response, ApiError> {
    let mut events = app.node.query(|view, _| view.events()).await?;
    events.sort_by_key(|event| (event.timestamp, event.origin, event.seq));
    let records: Vec<_> = events
        .iter()
        .map(|event| UserEvent {
            name: event.name.clone(),
            payload: BASE64_STANDARD.encode(&event.payload),
            from: event.from.clone(),
            origin: event.origin.to_string(),
            seq: event.seq,
            at_ms: event.timestamp.wall_ms(),
        })
        .collect();
    json(&records, query.pretty())
}
