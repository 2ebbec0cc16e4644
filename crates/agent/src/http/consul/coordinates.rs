//! The coordinates of members, in Consul's format.

use std::sync::Arc;

use axum::extract::State;
use axum::response::{IntoResponse, Response};
use serde_json::json;
use tidings::{Member, NodeId};
use tidings_proto::View;
use tidings_proto::detection::coordinates::Coordinate;

use crate::http::server::blocking::{self, IndexKind, ReadResult, Wait};
use crate::http::server::query::Query;
use crate::http::server::{ApiError, App, json};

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
