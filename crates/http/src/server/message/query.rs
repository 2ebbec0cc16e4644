//! Reads the query of a URL, and its path.

use std::borrow::Cow;
use std::time::Duration;

use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use axum::http::{StatusCode, Uri, header};
use axum::response::{IntoResponse, Response};
use percent_encoding::percent_decode;
use tidings_settings::duration;

use crate::server::ApiError;

/// The parameters of a request in their order.
#[derive(Debug, Default)]
pub struct Query(Vec<(Vec<u8>, Vec<u8>)>);

impl<S: Sync> FromRequestParts<S> for Query {
    type Rejection = !;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Query, !> {
        Ok(Query::parse(parts.uri.query().unwrap_or("")))
    }
}

impl Query {
    pub fn parse(text: &str) -> Query {
        let decode = |part: &str| match part.contains(['%', '+']) {
            true => percent_decode(part.replace('+', " ").as_bytes()).collect(),
            false => part.as_bytes().to_vec(),
        };
        let pairs = text.split('&').filter(|pair| !pair.is_empty());
        Query(
            pairs
                .map(|pair| {
                    let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
                    (decode(name), decode(value))
                })
                .collect(),
        )
    }

    /// Whether a parameter is present: `stale`, `stale=` and `stale=1` mean the same.
    pub(crate) fn has(&self, name: &str) -> bool {
        self.bytes(name).is_some()
    }

    pub fn bytes(&self, name: &str) -> Option<&[u8]> {
        self.0.iter().find(|(n, _)| n == name.as_bytes()).map(|(_, value)| value.as_slice())
    }

    pub(crate) fn text(&self, name: &str) -> Option<String> {
        self.bytes(name).map(|value| String::from_utf8_lossy(value).into_owned())
    }

    /// The values of a parameter that can be repeated.
    pub(crate) fn all(&self, name: &str) -> impl Iterator<Item = String> {
        let own = self.0.iter().filter(move |(n, _)| n == name.as_bytes());
        own.map(|(_, value)| String::from_utf8_lossy(value).into_owned())
    }

    pub(crate) fn names(&self) -> impl Iterator<Item = String> {
        self.0.iter().map(|(name, _)| String::from_utf8_lossy(name).into_owned())
    }

    /// The key in the path, or else that in `?key=`: browsers cannot put `.` and `..` in a path.
    /// In a listing, an empty path is the prefix of all keys.
    pub(crate) fn key(&self, in_path: Vec<u8>) -> Vec<u8> {
        if !in_path.is_empty() || self.has("recurse") || self.has("keys") {
            return in_path;
        }
        self.bytes("key").unwrap_or_default().to_vec()
    }

    pub(crate) fn lifetime(&self) -> Result<Option<Duration>, ApiError> {
        let Some(text) = self.text("ttl") else { return Ok(None) };
        let expected = || ApiError::bad(format!("ttl {text:?}: expected a duration, such as 30s"));
        duration::parse(&text).map(Some).ok_or_else(expected)
    }

    pub(crate) fn pretty(&self) -> bool {
        self.has("pretty")
    }

    /// Checks the datacenter and the consistency, as every request to Consul's API does first.
    pub(crate) fn check_common(&self, datacenter: &str) -> Result<(), ApiError> {
        let is_other = |dc: &String| !dc.is_empty() && !dc.eq_ignore_ascii_case(datacenter);
        if let Some(dc) = self.text("dc").filter(is_other) {
            let text = format!("No path to datacenter: {dc:?} is not {datacenter:?}");
            return Err(ApiError::new(StatusCode::INTERNAL_SERVER_ERROR, text));
        }
        if self.has("stale") && self.has("consistent") {
            let text = "Cannot specify ?stale with ?consistent, conflicting semantics.";
            return Err(ApiError::bad(text));
        }
        Ok(())
    }

    /// The same for a request that this agent answers from its own cluster. If it has joined
    /// another site by mistake, it must not pass off the data of that site as its own site's.
    pub(crate) fn check_at(&self, app: &crate::server::App) -> Result<(), ApiError> {
        self.check_common(app.datacenter())?;
        if let Some(dc) = self.text("dc").filter(|dc| !dc.is_empty())
            && let Some(site) = &*app.foreign_site.borrow()
        {
            return Err(ApiError::internal(format!(
                "No path to datacenter {dc:?}: this agent has joined the members of {site:?}; \
                 correct its `join` or its `datacenter`"
            )));
        }
        Ok(())
    }
}

/// The part of a path after `prefix`, percent-decoded to bytes.
pub(crate) fn path_bytes(path: &str, prefix: &str) -> Vec<u8> {
    Cow::from(percent_decode(path.strip_prefix(prefix).unwrap_or("").as_bytes())).into_owned()
}

/// A relative path without the parts "", "." and "..", or `None` if it has none of them.
pub fn cleaned(path: &str) -> Option<String> {
    let is_odd = |part| matches!(part, "" | "." | "..");
    if !path.split_terminator('/').any(is_odd) {
        return None;
    }
    let mut parts = Vec::new();
    for part in path.split('/') {
        match part {
            ".." => drop(parts.pop()),
            "" | "." => {}
            name => parts.push(name),
        }
    }
    parts.extend(path.ends_with('/').then_some(""));
    Some(parts.join("/"))
}

/// Sends the client on to another path, with the same parameters.
pub(crate) fn moved(uri: &Uri, path: &str) -> Response {
    let parameters = uri.query().map_or(String::new(), |query| format!("?{query}"));
    let location = [(header::LOCATION, format!("{path}{parameters}"))];
    let text = format!("the path has empty or dotted parts: expected {path}");
    (StatusCode::MOVED_PERMANENTLY, location, text).into_response()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parameters_are_read_as_bytes() {
        let query = Query::parse("raw&separator=%2F&stale=1&k=a+b%ff");
        assert!(query.has("raw") && query.has("stale") && !query.has("recurse"));
        assert_eq!(query.bytes("separator"), Some(&b"/"[..]));
        assert_eq!(query.bytes("k"), Some(&b"a b\xff"[..]));
        assert_eq!(path_bytes("/v1/kv/a%00%ff/b+c", "/v1/kv/"), b"a\0\xff/b+c");
    }

    #[test]
    fn conflicting_consistency_is_refused() {
        assert!(Query::parse("stale&consistent").check_common("dc").is_err());
        assert!(Query::parse("dc=elsewhere").check_common("dc").is_err());
        assert!(Query::parse("dc=dc&stale").check_common("dc").is_ok());
    }
}
