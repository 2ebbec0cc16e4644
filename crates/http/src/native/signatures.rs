//! Reports certificates and protected keyspaces, and publishes the versions of such keyspaces.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use axum::body::Body;
use axum::extract::{Path, State};
use axum::response::Response;
use tidings::services::Catalog;
use tidings::signatures::{SignatureStatus, Signatures};
use tidings_server::api::signatures as api;
use tidings_server::backup::version::Version;

use crate::server::caches::keys::Scope;
use crate::server::message::query::Query;
use crate::server::request::guard;
use crate::server::{ApiError, App, Caller, body_within, json};

/// Room for 16 MiB in base64, and for the JSON around 100,000 keys.
const BODY_BYTES_MAX: usize = 32 << 20;

pub(super) async fn signatures(
    State(app): State<Arc<App>>,
    query: Query,
) -> Result<Response, ApiError> {
    json(&report(&app, &app.node.signatures().await?), query.pretty())
}

/// The part for the status. `None` if signatures are off.
pub(super) async fn summary(app: &App) -> Result<Option<api::Signatures>, ApiError> {
    if !app.about.signs {
        return Ok(None);
    }

    let mut status = app.node.signature_summary().await?;
    match status.mode {
        // It compares the services with the certificates of all members.
        Signatures::Warn => status = app.node.signatures().await?,
        _ => status.revoked = app.node.revoked_names().await?,
    }
    Ok(Some(api::Signatures { members: None, documents: None, ..report(app, &status) }))
}

/// Name, description and value of each gauge. Without signatures there is none.
pub(super) async fn gauges(app: &App) -> Result<Vec<(&'static str, &'static str, f64)>, ApiError> {
    if !app.about.signs {
        return Ok(Vec::new());
    }
    let status = app.node.signature_summary().await?;
    let expires_ms = status.certificate.map_or(0, |it| api::Certificate::of(&it).expires_ms);
    Ok(vec![
        (
            "tidings_signatures_required",
            "1 with signatures = require, 0 with warn.",
            f64::from(status.mode == Signatures::Require),
        ),
        (
            "tidings_certificate_expiry_seconds",
            "Unix time at which the certificate of this node expires.",
            (expires_ms / 1000) as f64,
        ),
        (
            "tidings_members_uncertified",
            "Members without a valid certificate, which require refuses.",
            status.refused.len() as f64,
        ),
        (
            "tidings_signed_lag_seconds",
            "For how long this node has waited for signed changes of other members.",
            status.lag.as_secs_f64(),
        ),
    ])
}

pub(super) async fn publish(
    State(app): State<Arc<App>>,
    caller: Caller,
    Path(keyspace): Path<String>,
    query: Query,
    body: Body,
) -> Result<Response, ApiError> {
    if let Err(refusal) = caller.write_keys(Scope::whole(&keyspace)) {
        return Ok(guard::refuse(refusal, body).await);
    }
    let _turn = app.publishing.lock().await;
    let (body, name) = (body_within(body, BODY_BYTES_MAX, "version").await?, keyspace.clone());
    let read = tidings::threads::run(move || Version::of_export(&name, &body[..])).await;
    let content = read.map_err(ApiError::bad)?;
    let keys = content.keys().len();
    if keys == 0 && !query.has("allow-empty") {
        return Err(ApiError::bad("no keys: expected some, or ?allow-empty to remove all"));
    }
    let version = app.node.keyspace(&keyspace).publish(content.keys()).await?;
    tracing::info!("published version {version} of {keyspace:?}, keys: {keys}");
    json(&api::Version { keyspace, version, keys }, query.pretty())
}

fn report(app: &App, status: &SignatureStatus) -> api::Signatures {
    let unlisted_services = match status.mode {
        Signatures::Warn => unlisted(status, &app.catalog),
        _ => Vec::new(),
    };
    api::Signatures { unlisted_services, has_setup: app.has_setup, ..api::Signatures::of(status) }
}

fn unlisted(status: &SignatureStatus, catalog: &Catalog) -> Vec<api::Unlisted> {
    let certificates: BTreeMap<_, _> =
        status.members.iter().map(|(_, it)| (&it.name, it)).collect();
    let (names, mut found) = (catalog.names().borrow().clone(), BTreeSet::new());
    for name in names.tags.keys() {
        for instance in catalog.packed(name).named(name) {
            let host = &instance.host;
            let certificate = certificates.get(&host.name).filter(|_| host.external.is_none());
            if certificate.is_some_and(|it| !it.may_offer(name)) {
                found.insert(api::Unlisted { node: host.name.clone(), service: name.to_string() });
            }
        }
    }
    found.into_iter().collect()
}
