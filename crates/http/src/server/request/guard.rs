//! Refuses HTTP requests of web pages, and requests without the necessary token.
//!
//! A web page that an operator opens can send requests to an agent on loopback. The check of `Host` stops
//! pages whose own name points to this address (DNS rebinding). The checks of `Sec-Fetch-Site` and `Origin`
//! stop all others. Other hosts, and other users of this host, need tokens.
//!
//! A token from the file passes by the method of the request. Under ACLs, the guard only finds the
//! rights of other callers, and the route checks them.

pub mod trials;

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use axum::body::{Body, HttpBody};
use axum::http::request::Parts;
use axum::http::uri::Authority;
use axum::http::{HeaderMap, HeaderValue, StatusCode, Uri, header};
use axum::response::{IntoResponse, Response};
use tidings_server::acl::{self, Acl, Rights};
use tidings_server::config::tokens::{Access, Token, Tokens, wrong};
use tidings_server::config::{Loaded, Settings};
use tidings_server::failure::ErrorCode;
use tidings_server::failure::Failure;
use tidings_server::tls::Tls;
use tokio::time::Instant;

use crate::server::message::body::body_until;
use crate::server::message::query::Query;
use crate::server::request::caller::{Caller, Secret};
use crate::server::request::pass::Pass;
use crate::server::request::routes::is_read;
use crate::server::{ApiError, App, SHARED_ADDRESS_GUIDE};

/// Orchestrators probe two of these without a token. The dashboard's files contain no data.
/// A renewal proves the key of its node in the body, and the succession is public.
const OPEN: [&str; 6] =
    ["/", "/ui", "/healthz", "/readyz", "/v1/tidings/renew", "/v1/tidings/succession"];
const OPEN_FOLDER: &str = "/ui/";
/// Pages of other sites may read these, and may link to the dashboard.
const READ_BY_ANY_SITE: [&str; 6] = ["/", "/ui", OPEN_FOLDER, "/healthz", "/readyz", "/metrics"];
/// Its keys, its backups and its conflicts.
const STORE: &str = "/v1/tidings/store";
pub(crate) const TRANSACTIONS: &str = "/v1/txn";
/// Its parameter `token` names a write.
pub(crate) const RECEIPTS: &str = "/v1/tidings/receipt";
/// The body of a refused request is read if it is this short and arrives in time.
const REFUSED_BYTES_MAX: u64 = 64 * 1024;
const REFUSED_WAIT: Duration = Duration::from_secs(2);

/// The rules of a running agent. A reload replaces them.
#[derive(Debug)]
pub struct Guard {
    /// Names in `Host` that are accepted beside IP addresses and `localhost`.
    hosts: Vec<String>,
    /// Whether any name without a dot is accepted too, as containers have. No web site has one.
    takes_short_names: bool,
    /// `None`: only direct requests over loopback are answered, and they need no token.
    tokens: Option<Tokens>,
    /// The whole file, which can also have only lines that matter under ACLs.
    file: Option<Tokens>,
    /// Whether the Redis port has users. Their passwords would be useless if HTTP served the store
    /// to everybody.
    guards_store: bool,
}

impl Guard {
    /// `running` has the addresses that the agent listens on.
    pub fn new(loaded: &Loaded, running: &Settings) -> Result<Guard, Failure> {
        let file = Tokens::load(loaded, running)?;
        Ok(Guard {
            hosts: loaded.settings.http_hosts.clone(),
            takes_short_names: running.is_dev,
            tokens: file.clone().filter(|file| file.guards(running)),
            file,
            guards_store: loaded.settings.redis_users.is_some(),
        })
    }

    pub(crate) fn tokens(&self) -> Option<Tokens> {
        self.tokens.clone()
    }

    pub fn file(&self) -> Option<Tokens> {
        self.file.clone()
    }

    /// Whether the same tokens open both.
    pub(crate) fn has_tokens_of(&self, other: &Guard) -> bool {
        self.file == other.file
    }

    /// As an agent without ACLs and TLS does.
    fn check(&self, request: &Parts) -> Result<(), ApiError> {
        self.admit(request, &self.caller(request), needed(request, false), None, &Tls::default())
    }

