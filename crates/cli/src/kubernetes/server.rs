//! The client of the Kubernetes API: one verified connection for each request.

use std::path::{Path, PathBuf};
use std::time::Duration;

use http_body_util::{BodyExt, Full, Limited};
use hyper::body::{Bytes, Incoming};
use hyper::header::{self, HeaderValue};
use hyper::{Method, Request, StatusCode};
use serde::Deserialize;
use tidings_server::failure::Failure;
use tidings_server::outbound::{self, Trust, Verification};
use tidings_server::text;
use tokio::task::JoinSet;
use tokio::time::timeout;
use url::Url;

use super::Flags;

/// The largest page or event. A larger one is an error.
pub(super) const ANSWER_BYTES_MAX: usize = 64 << 20;
/// A longer `Retry-After` counts as this long.
const RETRY_AFTER_MAX: Duration = Duration::from_secs(600);
/// The rest of a server's message is not logged.
const MESSAGE_CHARS_MAX: usize = 400;

#[derive(Clone)]
pub(super) struct Server {
    /// `HOST:PORT`
    authority: String,
    server_name: Option<String>,
    token_file: PathBuf,
    ca_file: PathBuf,
}

/// A request that has failed.
#[derive(Debug)]
pub(super) struct Problem {
    /// `None` if the server has not answered.
    pub(super) status: Option<StatusCode>,
    pub(super) retry_after: Duration,
    pub(super) text: String,
}

impl Problem {
    pub(super) fn new(text: impl ToString) -> Problem {
        Problem { status: None, retry_after: Duration::ZERO, text: text.to_string() }
    }
}

/// The body of an answer, with the connection that feeds it.
pub(super) struct Answer {
    pub(super) body: Incoming,
    _connection: JoinSet<hyper::Result<()>>,
}

impl Server {
    /// Fails if the address or one of the files cannot be used.
    pub(super) fn new(flags: &Flags) -> Result<Server, Failure> {
        let variable = |name| std::env::var(name).ok().filter(|value| !value.is_empty());
        let service = variable("KUBERNETES_SERVICE_HOST").zip(variable("KUBERNETES_SERVICE_PORT"));
        let server = Server {
            authority: authority(flags.server.as_deref(), service).map_err(Failure::Misuse)?,
            server_name: flags.tls_server_name.as_deref().map(text::word),
            token_file: text::path(&flags.token_file),
            ca_file: text::path(&flags.ca_file),
        };
        let usable = server.authorities().and(server.token());
        usable.map_err(|problem| Failure::Misuse(problem.text))?;
        Ok(server)
    }

    pub(super) fn authority(&self) -> &str {
        &self.authority
    }

    /// Returns the whole body of a successful answer.
    pub(super) async fn call(
        &self,
        method: Method,
        path: &str,
        patch: Bytes,
        wait: Duration,
    ) -> Result<Bytes, Problem> {
        within(wait, async { self.open(method, path, patch).await?.whole().await }).await
    }

    /// Returns a successful answer before its body has arrived. The caller limits the time.
    pub(super) async fn open(
        &self,
        method: Method,
        path: &str,
        patch: Bytes,
    ) -> Result<Answer, Problem> {
        let mut request = Request::builder()
            .uri(path)
            .header(header::HOST, &self.authority)
            .header(header::USER_AGENT, concat!("tidings-reporter/", env!("CARGO_PKG_VERSION")))
            .header(header::ACCEPT, "application/json")
            .header(header::AUTHORIZATION, self.token()?);
        if method == Method::PATCH {
            request =
                request.header(header::CONTENT_TYPE, "application/strategic-merge-patch+json");
        }
        let request = request.method(method).body(Full::new(patch)).map_err(Problem::new)?;
        let (pem, mut connection) = (self.authorities()?, JoinSet::new());
        let server_name = self.server_name.as_deref();
        let tls = Verification { trust: Trust::Authorities(&pem), server_name };
        let response = outbound::send(&self.authority, Some(tls), request, &mut connection).await;
        let (head, body) = response.map_err(Problem::new)?.into_parts();
        let answer = Answer { body, _connection: connection };
        if head.status.is_success() {
            return Ok(answer);
        }
        let asked = head.headers.get(header::RETRY_AFTER).and_then(|value| value.to_str().ok());
        let asked = asked.and_then(|value| retry_after(value, jiff::Timestamp::now()));
        // The status is the cause, also if its explanation is cut off.
        let text = self.explain(head.status, &answer.whole().await.unwrap_or_default());
        Err(Problem { status: Some(head.status), retry_after: asked.unwrap_or_default(), text })
    }

    /// The kubelet replaces both files from time to time, so they are read for each request.
    fn token(&self) -> Result<HeaderValue, Problem> {
        let unusable = |why: &dyn ToString| unusable("--token-file", &self.token_file, why);
        let file = text::read(&self.token_file).map_err(|error| unusable(&error))?;
        let token = text::trim(&file);
        let is_token = !token.is_empty() && token.bytes().all(|byte| byte.is_ascii_graphic());
        let value = HeaderValue::try_from(format!("Bearer {token}")).ok().filter(|_| is_token);
        let mut value = value.ok_or_else(|| unusable(&"expected one token without spaces"))?;
        value.set_sensitive(true);
        Ok(value)
    }

