//! The API of Consul, with the fields that its clients expect.

use std::sync::Arc;

use axum::body::Body;
use axum::extract::{Path, State};
use axum::http::{StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use serde::Serialize;
use serde_json::json;
use tidings::errors::CommandError;
use tidings::watch::UserEvent;
use tidings::{Error, Member, NodeId, Status};

use super::blocking::{self, IndexKind, ReadResult, Wait};
use super::query::Query;
use super::{ApiError, App, body_within, coordinates, json};
use crate::config::contact;

/// The largest payload that is read. The node itself has a lower limit.
const PAYLOAD_READ_MAX: usize = 64 * 1024;

/// A member in the form that Serf's clients read.
#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct MemberRecord<'a> {
    name: &'a str,
    addr: String,
    port: u16,
    tags: &'a std::collections::BTreeMap<String, String>,
    status: u8,
    protocol_min: u8,
    protocol_max: u8,
    protocol_cur: u8,
    delegate_min: u8,
    delegate_max: u8,
    delegate_cur: u8,
}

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

/// Answers paths without a handler. Clients of Consul understand 404 as "does not exist" and
/// continue, so endpoints that only Consul has answer 501 with the reason and an alternative.
pub(super) async fn no_endpoint(uri: Uri) -> ApiError {
    let path = uri.path();
    let mut parts = path.strip_prefix("/v1/").unwrap_or_default().split('/');
    let instead = match (parts.next().unwrap_or_default(), parts.next().unwrap_or_default()) {
        ("" | "tidings", _) => {
            return ApiError::new(StatusCode::NOT_FOUND, format!("no such endpoint: {path}"));
        }
        ("session" | "txn", _) => return ApiError::needs_consensus(path),
        ("query", _) => "ask for /v1/health/service/NAME?passing&near=_agent",
        ("catalog", "register" | "deregister") => {
            "register at the agent of the node: /v1/agent/service/register"
        }
        ("catalog", "node-services") => "ask for /v1/catalog/node/NAME",
        ("agent", "health") => "ask for /v1/health/service/NAME",
        ("snapshot", _) => "use `tidings snapshot`, or /v1/tidings/snapshot",
        ("acl", _) => "tokens are in the file of --http-tokens",
        ("connect" | "config" | "discovery-chain", _) => "there is no service mesh",
        _ => "docs/services.md lists the supported parts of Consul's API",
    };
    ApiError::new(StatusCode::NOT_IMPLEMENTED, format!("{path} is not implemented: {instead}"))
}

pub(super) async fn members(
    State(app): State<Arc<App>>,
    query: Query,
) -> Result<Response, ApiError> {
    let members = app.node.members();
    json(&members.iter().map(member_record).collect::<Vec<_>>(), query.pretty())
}

pub(super) async fn this_agent(
    State(app): State<Arc<App>>,
    query: Query,
) -> Result<Response, ApiError> {
    let (me, place, counts, health, index, stats) = app
        .node
        .query(|view, stats| {
            let (me, counts) = (view.me(), view.counts());
            let place = view.coordinate(me.id);
            (me, place, counts, view.local_health(), view.member_index(), stats.clone())
        })
        .await?;
    let counters: serde_json::Map<String, serde_json::Value> = stats
        .each()
        .map(|(name, value)| (name.to_owned(), serde_json::Value::String(value.to_string())))
        .collect();
    let answer = json!({
        "Config": {
            "Datacenter": app.datacenter(),
            "PrimaryDatacenter": app.datacenter(),
            "NodeName": me.name,
            "NodeID": uuid(me.id.as_u128()),
            "Server": false,
            "Revision": "",
            "Version": env!("CARGO_PKG_VERSION"),
        },
        "DebugConfig": {
            "HTTPAddrs": [format!("tcp://{}", app.about.http)],
            "SerfAdvertiseAddrLAN": me.addr.to_string(),
            "DataDir": app.about.data_dir,
        },
        "Coord": place.map_or(json!({}), |place| coordinates::coord(&place)),
        "Member": member_record(&me),
        "Stats": {
            "agent": { "profile": app.about.profile() },
            "serf_lan": {
                "members": (counts.0 + counts.1 + counts.2).to_string(),
                "failed": counts.1.to_string(),
                "left": counts.2.to_string(),
                "health_score": health.to_string(),
                "member_time": index.to_string(),
            },
            "tidings": counters,
        },
        "Meta": me.tags,
    });
    json(&answer, query.pretty())
}

pub(super) async fn join(
    State(app): State<Arc<App>>,
    Path(addr): Path<String>,
) -> Result<Response, ApiError> {
    let expected = || ApiError::bad(format!("address {addr:?}: expected HOST:PORT"));
    let target = contact(&addr).ok_or_else(expected)?;
    let addrs: Vec<_> = match target.parse() {
        Ok(addr) => vec![addr],
        Err(_) => match tokio::net::lookup_host(&target).await {
            Ok(found) => found.collect(),
            Err(error) => {
                let text = format!("cannot join {target}: {error}");
                return Err(ApiError::new(StatusCode::INTERNAL_SERVER_ERROR, text));
            }
        },
    };
    if !addrs.is_empty() && addrs.iter().all(|addr| *addr == app.node.addr()) {
        let text = format!("cannot join {target}: it is the address of this agent itself");
        return Err(ApiError::new(StatusCode::INTERNAL_SERVER_ERROR, text));
    }
    app.node.join(addrs).await.map_err(|error| match error {
        // The request was correct, so the failure to join is not the caller's fault.
        Error::Refused(refused) => {
            ApiError::new(StatusCode::INTERNAL_SERVER_ERROR, refused.to_string())
        }
        error => error.into(),
    })?;
    Ok(StatusCode::OK.into_response())
}

pub(super) async fn leave(State(app): State<Arc<App>>) -> Result<Response, ApiError> {
    let result = app.node.leave().await;
    if matches!(result, Ok(()) | Err(Error::Refused(CommandError::NotHandedOver { .. }))) {
        app.leaving.notify_one();
    }
    result?;
    Ok(StatusCode::OK.into_response())
}

pub(super) async fn force_leave(
    State(app): State<Arc<App>>,
    Path(name): Path<String>,
    query: Query,
) -> Result<Response, ApiError> {
    app.node.force_leave(name, query.has("prune")).await?;
    Ok(StatusCode::OK.into_response())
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

pub(super) fn uuid(number: u128) -> String {
    let hex = format!("{number:032x}");
    [&hex[..8], &hex[8..12], &hex[12..16], &hex[16..20], &hex[20..]].join("-")
}

fn member_record(member: &Member) -> MemberRecord<'_> {
    MemberRecord {
        name: &member.name,
        addr: member.addr.ip().to_string(),
        port: member.addr.port(),
        tags: &member.tags,
        status: match member.status {
            Status::Alive | Status::Suspect => 1,
            Status::Leaving => 2,
            Status::Left => 3,
            Status::Failed => 4,
        },
        protocol_min: 1,
        protocol_max: 1,
        protocol_cur: 1,
        delegate_min: 1,
        delegate_max: 1,
        delegate_cur: 1,
    }
}
