//! Consul's agent endpoints: this agent and the members, joining, leaving and reloading.

use std::sync::Arc;

use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use serde::Serialize;
use serde_json::json;
use tidings::errors::CommandError;
use tidings::{Error, Member, Status};

use super::coordinates;
use super::shape::uuid;
use crate::config::contact;
use crate::http::server::query::Query;
use crate::http::server::reload::reloaded;
use crate::http::server::{ApiError, App, json};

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

/// As in Consul, the answer is empty.
pub(super) async fn reload(State(app): State<Arc<App>>) -> Result<Response, ApiError> {
    reloaded(&app, false).await?;
    Ok(StatusCode::OK.into_response())
}
