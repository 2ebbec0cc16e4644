//! Asks members a query, and returns their answers in groups.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use axum::body::{Body, Bytes};
use axum::extract::{Path, State};
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use futures_core::Stream;
use serde::Serialize;
use tidings::queries::{self, PAYLOAD_BYTES_MAX, QueryError, Responses, Summary};
use tidings_server::acl::Resource;
use tidings_server::api::query::{Answer, Group, Missing, Progress, Results};
use tidings_server::api::tag_pattern::TagPattern;
use tokio::time::{Instant, Sleep};

use crate::server::message::query::Query;
use crate::server::message::receipt;
use crate::server::{ApiError, App, Caller, body_within, json, millis};

const PROGRESS_PERIOD: Duration = Duration::from_millis(300);
/// Members that a line of progress names.
const NAMED_MAX: usize = 3;
const TAGS_MAX: usize = 16;
const FILTERS: [&str; 3] = ["node", "tag", "service"];

pub(super) async fn ask(
    State(app): State<Arc<App>>,
    caller: Caller,
    Path(name): Path<String>,
    parameters: Query,
    body: Body,
) -> Result<Response, ApiError> {
    let payload = body_within(body, PAYLOAD_BYTES_MAX, "payload").await?;
    caller.write(Resource::Event, &name)?;
    // The answers name the members, and show which of them offer a service.
    ApiError::unless(caller.sees_all(Resource::Node), "read on all nodes")?;
    for service in parameters.all("service") {
        caller.read(Resource::Service, &service)?;
        let listing = app.catalog.packed(&service);
        listing
            .instances
            .iter()
            .try_for_each(|it| caller.read(Resource::Service, it.service.name()))?;
    }
    let query = described(&name, &parameters)?.payload(payload);
    let began = Instant::now();
    let responses = app.node.queries().ask(query).map_err(|error| refused(error, &parameters))?;
    if !parameters.has("progress") {
        return json(&results(name, responses.collect().await, began), parameters.pretty());
    }
    let due = Box::pin(tokio::time::sleep(PROGRESS_PERIOD));
    let lines = Lines { name: Some(name), began, responses, received: Vec::new(), due };
    let headers =
        [(header::CONTENT_TYPE, "text/event-stream"), (header::CACHE_CONTROL, "no-cache")];
    Ok((headers, Body::from_stream(lines)).into_response())
}

fn described(name: &str, parameters: &Query) -> Result<queries::Query, ApiError> {
    if parameters.all("tag").count() > TAGS_MAX {
        return Err(ApiError::bad(format!("too many tags: expected at most {TAGS_MAX}")));
    }
    let mut query = queries::Query::new(name);
    query = parameters.all("node").fold(query, queries::Query::node);
    query = parameters.all("service").fold(query, queries::Query::service);
    for filter in parameters.all("tag") {
        let bad = |why| ApiError::bad(format!("tag {filter:?}: {why}"));
        let pattern: TagPattern = filter.parse().map_err(bad)?;
        query = query.filter(move |it| pattern.matches(it.tag(&pattern.key)));
    }
    let timeout = receipt::timeout(parameters)?;
    // The library would refuse this too, but name its own, higher limit.
    if timeout == Some(Duration::ZERO) {
        let text = "timeout 0s: expected more than zero and up to 10m, such as 5s";
        return Err(ApiError::bad(text.to_owned()));
    }
    Ok(timeout.into_iter().fold(query, queries::Query::timeout))
}

fn refused(error: QueryError, parameters: &Query) -> ApiError {
    match error {
        QueryError::NoMatch => {
            let shown = |name| parameters.all(name).map(move |value| format!("{name} {value:?}"));
            let filters: Vec<String> = FILTERS.into_iter().flat_map(shown).collect();
            ApiError::bad(format!("no member matches {}", filters.join(", ")))
        }
        QueryError::TooManyOpen => ApiError {
            retry_after: Some(Duration::from_secs(1)),
            ..ApiError::new(StatusCode::TOO_MANY_REQUESTS, error.to_string())
        },
        QueryError::Stopped => tidings::Stopped.into(),
        _ => ApiError::bad(error.to_string()),
    }
}

fn results(name: String, summary: Summary, began: Instant) -> Results {
    let answered = summary.answers.iter().map(|group| group.members.len()).sum();
    let group = |group: queries::Group| Group {
        members: group.members,
        answer: match String::from_utf8(group.answer) {
            Ok(text) => Answer::Text(text),
            Err(other) => Answer::Base64(BASE64_STANDARD.encode(other.as_bytes())),
        },
    };
    let missing = |(member, reason): (String, queries::Reason)| Missing {
        member,
        reason: reason.as_str().to_owned(),
        message: reason.to_string(),
    };
    Results {
        name,
        asked: answered + summary.missing.len(),
        answered,
        elapsed_ms: millis(began.elapsed()),
        answers: summary.answers.into_iter().map(group).collect(),
        missing: summary.missing.into_iter().map(missing).collect(),
    }
}

/// Server-sent events: the progress at intervals, and then the results.
struct Lines {
    /// `None` after the results.
    name: Option<String>,
    began: Instant,
    responses: Responses,
    received: Vec<queries::Response>,
    due: Pin<Box<Sleep>>,
}

impl Stream for Lines {
    type Item = serde_json::Result<Bytes>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        while let Poll::Ready(next) = Pin::new(&mut self.responses).poll_next(cx) {
            let Some(response) = next else {
                let (summary, began) = (self.received.drain(..).collect(), self.began);
                let last = self.name.take().map(|name| line(&results(name, summary, began)));
                return Poll::Ready(last);
            };
            self.received.push(response);
        }
        ready!(self.due.as_mut().poll(cx));
        self.due.as_mut().reset(Instant::now() + PROGRESS_PERIOD);
        Poll::Ready(Some(line(&Progress {
            asked: self.responses.asked(),
            answered: self.received.iter().filter(|response| response.result.is_ok()).count(),
            waiting: self.responses.waiting().len(),
            waiting_for: self.responses.waiting().take(NAMED_MAX).map(str::to_owned).collect(),
        })))
    }
}

fn line(value: &impl Serialize) -> serde_json::Result<Bytes> {
    let mut bytes = b"data: ".to_vec();
    serde_json::to_writer(&mut bytes, value)?;
    bytes.extend_from_slice(b"\n\n");
    Ok(bytes.into())
}
