//! Consul's event endpoints: fires events and lists them.

use std::sync::Arc;

use axum::body::Body;
use axum::extract::{Path, State};
use axum::response::{IntoResponse, Response};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use serde::Serialize;
use tidings::NodeId;
use tidings::watch::UserEvent;

use super::shape::uuid;
use crate::http::server::blocking::{self, IndexKind, ReadResult, Wait};
use crate::http::server::query::Query;
use crate::http::server::{ApiError, App, body_within, json};

/// The largest payload that is read. The node itself has a lower limit.
const PAYLOAD_READ_MAX: usize = 64 * 1024;

#[derive(Serialize)]
struct EventRecord<'a> {
    #[serde(rename = "ID")]
    id: String,
    #[serde(rename = "Name")]
    name: &'a str,
    #[serde(rename = "Payload")]
    payload: Option<String>,
    #[serde(rename = "NodeFilter")]
    node_filter: &'static str,
    #[serde(rename = "ServiceFilter")]
    service_filter: &'static str,
    #[serde(rename = "TagFilter")]
    tag_filter: &'static str,
    #[serde(rename = "Version")]
    version: u8,
    #[serde(rename = "LTime")]
    ltime: u64,
}

pub(super) async fn fire(
    State(app): State<Arc<App>>,
    Path(name): Path<String>,
    query: Query,
    body: Body,
) -> Result<Response, ApiError> {
    query.check_common(app.datacenter())?;
    for filter in ["node", "service", "tag"] {
        if query.text(filter).is_some_and(|value| !value.is_empty()) {
            let text = format!("{filter}: expected none (an event goes to all nodes)");
            return Err(ApiError::bad(text));
        }
    }
    let payload = body_within(body, PAYLOAD_READ_MAX, "event payload").await?;
    let seq = app.node.emit(name.clone(), payload.to_vec()).await?;
    let event = event_record(app.node.id(), seq, &name, &payload);
    json(&event, query.pretty())
}

pub(super) async fn events(
    State(app): State<Arc<App>>,
    query: Query,
) -> Result<Response, ApiError> {
    query.check_common(app.datacenter())?;
    let name = query.text("name").filter(|name| !name.is_empty());
    let journal = &app.journal;
    let reading = Wait::parse(&query)?
        .read(
            journal.arrivals(),
            |count| *count,
            IndexKind::Hash,
            || async {
                let mut events = journal.events();
                events.retain(|event| name.as_ref().is_none_or(|name| event.name == *name));
                let index = events.last().map_or(1, |e| event_index(e.origin, e.seq));
                Ok(ReadResult { index, signature: index, value: events })
            },
        )
        .await?;
    let events: Vec<EventRecord<'_>> = reading.value.iter().map(|event| listed(event)).collect();
    let headers = blocking::headers(reading.index);
    Ok((headers, json(&events, query.pretty())?).into_response())
}

fn listed(event: &UserEvent) -> EventRecord<'_> {
    event_record(event.origin, event.seq, &event.name, &event.payload)
}

fn event_record<'a>(origin: NodeId, seq: u64, name: &'a str, payload: &[u8]) -> EventRecord<'a> {
    EventRecord {
        id: uuid(event_number(origin, seq)),
        name,
        payload: (!payload.is_empty()).then(|| BASE64_STANDARD.encode(payload)),
        node_filter: "",
        service_filter: "",
        tag_filter: "",
        version: 1,
        ltime: seq,
    }
}

/// A number for an event that is the same on every agent.
fn event_number(origin: NodeId, seq: u64) -> u128 {
    origin.as_u128().wrapping_add(u128::from(seq))
}

/// The index that Consul's clients compute from the id of an event. They use it to find the new
/// events in a list.
fn event_index(origin: NodeId, seq: u64) -> u64 {
    let number = event_number(origin, seq);
    (number >> 64) as u64 ^ number as u64
}
