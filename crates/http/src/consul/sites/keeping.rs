//! Kept prefixes: gives their keys to the sites that keep them, and answers reads from a copy.
//!
//! The home site reads them through its ordinary route, so strong keys and policies work as always.

use std::sync::Arc;
use std::time::Duration;

use axum::body::Bytes;
use axum::http::{Method, StatusCode};
use axum::response::Response;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_encode};
use tidings::sites::{CopyReader, Fault, Held, SiteError};
use tidings_server::acl::{Resource, WAN_POLICY};
use tidings_server::api::kv::Entry;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, timeout_at};

use super::answering::{Host, whole};
use super::copies::add_age;
use super::message::{Answered, Forwarded};
use super::rights::key_of;
use crate::kv;
use crate::server::caches::indexes::{Accepts, Position};
use crate::server::message::query::Query;
use crate::server::waiting::blocking::Wait;
use crate::server::{ApiError, App};

/// Each key with its entry as JSON.
type Pairs = Vec<(Arc<[u8]>, Arc<[u8]>)>;

/// Sends all keys under a prefix, and again after each change, until nobody keeps it any more.
pub(super) async fn feed(
    host: &Host,
    prefix: &[u8],
    versions: mpsc::Sender<Result<Pairs, SiteError>>,
) {
    let mut index = 0;
    loop {
        let version = tokio::select! {
            biased;
            () = versions.closed() => return,
            version = next(host, prefix, index) => version,
        };
        index = version.as_ref().map_or(0, |(index, _)| *index);
        if versions.send(version.map(|(_, pairs)| pairs)).await.is_err() {
            return;
        }
        if index == 0 {
            sleep(RETRY_PAUSE).await;
        }
    }
}

/// Answers `GET /v1/kv/…?stale`. The agent that was asked checks the rights of its caller.
pub(super) async fn read(
    app: &App,
    copy: &CopyReader,
    request: &Forwarded,
) -> Result<Response, ApiError> {
    let query = Query::parse(request.uri.query().unwrap_or_default());
    let key = key_of(request.uri.path(), &query);
    let wait = Wait::parse(&query)?;
    let is_hashed = app.about.hashes_indexes && request.accepts == Accepts::Any;
    let gone = || ApiError::internal("No path to datacenter: the kept prefix has no copy");
    let position_in = |held: &Held| -> Result<Position, ApiError> {
        let content = held.content.as_ref().ok_or_else(gone)?;
        let hash = is_hashed.then(|| kv::copied::hash(content.below(&key), &key, &query));
        Ok(Position { rising: content.index, hash: hash.transpose()? })
    };

    let mut held = copy.now();
    let first = position_in(&held)?;
    let mut index = first.shown();
    if let Some(patience) = app.loops.patience(wait, first) {
        let deadline = Instant::now() + patience;
        while index == first.shown() {
            let Ok(changed) = timeout_at(deadline, copy.changed_from(&held)).await else { break };
            held = changed;
            index = position_in(&held)?.shown();
        }
    }

    let content = held.content.as_ref().ok_or_else(gone)?;
    let mut response = kv::copied::read(index, content.below(&key), &key, &query)?;
    add_age(&mut response, &held);
    Ok(response)
}

/// Waits for a version after the one with this index.
async fn next(host: &Host, prefix: &[u8], index: u64) -> Result<(u64, Pairs), SiteError> {
    let error = |fault, reason: &str| SiteError::new(host.app.datacenter(), fault, reason);
    let target = format!("/v1/kv/{}?recurse&index={index}", percent_encode(prefix, IN_PATH));
    let uri = target.parse().map_err(|_| error(Fault::Refused, "the prefix fits no URL"))?;
    let request =
        Forwarded { method: Method::GET, uri, body: Bytes::new(), accepts: Accepts::OnlyRising };
    let Answered { status, headers, body } = whole(host.answer("wan_keep", request).await).await;
    let index = headers.get("x-consul-index").and_then(|it| it.to_str().ok()?.parse().ok());
    // A forbidden prefix is listed as an empty one, which must not replace the copies.
    if host.rights().is_some_and(|rights| !rights.may_read_below(Resource::Key, prefix)) {
        let reason = format!("its policy `{WAN_POLICY}` does not let other sites read the prefix");
        return Err(error(Fault::Denied, &reason));
    }
    match (status, index) {
        (StatusCode::NOT_FOUND, Some(index)) => Ok((index, Vec::new())),
        (StatusCode::OK, Some(index)) => match pairs(&body) {
            Ok(pairs) => Ok((index, pairs)),
            Err(why) => Err(error(Fault::Refused, &why.to_string())),
        },
        (StatusCode::FORBIDDEN, _) => Err(error(Fault::Denied, &String::from_utf8_lossy(&body))),
        _ => Err(error(Fault::Refused, &String::from_utf8_lossy(&body))),
    }
}

fn pairs(listing: &[u8]) -> serde_json::Result<Pairs> {
    let entries: Vec<Entry> = serde_json::from_slice(listing)?;
    let pair = |entry: Entry| Ok((entry.key_bytes().into(), kv::copied::encode(entry)?.into()));
    entries.into_iter().map(pair).collect()
}

const IN_PATH: &AsciiSet = &NON_ALPHANUMERIC.remove(b'/');
const RETRY_PAUSE: Duration = Duration::from_secs(2);
