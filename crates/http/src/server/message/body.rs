//! Reads the bodies of requests within limits, and writes JSON answers.

use std::time::Duration;

use axum::body::{Body, Bytes, HttpBody};
use axum::http::{HeaderValue, StatusCode, header};
use axum::response::Response;
use http_body_util::BodyExt;
use serde::Serialize;

use crate::server::ApiError;

/// How much of a body that is too long is still read. Without this, the client would get a reset
/// instead of the error.
const DRAIN_BYTES_MAX: usize = 16 * 1024 * 1024;
/// Longest time between two parts of a body.
const BODY_WAIT: Duration = Duration::from_secs(20);
/// Longest time from the first part of a body to its end.
const BODY_TIME_MAX: Duration = Duration::from_secs(60);

/// A JSON answer, indented on request.
pub(crate) fn json<T: Serialize>(value: &T, pretty: bool) -> Result<Response, ApiError> {
    let text = if pretty { serde_json::to_vec_pretty(value) } else { serde_json::to_vec(value) };
    let text = text.map_err(ApiError::internal)?;
    Ok(json_body(text.into()))
}

/// An answer whose body is JSON already.
pub(crate) fn json_body(body: Body) -> Response {
    let mut response = Response::new(body);
    let kind = const { HeaderValue::from_static("application/json") };
    response.headers_mut().insert(header::CONTENT_TYPE, kind);
    response
}

/// Reads the body of a request, or answers 413 and discards the rest.
pub(crate) async fn body_within(body: Body, max: usize, what: &str) -> Result<Bytes, ApiError> {
    let announced = body.size_hint().lower();
    if announced > max as u64 {
        // The answer does not wait for the body, but many clients read it only after they sent all.
        tokio::spawn(body_until(body, 0, "", tokio::time::Instant::now() + BODY_WAIT));
        return Err(ApiError::too_large(what, announced, max));
    }
    body_until(body, max, what, tokio::time::Instant::now() + BODY_TIME_MAX).await
}

pub(crate) async fn body_until(
    body: Body,
    max: usize,
    what: &str,
    end: tokio::time::Instant,
) -> Result<Bytes, ApiError> {
    let mut body = body;
    let mut bytes = Vec::new();
    // A buffer that grows by doubling would take up to twice as much.
    let announced = usize::try_from(body.size_hint().lower()).unwrap_or(max).min(max);
    bytes.try_reserve_exact(announced).map_err(|_| {
        let text = format!("{what} of {announced} bytes: this agent lacks the memory for it");
        ApiError::new(StatusCode::SERVICE_UNAVAILABLE, text)
    })?;

    let mut total = 0;
    loop {
        let until = end.min(tokio::time::Instant::now() + BODY_WAIT);
        let Ok(frame) = tokio::time::timeout_at(until, body.frame()).await else {
            let text = format!(
                "{what}: expected the next part of the body within {BODY_WAIT:?} and its end within \
                 {BODY_TIME_MAX:?}"
            );
            return Err(ApiError::new(StatusCode::REQUEST_TIMEOUT, text));
        };
        let Some(frame) = frame else { break };
        let frame = frame
            .map_err(|error| ApiError::bad(format!("the request body was interrupted: {error}")))?;
        let Some(data) = frame.data_ref() else { continue };
        total += data.len();
        if total <= max {
            bytes.extend_from_slice(data);
        } else if total > DRAIN_BYTES_MAX {
            break;
        }
    }
    if total > max {
        return Err(ApiError::too_large(what, total as u64, max));
    }
    Ok(Bytes::from(bytes))
}

pub(crate) fn millis(duration: Duration) -> f64 {
    (duration.as_secs_f64() * 1e6).round() / 1e3
}

#[cfg(test)]
mod tests {
    use std::pin::Pin;
    use std::task::{Context, Poll, ready};

    use tokio::time::{Instant, Interval, interval};

    use super::*;

    /// Sends one byte at a time, forever.
    struct Drip(Interval);

    impl futures_core::Stream for Drip {
        type Item = Result<Bytes, !>;

        fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
            ready!(self.0.poll_tick(cx));
            Poll::Ready(Some(Ok(Bytes::from_static(b"x"))))
        }
    }

    #[test]
    fn an_endless_body_times_out() {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        let refused = runtime.block_on(async {
            let body = Body::from_stream(Drip(interval(Duration::from_millis(5))));
            body_until(body, 1 << 20, "value", Instant::now() + Duration::from_millis(100)).await
        });
        assert_eq!(refused.unwrap_err().status, StatusCode::REQUEST_TIMEOUT);
    }
}