    fn authorities(&self) -> Result<String, Problem> {
        let pem = text::read(&self.ca_file);
        let checked = pem.and_then(|pem| outbound::check_authorities(&pem).map(|()| pem));
        checked.map_err(|error| unusable("--ca-file", &self.ca_file, &error))
    }

    fn explain(&self, status: StatusCode, body: &[u8]) -> String {
        #[derive(Deserialize)]
        struct Status {
            message: String,
        }
        let message = serde_json::from_slice::<Status>(body)
            .map_or_else(|_| String::from_utf8_lossy(body).into_owned(), |it| it.message);
        let message: String = message.trim().chars().take(MESSAGE_CHARS_MAX).collect();
        match status {
            StatusCode::UNAUTHORIZED => format!(
                "{status}: the API server does not accept the token in {}; check that its \
                 ServiceAccount exists, and that the token is current and of this cluster",
                self.token_file.display()
            ),
            StatusCode::FORBIDDEN => format!(
                "{status}: {message}; the account needs `list` and `watch` on nodes and `patch` \
                 on nodes/status: apply packaging/kubernetes/reporter"
            ),
            _ => format!("{status}: {message}"),
        }
    }
}

impl Answer {
    async fn whole(self) -> Result<Bytes, Problem> {
        let Answer { body, _connection } = self;
        let body = Limited::new(body, ANSWER_BYTES_MAX).collect().await;
        Ok(body.map_err(Problem::new)?.to_bytes())
    }
}

pub(super) async fn within<T>(
    wait: Duration,
    request: impl Future<Output = Result<T, Problem>>,
) -> Result<T, Problem> {
    let late = |_| Err(Problem::new(format!("no answer within {} s", wait.as_secs())));
    timeout(wait, request).await.unwrap_or_else(late)
}

fn unusable(flag: &str, file: &Path, why: &dyn ToString) -> Problem {
    Problem::new(format!("{flag} {}: {}", file.display(), why.to_string()))
}

/// `HOST:PORT` from the flag, or else from the host and port that each pod gets.
fn authority(flag: Option<&str>, service: Option<(String, String)>) -> Result<String, String> {
    let (source, url) = match (flag, service) {
        (Some(url), _) => ("--server", text::word(url)),
        (None, Some((host, port))) => {
            let is_ipv6 = host.parse::<std::net::Ipv6Addr>().is_ok();
            let host = if is_ipv6 { format!("[{host}]") } else { host };
            ("KUBERNETES_SERVICE_HOST and _PORT", format!("https://{host}:{port}"))
        }
        (None, None) => {
            let text = "KUBERNETES_SERVICE_HOST and KUBERNETES_SERVICE_PORT are not both set: \
                        outside a pod, expected --server https://HOST:PORT";
            return Err(text.to_owned());
        }
    };
    // A user, a path or a query would be ignored, so they are refused.
    let is_bare = |url: &Url| url.as_str() == format!("{}/", url.origin().ascii_serialization());
    let parsed = Url::parse(&url).ok().filter(|url| url.scheme() == "https" && is_bare(url));
    let found = parsed.and_then(|it| Some(format!("{}:{}", it.host()?, it.port().unwrap_or(443))));
    found.ok_or_else(|| format!("{source} {url:?}: expected https://HOST:PORT"))
}

/// The header has seconds or a date (RFC 9110, 10.2.3).
fn retry_after(value: &str, now: jiff::Timestamp) -> Option<Duration> {
    let date = || jiff::fmt::rfc2822::DateTimeParser::new().parse_timestamp(value).ok();
    let until_date = || Duration::try_from(date()?.duration_since(now)).ok();
    let wait = value.trim().parse().ok().map(Duration::from_secs).or_else(until_date)?;
    Some(wait.min(RETRY_AFTER_MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_address_comes_from_the_flag_or_the_pod_and_needs_tls() {
        let pod = |host: &str| Some((host.to_owned(), "443".to_owned()));
        assert_eq!(authority(None, pod("10.96.0.1")).unwrap(), "10.96.0.1:443");
        assert_eq!(authority(None, pod("fd00::1")).unwrap(), "[fd00::1]:443");
        assert_eq!(authority(Some(" https://API.test/"), pod("x")).unwrap(), "api.test:443");
        assert_eq!(authority(Some("https://[::1]:6443"), None).unwrap(), "[::1]:6443");
        for bad in ["", "a:1", "http://a:1", "https://a/b", "https://u@a", "https://a?b"] {
            assert!(authority(Some(bad), None).unwrap_err().starts_with("--server"), "{bad}");
        }
        assert!(authority(None, None).unwrap_err().contains("outside a pod"));
    }

    #[test]
    fn retry_after_is_seconds_or_a_date_and_has_a_limit() {
        let now = "2026-01-01T00:00:00Z".parse().unwrap();
        let seconds = |value| retry_after(value, now).map(|wait| wait.as_secs());
        assert_eq!(seconds("7"), Some(7));
        assert_eq!(seconds("Thu, 01 Jan 2026 00:00:09 GMT"), Some(9));
        assert_eq!(seconds("18446744073709551615"), Some(600));
        for ignored in ["", "-1", "soon", "Wed, 31 Dec 2025 00:00:00 GMT"] {
            assert_eq!(seconds(ignored), None, "{ignored}");
        }
    }
}
