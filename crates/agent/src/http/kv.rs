//! Keys over HTTP, with the same rules for Consul's `/v1/kv` and for every keyspace under
//! `/v1/tidings/kv`.

use std::sync::Arc;
use std::time::Duration;

use axum::body::{Body, Bytes, HttpBody};
use axum::extract::State;
use axum::http::{HeaderMap, HeaderValue, StatusCode, Uri, header};
use axum::response::{IntoResponse, Response};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use tidings::Error;
use tidings::kv::{EntryView, Keyspace, Token};
use tidings_proto::limits::{KEY_BYTES_MAX, VALUE_BYTES_MAX, WRITES_PER_COMMAND_MAX};
use tidings_settings::duration;

use super::server::blocking::{self, Wait};
use super::server::budget::Footprint;
use super::server::keys::{Listing, Scope};
use super::server::query::{Query, cleaned, moved, path_bytes};
use super::server::receipt::ReceiptRequest;
use super::server::{ApiError, App, body_within, chunks, json, session, value};
use crate::api::conflict::Conflict;
use crate::api::kv::{Entry, OperationRequest, Written};
use crate::api::writers::Writers;

/// The keyspace that `/v1/kv` uses.
const CONSUL_KEYSPACE: &str = "kv";
const CONSUL_PREFIX: &str = "/v1/kv/";
const NATIVE_PREFIX: &str = "/v1/tidings/kv/";

/// The answer for a larger value may need a part of the budget.
const QUICK_BYTES_MAX: usize = 16 * 1024;

/// How long each part of a recursive delete waits for room in the backlog.
const DELETE_PATIENCE: Duration = Duration::from_secs(600);

/// Operations that need consensus, which gossip cannot provide.
const NEEDS_CONSENSUS: [&str; 5] = ["cas", "acquire", "release", "lock", "transaction"];

pub(super) async fn consul_read(
    State(app): State<Arc<App>>,
    uri: Uri,
    query: Query,
) -> Result<Response, ApiError> {
    let key = path_bytes(uri.path(), CONSUL_PREFIX);
    if let Some(redirect) = redirect(&app, &uri, &key, &query) {
        return Ok(redirect);
    }
    read(&app, CONSUL_KEYSPACE, &key, &query, false).await
}

/// Answers the most frequent request at once: that for one small key, without an index. `None`
/// leaves the request to [`consul_read`], which gives the same answer.
pub(super) fn quick_read(app: &App, uri: &Uri) -> Option<Response> {
    uri.path().strip_prefix(CONSUL_PREFIX)?;
    let key = path_bytes(uri.path(), CONSUL_PREFIX);
    let query = Query::parse(uri.query().unwrap_or(""));
    let scope = scope(CONSUL_KEYSPACE, &key, &query);
    query.check_common(app.datacenter()).ok()?;
    if scope.is_prefix || Wait::parse(&query).ok()?.may_block() {
        return None;
    }
    let mut keys = app.keys.now();
    let listing = keys.read(scope);
    let entry = listing.entries.first()?;
    let is_small = entry.merged.is_none() && entry.value.as_ref()?.len() <= QUICK_BYTES_MAX;
    if !is_small || keys.counts_reads(CONSUL_KEYSPACE) {
        return None;
    }
    render(listing, scope, &query, None).ok()
}

pub(super) async fn consul_write(
    State(app): State<Arc<App>>,
    uri: Uri,
    query: Query,
    body: Body,
) -> Result<Response, ApiError> {
    let key = path_bytes(uri.path(), CONSUL_PREFIX);
    if let Some(redirect) = redirect(&app, &uri, &key, &query) {
        // Many clients read the answer only after they have sent their body.
        body_within(body, VALUE_BYTES_MAX, "value").await?;
        return Ok(redirect);
    }
    write(&app, CONSUL_KEYSPACE, key, &query, body).await?;
    json(&true, query.pretty())
}

pub(super) async fn consul_delete(
    State(app): State<Arc<App>>,
    uri: Uri,
    query: Query,
) -> Result<Response, ApiError> {
    let key = path_bytes(uri.path(), CONSUL_PREFIX);
    if let Some(redirect) = redirect(&app, &uri, &key, &query) {
        return Ok(redirect);
    }
    delete(&app, CONSUL_KEYSPACE, key, &query).await?;
    json(&true, query.pretty())
}

