//! Keys over HTTP, with the same rules for Consul's `/v1/kv` and for every keyspace under
//! `/v1/tidings/kv`.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use axum::Extension;
use axum::body::Body;
use axum::extract::State;
use axum::http::{StatusCode, Uri, header};
use axum::response::{IntoResponse, Response};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use tidings::Error;
use tidings::kv::{EntryView, Keyspace, Token};
use tidings_proto::limits::{KEY_BYTES_MAX, VALUE_BYTES_MAX, WRITES_PER_COMMAND_MAX};
use tidings_settings::duration;

use super::server::blocking::{self, IndexKind, ReadResult, Wait};
use super::server::budget::Footprint;
use super::server::listing::{Entries, InUse};
use super::server::query::{Query, path_bytes};
use super::server::receipt::ReceiptRequest;
use super::server::{ApiError, App, body_within, chunks, json, session, value};
use crate::api::conflict::Conflict;
use crate::api::kv::{Entry, OperationRequest, Written};
use crate::api::writers::Writers;

/// The keyspace that `/v1/kv` uses.
const CONSUL_KEYSPACE: &str = "kv";
const CONSUL_PREFIX: &str = "/v1/kv/";
const NATIVE_PREFIX: &str = "/v1/tidings/kv/";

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
    read(&app, CONSUL_KEYSPACE.to_owned(), key, &query, false).await
}

pub(super) async fn consul_write(
    State(app): State<Arc<App>>,
    uri: Uri,
    query: Query,
    body: Body,
) -> Result<Response, ApiError> {
    let key = path_bytes(uri.path(), CONSUL_PREFIX);
    write(&app, CONSUL_KEYSPACE, key, &query, body).await?;
    json(&true, query.pretty())
}

pub(super) async fn consul_delete(
    State(app): State<Arc<App>>,
    uri: Uri,
    query: Query,
) -> Result<Response, ApiError> {
    let key = path_bytes(uri.path(), CONSUL_PREFIX);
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
    let what = (keyspace.clone(), key.clone(), query.has("recurse") || query.has("keys"));
    let response = read(&app, keyspace, key, &query, true).await?;
    session.read(&app, what, response).await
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

fn native_key(uri: &Uri) -> Result<(String, Vec<u8>), ApiError> {
    let path = uri.path().strip_prefix(NATIVE_PREFIX).unwrap_or("");
    let (keyspace, key) = path.split_once('/').unwrap_or((path, ""));
    let keyspace = String::from_utf8(path_bytes(keyspace, ""))
        .map_err(|_| ApiError::bad(format!("keyspace {keyspace:?}: expected UTF-8")))?;
    Ok((keyspace, path_bytes(key, "")))
}

async fn read(
    app: &Arc<App>,
    keyspace: String,
    key: Vec<u8>,
    query: &Query,
    native: bool,
) -> Result<Response, ApiError> {
    query.check_common(app.datacenter())?;
    let wait = Wait::parse(query)?;
    let many = query.has("recurse") || query.has("keys");
    if !many && key.is_empty() {
        return Err(ApiError::bad("Missing key name"));
    }
    let keyspace: Arc<str> = keyspace.into();
    let key: Arc<[u8]> = key.into();
    let counted = Arc::new(AtomicBool::new(false));
    let reading = wait
        .read(
            app.node.indexes(),
            |indexes| indexes.entries,
            IndexKind::Counter,
            || {
                let (keyspace, key) = (Arc::clone(&keyspace), Arc::clone(&key));
                let counted = Arc::clone(&counted);
                async move {
                    if many {
                        return list(app, keyspace, key).await;
                    }
                    let base = app.index_base;
                    Ok(app
                        .node
                        .query(move |view, _| {
                            counted.store(view.counts_reads(&keyspace), Ordering::Relaxed);
                            key_reading(view, &keyspace, &key, base)
                        })
                        .await?)
                }
            },
        )
        .await?;
    if counted.load(Ordering::Relaxed) {
        app.node.keyspace(&*keyspace).count_read(&*key).await?;
    }
    let headers = blocking::headers(reading.index);
    if reading.value.is_empty() {
        // Until this node is synced, it cannot know that a key does not exist.
        let may_be_there = |view: &tidings_proto::View<'_>, _: &_| view.why_not_synced();
        if let Some(error) = app.node.query(may_be_there).await? {
            return Err(Error::Refused(error).into());
        }
        return Ok((StatusCode::NOT_FOUND, headers).into_response());
    }
    let form = match (query.has("keys"), query.has("raw")) {
        (true, _) => Form::Names { prefix_bytes: key.len() },
        (false, true) => return Ok((headers, raw(&reading.value)).into_response()),
        (false, false) => {
            Form::Entries { native: native.then(|| app.writers()), index_base: app.index_base }
        }
    };
    Ok((headers, render(reading, form, query)?).into_response())
}

async fn list(
    app: &App,
    keyspace: Arc<str>,
    prefix: Arc<[u8]>,
) -> Result<ReadResult<Entries>, ApiError> {
    let base = app.index_base;
    let list = move |view: &tidings_proto::View<'_>, in_use: &mut InUse| {
        let (value, signature) = in_use.list(view, &keyspace, &prefix);
        ReadResult { index: base + view.apply_index(), signature, value }
    };
    Ok(app.listings.in_turn(&app.node, list).await?)
}