    /// Without ACLs, the token that allows most counts.
    fn caller(&self, request: &Parts) -> Caller {
        let Some(tokens) = &self.tokens else { return Caller::trusted() };
        let secrets = presented(request).map(Secret::new);
        let best = secrets.map(|it| (tokens.access_of(it.hash), it)).max_by_key(|it| it.0);
        let (access, secret) = best.unzip();
        Caller::new(
            secret,
            access.flatten().map(|access| acl::Caller {
                rights: Rights::of_access(access),
                accessor: format!("file:{access}").into(),
                file: Some(access),
                expires_ms: None,
            }),
        )
    }

    fn admit(
        &self,
        request: &Parts,
        caller: &Caller,
        needed: Access,
        acl: Option<&Acl>,
        tls: &Tls,
    ) -> Result<(), ApiError> {
        let (path, headers) = (request.uri.path(), &request.headers);
        let host = self.check_host(headers, &request.uri, caller.has_token(), tls)?;
        if !READ_BY_ANY_SITE.contains(&path) {
            check_site(headers, host)?;
        }
        if is_open(path) {
            return Ok(());
        }
        let is_anonymous = caller.known().is_some_and(|known| *known.accessor == *acl::ANONYMOUS);
        let is_unguarded = self.tokens.is_none()
            && acl.is_none_or(|acl| {
                acl.allows_by_default() && (caller.secret().is_none() || is_anonymous)
            });
        // Otherwise another member could open an agent that its own file guards, by announcing `allow`.
        let needs_token = is_anonymous && self.tokens.is_some() && acl.is_some_and(Acl::follows);
        let is_for_all = is_unguarded || is_anonymous && acl.is_some_and(Acl::allows_by_default);
        let refused = if is_for_all && self.guards_store && path.starts_with(STORE) {
            "the store needs a token, because its Redis port has passwords: send an ACL token or \
             one from the file of --http-tokens, which commands take from TIDINGS_TOKEN"
                .to_owned()
        } else if is_unguarded {
            let Some(name) = proxy_header(headers) else { return Ok(()) };
            format!(
                "a request with the header {name} came through a proxy and needs a token: \
                 expected an agent with --http-tokens FILE; see {SHARED_ADDRESS_GUIDE}"
            )
        } else if acl.is_some() && !needs_token || caller.has_token() {
            return check_line(caller, needed, acl.is_some());
        } else if caller.secret().is_none() {
            format!(
                "expected a {} token: Authorization: Bearer TOKEN, or TIDINGS_TOKEN for commands; \
                 for clients without tokens, see {SHARED_ADDRESS_GUIDE}",
                needed.max(Access::Read)
            )
        } else {
            "unknown token: expected one from the agent's --http-tokens file".into()
        };
        // Clients of Consul expect 403, also where there is no token at all.
        Err(ApiError::new(StatusCode::FORBIDDEN, refused).coded(ErrorCode::NeedsToken))
    }

    /// Returns the header. Only programs leave it out: browsers always send one.
    fn check_host<'a>(
        &self,
        headers: &'a HeaderMap,
        uri: &Uri,
        has_token: bool,
        tls: &Tls,
    ) -> Result<Option<&'a HeaderValue>, ApiError> {
        let mut hosts = headers.get_all(header::HOST).iter();
        let host = hosts.next();
        if hosts.next().is_some() {
            return Err(ApiError::bad("two Host headers: expected one"));
        }
        let in_header = host.map(HeaderValue::as_bytes);
        let in_uri = uri.authority().map(|authority| authority.as_str().as_bytes());
        let stranger = in_header.into_iter().chain(in_uri).find(|host| !self.knows(host, tls));
        match stranger.filter(|_| !has_token) {
            None => Ok(host),
            Some(host) => {
                let text = format!(
                    "Host {:?}: expected an IP address, localhost, a name in http_hosts, or a \
                     valid token; see {SHARED_ADDRESS_GUIDE}",
                    String::from_utf8_lossy(host)
                );
                Err(ApiError::new(StatusCode::MISDIRECTED_REQUEST, text))
            }
        }
    }

    fn knows(&self, host: &[u8], tls: &Tls) -> bool {
        let Ok(authority) = Authority::try_from(host) else { return false };
        let name = authority.host();
        // The parser also accepts characters between the bracket of an IPv6 address and the port.
        let port = authority
            .as_str()
            .strip_prefix(name)
            .map(|rest| rest.strip_prefix(':').or(rest.is_empty().then_some("")));
        if !port.flatten().is_some_and(|port| port.bytes().all(|byte| byte.is_ascii_digit())) {
            return false;
        }
        let ip = name.strip_prefix('[').and_then(|name| name.strip_suffix(']')).unwrap_or(name);
        let known = |known: &str| known.eq_ignore_ascii_case(name);
        ip.parse::<IpAddr>().is_ok()
            || known("localhost")
            || self.takes_short_names && !name.contains('.')
            || self.hosts.iter().any(|h| known(h))
            || tls.has_name(name)
    }
}

