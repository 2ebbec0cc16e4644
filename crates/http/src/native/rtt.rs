//! Estimates the round trip between two members.

use std::sync::Arc;

use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::Response;
use tidings::{Member, NodeId};
use tidings_proto::View;
use tidings_server::acl::Resource;
use tidings_server::api::members::RoundTrip;

use crate::server::message::query::Query;
use crate::server::{ApiError, App, Caller, json, millis};

/// The round trip between a member and this node.
pub(super) async fn from_here(
    State(app): State<Arc<App>>,
    caller: Caller,
    Path(a): Path<String>,
    query: Query,
) -> Result<Response, ApiError> {
    let me = app.node.query(|view, _| view.me().id).await?;
    between(&app, caller, a, me.to_string(), &query).await
}

/// The round trip between any two members.
pub(super) async fn pair(
    State(app): State<Arc<App>>,
    caller: Caller,
    Path((a, b)): Path<(String, String)>,
    query: Query,
) -> Result<Response, ApiError> {
    between(&app, caller, a, b, &query).await
}

async fn between(
    app: &App,
    caller: Caller,
    a: String,
    b: String,
    query: &Query,
) -> Result<Response, ApiError> {
    let found = app.node.query(move |view, _| estimate(view, &caller, &a, &b)).await?;
    json(&found?, query.pretty())
}

fn estimate(view: &View<'_>, caller: &Caller, a: &str, b: &str) -> Result<RoundTrip, ApiError> {
    let (a, b) = (member(view, caller, a)?, member(view, caller, b)?);
    let known = view.rtt(a.id, b.id).ok_or_else(|| {
        let unknown = if view.coordinate(a.id).is_none() { &a.name } else { &b.name };
        let text = format!(
            "the coordinate of member {unknown:?} is not known yet; it arrives with the next probes"
        );
        ApiError::new(StatusCode::SERVICE_UNAVAILABLE, text)
    })?;
    let me = view.me().id;
    let measured = [(a.id, b.id), (b.id, a.id)]
        .into_iter()
        .find_map(|(x, y)| view.contact(y).filter(|_| x == me).and_then(|c| c.rtt));
    Ok(RoundTrip {
        from: a.name,
        to: b.name,
        estimate_ms: millis(known.estimate),
        measured_ms: measured.map(millis),
        error: known.error,
    })
}

fn member(view: &View<'_>, caller: &Caller, wanted: &str) -> Result<Member, ApiError> {
    let by_id = || NodeId::parse(wanted).and_then(|id| view.member_by_id(id));
    let unknown = || ApiError::new(StatusCode::NOT_FOUND, format!("no member is named {wanted:?}"));
    view.member(wanted)
        .or_else(by_id)
        .filter(|it| caller.sees(Resource::Node, &it.name))
        .ok_or_else(unknown)
}