/// What a list in JSON contains.
enum Form {
    Names { prefix_bytes: usize },
    Entries { native: Option<Writers>, index_base: u64 },
}

fn render(reading: ReadResult<Entries>, form: Form, query: &Query) -> Result<Response, ApiError> {
    let entries = reading.value;
    let footprint = Footprint::of(entries.iter(), Some(reading.signature));
    let places = 0..entries.len();
    let body = match form {
        Form::Names { prefix_bytes } => {
            let separator = query.bytes("separator").unwrap_or(b"").to_vec();
            let names = places.map(move |at| key_name(&entries[at].key, prefix_bytes, &separator));
            let mut last = None;
            let is_new = move |name: &String| last.replace(name.clone()).as_ref() != Some(name);
            chunks::json_list(names.filter(is_new), query.pretty())
        }
        Form::Entries { mut native, index_base } => {
            let records =
                places.map(move |at| entry_record(&entries[at], native.as_mut(), index_base));
            chunks::json_list(records, query.pretty())
        }
    };
    let kind = [(header::CONTENT_TYPE, "application/json")];
    Ok((kind, Extension(footprint), body.map_err(ApiError::internal)?).into_response())
}

fn key_reading(
    view: &tidings_proto::View<'_>,
    keyspace: &str,
    key: &[u8],
    index_base: u64,
) -> ReadResult<Entries> {
    let entry = view.entry(keyspace, key);
    let head = || index_base + view.apply_index();
    let index = entry.as_ref().map_or_else(head, |e| index_of(e.applied_index, index_base));
    let signature = entry.as_ref().map_or(0, |e| e.applied_index);
    ReadResult {
        index,
        signature,
        value: Arc::new(entry.into_iter().filter(|e| e.value.is_some()).collect()),
    }
}

/// The index of an entry. The index of the node is one higher than that of its latest entry, so an
/// index that was read before a write never equals the write's index.
fn index_of(applied: u64, index_base: u64) -> u64 {
    index_base + applied + 1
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

fn raw(entries: &[EntryView]) -> Response {
    let bytes = entries.first().and_then(readable).map_or(Vec::new(), |v| v.to_vec());
    let headers = [
        (header::CONTENT_TYPE, "text/plain"),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (header::CONTENT_SECURITY_POLICY, "sandbox"),
    ];
    (headers, bytes).into_response()
}

/// Only the native interface has `writers`, and the fields that Consul lacks.
fn entry_record(entry: &EntryView, writers: Option<&mut Writers>, index_base: u64) -> Entry {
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
        create_index: index_of(entry.created_index, index_base),
        modify_index: index_of(entry.applied_index, index_base),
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
    let entries = list(app, keyspace.into(), key.into()).await?.value;
    let keys = entries.iter().map(|e| (Arc::clone(&e.key), e.merged.is_some())).collect();
    drop(entries);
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
