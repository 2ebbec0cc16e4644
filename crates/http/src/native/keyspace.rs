//! Keyspaces over HTTP: declares and lists them.

use std::sync::Arc;

use axum::body::Body;
use axum::extract::{Path, State};
use axum::response::Response;
use tidings::Error;
use tidings::errors::CommandError;
use tidings::kv::{Policy, Values};
use tidings_server::api::keyspace::{Declaration, Keyspace};
use tidings_server::health::room;
use tidings_settings::duration;

use crate::server::caches::keys::Scope;
use crate::server::message::query::Query;
use crate::server::message::session::refused;
use crate::server::{ApiError, App, Caller, body_within, json};

/// The largest body that is read.
const DECLARATION_BYTES_MAX: usize = 4096;

pub(super) async fn list(
    State(app): State<Arc<App>>,
    caller: Caller,
    query: Query,
) -> Result<Response, ApiError> {
    let mut all = app.node.keyspaces().await?;
    all.retain(|(name, _)| caller.sees_keyspace(name));

    let mut usages = app.node.query(|view, _| room::usage(view)).await?;
    let records = Vec::from_iter(all.iter().map(|(name, policy)| {
        let mut usage = usages.remove(name).unwrap_or_default();
        super::redaction::writers(&caller, &mut usage);
        Keyspace {
            usage: caller.sees_size_of(name).then_some(usage),
            ..Keyspace::of(name, *policy)
        }
    }));
    json(&records, query.pretty())
}

pub(super) async fn one(
    State(app): State<Arc<App>>,
    caller: Caller,
    Path(name): Path<String>,
    query: Query,
) -> Result<Response, ApiError> {
    caller.read_keys(Scope::whole(&name))?;
    let all = app.node.keyspaces().await?;
    match all.iter().find(|(known, _)| *known == name) {
        Some((name, policy)) => json(&Keyspace::of(name, *policy), query.pretty()),
        None => Err(Error::Refused(CommandError::UnknownKeyspace { name }).into()),
    }
}

pub(super) async fn declare(
    State(app): State<Arc<App>>,
    caller: Caller,
    Path(name): Path<String>,
    query: Query,
    body: Body,
) -> Result<Response, ApiError> {
    let body = body_within(body, DECLARATION_BYTES_MAX, "declaration").await?;
    caller.write_keys(Scope::whole(&name))?;
    let declaration = parse(&body)?;
    let all = app.node.keyspaces().await?;
    let before = all.into_iter().find(|(known, _)| *known == name);
    let policy = applied(declaration, before.and_then(|(_, policy)| policy).unwrap_or_default())?;
    app.node.declare(&name, policy).await?;
    json(&Keyspace::of(&name, Some(policy)), query.pretty())
}

pub(super) fn parse(body: &[u8]) -> Result<Declaration, ApiError> {
    serde_json::from_slice(body).map_err(|error| {
        let expected = r#"JSON such as {"kind":"lww","consistency":"causal","lifetime":"60s"}"#;
        ApiError::bad(format!("declaration: {error}: expected {expected}"))
    })
}

pub(super) fn applied(declaration: Declaration, mut policy: Policy) -> Result<Policy, ApiError> {
    let lifetime = declaration.lifetime.as_deref().map(lifetime_ms).transpose()?;
    let words = [
        ("kind", declaration.kind),
        ("consistency", declaration.consistency),
        ("lifetime_ms", lifetime),
        ("mode", declaration.mode),
        ("hot", declaration.hot),
    ];
    for (word, value) in words {
        if let Some(value) = value {
            policy.set(word, &value).map_err(|error| refused(&error))?;
        }
    }
    if let (Values::Merging(kind), Some(_)) = (policy.values, policy.lifetime_ms) {
        let kind = kind.as_str();
        return Err(ApiError::bad(format!("lifetime: a {kind} cannot expire: expected 0s")));
    }
    Ok(policy)
}

fn lifetime_ms(text: &str) -> Result<String, ApiError> {
    let parsed = duration::parse(text).ok_or_else(|| {
        ApiError::bad(format!(
            "lifetime {text:?}: expected a duration such as 60s, or 0s for no limit"
        ))
    })?;
    // This rounds up, because 0 means that the keys never expire.
    Ok(parsed.as_nanos().div_ceil(1_000_000).to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_lifetime_of_zero_means_no_limit() {
        for (text, ms) in [("0s", None), ("500us", Some(1)), ("1.1s", Some(1100))] {
            let declaration = parse(format!(r#"{{"lifetime":"{text}"}}"#).as_bytes()).unwrap();
            assert_eq!(applied(declaration, Policy::default()).unwrap().lifetime_ms, ms, "{text}");
        }
    }
}