pub(super) async fn native_read(
    State(app): State<Arc<App>>,
    uri: Uri,
    session: session::SessionHeader,
    query: Query,
) -> Result<Response, ApiError> {
    let (keyspace, key) = native_key(&uri)?;
    let session = session.enter(&app, &keyspace, &query, false).await?;
    let response = read(&app, &keyspace, &key, &query, true).await?;
    session.read(&app, (keyspace, key, query.has("recurse") || query.has("keys")), response).await
}

pub(super) async fn native_write(
    State(app): State<Arc<App>>,
    uri: Uri,
    session: session::SessionHeader,
    query: Query,
    body: Body,
) -> Result<Response, ApiError> {
    let (keyspace, key) = native_key(&uri)?;
    let wanted = ReceiptRequest::parse(&query)?;
    let session = session.enter(&app, &keyspace, &query, true).await?;
    let token = write(&app, &keyspace, key, &query, body).await?;
    let response = written(&app, &token, wanted, query.pretty()).await?;
    Ok(session.wrote(&[token], response))
}

pub(super) async fn native_delete(
    State(app): State<Arc<App>>,
    uri: Uri,
    session: session::SessionHeader,
    query: Query,
) -> Result<Response, ApiError> {
    let (keyspace, key) = native_key(&uri)?;
    let session = session.enter(&app, &keyspace, &query, true).await?;
    let tokens = delete(&app, &keyspace, key, &query).await?;
    let response = json(&Written::of(&tokens, &mut app.writers()), query.pretty())?;
    Ok(session.wrote(&tokens, response))
}

/// Changes a value that merges.
pub(super) async fn native_update(
    State(app): State<Arc<App>>,
    uri: Uri,
    session: session::SessionHeader,
    query: Query,
    body: Body,
) -> Result<Response, ApiError> {
    let (keyspace, key) = native_key(&uri)?;
    check_write(&app, &key, &query)?;
    if query.text("ttl").is_some() {
        return Err(ApiError::bad("ttl: values that merge cannot expire".to_owned()));
    }
    let wanted = ReceiptRequest::parse(&query)?;
    let session = session.enter(&app, &keyspace, &query, true).await?;
    let asked = OperationRequest::parse(&body_within(body, VALUE_BYTES_MAX, "operation").await?)?;
    let space = app.node.keyspace(&keyspace);
    let holds = space.entry(&key).await?.and_then(|e| e.merged).map(|merged| merged.kind());
    let (kind, operation) = asked.operation(holds)?;
    let token = space.update(key, kind, operation).await?;
    let response = written(&app, &token, wanted, query.pretty()).await?;
    Ok(session.wrote(&[token], response))
}

/// The answer to a write, with a receipt if the client asked for one.
pub(super) async fn written(
    app: &App,
    token: &Token,
    wanted: Option<ReceiptRequest>,
    pretty: bool,
) -> Result<Response, ApiError> {
    match wanted {
        None => json(&Written::of(std::slice::from_ref(token), &mut app.writers()), pretty),
        Some(wanted) => wanted.receipt_of(token, app.writers(), pretty).await,
    }
}

/// Writes that lost against concurrent ones on this node, oldest first.
pub(super) async fn conflicts(
    State(app): State<Arc<App>>,
    query: Query,
) -> Result<Response, ApiError> {
    let (conflicts, mut writers) = (app.node.conflicts().await?, app.writers());
    let records: Vec<_> = conflicts.iter().map(|lost| Conflict::of(lost, &mut writers)).collect();
    json(&records, query.pretty())
}

/// The names of all keyspaces.
pub(super) async fn keyspaces(
    State(app): State<Arc<App>>,
    query: Query,
) -> Result<Response, ApiError> {
    let names = app.node.query(|view, _| view.keyspaces()).await?;
    json(&names.iter().map(|name| name.to_string()).collect::<Vec<String>>(), query.pretty())
}

/// Sends a client on to the path without empty and dotted parts, as Consul does. Keys that are
/// stored under such a path stay reachable there.
fn redirect(app: &App, uri: &Uri, key: &[u8], query: &Query) -> Option<Response> {
    let clean = cleaned(uri.path().strip_prefix(CONSUL_PREFIX)?)?;
    let scope = scope(CONSUL_KEYSPACE, key, query);
    let may_be_stored = !app.has_joined() || app.keys.now().has_any(scope);
    (!may_be_stored).then(|| moved(uri, &format!("{CONSUL_PREFIX}{clean}")))
}

fn scope<'a>(keyspace: &'a str, key: &'a [u8], query: &Query) -> Scope<'a> {
    Scope { keyspace, key, is_prefix: query.has("recurse") || query.has("keys") }
}

