//! Requests that concern both gossip and the Raft log: those for a prefix that contains a strong
//! one, and reads whose keys become strong while they wait.

use std::sync::Arc;

use axum::response::Response;
use tidings::kv::EntryView;
use tidings_consensus::model::{self, Age, Listing};
use tidings_consensus::service::{self, Consistency, Place};
use tidings_server::api::kv::Entry;
use tidings_server::api::writers::Writers;

use super::render::{Found, entry_record, needed, readable, render};
use super::{gossip, strong};
use crate::server::caches::keys::Scope;
use crate::server::caches::sums;
use crate::server::message::query::Query;
use crate::server::message::staleness;
use crate::server::request::budget::{Footprint, StrongRead};
use crate::server::strong::{consistency, headers};
use crate::server::waiting::blocking::Wait;
use crate::server::{ApiError, App, Caller, json};

enum Either {
    Gossip(Arc<EntryView>),
    Strong(Arc<model::Entry>),
}

/// Reads the keys from where they live, and again if that changes in the meantime.
pub(super) async fn read_anywhere(
    app: &App,
    caller: &Caller,
    scope: Scope<'_>,
    mut wait: Wait,
    query: &Query,
) -> Result<Response, ApiError> {
    let consensus = app.node.consensus();
    loop {
        let moved = consensus.next_places();
        // The boxes keep parked reads of gossip small.
        match consensus.place(scope.key, scope.is_prefix) {
            Place::Strong => {
                return Box::pin(strong::read(app, caller, scope, wait.in_log(), query)).await;
            }
            Place::Gossip => tokio::select! {
                biased;
                () = turns_strong(app, scope) => {}
                answer = gossip::read(app, caller, scope, wait, query, false) => return answer,
            },
            Place::Both => tokio::select! {
                biased;
                () = moved => {}
                answer = Box::pin(read_both(app, caller, scope, wait.in_log(), query)) => {
                    return answer;
                }
            },
        }
        // The client's index means nothing in the new place.
        wait = Wait::NONE;
    }
}

/// Deletes the strong keys of a scope, and then any others.
pub(super) async fn delete(
    app: &App,
    scope: Scope<'_>,
    query: &Query,
) -> Result<Response, ApiError> {
    let spans = app.node.consensus().place(scope.key, scope.is_prefix) == Place::Both;
    if spans {
        gossip::check_write(app, b"-", query)?;
    }
    let deleted = strong::delete(app, scope, query).await?;
    if spans {
        let is_visible = |key: &[u8]| !strong::is_strong(app, key);
        gossip::delete(app, scope.keyspace, scope.key, query, is_visible).await.map_err(
            |error| {
                let text =
                    format!("the strong keys were deleted, but not all others: {}", error.text);
                ApiError { text, ..error }
            },
        )?;
    }
    json(&deleted, query.pretty())
}

pub(super) async fn has_any(app: &App, scope: Scope<'_>, query: &Query) -> Result<bool, ApiError> {
    match app.node.consensus().place(scope.key, scope.is_prefix) {
        Place::Gossip => return Ok(app.keys.now().has_any(scope)),
        Place::Both if app.keys.now().has_any(scope) => return Ok(true),
        Place::Strong | Place::Both => {}
    }
    let consistency = consistency(query, Consistency::Linearizable);
    Ok(!strong::list(app, scope, consistency, None).await?.entries.is_empty())
}

async fn turns_strong(app: &App, scope: Scope<'_>) {
    loop {
        let moved = app.node.consensus().next_places();
        if strong::reaches(app, scope) {
            return;
        }
        moved.await;
    }
}

async fn read_both(
    app: &App,
    caller: &Caller,
    scope: Scope<'_>,
    wait: Option<service::Wait>,
    query: &Query,
) -> Result<Response, ApiError> {
    let consistency = consistency(query, Consistency::Linearizable);
    let logged = match wait {
        Some(wait) => list_after_change(app, caller, scope, consistency, wait).await?,
        None => strong::list(app, scope, consistency, None).await?,
    };
    let is_visible = |key: &[u8]| !strong::is_strong(app, key);
    let (gossiped, position) = {
        let mut keys = app.keys.now();
        (needed(&mut keys, caller, scope, query, is_visible), keys.position(scope, caller))
    };
    let index = app.sums.report(scope.key, position, logged.index);
    let gossip_age = staleness::age(app).map(|behind| Age { behind, knows_leader: false });
    let age = logged.age.0.into_iter().chain(gossip_age).max_by_key(|age| age.behind);
    let headers = headers(index, Consistency::Stale, age);
    let visible = gossiped.entries.iter().filter(|entry| is_visible(&entry.key));
    let mut entries: Vec<_> = visible.cloned().map(Either::Gossip).collect();
    entries.extend(logged.entries.iter().cloned().map(Either::Strong));
    // This sort merges two sorted runs in linear time.
    entries.sort_by(|one, other| one.key().cmp(other.key()));
    let mut response = render(caller, entries, headers, scope, query, None)?;
    response.extensions_mut().insert(StrongRead);
    Ok(response)
}

/// The strong keys, as soon as either kind may have changed since the client's sum of indexes.
async fn list_after_change(
    app: &App,
    caller: &Caller,
    scope: Scope<'_>,
    consistency: Consistency,
    wait: service::Wait,
) -> Result<Listing, ApiError> {
    let list = |wait| strong::list(app, scope, consistency, wait);
    let gossip = app.keys.now().position(scope, caller);
    let index = match app.sums.strong_part(scope.key, gossip, wait.index) {
        Some(index) => index,
        None => match list(None).await? {
            listing if sums::combined(gossip, listing.index) == wait.index => listing.index,
            listing => return Ok(listing),
        },
    };
    tokio::select! {
        listing = list(Some(service::Wait { index, ..wait })) => return Ok(listing?),
        () = gossip::changed_from(app, caller, scope, gossip.shown()) => {}
    }
    Ok(list(None).await?)
}

impl Either {
    fn key(&self) -> &[u8] {
        match self {
            Either::Gossip(entry) => &entry.key,
            Either::Strong(entry) => &entry.key,
        }
    }
}

impl Found for Vec<Either> {
    fn count(&self) -> usize {
        self.len()
    }

    fn key(&self, at: usize) -> &[u8] {
        self[at].key()
    }

    fn value(&self, at: usize) -> Option<Arc<[u8]>> {
        match &self[at] {
            Either::Gossip(entry) => readable(entry),
            Either::Strong(entry) => Some(Arc::clone(&entry.value)),
        }
    }

    fn record(&self, at: usize, writers: Option<&mut Writers>) -> Entry {
        match &self[at] {
            Either::Gossip(entry) => entry_record(entry, writers),
            Either::Strong(entry) => strong::record(entry),
        }
    }

    fn footprint(&self) -> Footprint {
        let (mut kept, mut largest) = (size_of_val(&self[..]), 0);
        for entry in self {
            let (own, value) = match entry {
                // Its key and value belong to the node.
                Either::Gossip(entry) => (0, entry.value.as_ref().map_or(0, |value| value.len())),
                Either::Strong(entry) => (strong::size(entry), entry.value.len()),
            };
            (kept, largest) = (kept + own, largest.max(value));
        }
        Footprint::new(kept, largest, None)
    }
}
