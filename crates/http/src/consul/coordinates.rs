//! The coordinates of members, in Consul's format.

use std::sync::Arc;

use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use serde::Serialize;
use tidings::services::Subject;
use tidings::{Member, Status};
use tidings_proto::View;
use tidings_proto::detection::coordinates::{Coordinate, DIMENSIONS};
use tidings_server::acl::Resource;

use crate::server::message::query::Query;
use crate::server::message::staleness;
use crate::server::waiting::blocking::Wait;
use crate::server::{ApiError, App, Caller, json};

/// A coordinate with its lengths in seconds.
#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Coord {
    vec: [f64; DIMENSIONS],
    error: f64,
    adjustment: f64,
    height: f64,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Placed {
    node: String,
    segment: &'static str,
    coord: Coord,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Datacenter<'a> {
    datacenter: &'a str,
    #[serde(rename = "AreaID")]
    area_id: &'static str,
    coordinates: Vec<Placed>,
}

/// `/v1/coordinate/nodes`: all members with a known coordinate, by name.
pub(super) async fn nodes(
    State(app): State<Arc<App>>,
    caller: Caller,
    query: Query,
) -> Result<Response, ApiError> {
    let (index, placed) = read(&app, &caller, &query, Subject::Members).await?;
    Ok((staleness::headers(&app, index), json(&placed, query.pretty())?).into_response())
}

/// `/v1/coordinate/node/NODE`: a list with one element.
pub(super) async fn node(
    State(app): State<Arc<App>>,
    caller: Caller,
    Path(name): Path<String>,
    query: Query,
) -> Result<Response, ApiError> {
    caller.read(Resource::Node, &name)?;
    let (index, mut placed) = read(&app, &caller, &query, Subject::Member(&name)).await?;
    let is_exact = placed.iter().any(|it| it.node == name);
    placed.retain(|it| it.node == name || !is_exact && it.node.eq_ignore_ascii_case(&name));
    if placed.is_empty() {
        return Ok((StatusCode::NOT_FOUND, staleness::headers(&app, index)).into_response());
    }
    Ok((staleness::headers(&app, index), json(&placed, query.pretty())?).into_response())
}

/// `/v1/coordinate/datacenters`: the gateways of each site or, without any, all members of this one.
pub(super) async fn datacenters(
    State(app): State<Arc<App>>,
    caller: Caller,
    query: Query,
) -> Result<Response, ApiError> {
    if let Some(sites) = super::sites::listed(&app).await? {
        let all = sites.iter().map(|site| Datacenter::of(site, &caller));
        return json(&Vec::from_iter(all), query.pretty());
    }
    let datacenter = app.datacenter();
    let mut coordinates = app.node.query(|view, _| placed(view)).await?;
    coordinates.retain(|it| caller.sees(Resource::Node, &it.node));
    json(&[Datacenter { datacenter, area_id: "wan", coordinates }], query.pretty())
}

impl<'a> Datacenter<'a> {
    fn of(site: &'a tidings::sites::Site, caller: &Caller) -> Datacenter<'a> {
        let present =
            site.gateways.iter().filter(|it| it.status != Status::Left && !it.is_namesake);
        let placed = present.filter(|_| caller.noting(caller.sees_all(Resource::Node))).map(|it| {
            let coord = it.coordinate.map_or(Coord::ORIGIN, Coord::new);
            let node = it.name.rsplit_once('.').map_or(&*it.name, |(node, _site)| node);
            Placed { node: node.to_owned(), segment: "", coord }
        });
        Datacenter { datacenter: &site.name, area_id: "wan", coordinates: placed.collect() }
    }
}

impl Coord {
    const ORIGIN: Coord =
        Coord { vec: [0.0; DIMENSIONS], error: 1.5, adjustment: 0.0, height: 1e-5 };

    /// The coordinate of this node. Before its first round trip it is at the origin, as in Consul.
    pub(super) fn own(view: &View<'_>) -> Coord {
        view.coordinate(view.me().id).map_or(Coord::ORIGIN, Coord::new)
    }

    fn new(place: Coordinate) -> Coord {
        Coord {
            vec: place.vector.map(|ms| ms / 1e3),
            error: place.error,
            adjustment: place.adjustment / 1e3,
            height: place.height / 1e3,
        }
    }
}

/// Coordinates move with every probe, so a blocking read waits for a change of members instead.
async fn read(
    app: &App,
    caller: &Caller,
    query: &Query,
    members: Subject<'_>,
) -> Result<(u64, Vec<Placed>), ApiError> {
    query.check_at(app)?;
    let index = Wait::parse(query)?.follow(app.catalog.subscribe(members), |index| *index).await?;
    // All members are in the segment without a name.
    if query.bytes("segment").is_some_and(|name| !matches!(name, b"" | b"_all")) {
        return Ok((index, Vec::new()));
    }

    let mut placed = app.node.query(|view, _| placed(view)).await?;
    placed.retain(|it| caller.sees(Resource::Node, &it.node));
    Ok((index, placed))
}

fn placed(view: &View<'_>) -> Vec<Placed> {
    let me = view.me().id;
    let place = |member: Member| {
        let coord = match member.id == me {
            true => Coord::own(view),
            false => Coord::new(view.coordinate(member.id)?),
        };
        Some(Placed { node: member.name, segment: "", coord })
    };
    let members = view.members().filter(|member| member.status != Status::Left);
    let mut placed: Vec<Placed> = members.filter_map(place).collect();
    placed.sort_by(|a, b| a.node.cmp(&b.node));
    placed
}
