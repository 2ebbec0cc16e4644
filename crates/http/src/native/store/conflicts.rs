//! `/v1/tidings/store-conflicts`: lists and ends the conflicts that this member of the store keeps.

use std::collections::BTreeSet;
use std::sync::Arc;

use axum::extract::State;
use axum::response::Response;
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use tidings::store::Store;
use tidings_server::api::store as api;
use tidings_store::io::{
    Command, Conflict, Entry, Error, Level, Lifetime, Operation, Reply, Version,
};
use tidings_store::key::Key;
use tidings_store::record::Value;
use tidings_store::ring::Ring;
use tidings_store::slot::Position;

use super::{database, refusal, ring, start_of_part, store};
use crate::server::message::query::Query;
use crate::server::{ApiError, App, json};

/// So many bytes of a value are shown.
const START_BYTES: usize = 256;

pub(super) async fn list(State(app): State<Arc<App>>, query: Query) -> Result<Response, ApiError> {
    let ring = ring(&app)?;
    let (conflicts, next) = find(&store(&app)?, &ring, &query).await?;
    let conflicts = conflicts.iter().map(|it| shown(it, &ring)).collect();
    json(&api::Conflicts { conflicts, next }, query.pretty())
}

/// Answers with the conflicts that it has ended.
pub(super) async fn end(State(app): State<Arc<App>>, query: Query) -> Result<Response, ApiError> {
    let restores = match query.text("keep").unwrap_or_default().as_str() {
        "acknowledged" => true,
        "present" => false,
        other => {
            return Err(ApiError::bad(format!("keep={other:?}: expected acknowledged or present")));
        }
    };
    let (store, ring) = (store(&app)?, ring(&app)?);
    let (conflicts, next) = find(&store, &ring, &query).await?;
    if restores {
        for Conflict { key, acknowledged, .. } in &conflicts {
            write(&store, Key::named(key.clone(), ring.id), acknowledged.entry.clone())
                .await
                .map_err(refusal)?;
        }
    }
    send_all(&store, conflicts.iter().map(|it| Command::Dismiss { key: it.key.clone() })).await?;
    let conflicts = conflicts.iter().map(|it| shown(it, &ring)).collect();
    json(&api::Conflicts { conflicts, next }, query.pretty())
}

/// The conflict of the key in the query, or else one part of all and the start of the next.
async fn find(
    store: &Store,
    ring: &Ring,
    query: &Query,
) -> Result<(Vec<Conflict>, Option<u64>), ApiError> {
    let database = database(query, ring)?;
    let name = query.bytes("key").map(|key| Key { database, bytes: key.into() }.name(ring.id));
    let key = name.as_deref();
    if key.is_none() && query.text("db").is_some() {
        return Err(ApiError::bad("db: expected a key as well"));
    }
    let from = key.map_or_else(|| start_of_part(query, "`next`"), |it| Ok(Position::of(it)))?;
    let reply = store.send(Command::Conflicts { from }).await.map_err(refusal)?;
    let Reply::Conflicts { mut conflicts, next } = reply else {
        unreachable!("a list of conflicts has its own reply")
    };
    conflicts.retain(|it| key.is_none_or(|key| *it.key == *key));
    Ok((conflicts, (key.is_none() && next < Position::END).then_some(next.0)))
}

async fn send_all(store: &Store, commands: impl Iterator<Item = Command>) -> Result<(), ApiError> {
    for reply in commands.map(|command| store.send(command)).collect::<Vec<_>>() {
        reply.await.map_err(refusal)?;
    }
    Ok(())
}

async fn write(store: &Store, key: Key, entry: Option<Entry>) -> Result<(), Error> {
    let Some(Entry { value, deadline_ms, .. }) = entry else {
        let delete = Command::Key { key, operation: Operation::Delete, level: Level::default() };
        return store.send(delete).await.map(drop);
    };
    let lifetime = deadline_ms.map_or(Lifetime::Unlimited, |wall_ms| Lifetime::Until { wall_ms });
    store.put(key, value, lifetime).await
}

fn shown(conflict: &Conflict, ring: &Ring) -> api::Conflict {
    let key = Key::named(conflict.key.clone(), ring.id);
    api::Conflict {
        key: String::from_utf8_lossy(&key.bytes).into_owned(),
        key_b64: BASE64_STANDARD.encode(&key.bytes),
        db: key.database.index(),
        acknowledged: shown_version(&conflict.acknowledged, &conflict.present),
        present: shown_version(&conflict.present, &conflict.acknowledged),
    }
}

fn shown_version(version: &Version, other: &Version) -> api::Version {
    let [value, other] = [version, other].map(|it| it.entry.as_ref().map(|entry| &entry.value));
    let (kind, size) = match value {
        None => (None, 0),
        Some(Value::Bytes(bytes)) => (Some("bytes"), bytes.len()),
        Some(Value::Set(elements)) => (Some("set"), elements.len()),
        Some(Value::Hash(fields)) => (Some("hash"), fields.len()),
        Some(Value::Sorted(set)) => (Some("sorted_set"), set.members().count()),
    };
    let own = value.map(|value| distinction(value, other)).unwrap_or_default();
    api::Version {
        kind: kind.map(str::to_owned),
        size,
        start: String::from_utf8_lossy(&own[..own.len().min(START_BYTES)]).into_owned(),
        ttl_ms: version.entry.as_ref().and_then(|entry| entry.left_ms),
        stamp_ms: Some(version.stamp_ms).filter(|&ms| ms > 0),
    }
}

/// A plain value, or the elements or fields that the other value lacks.
fn distinction(value: &Value, other: Option<&Value>) -> Vec<u8> {
    let parts = |value: Option<&Value>| match value {
        Some(Value::Set(all)) => all.iter().map(|it| it.to_vec()).collect(),
        Some(Value::Hash(all)) => {
            all.iter().map(|(name, it)| [name, &b"="[..], it].concat()).collect()
        }
        Some(Value::Sorted(set)) => set
            .members()
            .map(|(score, name)| [name, format!("={score}").as_bytes()].concat())
            .collect(),
        _ => BTreeSet::new(),
    };
    match value {
        Value::Bytes(bytes) => bytes.to_vec(),
        _ => Vec::from_iter(&parts(Some(value)) - &parts(other)).join(&b", "[..]),
    }
}
