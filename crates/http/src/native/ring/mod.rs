//! `/v1/tidings/ring`: who owns the keys of the store, and changes of that.

mod status;

use std::sync::Arc;

use axum::extract::State;
use axum::http::{StatusCode, Uri};
use axum::response::Response;
use tidings::store::{Change, Error, Fate, Plan, RingError, Warning};
use tidings_server::acl::Resource::Operator;
use tidings_server::api::ring as api;
use tidings_server::health::nodes::{Nodes, STORELESS_REMEDY};
use tidings_server::text;
use tidings_store::ring::{Layout, Ring, Step};
use tidings_store::slot::{Partition, slot_of};

use super::consensus::switch;
use crate::server::message::query::Query;
use crate::server::{ApiError, App, Claim, Need, Routes, json};

pub(super) use self::status::summary;

const OWNERS: &str = "/v1/tidings/ring/owners/";

pub(super) fn routes() -> Routes {
    const CHANGE: &str = "remove copies force databases";
    Routes::new()
        .get("/v1/tidings/ring", Need::Read(Operator), Claim::Replica, status::status)
        .sharing(status::Recent::default())
        .get("/v1/tidings/ring/plan", Need::Read(Operator), Claim::Replica, plan)
        .taking(CHANGE)
        .put("/v1/tidings/ring/commit", Need::Write(Operator), Claim::Spreads, commit)
        .taking(CHANGE)
        .get(OWNERS, Need::Read(Operator), Claim::Replica, owners)
        .taking("key db")
        .quick_get("/v1/tidings/ring/owners/{*key}", Need::Read(Operator), Claim::Replica, owners)
        .taking("key db")
}

async fn plan(State(app): State<Arc<App>>, query: Query) -> Result<Response, ApiError> {
    let plan = app.node.ring().plan(change(&query)?).await.map_err(refusal)?;
    json(&shape(&plan, None, &Nodes::of(&app).await?), query.pretty())
}

/// Plans and commits in one step, so the answer is the plan that takes effect.
async fn commit(State(app): State<Arc<App>>, query: Query) -> Result<Response, ApiError> {
    let ring = app.node.ring();
    let plan = ring.plan(change(&query)?).await.map_err(refusal)?;
    let nodes = Nodes::of(&app).await?;
    // The commit goes on if the client disconnects.
    let task = tokio::spawn(async move {
        let result = ring.commit(&plan).await;
        match &result {
            Ok(epoch) => tracing::info!("ring commit: the ring has the epoch {epoch}"),
            Err(error) => tracing::warn!("ring commit: {error}"),
        }
        result.map(|epoch| shape(&plan, Some(epoch), &nodes))
    });
    json(&task.await.map_err(ApiError::internal)?.map_err(refusal)?, query.pretty())
}

async fn owners(State(app): State<Arc<App>>, uri: Uri, query: Query) -> Result<Response, ApiError> {
    let (key, ring) = (super::store::key(&uri, OWNERS, &query)?, current(&app)?);
    let (partition, nodes) = (Partition::of(&key), app.node.members());
    let owners = |layout: &Layout| {
        Vec::from_iter(layout.owners(partition).map(|owner| api::Owner {
            name: owner.name.to_string(),
            zone: owner.zone.to_string(),
            alive: nodes.healthy().any(|node| *node.name == *owner.name),
        }))
    };
    let is_copied = ring.step() == Some(Step::Copying) && ring.moves(partition);
    let answer = api::Owners {
        slot: slot_of(&key),
        partition: partition.index(),
        epoch: ring.epoch,
        owners: owners(ring.read_layout()),
        next_owners: if is_copied { owners(&ring.layout) } else { Vec::new() },
    };
    json(&answer, query.pretty())
}

fn current(app: &App) -> Result<Arc<Ring>, ApiError> {
    let missing = || ApiError::new(StatusCode::NOT_FOUND, Error::NoRing.to_string());
    app.node.ring().current().ok_or_else(missing)
}

fn change(query: &Query) -> Result<Change, ApiError> {
    let change = query.all("remove").fold(Change::new(), Change::remove);
    let mut change = change.force(switch(query, "force")?);
    if query.text("databases").is_some() {
        change = change.databases(switch(query, "databases")?);
    }
    let Some(typed) = query.text("copies") else { return Ok(change) };
    let wrong = |_| ApiError::bad(format!("copies={typed:?}: expected a number such as 3"));
    Ok(change.copies(text::trim(&typed).parse().map_err(wrong)?))
}

fn refusal(error: RingError) -> ApiError {
    let status = match error {
        RingError::Invalid(_) => StatusCode::BAD_REQUEST,
        RingError::Forbidden(_) => StatusCode::FORBIDDEN,
        RingError::Unavailable(_) => StatusCode::SERVICE_UNAVAILABLE,
        _ => StatusCode::CONFLICT,
    };
    ApiError::new(status, error.to_string())
}

fn shape(plan: &Plan, committed: Option<u64>, nodes: &Nodes) -> api::Plan {
    let is_storeless = |name: &String| nodes.storeless.contains(name);
    let staying = plan.members.iter().filter(|it| it.fate == Fate::Stays && is_storeless(&it.name));
    let storeless =
        staying.map(|member| format!("{} runs without a store: {STORELESS_REMEDY}", member.name));
    let warnings = plan.warnings.iter().map(|warning| match warning {
        Warning::Down { name } if is_storeless(name) => format!("the change waits for {name}"),
        other => other.to_string(),
    });
    let members = plan.members.iter().map(|member| api::PlannedMember {
        name: member.name.clone(),
        zone: member.zone.clone(),
        weight: member.weight,
        fate: member.fate.to_string(),
        alive: member.is_alive,
        storeless: is_storeless(&member.name),
        partitions_before: member.partitions_before,
        partitions_after: member.partitions_after,
    });
    api::Plan {
        epoch: plan.epoch,
        committed,
        changes: !plan.is_empty(),
        copies: plan.copies,
        moves: plan.moves,
        databases: plan.has_databases,
        members: members.collect(),
        warnings: storeless.chain(warnings).collect(),
    }
}
