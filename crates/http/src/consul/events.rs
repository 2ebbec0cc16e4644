//! Consul's event endpoints: fires events and lists them.

use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::extract::{Extension, State};
use axum::http::{StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use serde::Serialize;
use tidings::NodeId;
use tidings_proto::Time;
use tidings_proto::limits::EVENT_PAYLOAD_BYTES_MAX;
use tidings_server::acl::Resource;
use tidings_server::journal::{EventFilter, Listed};

use super::filter::{self, Element, as_json};
use super::shape::uuid;
use crate::server::message::query::{Query, path_bytes};
use crate::server::message::staleness;
use crate::server::waiting::blocking::{IndexKind, ReadResult, Wait};
use crate::server::{ApiError, App, Caller, body_within, json};

/// For this long after an event has arrived, every client with another index gets it at once.
const NEW_FOR: Duration = Duration::from_millis(500);

/// Limits a list to the events that were sent from this time on, by the node's monotonic clock.
#[derive(Clone, Copy)]
pub(super) struct SentSince(pub(super) Time);

#[derive(Serialize)]
struct EventRecord<'a> {
    #[serde(rename = "ID")]
    id: String,
    #[serde(rename = "Name")]
    name: &'a str,
    #[serde(rename = "Payload")]
    payload: Option<String>,
    #[serde(rename = "NodeFilter")]
    node_filter: &'a str,
    #[serde(rename = "ServiceFilter")]
    service_filter: &'a str,
    #[serde(rename = "TagFilter")]
    tag_filter: &'a str,
    #[serde(rename = "Version")]
    version: u8,
    #[serde(rename = "LTime")]
    ltime: u64,
}

pub(super) async fn fire(
    State(app): State<Arc<App>>,
    caller: Caller,
    uri: Uri,
    query: Query,
    body: Body,
) -> Result<Response, ApiError> {
    query.check_at(&app)?;
    let name = String::from_utf8(path_bytes(uri.path(), "/v1/event/fire/"))
        .map_err(|_| ApiError::bad("the name of the event: expected UTF-8"))?;
    let payload = body_within(body, EVENT_PAYLOAD_BYTES_MAX, "event payload").await?;
    if name.is_empty() {
        return Err(ApiError::bad("Missing name"));
    }
    caller.write(Resource::Event, &name)?;
    // A client can wrap an event itself.
    caller.write(Resource::Event, EventFilter::fired_name(&name))?;
    let [node, service, tag] =
        ["node", "service", "tag"].map(|name| query.text(name).unwrap_or_default());
    let filter = EventFilter { node, service, tag };
    if !filter.is_empty() {
        filter.compile().map_err(ApiError::bad)?;
    }
    let (sent_name, sent_payload) = filter.wrap(&name, &payload);
    let seq = app.node.emit(sent_name, sent_payload).await.map_err(|error| {
        let mut error = ApiError::from(error);
        if error.status == StatusCode::PAYLOAD_TOO_LARGE && !filter.is_empty() {
            error.text += " (including the filters)";
        }
        error
    })?;
    json(&event_record(app.node.id(), seq, &name, &payload, &filter), query.pretty())
}

pub(super) async fn events(
    State(app): State<Arc<App>>,
    caller: Caller,
    since: Option<Extension<SentSince>>,
    query: Query,
) -> Result<Response, ApiError> {
    // As in Consul, these are the events of this agent, whichever site the client is set to.
    query.check_common(&query.text("dc").unwrap_or_default())?;
    let name = query.text("name").filter(|name| !name.is_empty());
    let since = since.map_or(Time::ZERO, |Extension(SentSince(time))| time);
    let read = || async {
        let mut events = app.journal.events();
        events.retain(|it| it.event.born >= since);
        events.retain(|it| name.as_ref().is_none_or(|name| it.event.name == *name));
        events.retain(|it| caller.sees(Resource::Event, &it.event.name));
        let events =
            filter::apply(&query, Element::Event, events, |event| as_json(&listed(event))).await?;
        let index = events.last().map_or(1, |it| event_index(it.event.origin, it.event.seq));
        Ok::<_, ApiError>(ReadResult { index, signature: index, value: events })
    };
    // Agents can differ in their last event for good. Taken as a counter, the index slows down a
    // client that alternates between them.
    let is_new = read().await?.value.last().is_some_and(|last| last.arrived.elapsed() < NEW_FOR);
    let kind = if is_new { IndexKind::Hash } else { IndexKind::Counter };
    let (wait, arrivals) = (Wait::parse(&query)?, app.journal.arrivals(name.clone()));
    let reading = wait.read(arrivals, |count| *count, kind, read).await?;
    let events: Vec<EventRecord<'_>> = reading.value.iter().map(|event| listed(event)).collect();
    let headers = staleness::headers(&app, reading.index);
    Ok((headers, json(&events, query.pretty())?).into_response())
}

fn listed(Listed { event, filter, .. }: &Listed) -> EventRecord<'_> {
    event_record(event.origin, event.seq, &event.name, &event.payload, filter)
}

fn event_record<'a>(
    origin: NodeId,
    seq: u64,
    name: &'a str,
    payload: &[u8],
    filter: &'a EventFilter,
) -> EventRecord<'a> {
    EventRecord {
        id: uuid(event_number(origin, seq)),
        name,
        payload: (!payload.is_empty()).then(|| BASE64_STANDARD.encode(payload)),
        node_filter: &filter.node,
        service_filter: &filter.service,
        tag_filter: &filter.tag,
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