fn native_key(uri: &Uri) -> Result<(String, Vec<u8>), ApiError> {
    let path = uri.path().strip_prefix(NATIVE_PREFIX).unwrap_or("");
    let (keyspace, key) = path.split_once('/').unwrap_or((path, ""));
    let keyspace = String::from_utf8(path_bytes(keyspace, ""))
        .map_err(|_| ApiError::bad(format!("keyspace {keyspace:?}: expected UTF-8")))?;
    Ok((keyspace, path_bytes(key, "")))
}

async fn read(
    app: &App,
    keyspace: &str,
    key: &[u8],
    query: &Query,
    native: bool,
) -> Result<Response, ApiError> {
    query.check_common(app.datacenter())?;
    let wait = Wait::parse(query)?;
    let scope = scope(keyspace, key, query);
    if !scope.is_prefix && key.is_empty() {
        return Err(ApiError::bad("Missing key name"));
    }
    if wait.may_block() {
        let index = app.keys.now().follow(scope);
        wait.follow(index, |index| *index).await?;
    }
    if !app.has_joined() {
        // Until this node is synced, it cannot know that a key does not exist.
        let unsynced = app.node.query(|view, _| view.why_not_synced()).await?;
        if let Some(error) = unsynced.filter(|_| !app.keys.now().has_any(scope)) {
            return Err(Error::Refused(error).into());
        }
    }
    let (listing, counted) = {
        let mut keys = app.keys.now();
        (keys.read(scope), !scope.is_prefix && keys.counts_reads(keyspace))
    };
    if counted {
        app.node.keyspace(keyspace).count_read(key).await?;
    }
    render(listing, scope, query, native.then(|| app.writers()))
}

/// Only the native interface has `writers`.
fn render(
    listing: Arc<Listing>,
    scope: Scope<'_>,
    query: &Query,
    mut writers: Option<Writers>,
) -> Result<Response, ApiError> {
    let mut headers = blocking::headers(listing.index);
    // Consul lists the names of an empty store, but not those of an empty prefix.
    let lists_root = writers.is_none() && scope.key.is_empty() && query.has("keys");
    match listing.entries.first() {
        None if !lists_root => return Ok((StatusCode::NOT_FOUND, headers).into_response()),
        Some(entry) if !scope.is_prefix && query.has("raw") => return Ok(raw(entry, headers)),
        _ => {}
    }
    let footprint = Footprint::of_listing(&listing);
    let places = 0..listing.entries.len();
    let body = if query.has("keys") {
        // Consul still accepts its old misspelling.
        let separator = query.bytes("separator").or(query.bytes("seperator"));
        let (from, separator) = (scope.key.len(), separator.unwrap_or(b"").to_vec());
        let names = places.map(move |at| key_name(&listing.entries[at].key, from, &separator));
        let mut last = None;
        let is_new = move |name: &String| last.replace(name.clone()).as_ref() != Some(name);
        chunks::json_list(names.filter(is_new), query.pretty())
    } else {
        let records = places.map(move |at| entry_record(&listing.entries[at], writers.as_mut()));
        chunks::json_list(records, query.pretty())
    };
    let mut response = Response::new(body.map_err(ApiError::internal)?);
    headers.insert(header::CONTENT_TYPE, const { HeaderValue::from_static("application/json") });
    *response.headers_mut() = headers;
    if response.body().size_hint().exact().is_none() {
        response.extensions_mut().insert(footprint);
    }
    Ok(response)
}

/// A key, cut after the first separator beyond the prefix. Bytes that are not UTF-8 become
/// replacement characters; the listing of entries has the original bytes.
fn key_name(key: &[u8], prefix_bytes: usize, separator: &[u8]) -> String {
    let found = match separator.len() {
        0 => None,
        bytes => key[prefix_bytes..].windows(bytes).position(|window| window == separator),
    };
    let end = found.map_or(key.len(), |at| prefix_bytes + at + separator.len());
    String::from_utf8_lossy(&key[..end]).into_owned()
}

fn raw(entry: &EntryView, mut headers: HeaderMap) -> Response {
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("text/plain"));
    headers.insert(header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    headers.insert(header::CONTENT_SECURITY_POLICY, HeaderValue::from_static("sandbox"));
    let mut response =
        Response::new(readable(entry).map_or(Bytes::new(), Bytes::from_owner).into());
    *response.headers_mut() = headers;
    response
}

