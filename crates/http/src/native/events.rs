//! Lists the events that this agent received.

use std::sync::Arc;

use axum::extract::State;
use axum::response::Response;
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use tidings_server::acl::Resource;
use tidings_server::api::events::UserEvent;

use crate::server::caches::window::Window;
use crate::server::message::query::Query;
use crate::server::{ApiError, App, Caller, json};

pub(super) async fn events(
    State(app): State<Arc<App>>,
    caller: Caller,
    query: Query,
) -> Result<Response, ApiError> {
    let mut events = Window::read(&app).await?.events;
    events.retain(|event| caller.sees(Resource::Event, &event.name));
    let records: Vec<_> = events
        .iter()
        .map(|event| UserEvent {
            name: event.name.clone(),
            payload: BASE64_STANDARD.encode(&event.payload),
            from: if caller.sees(Resource::Node, &event.from) {
                event.from.clone()
            } else {
                String::new()
            },
            origin: event.origin.to_string(),
            seq: event.seq,
            at_ms: event.timestamp.wall_ms(),
        })
        .collect();
    json(&records, query.pretty())
}
