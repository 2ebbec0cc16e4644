//! `/v1/kv`: gives each request to gossip or to the Raft log, depending on its key.

use std::sync::Arc;

use axum::body::Body;
use axum::extract::State;
use axum::http::Uri;
use axum::response::Response;
use tidings_consensus::service::Place;
use tidings_proto::limits::VALUE_BYTES_MAX;

use super::CONSUL_KEYSPACE;
use super::gossip::{self, check_read, scope};
use super::render::render;
use super::{spanning, strong};
use crate::server::caches::keys::Scope;
use crate::server::message::query::{Query, cleaned, moved, path_bytes};
use crate::server::message::session::CaughtUp;
use crate::server::message::staleness;
use crate::server::request::guard;
use crate::server::waiting::blocking::Wait;
use crate::server::{ApiError, App, Caller, body_within, json};

const PATH: &str = "/v1/kv/";
/// The answer for a larger value may need a part of the budget.
const QUICK_BYTES_MAX: usize = 16 * 1024;

// The futures for strong keys are boxed, so that they do not enlarge those of all other requests.

pub(crate) async fn read(
    State(app): State<Arc<App>>,
    caller: Caller,
    uri: Uri,
    query: Query,
) -> Result<Response, ApiError> {
    let key = query.key(path_bytes(uri.path(), PATH));
    let scope = scope(CONSUL_KEYSPACE, &key, &query);
    if let Some(redirect) = redirect(&app, &caller, &uri, scope, &query).await? {
        return Ok(redirect);
    }
    let wait = check_read(&app, &caller, scope, &query)?;
    let caught_up = match app.node.consensus().place(scope.key, scope.is_prefix) {
        Place::Strong => CaughtUp::default(),
        _ => CaughtUp::with_members(&app, CONSUL_KEYSPACE, wait, &query).await?,
    };

    let response = if caller.is_blind_to(scope) {
        gossip::read_nothing(&app, &caller, scope, wait, &query, None).await
    } else if wait.may_block() || strong::reaches(&app, scope) {
        Box::pin(spanning::read_anywhere(&app, &caller, scope, wait, &query)).await
    } else {
        gossip::read(&app, &caller, scope, wait, &query, false).await
    };
    Ok(caught_up.mark(response?))
}

/// Answers the most frequent request at once: that for one small key on gossip, without an index.
/// `None` leaves the request to [`read`], which gives the same answer.
pub(crate) fn quick_read(app: &App, caller: &Caller, uri: &Uri) -> Option<Response> {
    uri.path().strip_prefix(PATH)?;
    let query = Query::parse(uri.query().unwrap_or(""));
    let key = query.key(path_bytes(uri.path(), PATH));
    let scope = scope(CONSUL_KEYSPACE, &key, &query);
    query.check_at(app).ok()?;
    if scope.is_prefix || !caller.sees_whole(scope) || Wait::parse(&query).ok()?.may_block() {
        return None;
    }
    if query.has("consistent") || strong::reaches(app, scope) {
        return None;
    }
    let mut keys = app.keys.now();
    let listing = keys.read(scope);
    let entry = listing.entries.first()?;
    let is_small = entry.merged.is_none() && entry.value.as_ref()?.len() <= QUICK_BYTES_MAX;
    if !is_small || keys.counts_reads(CONSUL_KEYSPACE) {
        return None;
    }
    let headers = staleness::headers(app, keys.hash(scope, caller).unwrap_or(listing.index));
    render(caller, listing, headers, scope, &query, None).ok()
}

pub(crate) async fn write(
    State(app): State<Arc<App>>,
    caller: Caller,
    uri: Uri,
    query: Query,
    body: Body,
) -> Result<Response, ApiError> {
    let key = query.key(path_bytes(uri.path(), PATH));
    let scope = Scope { keyspace: CONSUL_KEYSPACE, key: &key, is_prefix: false };
    if let Some(redirect) = redirect(&app, &caller, &uri, scope, &query).await? {
        // Many clients read the answer only after they have sent their body.
        body_within(body, VALUE_BYTES_MAX, "value").await?;
        return Ok(redirect);
    }
    if let Err(refusal) = caller.write_keys(scope) {
        return Ok(Box::pin(guard::refuse(refusal, body)).await);
    }
    if strong::reaches(&app, scope) {
        return Box::pin(strong::write(&app, &key, &query, body)).await;
    }
    gossip::write(&app, CONSUL_KEYSPACE, key, None, &query, body).await?;
    json(&true, query.pretty())
}

pub(crate) async fn delete(
    State(app): State<Arc<App>>,
    caller: Caller,
    uri: Uri,
    query: Query,
) -> Result<Response, ApiError> {
    let key = query.key(path_bytes(uri.path(), PATH));
    let scope = Scope { keyspace: CONSUL_KEYSPACE, key: &key, is_prefix: query.has("recurse") };
    if let Some(redirect) = redirect(&app, &caller, &uri, scope, &query).await? {
        return Ok(redirect);
    }
    caller.write_keys(scope)?;
    if strong::reaches(&app, scope) {
        return Box::pin(spanning::delete(&app, scope, &query)).await;
    }
    gossip::delete(&app, CONSUL_KEYSPACE, &key, &query, |_| true).await?;
    json(&true, query.pretty())
}

/// Sends a client on to the path without empty and dotted parts, as Consul does. Keys that are
/// stored under such a path stay reachable there.
async fn redirect(
    app: &App,
    caller: &Caller,
    uri: &Uri,
    scope: Scope<'_>,
    query: &Query,
) -> Result<Option<Response>, ApiError> {
    let Some(clean) = uri.path().strip_prefix(PATH).and_then(cleaned) else { return Ok(None) };
    let onward = || moved(uri, &format!("{PATH}{clean}"));
    if !caller.sees_whole(scope) {
        return Ok(Some(onward()));
    }
    if strong::reaches(app, scope) || strong::is_strong(app, &path_bytes(&clean, "")) {
        return Ok((!Box::pin(spanning::has_any(app, scope, query)).await?).then(onward));
    }
    Ok((!app.keys.now().has_any(scope)).then(onward))
}