pub(crate) async fn identify(app: &App, acl: Option<&Arc<Acl>>, request: &Parts) -> Caller {
    let Some(acl) = acl else {
        return app.guard.lock().caller(request);
    };
    let secret = presented(request).next().map(Secret::new);
    let token = secret.as_ref().map(|it| it.hash);
    let mut known = acl.resolve_aside(token).await;
    if known.is_none() && !is_open(request.uri.path()) {
        known = Box::pin(acl.resolve_or_sync(token)).await;
    }
    Caller::new(secret, known)
}

/// The caller of a change that is checked at the join.
pub(crate) fn unchecked(caller: &Caller, request: &Parts) -> Caller {
    caller.unchecked(presented(request).next().map(Secret::new))
}

/// Checks a request against the current rules.
pub(crate) fn check(
    app: &App,
    acl: Option<&Arc<Acl>>,
    request: &Parts,
    caller: &Caller,
    from: SocketAddr,
) -> Result<(), ApiError> {
    if caller.is_unknown() && caller.secret().is_some() && !is_open(request.uri.path()) {
        wrong::HTTP.note(from);
    }
    let guard = app.guard.lock();
    guard.admit(request, caller, needed_at(app, request), acl.map(Arc::as_ref), &app.tls)
}

/// What a request that has passed the check must keep until its answer is complete.
pub(crate) fn pass(app: &App, request: &Parts) -> Pass {
    let tokens = app.tokens.subscribe();
    let presented =
        if tokens.borrow().is_some() { presented(request).collect() } else { Vec::new() };
    let needed = (!is_open(request.uri.path())).then(|| needed_at(app, request));
    Pass { presented: presented.iter().map(|text| Token::of(text)).collect(), needed, tokens }
}

pub(crate) fn check_write(app: &App, caller: &Caller) -> Result<(), ApiError> {
    check_line(caller, Access::Write, app.acl().is_some())
}

/// Many clients read a refusal only after they have sent their body. Waiting for a long one would
/// let anyone occupy memory.
pub(crate) async fn refuse(refusal: ApiError, body: Body) -> Response {
    if is_short(&body) {
        let _ = body_until(body, 0, "", Instant::now() + REFUSED_WAIT).await;
    }
    refusal.into_response()
}

pub(crate) fn is_short(body: &Body) -> bool {
    body.size_hint().upper().is_some_and(|bytes| bytes <= REFUSED_BYTES_MAX)
}

/// Refuses a token from the file that allows too little.
fn check_line(caller: &Caller, needed: Access, has_acl: bool) -> Result<(), ApiError> {
    let why = match caller.line().filter(|access| *access < needed) {
        None => return Ok(()),
        Some(Access::Metrics) => {
            format!("this token can only read /metrics: expected a {needed} token")
        }
        Some(_) => "this token can only read: expected a write token".to_owned(),
    };
    Err(if has_acl {
        ApiError::denied_because(why)
    } else {
        ApiError::new(StatusCode::FORBIDDEN, why)
    })
}

fn needed_at(app: &App, request: &Parts) -> Access {
    // Only the body shows whether a transaction writes, so its handler calls `check_write`.
    needed(request, request.uri.path() == TRANSACTIONS && app.uses_consensus())
}

fn needed(request: &Parts, is_transaction: bool) -> Access {
    match is_read(&request.method, &request.uri) {
        true if request.uri.path() == "/metrics" => Access::Metrics,
        false if !is_transaction => Access::Write,
        _ => Access::Read,
    }
}

pub(crate) fn is_open(path: &str) -> bool {
    OPEN.contains(&path) || path.starts_with(OPEN_FOLDER)
}

