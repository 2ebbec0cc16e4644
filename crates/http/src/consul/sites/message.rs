//! A forwarded request and its answer as bytes. A request has no headers, so no token can travel in
//! one. A later version may append fields.

use axum::body::Bytes;
use axum::http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode, Uri, header};
use axum::response::Response;
use tidings_proto::wire::codec::{DecodeError, Decoded, Reader, put_bytes, put_u16, put_varint};

use crate::server::caches::indexes::Accepts;

#[derive(Debug, PartialEq)]
pub(super) struct Forwarded {
    pub(super) method: Method,
    pub(super) uri: Uri,
    pub(super) body: Bytes,
    pub(super) accepts: Accepts,
}

#[derive(Debug, PartialEq)]
pub(super) struct Answered {
    pub(super) status: StatusCode,
    /// Only those in [`HEADERS`] travel.
    pub(super) headers: HeaderMap,
    pub(super) body: Bytes,
}

impl Forwarded {
    pub(super) fn encode(&self) -> Vec<u8> {
        let (mut out, target) = (vec![VERSION], self.uri.path_and_query());
        put_bytes(&mut out, self.method.as_str().as_bytes());
        put_bytes(&mut out, target.map_or("/", |target| target.as_str()).as_bytes());
        put_bytes(&mut out, &self.body);
        out.extend((self.accepts == Accepts::Any).then_some(ACCEPTS_HASHES));
        out
    }

    pub(super) fn decode(bytes: &[u8]) -> Decoded<Forwarded> {
        let r = &mut reader(bytes)?;
        let method = Method::from_bytes(r.bytes(TEXT_BYTES_MAX, "method")?).ok();
        let target = Some(r.bytes(TEXT_BYTES_MAX, "target")?).filter(|it| it.starts_with(b"/v1/"));
        Ok(Forwarded {
            method: method.ok_or(DecodeError::Invalid("method"))?,
            uri: target.and_then(|it| it.try_into().ok()).ok_or(DecodeError::Invalid("target"))?,
            body: Bytes::copy_from_slice(r.bytes(bytes.len(), "body")?),
            accepts: match r.rest() {
                [ACCEPTS_HASHES, ..] => Accepts::Any,
                _ => Accepts::OnlyRising,
            },
        })
    }
}

impl Answered {
    pub(super) fn encode(&self) -> Vec<u8> {
        let mut out = vec![VERSION];
        put_u16(&mut out, self.status.as_u16());
        let headers = HEADERS.iter().filter_map(|name| Some((name, self.headers.get(*name)?)));
        put_varint(&mut out, headers.clone().count() as u64);
        for (name, value) in headers {
            put_bytes(&mut out, name.as_bytes());
            put_bytes(&mut out, value.as_bytes());
        }
        put_bytes(&mut out, &self.body);
        out
    }

    pub(super) fn decode(bytes: &[u8]) -> Decoded<Answered> {
        let (r, mut headers) = (&mut reader(bytes)?, HeaderMap::new());
        let status = StatusCode::from_u16(r.u16("status")?).ok();
        let status = status.filter(|it| (200..600).contains(&it.as_u16()));
        for _ in 0..r.count(HEADERS_MAX, 2, "headers")? {
            let (name, value) =
                (r.bytes(TEXT_BYTES_MAX, "name")?, r.bytes(TEXT_BYTES_MAX, "value")?);
            if let Some(name) = HEADERS.iter().find(|known| known.as_bytes() == name) {
                let value = HeaderValue::from_bytes(value);
                let value = value.map_err(|_| DecodeError::Invalid("value"))?;
                headers.insert(HeaderName::from_static(name), value);
            }
        }
        let body = Bytes::copy_from_slice(r.bytes(bytes.len(), "body")?);
        Ok(Answered { status: status.ok_or(DecodeError::Invalid("status"))?, headers, body })
    }

    /// Whatever another site says, a browser takes it for JSON or for text.
    pub(super) fn into_response(self) -> Response {
        let Answered { status, mut headers, body } = self;
        let kind = headers.get(header::CONTENT_TYPE);
        if kind.map_or(!body.is_empty(), |kind| kind != "application/json") {
            headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("text/plain"));
            headers.insert(header::CONTENT_SECURITY_POLICY, HeaderValue::from_static("sandbox"));
        }
        headers.insert(header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
        let mut response = Response::new(body.into());
        (*response.status_mut(), *response.headers_mut()) = (status, headers);
        response
    }
}

/// Checks what must hold for any bytes.
pub fn trial(data: &[u8]) {
    if let Ok(request) = Forwarded::decode(data) {
        assert!(request.uri.path().starts_with("/v1/"));
        assert_eq!(Forwarded::decode(&request.encode()), Ok(request));
    }
    if let Ok(answer) = Answered::decode(data) {
        assert_eq!(Answered::decode(&answer.encode()).as_ref(), Ok(&answer));
        let (is_empty, response) = (answer.body.is_empty(), answer.into_response());
        let kind = response.headers().get(header::CONTENT_TYPE);
        assert!(kind.map_or(is_empty, |it| it == "application/json" || it == "text/plain"));
        assert!(response.headers().len() <= HEADERS.len() + 2);
    }
}

fn reader(bytes: &[u8]) -> Decoded<Reader<'_>> {
    let mut r = Reader::new(bytes);
    (r.u8("version")? >= VERSION).then_some(r).ok_or(DecodeError::Invalid("version"))
}

const VERSION: u8 = 1;
const ACCEPTS_HASHES: u8 = 1;
const TEXT_BYTES_MAX: usize = 64 * 1024;
const HEADERS_MAX: usize = 64;
const HEADERS: [&str; 7] = [
    "content-type",
    "retry-after",
    "x-consul-effective-consistency",
    "x-consul-index",
    "x-consul-knownleader",
    "x-consul-lastcontact",
    "x-consul-results-filtered-by-acls",
];

#[cfg(test)]
mod tests {
    use super::*;
    use crate::server::mutations;

    #[test]
    fn no_message_breaks_an_invariant() {
        let (mut requests, mut answers) = (0, 0);
        for input in mutations::of("site_request", 5000) {
            trial(&input);
            requests += usize::from(Forwarded::decode(&input).is_ok());
            answers += usize::from(Answered::decode(&input).is_ok());
        }
        assert!(requests > 500 && answers > 500, "{requests} requests, {answers} answers");
    }
}
