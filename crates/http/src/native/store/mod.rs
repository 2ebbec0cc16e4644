//! `/v1/tidings/store`: reads and writes the keys of the partitioned store.

mod backup;
mod conditions;
mod conflicts;
mod level;
mod metrics;
pub(super) mod patch;

use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::extract::State;
use axum::http::{HeaderMap, HeaderValue, StatusCode, Uri, header};
use axum::response::{IntoResponse, Response};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use serde_json::Map;
use tidings::store::{Error, Store};
use tidings_server::acl::Resource;
use tidings_server::api::store::{KIND, TTL_MS};
use tidings_server::failure::ErrorCode;
use tidings_server::text;
use tidings_settings::duration;
use tidings_store::Bytes;
use tidings_store::io::{self, Command, Done, Entry, Lifetime, Operation, Reply};
use tidings_store::key::{Database, Key};
use tidings_store::limits::{DATABASES, STRING_BYTES_MAX, VALUE_BYTES_MAX};
use tidings_store::record::{Selection, Value};
use tidings_store::ring::{DATABASES_OFF, Ring};
use tidings_store::slot::Position;

use self::conditions::Condition;
use super::consensus::switch;
use crate::server::message::query::{Query, path_bytes};
use crate::server::{ApiError, App, Caller, Claim, Need, Routes, body_within, json, work};

pub(super) use self::metrics::metrics;

const PATH: &str = "/v1/tidings/store/";

pub(super) fn routes() -> Routes {
    let keys = [PATH, "/v1/tidings/store/{*key}"].iter().fold(Routes::new(), |routes, path| {
        routes
            .quick_get(path, Need::ByName, Claim::Relayed, read)
            .taking("r w quorum key db base64 etag")
            .put(path, Need::ByName, Claim::Relayed, write)
            .taking("r w quorum key db ttl")
            .patch(path, Need::ByName, Claim::Relayed, update)
            .taking("r w quorum key db")
            .delete(path, Need::ByName, Claim::Relayed, delete)
            .taking("r w quorum key db")
    });
    keys.get("/v1/tidings/store-backup", Need::Backup, Claim::Relayed, backup::save)
        .taking("from")
        .put("/v1/tidings/store-backup", Need::Restore, Claim::Relayed, backup::restore)
        .taking("keep relative")
        .get("/v1/tidings/store-conflicts", Need::Backup, Claim::Relayed, conflicts::list)
        .taking("from key db")
        .put("/v1/tidings/store-conflicts", Need::Restore, Claim::Relayed, conflicts::end)
        .taking("from key db keep")
}

/// Starts nothing while there is no ring.
fn store(app: &App) -> Result<Store, ApiError> {
    ring(app).map(|_| app.node.store())
}

fn ring(app: &App) -> Result<Arc<Ring>, ApiError> {
    app.node.ring().current().ok_or_else(|| refusal(io::Error::NoRing))
}

fn require_databases(ring: &Ring) -> Result<(), ApiError> {
    ring.has_databases()
        .then_some(())
        .ok_or_else(|| ApiError::new(StatusCode::CONFLICT, DATABASES_OFF))
}

fn database(query: &Query, ring: &Ring) -> Result<Database, ApiError> {
    let Some(typed) = query.text("db").filter(|it| it != "0") else { return Ok(Database::ZERO) };
    let wrong = || ApiError::bad(format!("db={typed:?}: expected a number below {DATABASES}"));
    let database = typed.parse::<u8>().ok().and_then(Database::new).ok_or_else(wrong)?;
    require_databases(ring).map(|()| database)
}

/// Where a part of a long answer begins. `source` says how a client learns that.
fn start_of_part(query: &Query, source: &str) -> Result<Position, ApiError> {
    let typed = query.text("from").unwrap_or_else(|| "0".to_owned());
    let from = typed.parse().ok().map(Position).filter(|from| *from < Position::END);
    from.ok_or_else(|| ApiError::bad(format!("from={typed:?}: expected {source} of a part")))
}

/// The key after `prefix`, or else that in `?key=`, which may be empty.
pub(super) fn key(uri: &Uri, prefix: &str, query: &Query) -> Result<Vec<u8>, ApiError> {
    match (path_bytes(uri.path(), prefix), query.bytes("key")) {
        (key, None) if !key.is_empty() => Ok(key),
        (none, Some(key)) if none.is_empty() => Ok(key.to_vec()),
        _ => Err(ApiError::bad("key: expected one, in the path or in ?key=")),
    }
}

/// Only after 504 may something have changed.
pub(super) fn refusal(error: io::Error) -> ApiError {
    let text = error.to_string(); // the public error lacks the cause of `Busy`
    let error = Error::from(error);
    let status = match error {
        Error::Invalid(_) => StatusCode::BAD_REQUEST,
        Error::WrongKind | Error::NotInteger | Error::Overflow => StatusCode::CONFLICT,
        Error::TooLarge => StatusCode::PAYLOAD_TOO_LARGE,
        Error::Forbidden(_) => StatusCode::FORBIDDEN,
        Error::Busy => StatusCode::TOO_MANY_REQUESTS,
        Error::Unknown(_) => StatusCode::GATEWAY_TIMEOUT,
        _ => StatusCode::SERVICE_UNAVAILABLE,
    };
    let retry_after = (error == Error::Busy).then_some(Duration::from_secs(1));
    let code = matches!(error, Error::Forbidden(_)).then_some(ErrorCode::Denied);
    ApiError { retry_after, code, ..ApiError::new(status, text) }
}

