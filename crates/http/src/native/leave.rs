//! `/v1/tidings/leave`: unlike Consul's route, it refuses to end a quorum unless it is forced.
//! `/v1/tidings/force-leave-failed` removes all failed members.

use std::sync::Arc;

use axum::extract::State;
use axum::response::Response;
use tidings_server::acl::Resource;
use tidings_server::api::leave::Removed;

use crate::server::message::query::Query;
use crate::server::{self, ApiError, App, Caller, json};

pub(super) async fn leave(State(app): State<Arc<App>>, query: Query) -> Result<Response, ApiError> {
    let force = switch(&query, "force")?;
    json(&server::leave::leave(app, force).await?, query.pretty())
}

pub(super) async fn force_leave_failed(
    State(app): State<Arc<App>>,
    caller: Caller,
    query: Query,
) -> Result<Response, ApiError> {
    let removed = app.node.force_leave_failed(switch(&query, "prune")?).await?;
    server::leave::end_sessions(&app, removed.clone()).await;

    let (removed, hidden): (Vec<_>, Vec<_>) =
        removed.into_iter().partition(|name| caller.sees(Resource::Node, name));
    json(&Removed { removed, hidden: hidden.len() }, query.pretty())
}

fn switch(query: &Query, name: &str) -> Result<bool, ApiError> {
    match query.text(name).as_deref() {
        None | Some("false") => Ok(false),
        Some("" | "true") => Ok(true),
        Some(other) => Err(ApiError::bad(format!("{name}={other:?}: expected true or false"))),
    }
}
