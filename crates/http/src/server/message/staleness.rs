//! The age of the copy that answers, and the parameter `max_stale` that limits it.

use std::time::Duration;

use axum::http::{HeaderMap, Uri};
use axum::response::{IntoResponse, Response};
use tidings::members::ConnectionState;
use tidings_settings::duration;

use crate::server::message::query::Query;
use crate::server::waiting::blocking;
use crate::server::{ApiError, App};

/// The most that Consul's client can convert into nanoseconds. More would become negative there.
const UNKNOWN_AGE: Duration = Duration::from_millis(i64::MAX as u64 / 1_000_000);

/// The age of this agent's own copy, unless the agent is connected.
pub(crate) fn age(app: &App) -> Option<Duration> {
    age_in(app.node.connection())
}

pub(crate) fn age_in(state: ConnectionState) -> Option<Duration> {
    match state {
        ConnectionState::Connected => None,
        ConnectionState::Isolated { age: Some(age) } => Some(age),
        ConnectionState::Isolated { age: None } | ConnectionState::Joining => Some(UNKNOWN_AGE),
    }
}

/// Marks an answer as at least this old.
pub(crate) fn mark(headers: &mut HeaderMap, age: Duration) {
    let age = age.max(stated_in(headers));
    blocking::mark_as_last_known(headers, age);
}

pub(crate) fn stated_in(headers: &HeaderMap) -> Duration {
    let header = headers.get("x-consul-lastcontact");
    Duration::from_millis(header.and_then(|age| age.to_str().ok()?.parse().ok()).unwrap_or(0))
}

/// The headers of an answer from this agent's own copy.
pub(crate) fn headers(app: &App, index: u64) -> HeaderMap {
    let mut headers = blocking::headers(index);
    if let Some(age) = age(app) {
        blocking::mark_as_last_known(&mut headers, age);
    }
    headers
}

/// As in Consul, 0 is no limit.
pub(crate) fn limit_of(uri: &Uri) -> Option<Duration> {
    let query = uri.query().filter(|query| query.contains("max_stale"))?;
    duration::parse(&Query::parse(query).text("max_stale")?).filter(|limit| !limit.is_zero())
}

/// A copy has an age only while its source is out of reach, so there is no better answer to fetch.
pub(crate) fn within(limit: Duration, response: Response) -> Response {
    let age = stated_in(response.headers());
    if age <= limit {
        return response;
    }

    let age = match age {
        UNKNOWN_AGE => "of unknown age".to_owned(),
        known => format!("{} old", duration::show(known)),
    };
    let text = format!(
        "the source of this data is out of reach, and its copy is {age}: expected at most the \
         max_stale of {}",
        duration::show(limit)
    );
    ApiError::internal(text).into_response()
}
