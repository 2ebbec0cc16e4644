//! `/v1/tidings/sites`: asks all sites at once, and removes one that is gone.

use std::sync::Arc;

use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::Response;
use tidings::Status;
use tidings::sites::{Fault, PoolMember, SiteError};
use tidings_server::acl::Resource::Operator;
use tidings_server::api::sites::{Gateway, Site};

use crate::server::message::query::Query;
use crate::server::{ApiError, App, Claim, Need, Routes, json, millis};

pub(super) fn routes() -> Routes {
    Routes::new().get("/v1/tidings/sites", Need::Cluster, Claim::Relayed, list).delete(
        "/v1/tidings/sites/{name}",
        Need::Write(Operator),
        Claim::Spreads,
        remove,
    )
}

async fn list(State(app): State<Arc<App>>, query: Query) -> Result<Response, ApiError> {
    let sites = app.node.sites();
    if !sites.has_gateways() {
        let members = app.node.members();
        let count = |status| Some(members.iter().filter(|it| it.status == status).count() as u32);
        let (alive, failed) = (count(Status::Alive), count(Status::Failed));
        let own = Site { name: app.datacenter().to_owned(), alive, failed, ..Site::default() };
        return json(&[own], query.pretty());
    }
    let site = |site: tidings::sites::Site| Site {
        name: site.name,
        gateways: site.gateways.into_iter().map(gateway).collect(),
        round_trip_ms: site.round_trip.map(millis),
        alive: site.members.map(|counts| counts.alive),
        failed: site.members.map(|counts| counts.failed),
        fault: site.fault,
    };
    let surveyed = sites.survey().await.map_err(failed)?;
    json(&Vec::from_iter(surveyed.into_iter().map(site)), query.pretty())
}

async fn remove(
    State(app): State<Arc<App>>,
    Path(name): Path<String>,
) -> Result<Response, ApiError> {
    app.node.sites().remove(&name).await.map_err(failed)?;
    tracing::info!("sites: removed {name:?}");
    json(&true, false)
}

fn gateway(PoolMember { name, addr, status, is_namesake, .. }: PoolMember) -> Gateway {
    Gateway { name, addr, status: status.as_str().to_owned(), is_namesake }
}

fn failed(error: SiteError) -> ApiError {
    let status = match error.fault {
        Fault::Unknown | Fault::Removed => StatusCode::NOT_FOUND,
        Fault::Refused | Fault::Conflict => StatusCode::CONFLICT,
        _ => StatusCode::SERVICE_UNAVAILABLE,
    };
    ApiError::new(status, error.to_string())
}
