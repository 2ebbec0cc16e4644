//! Receipts, agreement and traces over HTTP. If members are missing at the deadline, the answer is
//! 504 with their names.

use std::sync::Arc;
use std::time::Duration;

use axum::extract::State;
use axum::http::{StatusCode, Uri};
use axum::response::Response;
use tidings::Error;
use tidings::errors::CommandError;
use tidings::kv::{Hlc, Run};
use tidings::receipt::{Receipt, Version};
use tidings_proto::state::deletes::RecentDelete;
use tidings_server::acl::Resource;
use tidings_server::api::receipt::{Trace, TracedDelete, Waited};
use tidings_server::api::writers::Writers;
use tidings_server::health::readiness::ready;

use crate::server::caches::keys::Scope;
use crate::server::message::query::{Query, path_bytes};
use crate::server::message::receipt::{ReceiptRequest, outcome, respond, timeout};
use crate::server::{ApiError, App, Caller};

/// How long a request for agreement waits for a node that is joining, if it names no timeout.
const JOINING_MAX: Duration = Duration::from_secs(10);
const TRACE_PREFIX: &str = "/v1/tidings/trace/";
const AWAITS_RECORDS: &str = "; this agent has yet to get its corrupt records from another member: \
    start the members that are down, or remove them with `tidings force-leave`";

/// Waits for a write by its token, or for a version of a key by its timestamp.
pub(super) async fn receipt(
    State(app): State<Arc<App>>,
    caller: Caller,
    query: Query,
) -> Result<Response, ApiError> {
    let need = ReceiptRequest::parse(&query)?.map_or(Receipt::All, |wanted| wanted.receipt);
    let wanted =
        ReceiptRequest { receipt: need, timeout: timeout(&query)?, durable: query.has("durable") };
    let waiting = match (query.text("token"), query.bytes("key")) {
        (Some(token), _) => {
            let token: tidings_proto::Token =
                token.parse().map_err(|error| ApiError::bad(format!("{error}")))?;
            app.node.receipt(Run::from(token.0), need)
        }
        (None, Some(key)) => {
            let stamp = query.text("stamp").map_or(Ok(0), |text| text.parse::<u64>());
            let stamp = stamp.map_err(|_| ApiError::bad("stamp: expected a number"))?;
            let keyspace = query.text("keyspace").unwrap_or_else(|| "kv".to_owned());
            caller.read_keys(Scope::one(&keyspace, key))?;
            app.node.keyspace(keyspace).wait_until(key, Version::Timestamp(Hlc(stamp)), need)
        }
        (None, None) => return Err(ApiError::bad("expected token=ORIGIN:SEQ, or key= and stamp=")),
    };
    respond(&outcome(wanted.of(waiting).await, &mut app.writers(&caller))?, query.pretty())
}

/// Waits until all live members know the same members and have the same state.
pub(super) async fn agreement(
    State(app): State<Arc<App>>,
    caller: Caller,
    query: Query,
) -> Result<Response, ApiError> {
    let wanted =
        ReceiptRequest { receipt: Receipt::All, timeout: timeout(&query)?, durable: false };
    // A node that is still joining agrees with nobody but itself.
    let joining = wanted.timeout.unwrap_or(JOINING_MAX);
    let unavailable = |reason| ApiError::new(StatusCode::SERVICE_UNAVAILABLE, reason);
    ready(&app.node, joining).await.map_err(unavailable)?;

    let agreed = wanted.of(app.node.agreement()).await;
    let Waited { answer: receipt, mut error } = outcome(agreed, &mut app.writers(&caller))?;
    if let Some(error) = &mut error
        && app.node.query(|view, _| view.awaits_skipped_records()).await?
    {
        error.push_str(AWAITS_RECORDS);
    }

    respond(&Waited { answer: receipt, error }, query.pretty())
}

/// How the latest write of a key reached each member, and who has deleted the key lately.
pub(super) async fn trace(
    State(app): State<Arc<App>>,
    caller: Caller,
    uri: Uri,
    query: Query,
) -> Result<Response, ApiError> {
    let key = query.key(path_bytes(uri.path(), TRACE_PREFIX));
    let keyspace = query.text("keyspace").unwrap_or_else(|| "kv".to_owned());
    if key.is_empty() {
        return Err(ApiError::bad("Missing key name"));
    }
    caller.read_keys(Scope::one(&keyspace, &key))?;
    let name = keyspace.clone();
    if app.about.signs && app.node.query(move |view, _| view.is_signed(&name)).await? {
        let advice = "signed keys have no trace; `tidings certificates` shows each agent's version";
        return Err(ApiError::new(
            StatusCode::CONFLICT,
            format!("keyspace {keyspace:?}: {advice}"),
        ));
    }

    let members = app.node.members();
    let named = query.all("member").filter(|name| caller.sees(Resource::Node, name));
    let only = Vec::from_iter(named.filter_map(|name| Some(members.get(&name)?.id)));
    let only = query.has("member").then_some(only);
    let traced = app.node.trace_at(keyspace.clone(), key.clone(), timeout(&query)?, only).await;
    let deletes = app.node.query(move |view, _| view.recent_deletes(&keyspace, &key)).await?;
    let mut writers = app.writers(&caller);
    let deletes =
        Vec::from_iter(deletes.into_iter().map(|delete| traced_delete(delete, &mut writers)));

    let is_gone = matches!(traced, Err(Error::Refused(CommandError::UnknownKey { .. })));
    if is_gone && !deletes.is_empty() {
        // The tombstone was collected, so there is no write to ask the members about.
        let answer = Trace { deletes, ..Trace::default() };
        return respond(&Waited { answer, error: None }, query.pretty());
    }

    // A node without a majority also misses the members that are beyond their retention.
    let unlisted = app.node.query(|view, _| view.unlisted()).await?;
    let traced = traced.map(|mut receipted| {
        receipted.failed.extend(unlisted);
        receipted.failed.sort();
        receipted.failed.dedup();
        receipted
    });
    let Waited { answer: receipt, error } = outcome(traced, &mut writers)?;
    let members = receipt.needed + receipt.failed_total;
    respond(&Waited { answer: Trace { receipt, members, deletes }, error }, query.pretty())
}

fn traced_delete(delete: RecentDelete, writers: &mut Writers) -> TracedDelete {
    let name = delete.member.map(String::from).or_else(|| writers.name(delete.dot.origin));
    TracedDelete {
        name: name.filter(|name| writers.shows(name)),
        dot: writers.dot(delete.dot),
        at_ms: delete.timestamp.wall_ms(),
    }
}
