//! Consul's status endpoints: the leader and its peers.

use std::sync::Arc;

use axum::extract::State;
use axum::response::Response;
use tidings_server::acl::Resource;

use crate::server::message::query::Query;
use crate::server::{ApiError, App, Caller, json};

/// `/v1/status/leader`: clients only check that the answer is not empty, so it is the address of this
/// agent. Scripts ask a server whether the next one may stop, so a voter needs a quorum for that.
pub(super) async fn leader(
    State(app): State<Arc<App>>,
    query: Query,
) -> Result<Response, ApiError> {
    query.check_at(&app)?;
    if app.about.is_voter && app.node.consensus().lacks_quorum().await {
        return json(&"", query.pretty());
    }
    json(&app.node.addr(), query.pretty())
}

/// `/v1/status/peers`: this agent, and the live members that the caller sees.
pub(super) async fn peers(
    State(app): State<Arc<App>>,
    caller: Caller,
    query: Query,
) -> Result<Response, ApiError> {
    query.check_at(&app)?;
    let me = app.node.id();
    let live = move |view: &tidings_proto::View<'_>| -> Vec<_> {
        let live = view.members().filter(|m| view.is_live(m.id));
        live.filter(|m| m.id == me || caller.sees(Resource::Node, &m.name))
            .map(|m| m.addr)
            .collect()
    };
    let mut peers = app.node.query(move |view, _| live(view)).await?;
    peers.sort_unstable();
    json(&peers, query.pretty())
}
