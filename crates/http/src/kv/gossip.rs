//! Reads, writes and deletes keys on gossip, and checks the parameters that all keys share.

use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::http::StatusCode;
use axum::response::Response;
use tidings::Error;
use tidings::kv::{Dot, Keyspace, Token};
use tidings_proto::limits::{KEY_BYTES_MAX, VALUE_BYTES_MAX, WRITES_PER_COMMAND_MAX};
use tidings_server::api::writers::Writers;
use tidings_server::failure::ErrorCode;
use tokio::sync::watch;

use super::render::{needed, render};
use crate::server::caches::keys::{Listing, Scope};
use crate::server::message::query::Query;
use crate::server::message::staleness;
use crate::server::waiting::blocking::Wait;
use crate::server::{ApiError, App, Caller, body_within};

/// How long a write waits for room in the backlog. It is below the timeout of `tidings kv`.
pub(super) const WRITE_PATIENCE: Duration = Duration::from_secs(10);
/// How long each part of a recursive delete waits for room in the backlog.
const DELETE_PATIENCE: Duration = Duration::from_secs(600);

/// Operations that need consensus, which gossip cannot provide.
const NEEDS_CONSENSUS: [&str; 5] = ["cas", "acquire", "release", "lock", "transaction"];

/// The parameter `version`: the write whose value the client has read, if the key had one.
pub(super) struct Seen(Option<Dot>);

impl Seen {
    pub(super) fn parse(query: &Query) -> Result<Option<Seen>, ApiError> {
        let Some(text) = query.text("version") else { return Ok(None) };
        if query.has("recurse") {
            return Err(ApiError::bad("version: expected a single key, without recurse"));
        }
        if text == "none" {
            return Ok(Some(Seen(None)));
        }

        let bad = |_| ApiError::bad(format!("version {text:?}: expected WRITER:SEQ or none"));
        let tidings_proto::Token(dot) = text.parse().map_err(bad)?;
        Ok(Some(Seen(Some(dot))))
    }
}

pub(super) fn scope<'a>(keyspace: &'a str, key: &'a [u8], query: &Query) -> Scope<'a> {
    Scope { keyspace, key, is_prefix: query.has("recurse") || query.has("keys") }
}

pub(super) async fn read(
    app: &App,
    caller: &Caller,
    scope: Scope<'_>,
    wait: Wait,
    query: &Query,
    native: bool,
) -> Result<Response, ApiError> {
    app.keys.include(scope.keyspace).await?;
    if wait.may_block() {
        // With its topic, the index of a prefix is computed only once.
        let _topic = app.keys.now().follow(scope);
        let first = app.keys.now().position(scope, caller);
        if let Some(patience) = app.loops.patience(wait, first) {
            let change = changed_from(app, caller, scope, first.shown());
            let _ = tokio::time::timeout(patience, change).await; // both get the keys of now
        }
    }
    let (listing, hash, counted) = {
        let mut keys = app.keys.now();
        let counted = !scope.is_prefix && keys.counts_reads(scope.keyspace);
        (needed(&mut keys, caller, scope, query, |_| true), keys.hash(scope, caller), counted)
    };
    if counted {
        app.node.keyspace(scope.keyspace).count_read(scope.key).await?;
    }
    let headers = staleness::headers(app, hash.unwrap_or(listing.index));
    render(caller, listing, headers, scope, query, native.then(|| app.writers(caller)))
}

/// Completes when the caller would get another index for the gossip keys of a scope.
pub(super) async fn changed_from(app: &App, caller: &Caller, scope: Scope<'_>, index: u64) {
    let mut changes = app.keys.now().follow(scope);
    while app.keys.now().position(scope, caller).shown() == index {
        changes.changed().await.expect("a topic stays while it has readers");
    }
}

/// Lists a forbidden prefix as one that never had a key. Its true index would let the caller find
/// the names of its keys, one letter after another.
pub(super) async fn read_nothing(
    app: &App,
    caller: &Caller,
    scope: Scope<'_>,
    wait: Wait,
    query: &Query,
    writers: Option<Writers>,
) -> Result<Response, ApiError> {
    let (_never, index) = watch::channel(1);
    let index = wait.follow(index, |index| *index).await?;
    let nothing = Arc::new(Listing { index, entries: Vec::new() });
    render(caller, nothing, staleness::headers(app, index), scope, query, writers)
}

