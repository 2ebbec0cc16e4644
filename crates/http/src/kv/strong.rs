//! Reads, writes and locks keys under strong prefixes.

use std::sync::Arc;

use axum::body::Body;
use axum::http::{HeaderName, StatusCode};
use axum::response::{IntoResponse, Response};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use tidings_consensus::Error;
use tidings_consensus::model::{self, Failure, Listing, Operation, SessionId, Transacted};
use tidings_consensus::service::{Consistency, Place, Wait};
use tidings_proto::base::searched::INVALID_SESSION;
use tidings_proto::limits::VALUE_BYTES_MAX;
use tidings_server::api::kv::Entry;
use tidings_server::api::writers::Writers;

use super::gossip::{check_key, number};
use super::render::{Found, distinct, key_name, render, separator};
use crate::server::caches::keys::Scope;
use crate::server::caches::keys::folder_of;
use crate::server::caches::renderings::{self, Form, Shape};
use crate::server::message::query::Query;
use crate::server::request::budget::{Footprint, StrongRead};
use crate::server::strong::{consistency, headers};
use crate::server::{ApiError, App, Caller, body_within, json};

/// The fencing token of a held key.
const TOKEN: HeaderName = HeaderName::from_static("x-tidings-token");
/// A shared body keeps its separator, so clients could fill the memory with long ones.
const SHARED_SEPARATOR_BYTES_MAX: usize = 16;

/// What a PUT asks for.
enum Write {
    Set,
    Cas(u64),
    Acquire(SessionId),
    Release(SessionId),
}

/// Whether any key of the scope is strong.
pub(super) fn reaches(app: &App, scope: Scope<'_>) -> bool {
    app.node.consensus().place(scope.key, scope.is_prefix) != Place::Gossip
}

pub(crate) fn is_strong(app: &App, key: &[u8]) -> bool {
    app.node.consensus().place(key, false) == Place::Strong
}

pub(super) async fn read(
    app: &App,
    caller: &Caller,
    scope: Scope<'_>,
    wait: Option<Wait>,
    query: &Query,
) -> Result<Response, ApiError> {
    let consistency = consistency(query, Consistency::Linearizable);
    let mut listing = list(app, scope, consistency, wait).await?;
    if !caller.sees_whole(scope) {
        listing.entries = listing.entries.only(|entry| caller.sees_key(scope.keyspace, &entry.key));
    }

    let mut headers = headers(listing.index, consistency, listing.age.0);
    if let Some(holder) =
        listing.entries.first().filter(|_| !scope.is_prefix).and_then(|e| e.holder)
    {
        headers.insert(TOKEN, holder.token.into());
    }

    let mut response = match render_shared(&listing, scope, query)? {
        Some(response) => (headers, response).into_response(),
        None => render(caller, listing, headers, scope, query, None)?,
    };
    response.extensions_mut().insert(StrongRead);
    Ok(response)
}

fn render_shared(
    Listing { entries, .. }: &Listing,
    scope: Scope<'_>,
    query: &Query,
) -> Result<Option<Response>, ApiError> {
    let form = |shape| Form { shape, is_pretty: query.pretty() };
    if query.has("raw") {
        return Ok(None);
    }
    if !query.has("keys") {
        let records = entries.iter().map(|entry| record(entry));
        return renderings::shared(entries, form(Shape::Records), records);
    }

    let prefix_bytes = scope.key.len();
    let separator = separator(query);
    if separator.len() > SHARED_SEPARATOR_BYTES_MAX {
        return Ok(None);
    }

    // The keys are sorted, so a search finds the end of each folder.
    let mut rest = &entries[..];
    let names = std::iter::from_fn(move || {
        let key = &rest.first()?.key;
        let folder = folder_of(key, prefix_bytes, separator);
        rest =
            &rest[folder.map_or(1, |it| rest.partition_point(|next| next.key.starts_with(it)))..];
        Some(key_name(key, prefix_bytes, separator))
    });
    let shape = Shape::Names { prefix_bytes, separator: separator.to_vec() };
    renderings::shared(entries, form(shape), distinct(names))
}

/// The strong keys of a scope.
pub(super) async fn list(
    app: &App,
    scope: Scope<'_>,
    consistency: Consistency,
    wait: Option<Wait>,
) -> Result<Listing, Error> {
    let scope = model::Scope { key: scope.key.into(), is_prefix: scope.is_prefix };
    app.node.consensus().read(scope, consistency, wait).await
}

