//! `/v1/tidings/store-backup`: saves and restores the store in parts, each a small backup file.
//!
//! The agent remembers nothing between two parts, so a client can repeat any of them.

use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::body::Body;
use axum::extract::State;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use tidings::store::Restored;
use tidings_server::api::snapshot::Outcome;
use tidings_server::api::store::NEXT;
use tidings_server::backup::store::{BLOCK_BYTES_MAX, Item, Reader, Writer};
use tidings_server::os;
use tidings_store::io::{Command, Entry, Error, Level, Lifetime, Page, Reply};
use tidings_store::key::Key;
use tidings_store::limits::COLLECTION_BYTES_MAX;
use tidings_store::record::Value;
use tidings_store::slot::Position;

use super::{refusal, require_databases, ring, start_of_part, store, switch};
use crate::server::message::query::Query;
use crate::server::{ApiError, App, body_within, json};

/// A part ends with the first page after this many bytes, or after this time.
const PART_BYTES: usize = 512 << 10;
const PART_TIME: Duration = Duration::from_millis(250);
const PAGE_KEYS: usize = 1024;
/// A file with one block and the largest set or hash fits.
const UPLOAD_BYTES_MAX: usize = BLOCK_BYTES_MAX + COLLECTION_BYTES_MAX;
/// Writes that are under way together. This leaves room for the requests of other clients.
const WRITES_MAX: usize = 256;
const INTERRUPTED: &str =
    "it has changed or expired during its restore, and may hold only a part of the saved value";

pub(super) async fn save(State(app): State<Arc<App>>, query: Query) -> Result<Response, ApiError> {
    let (mut from, store) = (start_of_part(&query, &format!("the header {NEXT}"))?, store(&app)?);
    let ring = ring(&app)?;
    let mut part = Writer::new(Vec::new()).map_err(ApiError::internal)?;
    let (began, mut bytes) = (Instant::now(), 0);
    loop {
        let scan = Command::Scan { from, limit: PAGE_KEYS, level: Level::default() };
        let Reply::Page(Page { entries, next, .. }) = store.send(scan).await.map_err(refusal)?
        else {
            unreachable!("a scan has its own reply")
        };
        from = next;
        let mut last = None;
        for (key, entry) in entries {
            // A page can name many large values. Keys that share a position stay in one part.
            let position = Position::of(&key.name(ring.id));
            if last.replace(position) != Some(position)
                && entry.excerpt.is_some()
                && bytes >= PART_BYTES
            {
                from = position;
                break;
            }
            let entry = store.pages(&key, Some(entry)).await.map_err(refusal)?;
            let Some(Entry { value, deadline_ms, .. }) = entry else { continue };
            bytes += key.bytes.len() + value.bytes();
            part.push(&Item { key, value, deadline_ms }).map_err(ApiError::internal)?;
        }
        if from == Position::END || bytes >= PART_BYTES || began.elapsed() >= PART_TIME {
            break;
        }
    }
    let next = (from < Position::END).then(|| [(NEXT, from.0.to_string())]);
    let kind = [(header::CONTENT_TYPE, "application/octet-stream")];
    Ok((kind, next, part.finish().map_err(ApiError::internal)?).into_response())
}

pub(super) async fn restore(
    State(app): State<Arc<App>>,
    query: Query,
    body: Body,
) -> Result<Response, ApiError> {
    let arrived = Instant::now();
    // Only one such body is in memory at a time.
    let _turn = app.restoring.lock().await;
    let file = body_within(body, UPLOAD_BYTES_MAX, "part of a backup").await?;
    let keeps = switch(&query, "keep")?;
    let origin = if switch(&query, "relative")? { Origin::Arrival(arrived) } else { Origin::Unix };
    let damaged = |error: std::io::Error| ApiError::bad(format!("body: {error}"));
    let (mut checking, mut needs_databases) = (Reader::new(&file[..]).map_err(damaged)?, false);
    while let Some(items) = checking.block().map_err(damaged)? {
        needs_databases |= items.iter().any(Item::needs_databases);
    }
    let (mut reader, store) = (Reader::new(&file[..]).map_err(damaged)?, store(&app)?);
    if needs_databases {
        require_databases(&*ring(&app)?)?;
    }

    let create = |key, value, lifetime| store.put_if_absent(key, value, lifetime);
    let replace = |key, value, lifetime| {
        let written = store.put(key, value, lifetime);
        async { written.await.map(|()| Restored::Written) }
    };

    let mut outcome = Outcome::default();
    while let Some(items) = reader.block().map_err(damaged)? {
        for some in items.chunks(WRITES_MAX) {
            if keeps {
                write(create, some, origin, &mut outcome).await?;
            } else {
                write(replace, some, origin, &mut outcome).await?;
            }
        }
    }
    json(&outcome, query.pretty())
}

/// From when the deadlines of a restore count.
#[derive(Clone, Copy)]
enum Origin {
    Unix,
    Arrival(Instant),
}

impl Origin {
    /// `None` if the deadline has passed.
    fn lifetime(self, deadline_ms: Option<u64>) -> Option<Lifetime> {
        match (self, deadline_ms) {
            (_, None) => Some(Lifetime::Unlimited),
            (Origin::Unix, Some(wall_ms)) => {
                (wall_ms > os::unix_ms()).then_some(Lifetime::Until { wall_ms })
            }
            // The owners count it from their clocks, which also end it.
            (Origin::Arrival(arrived), Some(whole_ms)) => {
                let ms = whole_ms.saturating_sub(arrived.elapsed().as_millis() as u64);
                (ms > 0).then_some(Lifetime::For { ms })
            }
        }
    }
}

async fn write<F: Future<Output = Result<Restored, Error>>>(
    put: impl Fn(Key, Value, Lifetime) -> F,
    items: &[Item],
    origin: Origin,
    outcome: &mut Outcome,
) -> Result<(), ApiError> {
    let mut writes = Vec::new();
    for Item { key, value, deadline_ms } in items {
        // Writing it would delete what the key holds today.
        let Some(lifetime) = origin.lifetime(*deadline_ms) else {
            outcome.expired += 1;
            continue;
        };
        writes.push((key, put(key.clone(), value.clone(), lifetime)));
    }
    for (key, write) in writes {
        let why = match write.await.map_err(refusal) {
            Ok(Restored::Written | Restored::Present) => {
                outcome.restored += 1;
                continue;
            }
            Ok(Restored::Superseded) => "the store has another value".to_owned(),
            Ok(Restored::Interrupted) => INTERRUPTED.to_owned(),
            Err(error) if is_about_the_key(error.status) => error.text,
            Err(error) => return Err(error),
        };
        outcome.refused.push(format!("{key}: {why}"));
    }
    Ok(())
}

/// Whether a repetition would fail too, while other keys can be written.
fn is_about_the_key(status: StatusCode) -> bool {
    status.is_client_error() && status != StatusCode::TOO_MANY_REQUESTS
}