/// Refuses requests that a browser sends for a page of another site.
fn check_site(headers: &HeaderMap, host: Option<&HeaderValue>) -> Result<(), ApiError> {
    let site = headers.get("sec-fetch-site");
    let foreign_site = site.is_some_and(|site| site != "same-origin" && site != "none");
    let origin = headers.get(header::ORIGIN).map(HeaderValue::as_bytes);
    let foreign_origin = origin.is_some_and(|origin| {
        let page = origin.windows(3).position(|w| w == b"://").map(|at| &origin[at + 3..]);
        let host = host.map(HeaderValue::as_bytes);
        !page.zip(host).is_some_and(|(page, host)| page.eq_ignore_ascii_case(host))
    });
    if foreign_site || foreign_origin {
        let text = "a web page of another site sent this request: expected a program, or a page of \
             this agent's address";
        return Err(ApiError::new(StatusCode::FORBIDDEN, text));
    }
    Ok(())
}

/// The header by which a proxy says for whom it asks.
fn proxy_header(headers: &HeaderMap) -> Option<&str> {
    let mut names = headers.keys().map(|name| name.as_str());
    names.find(|name| *name == "forwarded" || name.starts_with("x-forwarded-"))
}

/// All tokens of a request, in the order in which Consul looks for one.
fn presented(request: &Parts) -> impl Iterator<Item = Vec<u8>> {
    let headers = &request.headers;
    let bearer = headers.get_all(header::AUTHORIZATION).iter().filter_map(|value| {
        let (scheme, token) = value.as_bytes().split_at_checked("Bearer ".len())?;
        scheme.eq_ignore_ascii_case(b"Bearer ").then(|| token.trim_ascii().to_vec())
    });
    let consul = headers.get_all("x-consul-token").iter().map(|value| value.as_bytes().to_vec());
    let may_have_one = |query: &&str| query.contains("token") || query.contains('%');
    let query = request.uri.query().filter(may_have_one).map(Query::parse);
    let in_query = query.and_then(|query| query.bytes("token").map(<[u8]>::to_vec));
    let is_write =
        |it: &[u8]| str::from_utf8(it).is_ok_and(|it| it.parse::<tidings_proto::Token>().is_ok());
    let in_query = in_query.filter(|it| request.uri.path() != RECEIPTS || !is_write(it));
    in_query.into_iter().chain(consul).chain(bearer).filter(|token| !token.is_empty())
}

#[cfg(test)]
mod corpus;

#[cfg(test)]
mod tests {
    use axum::http::Request;

    use super::*;

    fn guard(hosts: &[&str], tokens: Option<&str>) -> Guard {
        let hosts = hosts.iter().map(|&host| host.to_owned()).collect();
        Guard {
            hosts,
            takes_short_names: false,
            tokens: tokens.map(|text| Tokens::parse(text).unwrap()),
            file: None,
            guards_store: false,
        }
    }

    /// The status of a refusal, or 200.
    fn status(guard: &Guard, method: &str, uri: &str, headers: &[(&str, &str)]) -> u16 {
        let mut request = Request::builder().method(method).uri(uri);
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        let (parts, ()) = request.body(()).unwrap().into_parts();
        guard.check(&parts).map_or_else(|fault| fault.status.as_u16(), |()| 200)
    }

    #[test]
    fn unlisted_host_names_are_refused() {
        let guard = guard(&["Tidings.example"], None);
        let with = |host: &str| status(&guard, "GET", "/v1/kv/k", &[("host", host)]);
        for host in
            ["127.0.0.1", "10.1.2.3:8500", "[::1]:8500", "LocalHost:1", "tidings.EXAMPLE:80"]
        {
            assert_eq!(with(host), 200, "{host}");
        }
        let strangers = ["evil.example", "localhost.evil.example", "127.0.0.1.evil.example:8500"];
        for host in strangers.into_iter().chain([
            "",
            "a b",
            "127.0.0.1,evil",
            "x@evil.example",
            "[::1].evil.example",
            "[::1]x:80",
        ]) {
            assert_eq!(with(host), 421, "{host:?}");
        }
        assert_eq!(status(&guard, "GET", "/v1/kv/k", &[]), 200, "browsers always send a Host");
        assert_eq!(status(&guard, "GET", "http://evil.example/v1/kv/k", &[("host", "[::1]")]), 421);
        let two = [("host", "localhost"), ("host", "localhost")];
        assert_eq!(status(&guard, "GET", "/v1/kv/k", &two), 400);
    }