pub(super) async fn write(
    app: &App,
    key: &[u8],
    query: &Query,
    body: Body,
) -> Result<Response, ApiError> {
    // Many clients read a refusal only after they have sent their body.
    let value = (*body_within(body, VALUE_BYTES_MAX, "value").await?).into();
    check_change(app, query, &["cas", "acquire", "release"])?;
    check_key(key)?;
    if query.has("ttl") {
        return Err(ApiError::bad(
            "ttl: a strong key cannot expire by itself: expected acquire, with a session that has \
             a TTL and the behavior \"delete\"",
        ));
    }
    let (key, flags) = (key.into(), number(query, "flags")?.unwrap_or(0));
    let asked = Write::parse(query)?;
    let operation = match asked {
        Write::Set => Operation::Set { key, value, flags },
        Write::Cas(index) => Operation::Cas { key, value, flags, index },
        Write::Acquire(session) => Operation::Lock { key, value, flags, session },
        Write::Release(session) => Operation::Unlock { key, value, flags, session },
    };
    let outcome = app.node.consensus().transact(vec![operation]).await?;
    let mut response = json(&matches!(outcome, Transacted::Done { .. }), query.pretty())?;
    match (asked, outcome) {
        (Write::Acquire(_), Transacted::Done { results, .. }) => {
            let holder = results.first().and_then(|entry| entry.holder);
            response.headers_mut().extend(holder.map(|holder| (TOKEN, holder.token.into())));
        }
        (Write::Acquire(id), Transacted::Failed(failed))
            if failed.iter().any(|failed| failed.why == Failure::UnknownSession) =>
        {
            return Err(Error::UnknownSession { id }.into());
        }
        _ => {}
    }
    Ok(response)
}

/// Deletes the strong keys of a scope. Returns false if `cas` names another index.
pub(super) async fn delete(app: &App, scope: Scope<'_>, query: &Query) -> Result<bool, ApiError> {
    check_change(app, query, &["cas", "recurse"])?;
    if !scope.is_prefix {
        check_key(scope.key)?;
    }
    let key = scope.key.into();
    let operation = match number(query, "cas")? {
        Some(index) => Operation::DeleteCas { key, index },
        None if scope.is_prefix => Operation::DeleteTree { prefix: key },
        None => Operation::Delete { key },
    };
    let outcome = app.node.consensus().transact(vec![operation]).await?;
    Ok(matches!(outcome, Transacted::Done { .. }))
}

pub(crate) fn record(entry: &model::Entry) -> Entry {
    Entry {
        lock_index: entry.lock_index,
        key: String::from_utf8_lossy(&entry.key).into_owned(),
        key_b64: str::from_utf8(&entry.key).is_err().then(|| BASE64_STANDARD.encode(&entry.key)),
        flags: entry.flags,
        value: (!entry.value.is_empty()).then(|| BASE64_STANDARD.encode(&entry.value)),
        session: entry.holder.map(|holder| holder.session.to_string()),
        create_index: entry.create_index,
        modify_index: entry.modify_index,
        dot: None,
        member: None,
        stamp_ms: None,
        lifetime_ms: None,
        kind: None,
        context: None,
    }
}

/// The memory of an entry that has come from a voter.
pub(crate) fn size(entry: &model::Entry) -> usize {
    size_of::<model::Entry>() + entry.key.len() + entry.value.len()
}

impl Found for Listing {
    fn count(&self) -> usize {
        self.entries.len()
    }

    fn key(&self, at: usize) -> &[u8] {
        &self.entries[at].key
    }

    fn value(&self, at: usize) -> Option<Arc<[u8]>> {
        Some(Arc::clone(&self.entries[at].value))
    }

    fn record(&self, at: usize, _: Option<&mut Writers>) -> Entry {
        record(&self.entries[at])
    }

    fn footprint(&self) -> Footprint {
        Footprint::of_list(&self.entries)
    }
}

impl Write {
    fn parse(query: &Query) -> Result<Write, ApiError> {
        // Patroni creates a new session after this status and these first words.
        let session = |text: String| {
            SessionId::parse(&text).ok_or_else(|| {
                let text = format!("{INVALID_SESSION} {text:?}: expected the ID of a session");
                ApiError::new(StatusCode::INTERNAL_SERVER_ERROR, text)
            })
        };
        Ok(match (query.text("acquire"), query.text("release")) {
            (Some(id), _) => Write::Acquire(session(id)?),
            (_, Some(id)) => Write::Release(session(id)?),
            _ => number(query, "cas")?.map_or(Write::Set, Write::Cas),
        })
    }
}

/// At most one of the `exclusive` parameters may be present.
fn check_change(app: &App, query: &Query, exclusive: &[&str]) -> Result<(), ApiError> {
    query.check_at(app)?;
    let mut given = exclusive.iter().filter(|name| query.has(name));
    if let (Some(first), Some(second)) = (given.next(), given.next()) {
        return Err(ApiError::bad(format!("Conflicting flags: expected {first} or {second}")));
    }
    // To ignore these would turn a guarded write into a plain one.
    match ["lock", "transaction"].iter().find(|name| query.has(name)) {
        Some(name) => Err(ApiError::bad(format!("{name}: expected acquire, cas, or /v1/txn"))),
        None => Ok(()),
    }
}