async fn read(
    State(app): State<Arc<App>>,
    caller: Caller,
    uri: Uri,
    query: Query,
) -> Result<Response, ApiError> {
    let in_base64 = switch(&query, "base64")?;
    let condition = switch(&query, "etag")?.then_some(Condition::Always);
    let whole = Operation::Select(Selection::Whole);
    let (done, mut headers) = run(&app, &caller, &uri, &query, whole, condition).await?;
    let Some(Entry { value, left_ms, .. }) = done.entry else {
        return Ok((StatusCode::NOT_FOUND, headers).into_response());
    };
    let (kind, response) = match value {
        Value::Bytes(_) => shown(&value, in_base64, query.pretty())?,
        _ => work::beside(async move { shown(&value, in_base64, query.pretty()) }).await?,
    };
    headers.insert(KIND, HeaderValue::from_static(kind));
    // A browser must not take a value for a page.
    headers.insert(header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    if let Some(ms) = left_ms {
        headers.insert(TTL_MS, ms.into());
    }
    Ok((headers, response).into_response())
}

async fn write(
    State(app): State<Arc<App>>,
    caller: Caller,
    uri: Uri,
    query: Query,
    given: HeaderMap,
    body: Body,
) -> Result<Response, ApiError> {
    let value = Value::Bytes(body_within(body, STRING_BYTES_MAX, "value").await?[..].into());
    let lifetime = query.text("ttl").map_or(Ok(Lifetime::Unlimited), |it| lifetime("ttl", &it))?;
    let set = Operation::Set { value, lifetime };
    let (_, headers) = run(&app, &caller, &uri, &query, set, Condition::of(&given)?).await?;
    Ok((headers, json(&true, false)?).into_response())
}

async fn update(
    State(app): State<Arc<App>>,
    caller: Caller,
    uri: Uri,
    query: Query,
    given: HeaderMap,
    body: Body,
) -> Result<Response, ApiError> {
    let operation = patch::parse(&body_within(body, VALUE_BYTES_MAX, "operation").await?)?;
    let (done, headers) =
        run(&app, &caller, &uri, &query, operation, Condition::of(&given)?).await?;
    Ok((headers, json(&done.number, false)?).into_response())
}

async fn delete(
    State(app): State<Arc<App>>,
    caller: Caller,
    uri: Uri,
    query: Query,
    given: HeaderMap,
) -> Result<Response, ApiError> {
    let (done, headers) =
        run(&app, &caller, &uri, &query, Operation::Delete, Condition::of(&given)?).await?;
    Ok((headers, json(&(done.number > 0), false)?).into_response())
}

/// `own` are the parameters of this method. Others, such as `cas`, must not look as if they worked.
async fn run(
    app: &App,
    caller: &Caller,
    uri: &Uri,
    query: &Query,
    operation: Operation,
    condition: Option<Condition>,
) -> Result<(Done, HeaderMap), ApiError> {
    let (key, level) = (Bytes::from(key(uri, PATH, query)?), level::parse(query)?);
    let writes = operation.writes();
    match writes {
        false => caller.read(Resource::Store, &key)?,
        true => caller.write(Resource::Store, &key)?,
    }
    let ring = ring(app)?;
    let key = Key { database: database(query, &ring)?, bytes: key };
    let store = app.node.store();
    let (mut done, etag) = match condition {
        Some(condition) => condition.run(&store, key.clone(), operation, level).await?,
        None => match store
            .send(Command::Key { key: key.clone(), operation, level })
            .await
            .map_err(refusal)?
        {
            Reply::Done(done) => (done, None),
            _ => unreachable!("an operation on a key has its own reply"),
        },
    };
    if !writes {
        done.entry = store.whole(&key, done.entry, level).await.map_err(refusal)?;
    }
    let mut headers = level::headers(level, &ring, done.copies);
    headers.extend(etag.map(|etag| (header::ETAG, etag)));
    Ok((done, headers))
}

/// Rounds up, and refuses 0, which would delete the key.
fn lifetime(name: &str, typed: &str) -> Result<Lifetime, ApiError> {
    let time = duration::parse(&text::word(typed)).filter(|time| !time.is_zero());
    let wrong = || ApiError::bad(format!("{name} {typed:?}: expected a duration such as 30s"));
    let ms = time.ok_or_else(wrong)?.as_nanos().div_ceil(1_000_000);
    Ok(Lifetime::For { ms: ms.try_into().unwrap_or(u64::MAX) })
}

/// The kind of a value, and the answer: bytes as they are, a set as a list, a hash as an object.
fn shown(
    value: &Value,
    in_base64: bool,
    pretty: bool,
) -> Result<(&'static str, Response), ApiError> {
    let text = |bytes: &Bytes| match in_base64 {
        true => Ok(BASE64_STANDARD.encode(bytes)),
        false => String::from_utf8(bytes.to_vec()).map_err(|_| {
            let text = "the set or hash has bytes that are not UTF-8: ask for it with base64";
            ApiError::new(StatusCode::NOT_ACCEPTABLE, text)
        }),
    };
    Ok(match value {
        Value::Bytes(bytes) if in_base64 => ("bytes", text(bytes)?.into_response()),
        Value::Bytes(bytes) => ("bytes", bytes.to_vec().into_response()),
        Value::Set(elements) => {
            ("set", json(&elements.iter().map(text).collect::<Result<Vec<_>, _>>()?, pretty)?)
        }
        Value::Sorted(set) => {
            let members =
                set.members().map(|(score, name)| Ok([text(&name.into())?, score.to_string()]));
            ("sorted_set", json(&members.collect::<Result<Vec<_>, ApiError>>()?, pretty)?)
        }
        Value::Hash(fields) => {
            let fields = fields.iter().map(|(name, value)| Ok((text(name)?, text(value)?.into())));
            ("hash", json(&fields.collect::<Result<Map<_, _>, ApiError>>()?, pretty)?)
        }
    })
}
