//! Aggregates over HTTP: reads the result, and sets what this node contributes.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use tidings::aggregate::{Extreme, Outcome};
use tidings_server::acl::Resource;
use tidings_server::api::aggregate::{self as api, Contribution, Estimate};

use crate::server::message::query::Query;
use crate::server::{ApiError, App, Caller, body_within, json, millis};

const BODY_MAX: usize = 1024;
/// Quantiles that every answer contains if the aggregate has a distribution.
const QUANTILES: [f64; 4] = [0.5, 0.9, 0.99, 0.999];

pub(super) async fn names(State(app): State<Arc<App>>, query: Query) -> Result<Response, ApiError> {
    json(&app.node.query(|view, _| view.aggregates()).await?, query.pretty())
}

pub(super) async fn read(
    State(app): State<Arc<App>>,
    caller: Caller,
    Path(name): Path<String>,
    query: Query,
) -> Result<Response, ApiError> {
    let asked = query.text("q").map(|text| {
        let q = text.parse::<f64>().ok().filter(|q| (0.0..=1.0).contains(q));
        q.ok_or_else(|| ApiError::bad(format!("q={text}: expected a number from 0 to 1")))
    });
    let asked = asked.transpose()?;
    let wanted = name.clone();
    let found = app
        .node
        .query(move |view, _| {
            let outcome = view.aggregate(&wanted)?;
            let name_of = |who: Option<Extreme>| who.and_then(|e| view.member_by_id(e.who));
            let (low, high) = (name_of(outcome.min), name_of(outcome.max));
            Some((low.map(|m| m.name), high.map(|m| m.name), outcome))
        })
        .await?;
    let Some((low, high, outcome)) = found else {
        let text = format!("aggregate {name:?}: no node contributes to it");
        return Err(ApiError::new(StatusCode::NOT_FOUND, text));
    };
    let [low, high] = [low, high].map(|it| it.filter(|name| caller.sees(Resource::Node, name)));
    json(&record(&name, &outcome, low, high, asked), query.pretty())
}

pub(super) async fn put(
    State(app): State<Arc<App>>,
    Path(name): Path<String>,
    query: Query,
    body: Body,
) -> Result<Response, ApiError> {
    let body = body_within(body, BODY_MAX, "aggregate").await?;
    let asked = parse(&body)?;
    let aggregate = app.node.aggregate(name);
    let aggregate = if asked.quantiles { aggregate.with_quantiles() } else { aggregate };
    let aggregate = match query.lifetime()? {
        Some(Duration::ZERO) => return Err(ApiError::bad("ttl: expected more than 0s")),
        Some(lifetime) => aggregate.with_lifetime(lifetime),
        None => aggregate,
    };
    aggregate.put(asked.value).await?;
    Ok(StatusCode::OK.into_response())
}

pub(super) async fn withdraw(
    State(app): State<Arc<App>>,
    Path(name): Path<String>,
) -> Result<Response, ApiError> {
    app.node.aggregate(name).withdraw().await?;
    Ok(StatusCode::OK.into_response())
}

pub(super) fn parse(body: &[u8]) -> Result<Contribution, ApiError> {
    serde_json::from_slice(body)
        .map_err(|error| ApiError::bad(format!("body: {error}: expected {{\"value\":…}}")))
}

fn record(
    name: &str,
    outcome: &Outcome,
    low: Option<String>,
    high: Option<String>,
    asked: Option<f64>,
) -> Estimate {
    let extreme = |extreme: Option<Extreme>, node: Option<String>| {
        extreme.map(|e| api::Extreme { value: e.value, id: e.who.to_string(), node })
    };
    let finite = |number: f64| number.is_finite().then_some(number);
    let quantiles: BTreeMap<_, _> = QUANTILES
        .into_iter()
        .chain(asked)
        .filter_map(|q| Some((q.to_string(), finite(outcome.quantile(q)?))))
        .collect();
    Estimate {
        name: name.to_owned(),
        settled: outcome.settled,
        epoch: outcome.epoch,
        age_ms: millis(outcome.age),
        population: outcome.population,
        count: finite(outcome.count),
        sum: finite(outcome.sum),
        avg: finite(outcome.mean),
        variance: finite(outcome.variance),
        min: extreme(outcome.min, low),
        max: extreme(outcome.max, high),
        quantiles: (!quantiles.is_empty()).then_some(quantiles),
        error: finite(outcome.error),
    }
}
