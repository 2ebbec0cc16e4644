//! Snapshots over HTTP: `GET` takes one, and `PUT` restores one.

use std::sync::Arc;

use axum::Extension;
use axum::body::Body;
use axum::extract::State;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use tidings::Error;
use tidings_proto::{ConnectionState, View};
use tidings_server::acl::{self, Resource};
use tidings_server::api::snapshot::{CUT_OFF, INCOMPLETE_HEADER};
use tidings_server::backup::capture::Capture;
use tidings_server::backup::file::{LINE_BYTES_MAX, Reader, Writer};
use tidings_server::backup::record::{Record, Selection};
use tidings_server::backup::restore::{self, Halt, Mode};
use tidings_server::backup::strong;

use crate::server::caches::listing::InUse;
use crate::server::message::chunks;
use crate::server::message::query::Query;
use crate::server::request::budget::Footprint;
use crate::server::{ApiError, App, Caller, body_within, json};

pub(super) async fn save(
    State(app): State<Arc<App>>,
    caller: Caller,
    query: Query,
) -> Result<Response, ApiError> {
    let open = strong::open_prefixes(&app.node);
    let selection = selection(&query);
    if selection.keyspace.as_deref() == Some(acl::KEYSPACE) {
        ApiError::unless(app.acl().is_some(), "acl write, on an agent with ACLs")?;
        caller.write(Resource::Acl, "")?;
    }
    let take = move |view: &View<'_>, in_use: &mut InUse| {
        // An agent that has not found its cluster would give an empty backup that looks complete.
        view.why_not_synced().map_or(Ok(()), Err).map_err(Error::Refused)?;
        let mut signatures = 0_u64;
        let capture = Capture::take(view, &selection, |keyspace| {
            let (entries, signature) = in_use.list(view, keyspace, &selection.prefix);
            signatures = signatures.wrapping_add(signature);
            entries
        });
        let capture = capture.map_err(|why| ApiError::new(StatusCode::NOT_FOUND, why))?;
        let is_isolated = matches!(view.connection(), ConnectionState::Isolated { .. });
        Ok::<_, ApiError>((capture, signatures, is_isolated, view.awaits_skipped_records()))
    };
    let (capture, signatures, is_isolated, has_skipped) =
        app.listings.in_turn(&app.node, take).await??;
    let flaw = is_isolated.then_some(CUT_OFF).or(has_skipped.then_some("true"));
    let incomplete = flaw.map(|flaw| [(INCOMPLETE_HEADER, flaw)]);
    let footprint = Footprint::of(capture.entries(), Some(signatures));
    let (footprint, capture) = if query.has("gossip-only") {
        (footprint, capture)
    } else {
        let keys = strong::read(&app.node, &self::selection(&query), open).await;
        let keys = keys.map_err(without_strong_keys)?;
        let sizes = keys.records.iter().map(|record| record.key.len() + record.value.len());
        (footprint.and_copies(sizes), capture.with_strong(keys))
    };
    let mut records = capture.records();
    let mut writer = if is_isolated { Writer::incomplete() } else { Writer::default() };
    let body = chunks::body(move |out| match records.next() {
        Some(record) => writer.record(&record, out).map(|()| true),
        None => writer.finish(out).map(|()| false),
    });
    let kind = [(header::CONTENT_TYPE, "application/x-ndjson")];
    Ok((kind, incomplete, Extension(footprint), body.map_err(ApiError::internal)?).into_response())
}

/// The command sends a large snapshot as many small ones.
pub(super) async fn restore(
    State(app): State<Arc<App>>,
    caller: Caller,
    query: Query,
    body: Body,
) -> Result<Response, ApiError> {
    let _turn = app.restoring.lock().await;
    let body = body_within(body, LINE_BYTES_MAX, "snapshot").await?;
    let read = move || Reader::new(&body[..])?.collect::<Result<Vec<Record>, String>>();
    let read = tidings::threads::run(read).await;
    let (mut records, selection) = (read.map_err(ApiError::bad)?, selection(&query));
    records.retain(|record| selection.has(record));
    let unsynced = app.node.query(|view, _| view.why_not_synced()).await?;
    unsynced.map_or(Ok(()), Err).map_err(Error::Refused)?;
    let mode = match (query.has("import"), query.has("new-cluster")) {
        (true, _) => Mode::Import,
        (false, true) => Mode::NewCluster,
        (false, false) => Mode::Restore,
    };
    // These come first, because a caller without `acl` write must change nothing.
    let is_acl = |it: &mut Record| app.acl().is_some() && it.place().0 == acl::KEYSPACE;
    let of_acl = Vec::from_iter(records.extract_if(.., is_acl));
    let earlier = match app.acl().filter(|_| !of_acl.is_empty()) {
        Some(acl) => acl.restore(caller.secret(), of_acl, mode).await?,
        None => Default::default(),
    };
    let mut outcome =
        restore::restore(&app.node, records, mode).await.map_err(|halt| match halt {
            Halt::Node(error) => ApiError::from(error),
            Halt::Log(error) => ApiError::from(error),
        })?;
    outcome.restored += earlier.restored;
    outcome.expired += earlier.expired;
    outcome.deleted += earlier.deleted;
    outcome.warning = outcome.warning.or(earlier.warning);
    outcome.refused.extend(earlier.refused);
    let status = if outcome.refused.is_empty() { StatusCode::OK } else { StatusCode::CONFLICT };
    Ok((status, json(&outcome, query.pretty())?).into_response())
}

fn without_strong_keys(error: tidings_consensus::Error) -> ApiError {
    let text = format!(
        "cannot read the strong keys: {error}; `kv backup` and `kv export` leave them out \
         with --gossip-only"
    );
    ApiError { text, ..error.into() }
}

fn selection(query: &Query) -> Selection {
    Selection::new(query.text("keyspace"), query.bytes("prefix").map(<[u8]>::to_vec))
}
