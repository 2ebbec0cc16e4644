//! `/v1/txn`: operations on strong keys that take effect together or not at all.

use std::sync::Arc;

use axum::Extension;
use axum::body::Body;
use axum::http::{HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use serde::Serialize;
use serde_json::json;
use tidings_consensus::Error;
use tidings_consensus::limits::TRANSACTION_BYTES_MAX;
use tidings_consensus::model::{self, Failed, Failure, Operation, Transacted};
use tidings_consensus::service::Place;
use tidings_proto::base::searched::INVALID_SESSION;
use tidings_server::acl::Resource;
use tidings_server::api::kv::Entry;
use tidings_server::audit::{Action, Change};

use super::bodies::txn;
use crate::kv::strong::{record, size};
use crate::server::message::chunks;
use crate::server::message::query::Query;
use crate::server::request::audited::{Denial, recording};
use crate::server::request::budget::{Footprint, StrongRead};
use crate::server::request::guard;
use crate::server::strong::{IN_LOG, UsingConsensus, listed};
use crate::server::{ApiError, Caller, Need, Routes, body_within, json};

/// Enough for the largest transaction in Base64, with the names of its fields.
const BODY_BYTES_MAX: usize = 2 * TRANSACTION_BYTES_MAX;

#[derive(Serialize)]
struct Outcome {
    #[serde(rename = "KV")]
    entry: Entry,
}

pub(super) fn routes() -> Routes {
    Routes::new().put(guard::TRANSACTIONS, Need::ByName, IN_LOG, transact).needing_consensus()
}

async fn transact(
    UsingConsensus(app): UsingConsensus,
    query: Query,
    caller: Caller,
    body: Body,
) -> Result<Response, ApiError> {
    let operations = txn::parse(&body_within(body, BODY_BYTES_MAX, "transaction").await?)?;
    let only_reads = !operations.iter().any(Operation::writes);
    if !only_reads {
        guard::check_write(&app, &caller)?;
    }
    query.check_at(&app)?;
    let denied = (0..).zip(&operations).filter(|(_, operation)| !is_allowed(&caller, operation));
    let denied: Vec<_> = denied.map(|(at, _)| (at, Some(ApiError::denied().text))).collect();
    if !denied.is_empty() {
        return Ok((Extension(Denial), rolled_back(denied, query.pretty())?).into_response());
    }
    let consensus = app.node.consensus();
    // The Raft log has only the strong part of a wider tree, which the client would take for all.
    let mut scopes = operations.iter().map(scope);
    if let Some((key, _)) = scopes.find(|&(key, tree)| consensus.place(key, tree) != Place::Strong)
    {
        return Err(Error::NotStrong { key: String::from_utf8_lossy(key).into_owned() }.into());
    }
    let sent = operations.iter().cloned().enumerate().filter(|(_, it)| !is_hidden(&caller, it));
    let (places, sent): (Vec<usize>, Vec<Operation>) = sent.unzip();
    let writes = operations.iter().filter(|operation| operation.writes() && app.audit.is_on());
    let outcome = match sent.is_empty() {
        true => Transacted::Done { index: 0, results: Vec::new() },
        false => match consensus.transact(sent).await {
            Ok(outcome) => outcome,
            // It may have taken effect all the same.
            Err(error) => {
                return Ok(recording(
                    ApiError::from(error).into_response(),
                    writes.map(change_of).collect(),
                ));
            }
        },
    };
    let mut response = match outcome {
        Transacted::Done { mut results, .. } => {
            results.retain(|entry| caller.sees(Resource::Key, &entry.key));
            recording(done(results, query.pretty())?, writes.map(change_of).collect())
        }
        Transacted::Failed(failed) => {
            let errors = failed.iter().map(|Failed { operation: at, why }| {
                let at = places.get(*at as usize).copied().unwrap_or(operations.len());
                (at, operations.get(at).map(|it| explain(it, why)))
            });
            rolled_back(errors.collect(), query.pretty())?
        }
    };
    if only_reads {
        response.headers_mut().insert("x-consul-knownleader", HeaderValue::from_static("true"));
        response.headers_mut().insert("x-consul-lastcontact", HeaderValue::from_static("0"));
        response.extensions_mut().insert(StrongRead);
    }
    Ok(response)
}

fn change_of(operation: &Operation) -> Change {
    let (action, kind) = match operation {
        Operation::DeleteTree { .. } => (Action::Delete, "key_prefix"),
        Operation::Delete { .. } | Operation::DeleteCas { .. } => (Action::Delete, "key"),
        _ => (Action::Write, "key"),
    };
    Change::of_key(action, kind, operation.key())
}

fn done(results: Vec<Arc<model::Entry>>, pretty: bool) -> Result<Response, ApiError> {
    let footprint = Footprint::of_copies(results.iter().map(|entry| size(entry)));
    let outcomes = results.into_iter().map(|entry| Outcome { entry: record(&entry) });
    let body = chunks::json_list_between(r#"{"Results":"#, outcomes, r#","Errors":null}"#, pretty);
    Ok(listed(body.map_err(ApiError::internal)?, footprint))
}

/// As in Consul, the results of a read are filtered instead.
fn is_allowed(caller: &Caller, operation: &Operation) -> bool {
    let (rights, key) = (caller.rights(), operation.key());
    match operation {
        Operation::Get { .. } | Operation::GetOrEmpty { .. } => true,
        Operation::GetTree { .. } => {
            // The header must not depend on whether forbidden keys exist.
            caller.noting(rights.may_read_tree(Resource::Key, key));
            true
        }
        Operation::DeleteTree { .. } => rights.may_write_tree(Resource::Key, key),
        _ if operation.writes() => rights.may_write(Resource::Key, key),
        _ => rights.may_read(Resource::Key, key),
    }
}

/// A forbidden `get` is not sent, because its failure would tell that the key is missing.
fn is_hidden(caller: &Caller, operation: &Operation) -> bool {
    matches!(operation, Operation::Get { .. } | Operation::GetOrEmpty { .. })
        && !caller.sees(Resource::Key, operation.key())
}

/// Each error has the position of its operation.
fn rolled_back(errors: Vec<(usize, Option<String>)>, pretty: bool) -> Result<Response, ApiError> {
    let errors = errors.iter().map(|(at, what)| json!({ "OpIndex": at, "What": what }));
    let answer = json!({ "Results": null, "Errors": errors.collect::<Vec<_>>() });
    Ok((StatusCode::CONFLICT, json(&answer, pretty)?).into_response())
}

/// In Consul's words, because programs have nothing else by which to tell failures apart.
fn explain(operation: &Operation, why: &Failure) -> String {
    use Operation::*;
    let key = format!("key {:?}", String::from_utf8_lossy(operation.key()));
    match (operation, why) {
        (Cas { .. }, _) => format!("failed to set {key}, index is stale"),
        (DeleteCas { .. }, _) => format!("failed to delete {key}, index is stale"),
        (Lock { session, .. }, Failure::UnknownSession) => {
            format!("{INVALID_SESSION} \"{session}\"")
        }
        (Lock { .. }, Failure::Delayed) => format!("failed to lock {key} due to lock delay"),
        (Lock { .. }, _) => format!("failed to lock {key}, lock is already held"),
        (Unlock { .. }, _) => {
            format!("failed to unlock {key}, lock isn't held, or is held by another session")
        }
        (CheckIndex { index, .. }, Failure::Index { current: current @ 1.. }) => {
            format!("failed index check for {key}, current modify index {current} != {index}")
        }
        (CheckIndex { .. }, _) => format!("failed to check index, {key} doesn't exist"),
        (CheckSession { .. }, Failure::Missing) => {
            format!("failed to check session, {key} doesn't exist")
        }
        (CheckSession { session, .. }, _) => {
            format!("failed session check for {key}, it is not held by \"{session}\"")
        }
        (CheckNotExists { .. }, _) => format!("{key} exists"),
        (Get { .. }, _) => format!("{key} doesn't exist"),
        (
            Set { .. } | GetOrEmpty { .. } | GetTree { .. } | Delete { .. } | DeleteTree { .. },
            _,
        ) => {
            format!("failed on {key}: {why:?}")
        }
    }
}

/// The key of an operation, and whether it is a prefix.
fn scope(operation: &Operation) -> (&[u8], bool) {
    (operation.key(), matches!(operation, Operation::GetTree { .. } | Operation::DeleteTree { .. }))
}
