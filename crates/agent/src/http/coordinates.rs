//! Round trips between members: estimates, and coordinates in Consul's format.

use std::sync::Arc;

use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use serde_json::json;
use tidings::{Member, NodeId};
use tidings_proto::View;
use tidings_proto::detection::coordinates::Coordinate;

use super::blocking::{self, IndexKind, ReadResult, Wait};
use super::query::Query;
use super::{ApiError, App, json, millis};

/// `[{Node, Segment, Coord}]` of all members with a known coordinate, by name; lengths in seconds.
/// Coordinates move with every probe, so a blocking read waits for a change of members instead.
pub(super) async fn nodes(State(app): State<Arc<App>>, query: Query) -> Result<Response, ApiError> {
    query.check_common(app.datacenter())?;
    let base = app.index_base;
    let known = move |view: &View<'_>| {
        let placed = |m: Member| view.coordinate(m.id).map(|place| (m.name, m.id, place));
        let (signature, value) = (view.member_index(), view.members().filter_map(placed).collect());
        ReadResult { index: base + signature, signature, value }
    };
    let read = || async { Ok(app.node.query(move |view, _| known(view)).await?) };
    let wait = Wait::parse(&query)?;
    let reading = wait.read(app.node.indexes(), |at| at.members, IndexKind::Counter, read).await?;
    let mut placed: Vec<(String, NodeId, Coordinate)> = reading.value;
    placed.sort_unstable_by(|a, b| (&a.0, a.1).cmp(&(&b.0, b.1)));
    let records: Vec<_> = placed
        .iter()
        .map(|(name, _, place)| json!({ "Node": name, "Segment": "", "Coord": coord(place) }))
        .collect();
    Ok((blocking::headers(reading.index), json(&records, query.pretty())?).into_response())
}

/// A coordinate in Consul's format.
pub(super) fn coord(place: &Coordinate) -> serde_json::Value {
    json!({
        "Vec": place.vector.map(|ms| ms / 1e3),
        "Error": place.error,
        "Adjustment": place.adjustment / 1e3,
        "Height": place.height / 1e3,
    })
}

/// The round trip between a member and this node.
pub(super) async fn from_here(
    State(app): State<Arc<App>>,
    Path(a): Path<String>,
    query: Query,
) -> Result<Response, ApiError> {
    let me = app.node.query(|view, _| view.me().id).await?;
    between(&app, a, me.to_string(), &query).await
}

/// The round trip between any two members.
pub(super) async fn pair(
    State(app): State<Arc<App>>,
    Path((a, b)): Path<(String, String)>,
    query: Query,
) -> Result<Response, ApiError> {
    between(&app, a, b, &query).await
}

async fn between(app: &App, a: String, b: String, query: &Query) -> Result<Response, ApiError> {
    let found = app.node.query(move |view, _| estimate(view, &a, &b)).await?;
    json(&found?, query.pretty())
}

fn estimate(view: &View<'_>, a: &str, b: &str) -> Result<serde_json::Value, ApiError> {
    let (a, b) = (member(view, a)?, member(view, b)?);
    let place = |m: &Member| {
        let unknown = || {
            let text = format!(
                "the coordinate of member {:?} is not known yet; it arrives with the next probes",
                m.name
            );
            ApiError::new(StatusCode::SERVICE_UNAVAILABLE, text)
        };
        view.coordinate(m.id).ok_or_else(unknown)
    };
    place(&a)?;
    place(&b)?;
    let known = view.rtt(a.id, b.id);
    let me = view.me().id;
    let measured = [(a.id, b.id), (b.id, a.id)]
        .into_iter()
        .find_map(|(x, y)| view.contact(y).filter(|_| x == me).and_then(|c| c.rtt));
    Ok(json!({
        "from": a.name,
        "to": b.name,
        "estimate_ms": known.map(|rtt| millis(rtt.estimate)),
        "measured_ms": measured.map(millis),
        "error": known.map(|rtt| rtt.error),
    }))
}

fn member(view: &View<'_>, wanted: &str) -> Result<Member, ApiError> {
    let by_id = || NodeId::parse(wanted).and_then(|id| view.member_by_id(id));
    let unknown = || ApiError::new(StatusCode::NOT_FOUND, format!("no member is named {wanted:?}"));
    view.member(wanted).or_else(by_id).ok_or_else(unknown)
}
