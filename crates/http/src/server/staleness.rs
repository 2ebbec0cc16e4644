//! The parameter `max_stale`, which limits the age of the copy that may answer.

use std::time::Duration;

use axum::http::Uri;
use axum::response::{IntoResponse, Response};
use tidings_settings::duration;

use super::ApiError;
use super::query::Query;

/// As in Consul, 0 is no limit.
pub(super) fn limit_of(uri: &Uri) -> Option<Duration> {
    let query = uri.query().filter(|query| query.contains("max_stale"))?;
    duration::parse(&Query::parse(query).text("max_stale")?).filter(|limit| !limit.is_zero())
}

/// A copy has an age only while its source is out of reach, so there is no better answer to fetch.
pub(super) fn within(limit: Duration, response: Response) -> Response {
    let header = response.headers().get("x-consul-lastcontact");
    let age_ms = header.and_then(|age| age.to_str().ok()?.parse().ok());
    let age = Duration::from_millis(age_ms.unwrap_or(0));
    if age <= limit {
        return response;
    }

    let text = format!(
        "the source of this data is out of reach, and its copy is {} old: expected at most the \
         max_stale of {}",
        duration::show(age),
        duration::show(limit)
    );
    ApiError::internal(text).into_response()
}
