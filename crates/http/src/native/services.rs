//! Lists all services with the number of their instances by health.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::sync::Arc;

use axum::extract::State;
use axum::response::{IntoResponse, Response};
use tidings_server::acl::Resource;
use tidings_server::api::services::ServiceSummary;

use super::instance_counts::{self, InstanceCounts};
use crate::server::message::page::Page;
use crate::server::message::query::Query;
use crate::server::message::staleness;
use crate::server::message::streamed;
use crate::server::waiting::blocking::{IndexKind, ReadResult, Wait};
use crate::server::{ApiError, App, Caller, json};

/// `/v1/tidings/services`: all services with the number of instances by health. A blocking query
/// waits for any change of a service, a check or a node.
pub(super) async fn summaries(
    State(app): State<Arc<App>>,
    caller: Caller,
    query: Query,
) -> Result<Response, ApiError> {
    let page = Page::parse(&query)?;
    let latest = app.catalog.latest();
    let position = || {
        let index = *latest.borrow();
        async move { Ok(ReadResult { index, signature: index, value: () }) }
    };
    let wait = Wait::parse(&query)?;
    let index = wait.read(latest.clone(), |&at| at, IndexKind::Counter, position).await?.index;
    let names = app.catalog.names().borrow().clone();
    let is_found = |(name, tags): &(&Arc<str>, &BTreeSet<String>)| {
        caller.sees(Resource::Service, name.as_bytes())
            && page.searcher().finds_service(&[name], *tags)
    };
    let all_counts = instance_counts::of_all(&app, &caller);
    let counts_of = |name: &str| {
        // The last instance may have gone since the names were read.
        let counts = all_counts.get(name).copied().unwrap_or_default();
        caller.noting(counts.hidden == 0);
        counts
    };
    let found = names.tags.iter().filter(is_found);
    let mut found: Vec<_> = found.map(|(name, tags)| (name, tags, counts_of(name))).collect();
    if page.is_limited() {
        found.sort_by_key(|(.., counts)| Reverse((counts.critical > 0, counts.warning > 0)));
    }
    let (listed, total) = page.cut(found);
    let summaries = listed.into_iter().map(|(name, tags, counts)| {
        let InstanceCounts { passing, warning, critical, avoided, .. } = counts;
        let (name, avoided) = (name.to_string(), (avoided > 0).then_some(avoided));
        ServiceSummary { name, tags: tags.clone(), passing, warning, critical, avoided }
    });
    let body = json(&streamed::list(summaries), query.pretty())?;
    Ok((staleness::headers(&app, index), total, body).into_response())
}
