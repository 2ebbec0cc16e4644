//! `/v1/tidings/kv`: the keys of every keyspace, with sessions and receipts.

use std::sync::Arc;

use axum::body::Body;
use axum::extract::State;
use axum::http::Uri;
use axum::response::{IntoResponse, Response};
use tidings::kv::Token;
use tidings_proto::View;
use tidings_proto::limits::VALUE_BYTES_MAX;
use tidings_server::api::conflict::Conflict;
use tidings_server::api::kv::Written;

use super::gossip::{self, Seen, check_read, check_write, scope};
use crate::server::caches::keys::Scope;
use crate::server::message::page::Page;
use crate::server::message::query::{Query, path_bytes};
use crate::server::message::receipt::ReceiptRequest;
use crate::server::message::session;
use crate::server::message::value;
use crate::server::request::guard;
use crate::server::{ApiError, App, Caller, body_within, json};

const PATH: &str = "/v1/tidings/kv/";

pub(crate) async fn read(
    State(app): State<Arc<App>>,
    caller: Caller,
    uri: Uri,
    session: session::SessionHeader,
    query: Query,
) -> Result<Response, ApiError> {
    let (keyspace, key) = named_key(&uri, &query)?;
    let scope = scope(&keyspace, &key, &query);
    caller.read_keys(scope)?;
    let wait = check_read(&app, &caller, scope, &query)?;
    // This comes first, because one of the awaited writes may create the keyspace.
    let caught_up = session::CaughtUp::with_members(&app, &keyspace, wait, &query).await?;
    let session = session.enter(&app, &keyspace, &query, false).await?;
    if caller.is_blind_to(scope) {
        let writers = Some(app.writers(&caller));
        let nothing = gossip::read_nothing(&app, &caller, scope, wait, &query, writers).await?;
        return Ok(caught_up.mark(nothing));
    }
    let response = caught_up.mark(gossip::read(&app, &caller, scope, wait, &query, true).await?);
    session.read(&app, (keyspace, key, query.has("recurse") || query.has("keys")), response).await
}

pub(crate) async fn write(
    State(app): State<Arc<App>>,
    caller: Caller,
    uri: Uri,
    session: session::SessionHeader,
    query: Query,
    body: Body,
) -> Result<Response, ApiError> {
    let (keyspace, key) = named_key(&uri, &query)?;
    if let Err(refusal) = caller.write_keys(Scope::one(&keyspace, &key)) {
        return Ok(guard::refuse(refusal, body).await);
    }
    let wanted = ReceiptRequest::parse(&query)?;
    let session = session.enter(&app, &keyspace, &query, true).await?;
    let token = gossip::write(&app, &keyspace, key, Seen::parse(&query)?, &query, body).await?;
    let response = written(&app, &caller, &token, wanted, query.pretty()).await?;
    Ok(session.wrote(&[token], response))
}

pub(crate) async fn delete(
    State(app): State<Arc<App>>,
    caller: Caller,
    uri: Uri,
    session: session::SessionHeader,
    query: Query,
) -> Result<Response, ApiError> {
    let (keyspace, key) = named_key(&uri, &query)?;
    caller.write_keys(Scope { keyspace: &keyspace, key: &key, is_prefix: query.has("recurse") })?;
    let wanted = ReceiptRequest::parse(&query)?;
    if wanted.is_some() && query.has("recurse") {
        let why = "a receipt is for one key: after this delete, ask /v1/tidings/agreement";
        return Err(ApiError::bad(why));
    }
    let session = session.enter(&app, &keyspace, &query, true).await?;
    let tokens = match Seen::parse(&query)? {
        None => gossip::delete(&app, &keyspace, &key, &query, |_| true).await?,
        Some(seen) => {
            check_write(&app, &key, &query)?;
            vec![gossip::replace(&app, &keyspace, seen, (key, None), None, 0).await?]
        }
    };
    let response = match &tokens[..] {
        [token] => written(&app, &caller, token, wanted, query.pretty()).await?,
        all => json(&Written::of(all, &mut app.writers(&caller)), query.pretty())?,
    };
    Ok(session.wrote(&tokens, response))
}

