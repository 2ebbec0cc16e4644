//! Lists all services with the number of their instances by health.

use std::collections::BTreeSet;
use std::sync::Arc;

use axum::extract::State;
use axum::response::{IntoResponse, Response};
use tidings::services::Health;

use crate::api::services::ServiceSummary;
use crate::http::server::blocking::{self, IndexKind, ReadResult, Wait};
use crate::http::server::query::Query;
use crate::http::server::{ApiError, App, json};

/// `/v1/tidings/services`: all services with the number of instances by health. A blocking query
/// waits for any change of a service, a check or a node.
pub(super) async fn summaries(
    State(app): State<Arc<App>>,
    query: Query,
) -> Result<Response, ApiError> {
    let latest = app.catalog.latest();
    let position = || {
        let index = *latest.borrow();
        async move { Ok(ReadResult { index, signature: index, value: () }) }
    };
    let wait = Wait::parse(&query)?;
    let index = wait.read(latest.clone(), |&at| at, IndexKind::Counter, position).await?.index;
    let names = app.catalog.names().borrow().clone();
    let summary = |(name, tags): (&Arc<str>, &BTreeSet<String>)| {
        let listing = app.catalog.service(name);
        let count = |health| listing.instances.iter().filter(|i| i.health() == health).count();
        ServiceSummary {
            name: name.to_string(),
            tags: tags.clone(),
            passing: count(Health::Passing),
            warning: count(Health::Warning),
            critical: count(Health::Critical),
        }
    };
    let summaries: Vec<_> = names.tags.iter().map(summary).collect();
    Ok((blocking::headers(index), json(&summaries, query.pretty())?).into_response())
}
