//! Compresses long answers for clients that accept it.

use std::io::Write;
use std::sync::LazyLock;

use axum::body::{Body, Bytes, HttpBody, to_bytes};
use axum::extract::Request;
use axum::http::{HeaderMap, HeaderValue, StatusCode, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use flate2::Compression;
use flate2::write::GzEncoder;
use tidings_server::memory;
use tokio::sync::Semaphore;

use crate::server::ApiError;
use crate::server::work::{self, Meter};

/// Shorter answers are sent as they are: they fit one packet anyway.
const BYTES_MIN: usize = 1024;
/// The bytes that may wait for a thread. Further answers go as they are, and so count in the budget.
static WAITING_ROOM: LazyLock<Semaphore> =
    LazyLock::new(|| Semaphore::new(memory::ANSWERS.bytes()));

pub(crate) async fn compress(request: Request, next: Next) -> Response {
    let accepted = accepts(request.headers());
    let (mut head, body) = next.run(request).await.into_parts();
    head.headers.append(header::VARY, HeaderValue::from_static("Accept-Encoding"));
    if body.size_hint().exact().is_none() {
        // It is rendered in chunks, because the whole might not fit.
        return Response::from_parts(head, body);
    }
    let body = match to_bytes(body, usize::MAX).await {
        Ok(body) => body,
        Err(error) => {
            let text = format!("the response was interrupted: {error}");
            return ApiError::new(StatusCode::INTERNAL_SERVER_ERROR, text).into_response();
        }
    };
    let room = WAITING_ROOM.try_acquire_many(body.len().try_into().unwrap_or(u32::MAX));
    if !accepted || body.len() < BYTES_MIN || room.is_err() {
        return Response::from_parts(head, Body::from(body));
    }

    let compressed = match work::compute(move |meter| Ok(compressed(&body, meter))).await {
        Ok(compressed) => compressed.expect("the answer is long enough"),
        Err(error) => return error.into_response(),
    };
    head.headers.insert(header::CONTENT_ENCODING, HeaderValue::from_static("gzip"));
    head.headers.remove(header::CONTENT_LENGTH);
    Response::from_parts(head, Body::from(compressed))
}

/// `None` if the answer is not worth it.
pub(crate) fn compressed(body: &[u8], meter: &Meter) -> Option<Bytes> {
    if body.len() < BYTES_MIN || !meter.allows(body.len() / 2) {
        return None;
    }
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    let compressed = encoder.write_all(body).and_then(|()| encoder.finish());
    Some(compressed.expect("writing to memory never fails").into_boxed_slice().into())
}

/// Whether the client names gzip and does not exclude it with `q=0`.
pub(crate) fn accepts(headers: &HeaderMap) -> bool {
    let values = headers.get_all(header::ACCEPT_ENCODING).iter();
    let mut codings = values.filter_map(|value| value.to_str().ok()).flat_map(|v| v.split(','));
    codings.any(|coding| {
        let mut parts = coding.split(';').map(str::trim);
        let excluded = |part: &str| {
            let quality = part.strip_prefix("q=").and_then(|q| q.parse::<f32>().ok());
            quality == Some(0.0)
        };
        parts.next().is_some_and(|name| name.eq_ignore_ascii_case("gzip")) && !parts.any(excluded)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_clients_that_name_gzip_get_it() {
        for (value, expected) in
            [("gzip, br", true), ("br;q=1, GZIP;q=0.5", true), ("gzip;q=0", false), ("br", false)]
        {
            let mut headers = HeaderMap::new();
            headers.insert(header::ACCEPT_ENCODING, HeaderValue::from_static(value));
            assert_eq!(accepts(&headers), expected, "{value}");
        }
        assert!(!accepts(&HeaderMap::new()));
    }
}