pub(super) async fn write(
    app: &App,
    keyspace: &str,
    key: Vec<u8>,
    seen: Option<Seen>,
    query: &Query,
    body: Body,
) -> Result<Token, ApiError> {
    check_write(app, &key, query)?;
    let flags = number(query, "flags")?.unwrap_or(0);
    let lifetime = query.lifetime()?;
    let value = body_within(body, VALUE_BYTES_MAX, "value").await?;

    let room = app.values_under_way.acquire_many(value.len() as u32);
    let _room = room.await.expect("the semaphore is never closed");
    if let Some(seen) = seen {
        return replace(app, keyspace, seen, (key, Some(value.into())), lifetime, flags).await;
    }
    let set = app.node.keyspace(keyspace).patient(WRITE_PATIENCE).set(key, value).flags(flags);
    Ok(match lifetime {
        None => set.await?,
        Some(lifetime) => set.ttl(lifetime).await?,
    })
}

/// Writes or deletes a key, unless this agent has another version of it by now.
pub(super) async fn replace(
    app: &App,
    keyspace: &str,
    Seen(seen): Seen,
    write: (Vec<u8>, Option<Vec<u8>>),
    lifetime: Option<Duration>,
    flags: u64,
) -> Result<Token, ApiError> {
    let space = app.node.keyspace(keyspace).patient(WRITE_PATIENCE);
    let refusal = match seen {
        Some(_) => "the key has changed since that version: read it again",
        None => "the key exists already",
    };

    let written = space.replace(seen, write, lifetime, flags).await?;
    written.ok_or_else(|| ApiError::new(StatusCode::CONFLICT, refusal).coded(ErrorCode::Changed))
}

/// Of the keys under a prefix, this deletes those that are `chosen`.
pub(super) async fn delete(
    app: &App,
    keyspace: &str,
    key: &[u8],
    query: &Query,
    chosen: impl Fn(&[u8]) -> bool,
) -> Result<Vec<Token>, ApiError> {
    if !query.has("recurse") {
        check_write(app, key, query)?;
        return Ok(vec![app.node.keyspace(keyspace).patient(WRITE_PATIENCE).delete(key).await?]);
    }
    check_write(app, b"-", query)?;
    // The core refuses writes until it is synced, but a node without the keys would attempt none.
    if let Some(error) = app.node.query(|view, _| view.why_not_synced()).await? {
        return Err(Error::Refused(error).into());
    }

    // These would return after the delete, once a peer has given their TTL.
    let place = (keyspace.to_owned(), key.to_vec());
    let hidden = app.node.query(move |view, _| view.hidden_keys(&place.0, &place.1)).await?;
    let hidden = hidden.into_iter().filter(|key| chosen(key)).map(|key| (key, false));
    let mut keys = Vec::from_iter(hidden);

    app.keys.include(keyspace).await?;
    let listing = app.keys.now().read(Scope { keyspace, key, is_prefix: true });
    let entries = listing.entries.iter().filter(|entry| chosen(&entry.key));
    keys.extend(entries.map(|e| (Arc::clone(&e.key), e.merged.is_some())));
    keys.sort_unstable();
    keys.dedup();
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

pub(super) fn check_read(
    app: &App,
    caller: &Caller,
    scope: Scope<'_>,
    query: &Query,
) -> Result<Wait, ApiError> {
    query.check_at(app)?;
    let wait = Wait::parse(query)?;
    if !scope.is_prefix && scope.key.is_empty() {
        return Err(ApiError::bad("Missing key name"));
    }
    caller.read_keys(scope)?;
    Ok(wait)
}

pub(super) fn check_write(app: &App, key: &[u8], query: &Query) -> Result<(), ApiError> {
    query.check_at(app)?;
    match NEEDS_CONSENSUS.iter().find(|name| query.has(name)) {
        Some(name) => Err(ApiError::needs_consensus(app, name)),
        None => check_key(key),
    }
}

pub(super) fn check_key(key: &[u8]) -> Result<(), ApiError> {
    match key.len() {
        0 => Err(ApiError::bad("Missing key name")),
        1..=KEY_BYTES_MAX => Ok(()),
        bytes => Err(ApiError::bad(format!("key of {bytes} bytes: expected 1 to {KEY_BYTES_MAX}"))),
    }
}

pub(super) fn number(query: &Query, name: &str) -> Result<Option<u64>, ApiError> {
    let Some(text) = query.text(name) else { return Ok(None) };
    let expected = || format!("{name} {text:?}: expected a number of at most 64 bits");
    text.parse().map(Some).map_err(|_| ApiError::bad(expected()))
}
