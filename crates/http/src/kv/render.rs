//! Writes the answer to a read of keys: entries, names, or one raw value.

use std::sync::Arc;

use axum::body::{Bytes, HttpBody};
use axum::http::{HeaderMap, HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use tidings::kv::EntryView;
use tidings_server::api::kv::Entry;
use tidings_server::api::writers::Writers;

use crate::server::caches::keys::{Listing, Scope, Table, folder_of};
use crate::server::message::chunks;
use crate::server::message::query::Query;
use crate::server::message::value;
use crate::server::request::budget::Footprint;
use crate::server::{ApiError, Caller};

/// The entries that a read has found, in the order of their keys.
pub(super) trait Found: Send + Unpin + 'static {
    fn count(&self) -> usize;
    fn key(&self, at: usize) -> &[u8];
    fn value(&self, at: usize) -> Option<Arc<[u8]>>;
    /// Only the native interface has `writers`.
    fn record(&self, at: usize, writers: Option<&mut Writers>) -> Entry;
    fn footprint(&self) -> Footprint;
}

impl Found for Arc<Listing> {
    fn count(&self) -> usize {
        self.entries.len()
    }

    fn key(&self, at: usize) -> &[u8] {
        &self.entries[at].key
    }

    fn value(&self, at: usize) -> Option<Arc<[u8]>> {
        readable(&self.entries[at])
    }

    fn record(&self, at: usize, writers: Option<&mut Writers>) -> Entry {
        entry_record(&self.entries[at], writers)
    }

    fn footprint(&self) -> Footprint {
        Footprint::of_listing(self)
    }
}

/// The gossip entries that [`render`] needs for this request. It may leave out those that do not count.
pub(super) fn needed(
    keys: &mut Table,
    caller: &Caller,
    scope: Scope<'_>,
    query: &Query,
    counts: impl Fn(&[u8]) -> bool,
) -> Arc<Listing> {
    // Any other caller is told whether a key was hidden from it, so each has to be looked at.
    if query.has("keys") && !separator(query).is_empty() && caller.sees_whole(scope) {
        keys.read_folders(scope, separator(query), counts)
    } else {
        keys.read(scope)
    }
}

/// Leaves out what the caller may not read. Only the native interface has `writers`.
pub(super) fn render(
    caller: &Caller,
    found: impl Found,
    mut headers: HeaderMap,
    scope: Scope<'_>,
    query: &Query,
    mut writers: Option<Writers>,
) -> Result<Response, ApiError> {
    // Consul lists the names of an empty store, but not those of an empty prefix.
    let lists_root = writers.is_none() && scope.key.is_empty() && query.has("keys");
    let hidden: Vec<bool> = match caller.sees_whole(scope) {
        true => Vec::new(),
        false => {
            (0..found.count()).map(|at| !caller.sees_key(scope.keyspace, found.key(at))).collect()
        }
    };
    match found.count() - hidden.iter().filter(|it| **it).count() {
        0 if !lists_root => return Ok((StatusCode::NOT_FOUND, headers).into_response()),
        1 if !scope.is_prefix && query.has("raw") => return Ok(raw(found.value(0), headers)),
        _ => {}
    }
    let footprint = found.footprint();
    let places = (0..found.count()).filter(move |at| hidden.get(*at) != Some(&true));
    let body = if query.has("keys") {
        let (from, separator) = (scope.key.len(), separator(query).to_vec());
        // Only the first key of a folder becomes a string.
        let mut folder = Vec::new();
        let names = places.filter_map(move |at| {
            let key = found.key(at);
            if !folder.is_empty() && key.starts_with(&folder) {
                return None;
            }
            folder = folder_of(key, from, &separator).unwrap_or_default().to_vec();
            Some(key_name(key, from, &separator))
        });
        chunks::json_list(distinct(names), query.pretty())
    } else {
        let records = places.map(move |at| found.record(at, writers.as_mut()));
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

/// Consul still accepts its old misspelling.
pub(super) fn separator(query: &Query) -> &[u8] {
    query.bytes("separator").or(query.bytes("seperator")).unwrap_or(b"")
}

/// The keys of one folder have the same name, and follow each other.
pub(super) fn distinct(names: impl Iterator<Item = String>) -> impl Iterator<Item = String> {
    let mut last = None;
    names.filter(move |name| last.replace(name.clone()).as_ref() != Some(name))
}

/// A key, cut after the first separator beyond the prefix. Bytes that are not UTF-8 become
/// replacement characters; the listing of entries has the original bytes.
pub(super) fn key_name(key: &[u8], prefix_bytes: usize, separator: &[u8]) -> String {
    String::from_utf8_lossy(folder_of(key, prefix_bytes, separator).unwrap_or(key)).into_owned()
}

fn raw(value: Option<Arc<[u8]>>, mut headers: HeaderMap) -> Response {
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("text/plain"));
    headers.insert(header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    headers.insert(header::CONTENT_SECURITY_POLICY, HeaderValue::from_static("sandbox"));
    let mut response = Response::new(value.map_or(Bytes::new(), Bytes::from_owner).into());
    *response.headers_mut() = headers;
    response
}

/// Only the native interface has `writers`, and the fields that Consul lacks.
pub(super) fn entry_record(entry: &EntryView, mut writers: Option<&mut Writers>) -> Entry {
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
        session: None,
        create_index: entry.created_index,
        modify_index: entry.applied_index,
        dot: writers.as_mut().map(|writers| writers.dot(entry.dot)),
        member: writers.and_then(|writers| writers.name(entry.dot.origin)),
        stamp_ms: native.then(|| entry.timestamp.wall_ms()),
        lifetime_ms: (native && entry.lifetime_ms > 0).then_some(entry.lifetime_ms),
        kind: merged.map(|merged| merged.kind().as_str().to_owned()),
        context: merged.map(|merged| value::context(merged)),
    }
}

/// The bytes that readers see; JSON for a value that merges.
pub(super) fn readable(entry: &EntryView) -> Option<Arc<[u8]>> {
    match (&entry.value, &entry.merged) {
        (Some(_), Some(merged)) => Some(value::shown(merged).to_string().into_bytes().into()),
        (value, _) => value.clone(),
    }
}
