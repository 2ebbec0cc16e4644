//! Refuses the parameters of Consul's API that this agent lacks, where the answer would be wrong
//! without them. As in Consul, a parameter that a route does not have is ignored.

mod routes;
#[cfg(test)]
mod tests;

use axum::http::request::Parts;
use axum::http::{HeaderValue, Method, StatusCode};

use self::routes::{ROUTES, Route};
use crate::server::ApiError;
use crate::server::message::query::Query;

/// A parameter for something that only Consul has.
#[derive(Clone, Copy)]
struct Unsupported {
    name: &'static str,
    /// A header that means the same.
    header: Option<&'static str>,
    /// Values that mean what this agent does anyway.
    neutral: &'static [&'static str],
    /// A value that means "all". It is neutral in a read.
    wildcard: Option<&'static str>,
    status: StatusCode,
    why: &'static str,
}

const NAMESPACE: Unsupported = Unsupported {
    name: "ns",
    header: Some("x-consul-namespace"),
    neutral: &["", "default"],
    wildcard: Some("*"),
    status: StatusCode::BAD_REQUEST,
    why: "there is only the namespace `default`; use a prefix in names and keys",
};
const PARTITION: Unsupported = Unsupported {
    name: "partition",
    header: Some("x-consul-partition"),
    why: "there is only the admin partition `default`; run one cluster for each",
    ..NAMESPACE
};
const PEER: Unsupported = Unsupported {
    name: "peer",
    header: None,
    neutral: &[""],
    wildcard: None,
    status: StatusCode::NOT_IMPLEMENTED,
    why: "clusters import no services from each other; ask an agent of that cluster",
};
const SG: Unsupported = Unsupported { name: "sg", ..PEER };
/// The name that Go's client sends for `sg`.
const SAMENESS_GROUP: Unsupported = Unsupported { name: "sameness-group", ..PEER };
const SEGMENT: Unsupported = Unsupported {
    name: "segment",
    wildcard: Some("_all"),
    status: StatusCode::INTERNAL_SERVER_ERROR,
    why: "there are no network segments",
    ..PEER
};
const CONNECT: Unsupported = Unsupported {
    name: "connect",
    neutral: &["", "false", "f", "0"],
    why: "there is no service mesh",
    ..PEER
};
const UNSUPPORTED: [Unsupported; 7] =
    [NAMESPACE, PARTITION, PEER, SG, SAMENESS_GROUP, SEGMENT, CONNECT];

/// Runs before the handler of every request.
pub(crate) fn check(request: &Parts) -> Result<(), ApiError> {
    if !may_be_refused(request) {
        return Ok(());
    }
    let Some(route) = route_of(&request.method, request.uri.path()) else { return Ok(()) };
    let query = Query::parse(request.uri.query().unwrap_or_default());
    for parameter in route.refused {
        let is_read = request.method.is_safe();
        for value in query.all(parameter.name) {
            parameter.admit(&format!("?{}", parameter.name), &value, is_read)?;
        }
        let Some(header) = parameter.header else { continue };
        for value in request.headers.get_all(header).iter().map(HeaderValue::as_bytes) {
            parameter.admit(header, &String::from_utf8_lossy(value), is_read)?;
        }
    }
    Ok(())
}

/// Lets nearly all requests pass without an allocation, and without a search for their route.
fn may_be_refused(request: &Parts) -> bool {
    let pairs = request.uri.query().unwrap_or_default().split('&');
    let mut names = pairs.map(|pair| pair.split_once('=').map_or(pair, |(name, _)| name));
    let is_header = |name: &str| UNSUPPORTED.iter().any(|it| it.header == Some(name));
    names.any(|name| name.contains('%') || UNSUPPORTED.iter().any(|it| it.name == name))
        || request.headers.keys().any(|name| is_header(name.as_str()))
}

fn route_of(method: &Method, path: &str) -> Option<&'static Route> {
    let method = if method == Method::HEAD { "GET" } else { method.as_str() };
    let path = path.strip_prefix("/v1/")?;
    let leads = |own: &str| {
        path.strip_prefix(own).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
    };
    ROUTES.iter().find(|route| route.method == method && route.paths.split(' ').any(leads))
}

impl Unsupported {
    /// `given` says where the request has this value.
    fn admit(&self, given: &str, value: &str, is_read: bool) -> Result<(), ApiError> {
        let is = |known: &&str| known.eq_ignore_ascii_case(value);
        if self.neutral.iter().any(is) || is_read && self.wildcard.iter().any(is) {
            return Ok(());
        }
        let text = format!("{given} is not implemented for {value:?}: {}", self.why);
        Err(ApiError::new(self.status, text))
    }
}