/// Only the native interface has `writers`, and the fields that Consul lacks.
fn entry_record(entry: &EntryView, writers: Option<&mut Writers>) -> Entry {
    let native = writers.is_some();
    let text = std::str::from_utf8(&entry.key);
    let value = readable(entry).filter(|value| !value.is_empty());
    let merged = entry.merged.as_ref().filter(|_| native);
    Entry {
        lock_index: 0,
        key: String::from_utf8_lossy(&entry.key).into_owned(),
        key_b64: text.is_err().then(|| BASE64_STANDARD.encode(&entry.key)),
        flags: entry.client_flags,
        value: value.map(|value| BASE64_STANDARD.encode(value)),
        create_index: entry.created_index,
        modify_index: entry.applied_index,
        dot: writers.map(|writers| writers.dot(entry.dot)),
        stamp_ms: native.then(|| entry.timestamp.wall_ms()),
        kind: merged.map(|merged| merged.kind().as_str().to_owned()),
        context: merged.map(|merged| value::context(merged)),
    }
}

/// The bytes that readers see; JSON for a value that merges.
fn readable(entry: &EntryView) -> Option<Arc<[u8]>> {
    match (&entry.value, &entry.merged) {
        (Some(_), Some(merged)) => Some(value::shown(merged).to_string().into_bytes().into()),
        (value, _) => value.clone(),
    }
}

async fn write(
    app: &App,
    keyspace: &str,
    key: Vec<u8>,
    query: &Query,
    body: Body,
) -> Result<Token, ApiError> {
    check_write(app, &key, query)?;
    let flags = query.text("flags").map_or(Ok(0), |text| {
        let expected = || format!("flags {text:?}: expected a number of at most 64 bits");
        text.parse().map_err(|_| ApiError::bad(expected()))
    })?;
    let lifetime = query.text("ttl").map(|text| {
        let expected = || ApiError::bad(format!("ttl {text:?}: expected a duration, such as 30s"));
        duration::parse(&text).ok_or_else(expected)
    });
    let lifetime = lifetime.transpose()?;
    let value = body_within(body, VALUE_BYTES_MAX, "value").await?;
    let set = app.node.keyspace(keyspace).set(key, value).flags(flags);
    Ok(match lifetime {
        None => set.await?,
        Some(lifetime) => set.ttl(lifetime).await?,
    })
}

async fn delete(
    app: &App,
    keyspace: &str,
    key: Vec<u8>,
    query: &Query,
) -> Result<Vec<Token>, ApiError> {
    if !query.has("recurse") {
        check_write(app, &key, query)?;
        return Ok(vec![app.node.keyspace(keyspace).delete(key).await?]);
    }
    check_write(app, b"-", query)?;
    let listing = app.keys.now().read(Scope { keyspace, key: &key, is_prefix: true });
    let keys = listing.entries.iter().map(|e| (Arc::clone(&e.key), e.merged.is_some())).collect();
    drop(listing);
    let space = app.node.keyspace(keyspace).patient(DELETE_PATIENCE);
    // In a task of its own, the delete finishes even if the client does not wait.
    tokio::spawn(delete_all(space, keys)).await.map_err(ApiError::internal)?
}

/// Deletes keys, each given with whether its value merges.
async fn delete_all(space: Keyspace, keys: Vec<(Arc<[u8]>, bool)>) -> Result<Vec<Token>, ApiError> {
    let (total, mut deleted, mut tokens) = (keys.len(), 0, Vec::new());
    let (merging, plain): (Vec<_>, Vec<_>) = keys.into_iter().partition(|(_, merges)| *merges);
    // A group cannot contain values that merge.
    for group in merging.chunks(1).chain(plain.chunks(WRITES_PER_COMMAND_MAX)) {
        let writes = group.iter().map(|(key, _)| (key.to_vec(), None)).collect();
        match space.write(writes).await.map_err(ApiError::from) {
            Ok(token) => tokens.push(token),
            Err(error) if deleted == 0 => return Err(error),
            Err(error) => {
                let text = format!("only {deleted} of {total} keys were deleted: {}", error.text);
                tracing::warn!("{text}");
                return Err(ApiError { text, ..error });
            }
        }
        deleted += group.len();
    }
    Ok(tokens)
}

fn check_write(app: &App, key: &[u8], query: &Query) -> Result<(), ApiError> {
    query.check_common(app.datacenter())?;
    if let Some(name) = NEEDS_CONSENSUS.iter().find(|name| query.has(name)) {
        return Err(ApiError::needs_consensus(name));
    }
    match key.len() {
        0 => Err(ApiError::bad("Missing key name")),
        1..=KEY_BYTES_MAX => Ok(()),
        bytes => Err(ApiError::bad(format!("key of {bytes} bytes: expected 1 to {KEY_BYTES_MAX}"))),
    }
}
