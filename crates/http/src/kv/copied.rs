//! Answers a read from the copy of another site's keys, which has each entry as JSON.

use std::sync::Arc;

use axum::response::Response;
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use serde::{Deserialize, Serialize};
use tidings::sites::ITEM_BYTES_MAX;
use tidings_server::api::kv::Entry;
use tidings_server::api::writers::Writers;

use super::CONSUL_KEYSPACE;
use super::gossip::scope;
use super::render::{Found, render};
use crate::server::caches::indexes::{digest, hashed_index};
use crate::server::caches::keys::key_digest;
use crate::server::message::query::Query;
use crate::server::request::budget::Footprint;
use crate::server::waiting::blocking;
use crate::server::{ApiError, Caller};

/// Each entry with its key and its value.
struct Copied(Vec<(Arc<[u8]>, Option<Arc<[u8]>>, Entry)>);

/// Stands for an entry that is too large for a copy.
#[derive(Serialize, Deserialize)]
struct Omitted {
    without_value: Entry,
}

/// A value that merges can have any size, and must not keep the other keys from being copied.
pub(crate) fn encode(entry: Entry) -> serde_json::Result<Vec<u8>> {
    let whole = serde_json::to_vec(&entry)?;
    if whole.len() <= ITEM_BYTES_MAX {
        return Ok(whole);
    }
    serde_json::to_vec(&Omitted { without_value: Entry { value: None, ..entry } })
}

/// `below` has the keys that begin with `key`, in order.
pub(crate) fn read<'a>(
    index: u64,
    below: impl Iterator<Item = (&'a Arc<[u8]>, &'a Arc<[u8]>)>,
    key: &[u8],
    query: &Query,
) -> Result<Response, ApiError> {
    let found = find(below, key, query)?;
    let scope = scope(CONSUL_KEYSPACE, key, query);
    render(&Caller::trusted(), found, blocking::headers(index), scope, query, None)
}

/// The hashed index of that answer. For gossip keys, it is the one that their own site gives.
pub(crate) fn hash<'a>(
    below: impl Iterator<Item = (&'a Arc<[u8]>, &'a Arc<[u8]>)>,
    key: &[u8],
    query: &Query,
) -> Result<u64, ApiError> {
    let digests = find(below, key, query)?.0.into_iter().map(|(key, value, entry)| {
        let holder = entry.session.map_or(0, |session| digest(&[&key, session.as_bytes()]));
        key_digest(&key, value.as_deref().unwrap_or_default(), entry.flags).wrapping_add(holder)
    });
    Ok(hashed_index(digests.fold(0, u64::wrapping_add), key))
}

fn find<'a>(
    below: impl Iterator<Item = (&'a Arc<[u8]>, &'a Arc<[u8]>)>,
    key: &[u8],
    query: &Query,
) -> Result<Copied, ApiError> {
    let scope = scope(CONSUL_KEYSPACE, key, query);
    if !scope.is_prefix && key.is_empty() {
        return Err(ApiError::bad("Missing key name"));
    }
    let decode = |(key, json): (&Arc<[u8]>, &Arc<[u8]>)| {
        let entry = decode(json, query)?;
        if *entry.key_bytes() != **key {
            return Err(unreadable());
        }
        let value = entry.value.as_ref().map(|text| BASE64_STANDARD.decode(text)).transpose();
        let value = value.map_err(|_| unreadable())?;
        Ok((Arc::clone(key), value.map(Arc::from), Entry { value: None, ..entry }))
    };
    let found = below.take_while(|(own, _)| scope.is_prefix || ***own == *key).map(decode);
    found.collect::<Result<_, _>>().map(Copied)
}

fn decode(json: &[u8], query: &Query) -> Result<Entry, ApiError> {
    serde_json::from_slice(json).or_else(|_| match serde_json::from_slice(json) {
        Ok(Omitted { without_value }) if query.has("keys") => Ok(without_value),
        // It names no key, because the rights of the caller are checked only later.
        Ok(_) => Err(ApiError::internal(
            "a value is too large to be kept: read it without `stale`, or shrink it in its site",
        )),
        Err(_) => Err(unreadable()),
    })
}

fn unreadable() -> ApiError {
    ApiError::internal("a kept key is unreadable: upgrade this gateway")
}

impl Found for Copied {
    fn count(&self) -> usize {
        self.0.len()
    }

    fn key(&self, at: usize) -> &[u8] {
        &self.0[at].0
    }

    fn value(&self, at: usize) -> Option<Arc<[u8]>> {
        self.0[at].1.clone()
    }

    fn record(&self, at: usize, _: Option<&mut Writers>) -> Entry {
        let (_, value, entry) = &self.0[at];
        Entry {
            key: entry.key.clone(),
            key_b64: entry.key_b64.clone(),
            value: value.as_ref().map(|value| BASE64_STANDARD.encode(value)),
            session: entry.session.clone(),
            dot: None,
            member: None,
            kind: None,
            context: None,
            ..*entry
        }
    }

    fn footprint(&self) -> Footprint {
        let sizes = self.0.iter().map(|(_, value, _)| value.as_ref().map_or(0, |it| it.len()));
        Footprint::new(sizes.clone().sum(), sizes.max().unwrap_or(0), None)
    }
}