    #[test]
    fn pages_of_other_sites_read_only_health_and_metrics() {
        let guard = guard(&[], None);
        let with = |path: &str, name: &str, value: &str| {
            status(&guard, "POST", path, &[("host", "localhost:8500"), (name, value)])
        };
        for (name, value, expected) in [
            ("sec-fetch-site", "none", 200),
            ("sec-fetch-site", "same-origin", 200),
            ("sec-fetch-site", "same-site", 403),
            ("sec-fetch-site", "cross-site", 403),
            ("origin", "http://localhost:8500", 200),
            ("origin", "http://localhost:3000", 403),
            ("origin", "http://evil.example", 403),
            ("origin", "null", 403),
        ] {
            assert_eq!(with("/v1/tidings/reload", name, value), expected, "{name}: {value}");
            for path in READ_BY_ANY_SITE {
                assert_eq!(with(path, name, value), 200, "{path} {name}: {value}");
            }
        }
    }

    #[test]
    fn tokens_are_read_from_all_places_where_clients_put_them() {
        let guard =
            guard(&[], Some("# for the dashboard\nread r+1-dashboard\n\n write w/2=-operators \n"));
        let with = |method: &str, name: &str, value: &str| {
            status(&guard, method, "/v1/kv/k", &[(name, value)])
        };
        for (name, read, write) in [
            ("authorization", "Bearer r+1-dashboard", "bearer w/2=-operators"),
            ("x-consul-token", "r+1-dashboard", "w/2=-operators"),
        ] {
            assert_eq!((with("GET", name, read), with("PUT", name, read)), (200, 403), "{name}");
            assert_eq!((with("GET", name, write), with("PUT", name, write)), (200, 200), "{name}");
            assert_eq!(with("GET", name, "Bearer other"), 403);
        }
        assert_eq!(status(&guard, "DELETE", "/v1/kv/k?token=w%2F2%3D-operators", &[]), 200);
        assert_eq!(status(&guard, "DELETE", "/v1/kv/k?token=r%2B1-dashboard", &[]), 403);
        assert_eq!(status(&guard, "GET", "/v1/kv/k?token=", &[]), 403);
        assert_eq!(status(&guard, "GET", "/metrics", &[]), 403);
        assert_eq!(status(&guard, "GET", "/healthz", &[]), 200);
        let anywhere = [("host", "evil.example"), ("x-consul-token", "r+1-dashboard")];
        assert_eq!(status(&guard, "GET", "/v1/kv/k", &anywhere), 200);
    }

    #[test]
    fn requests_through_a_proxy_need_a_token() {
        let open = guard(&[], None);
        let closed = guard(&[], Some("read r-proxy-0000"));
        for name in ["forwarded", "x-forwarded-for", "x-forwarded-proto"] {
            assert_eq!(status(&open, "GET", "/v1/kv/k", &[(name, "x")]), 403, "{name}");
            assert_eq!(status(&open, "GET", "/readyz", &[(name, "x")]), 200, "{name}");
            let with_token = [(name, "x"), ("x-consul-token", "r-proxy-0000")];
            assert_eq!(status(&closed, "GET", "/v1/kv/k", &with_token), 200, "{name}");
        }
    }

    #[test]
    fn a_bad_file_of_tokens_is_refused_without_its_content() {
        for text in ["s3cret", "read", "write s3cret s3cret", "admin s3cret", "read s3cr\u{e9}t"] {
            let refused = Tokens::parse(&format!("read aaaa-bbbb-cccc\n{text}\n")).unwrap_err();
            assert_eq!(refused, "\"read TOKEN\" or \"write TOKEN\" in line 2");
        }
        for (text, expected) in [
            ("read 1", "a random token of at least 12 characters in line 1"),
            ("read s3cret-s3cret\nwrite s3cret-s3cret", "a unique token in line 2"),
        ] {
            assert_eq!(Tokens::parse(text).unwrap_err(), expected);
        }
        assert!(Tokens::parse("# nothing\n").unwrap_err().contains("at least one"));
        let guard = guard(&[], Some("read s3cret-s3cret"));
        assert!(!format!("{guard:?}").contains("s3cret"));
    }
}