/// Changes a value that merges.
pub(crate) async fn update(
    State(app): State<Arc<App>>,
    caller: Caller,
    uri: Uri,
    session: session::SessionHeader,
    query: Query,
    body: Body,
) -> Result<Response, ApiError> {
    let (keyspace, key) = named_key(&uri, &query)?;
    check_write(&app, &key, &query)?;
    if query.text("ttl").is_some() {
        return Err(ApiError::bad("ttl: values that merge cannot expire".to_owned()));
    }
    if query.has("flags") {
        return Err(ApiError::bad("flags: values that merge have none"));
    }
    if query.has("version") {
        return Err(ApiError::bad("version: values that merge keep concurrent changes without it"));
    }
    if let Err(refusal) = caller.write_keys(Scope::one(&keyspace, &key)) {
        return Ok(guard::refuse(refusal, body).await);
    }
    let wanted = ReceiptRequest::parse(&query)?;
    let session = session.enter(&app, &keyspace, &query, true).await?;
    let asked = value::parse(&body_within(body, VALUE_BYTES_MAX, "operation").await?)?;
    let space = app.node.keyspace(&keyspace).patient(gossip::WRITE_PATIENCE);
    let holds = space.entry(&key).await?.and_then(|e| e.merged).map(|merged| merged.kind());
    let (kind, operation) = value::operation(&asked, holds)?;
    let token = space.update(key, kind, operation).await?;
    let response = written(&app, &caller, &token, wanted, query.pretty()).await?;
    Ok(session.wrote(&[token], response))
}

/// The answer to a write, with a receipt if the client asked for one.
pub(crate) async fn written(
    app: &App,
    caller: &Caller,
    token: &Token,
    wanted: Option<ReceiptRequest>,
    pretty: bool,
) -> Result<Response, ApiError> {
    match wanted {
        None => json(&Written::of(std::slice::from_ref(token), &mut app.writers(caller)), pretty),
        Some(wanted) => wanted.receipt_of(token, app.writers(caller), pretty).await,
    }
}

/// Writes that lost against concurrent ones on this node: oldest first, or with a limit newest first.
pub(crate) async fn conflicts(
    State(app): State<Arc<App>>,
    caller: Caller,
    query: Query,
) -> Result<Response, ApiError> {
    let (page, mut conflicts) = (Page::parse(&query)?, app.node.conflicts().await?);
    let is = |name, found: &[u8]| query.bytes(name).is_none_or(|it| it.is_empty() || it == found);
    conflicts.retain(|lost| {
        caller.sees_key(&lost.keyspace, &lost.key)
            && is("keyspace", lost.keyspace.as_bytes())
            && is("key", &lost.key)
            && page.matches(&String::from_utf8_lossy(&lost.key))
    });
    if page.is_limited() {
        conflicts.reverse();
    }
    let (conflicts, headers) = page.cut(conflicts);
    let judged = app.node.query(move |view, _| {
        Vec::from_iter(conflicts.into_iter().map(|lost| (kept_is_delete(view, &lost), lost)))
    });
    let (judged, mut writers) = (judged.await?, app.writers(&caller));
    let records = judged.into_iter().map(|(kept_is_delete, lost)| {
        let mut record = Conflict::of(&lost, &mut writers);
        record.kept_is_delete = kept_is_delete;
        record
    });
    Ok((headers, json(&Vec::from_iter(records), query.pretty())?).into_response())
}

/// A conflict names only the identity of its winner.
fn kept_is_delete(view: &View<'_>, lost: &tidings::kv::Conflict) -> Option<bool> {
    let (kept, _) = lost.kept?;
    let present = view.entry(&lost.keyspace, &lost.key).filter(|entry| entry.dot == kept);
    present.map(|entry| entry.value.is_none()).or_else(|| {
        let deletes = view.recent_deletes(&lost.keyspace, &lost.key);
        deletes.iter().any(|delete| delete.dot == kept).then_some(true)
    })
}

/// The names of all keyspaces.
pub(crate) async fn keyspaces(
    State(app): State<Arc<App>>,
    caller: Caller,
    query: Query,
) -> Result<Response, ApiError> {
    let mut names = app.node.query(|view, _| view.keyspaces()).await?;
    names.retain(|name| caller.sees_keyspace(name));
    json(&names.iter().map(|name| name.to_string()).collect::<Vec<String>>(), query.pretty())
}

fn named_key(uri: &Uri, query: &Query) -> Result<(String, Vec<u8>), ApiError> {
    let path = uri.path().strip_prefix(PATH).unwrap_or("");
    let (keyspace, key) = path.split_once('/').unwrap_or((path, ""));
    let keyspace = String::from_utf8(path_bytes(keyspace, ""))
        .map_err(|_| ApiError::bad(format!("keyspace {keyspace:?}: expected UTF-8")))?;
    Ok((keyspace, query.key(path_bytes(key, ""))))
}
