//! The client of the agent's HTTP interface: HTTP/1.1, one connection per request.

mod environment;
mod heartbeats;
mod hidden;
mod watching;

use std::error::Error;
use std::io::{self, ErrorKind, Read};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use http_body_util::{BodyExt, Full};
use hyper::body::{Bytes, Incoming};
use hyper::client::conn::http1;
use hyper::header::{self, HeaderValue};
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use tidings_proto::base::searched;
use tidings_server::api::members::NODE_HEADER;
use tidings_server::failure::{ErrorCode, Failure};
use tidings_server::outbound::dial;
use tidings_server::outbound::{ClientTls, Stream};
use tidings_server::text;
use tokio::runtime::Runtime;

use self::environment::{AGENT, CONSUL, Peer, bearer};
use self::heartbeats::Heartbeats;
pub(crate) use self::hidden::IfHidden;
pub(crate) use self::watching::{Known, Update};
use crate::output::plain;

const CONNECT_WAIT: Duration = Duration::from_secs(3);
/// How long to wait for an answer. Longer than any request takes that has no timeout of its own.
const ANSWER_WAIT: Duration = Duration::from_secs(15);
/// How long to wait for each part of a download. The agent may first serve other large answers.
const DOWNLOAD_WAIT: Duration = Duration::from_secs(90);

const SESSION: &str = "x-tidings-session";

/// Characters that need no escape in a path segment.
const SEGMENT: &AsciiSet =
    &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~').remove(b':');

/// An agent at an address.
#[derive(Clone, Debug)]
pub(crate) struct Client {
    /// `HOST:PORT`
    authority: String,
    peer: &'static Peer,
    tls: Option<ClientTls>,
    answer_wait: Duration,
    token: Option<HeaderValue>,
    /// The client session: sent with each request, and replaced by the one in the answer.
    session: Option<Arc<Mutex<String>>>,
    /// Where a stream resumes.
    last_event_id: Option<String>,
    /// The parameters that lead each request to another site.
    site: Option<String>,
    if_hidden: IfHidden,
    /// Whether the last answer to any clone has refused it under ACLs.
    was_denied: Arc<AtomicBool>,
}

/// A complete answer.
#[derive(Debug)]
pub(crate) struct Answer {
    pub(crate) status: StatusCode,
    pub(crate) headers: header::HeaderMap,
    pub(crate) body: Bytes,
}

impl Answer {
    /// The body of a successful answer. Any other is a failure with the agent's text.
    pub(crate) fn into_body(self) -> Result<Bytes, Failure> {
        if self.status.is_success() { Ok(self.body) } else { Err(self.refusal()) }
    }

    /// A failed request as a failure of the command: a bad request is misuse.
    pub(crate) fn refusal(&self) -> Failure {
        let text = Vec::from_iter(String::from_utf8_lossy(&self.body).trim().lines().map(plain));
        let text = if text.is_empty() { self.status.to_string() } else { text.join("\n") };
        match (self.status, self.code()) {
            (StatusCode::BAD_REQUEST | StatusCode::PAYLOAD_TOO_LARGE, _) => Failure::Misuse(text),
            (_, Some(code)) => Failure::Refused(code, text),
            (_, None) => Failure::Failed(text),
        }
    }

    /// An agent of 0.9 sends no code, but begins its text with words that never change.
    pub(crate) fn code(&self) -> Option<ErrorCode> {
        if let Some(name) = self.headers.get(ErrorCode::HEADER) {
            return ErrorCode::named(name.as_bytes());
        }
        let fixed = [
            (searched::DENIED, ErrorCode::Denied),
            (searched::ACL_NOT_FOUND, ErrorCode::UnknownToken),
            (searched::NO_QUORUM, ErrorCode::NoQuorum),
            (searched::OUTCOME_UNKNOWN, ErrorCode::OutcomeUnknown),
        ];
        let found = fixed.into_iter().find(|(words, _)| self.body.starts_with(words.as_bytes()));
        found.filter(|_| !self.status.is_success()).map(|(_, code)| code)
    }
}

impl Client {
    /// Takes `https://HOST:PORT`, `http://HOST:PORT` or `HOST:PORT`.
    pub(crate) fn new(url: &str) -> Result<Client, Failure> {
        Client::of(&AGENT, url)
    }

    /// The same for an agent of Consul, with only the variables that its own commands read.
    pub(crate) fn consul(url: &str) -> Result<Client, Failure> {
        Client::of(&CONSUL, url)
    }

    fn of(peer: &'static Peer, url: &str) -> Result<Client, Failure> {
        let tidy = text::word(url);
        let secure = tidy.strip_prefix("https://");
        let authority = secure.or(tidy.strip_prefix("http://")).unwrap_or(&tidy);
        let authority = authority.trim_end_matches('/').to_owned();
        let fits = authority.rsplit_once(':').is_some_and(|(host, port)| {
            !host.is_empty() && !host.contains(['/', '@', ' ']) && port.parse::<u16>().is_ok()
        });
        if !fits {
            return Err(Failure::Misuse(format!(
                "{} {url:?}: expected http://HOST:PORT such as http://127.0.0.1:8500, or \
                 https://HOST:PORT",
                peer.flag
            )));
        }
        let (tls, token) = (secure.map(|_| peer.tls()).transpose()?, peer.token()?);
        Ok(Client {
            authority,
            peer,
            tls,
            answer_wait: ANSWER_WAIT,
            token,
            session: None,
            last_event_id: None,
            site: None,
            if_hidden: IfHidden::GoOn,
            was_denied: Arc::default(),
        })
    }

    /// The same agent, with another token than that of the environment.
    pub(crate) fn with_token(&self, token: &str) -> Result<Client, Failure> {
        Ok(Client { token: bearer("the token", token)?, ..self.clone() })
    }

    /// The same address over HTTPS, with other authorities than those of the environment. The client
    /// shows the certificate and key of `own` unless the environment has some.
    pub(crate) fn trusting(
        self,
        authorities: std::path::PathBuf,
        own: Option<[std::path::PathBuf; 2]>,
    ) -> Result<Client, Failure> {
        let own = self.peer.pair().or(own);
        let pair = own.as_ref().map(|[certificate, key]| (&**certificate, &**key));
        let tls = ClientTls::read(Some(&authorities), pair).map_err(Failure::Failed)?;
        Ok(Client { tls: Some(tls), ..self })
    }

    /// `HOST:PORT`
    pub(crate) fn authority(&self) -> &str {
        &self.authority
    }

    /// The same agent, for a request that may take `timeout` longer.
    pub(crate) fn with_extra_timeout(&self, timeout: Option<Duration>) -> Client {
        let answer_wait = ANSWER_WAIT + timeout.unwrap_or(ANSWER_WAIT);
        Client { answer_wait, ..self.clone() }
    }

    /// The same agent, for a request that writes many keys at the pace of gossip.
    pub(crate) fn patient(&self) -> Client {
        self.with_extra_timeout(Some(Duration::from_secs(24 * 3600)))
    }

    /// The same agent, with a client session.
    pub(crate) fn in_session(&self, session: Option<String>) -> Client {
        Client { session: session.map(|text| Arc::new(Mutex::new(text))), ..self.clone() }
    }

    /// The same agent, which passes all requests on to this site, if there is one.
    pub(crate) fn in_site(&self, site: Option<&str>, allows_stale: bool) -> Client {
        let stale = if allows_stale { "&stale" } else { "" };
        Client { site: site.map(|site| format!("dc={}{stale}", segment(site))), ..self.clone() }
    }

    pub(crate) fn has_site(&self) -> bool {
        self.site.is_some()
    }

    /// The session that the agent returned last.
    pub(crate) fn session(&self) -> Option<String> {
        self.session.as_ref()?.lock().ok().map(|text| text.clone())
    }

    pub(crate) async fn get(&self, path: &str) -> Result<Bytes, Failure> {
        self.call(Method::GET, path, Bytes::new()).await
    }

    pub(crate) async fn put(&self, path: &str, body: impl Into<Bytes>) -> Result<Bytes, Failure> {
        self.call(Method::PUT, path, body.into()).await
    }

    pub(crate) async fn delete(&self, path: &str) -> Result<Bytes, Failure> {
        self.call(Method::DELETE, path, Bytes::new()).await
    }

    /// Changes only the agent's own host, and returns the name of that with the body of the answer.
    pub(crate) async fn change_host(
        &self,
        method: Method,
        path: &str,
        body: impl Into<Bytes>,
    ) -> Result<(String, Bytes), Failure> {
        let answer = self.answer(method, path, body.into()).await?;
        Ok((self.host_in(&answer), answer.into_body()?))
    }

    /// The host that a request has changed. Its address stands in for a name that the agent withholds.
    pub(crate) fn host_in(&self, answer: &Answer) -> String {
        match answer.headers.get(NODE_HEADER) {
            Some(name) => plain(&String::from_utf8_lossy(name.as_bytes())),
            None => format!("the agent at {}", self.authority),
        }
    }

    /// Returns the body of a successful answer. Any other is a failure with the agent's text.
    pub(crate) async fn call(
        &self,
        method: Method,
        path: &str,
        body: Bytes,
    ) -> Result<Bytes, Failure> {
        self.answer(method, path, body).await?.into_body()
    }

    /// Returns the answer, whatever its status.
    pub(crate) async fn answer(
        &self,
        method: Method,
        path: &str,
        body: Bytes,
    ) -> Result<Answer, Failure> {
        let whole = async {
            let (head, body) = self.send(method, path, body).await?.into_parts();
            let body = body.collect().await.map_err(|error| self.failed(&error))?.to_bytes();
            Ok(Answer { status: head.status, headers: head.headers, body })
        };

        let answer = self.while_alive(self.in_time(whole)).await?;
        self.check_hidden(&answer).map(|()| answer)
    }

    /// Fails if the agent takes too long for this step.
    pub(crate) async fn in_time<T>(
        &self,
        step: impl Future<Output = Result<T, Failure>>,
    ) -> Result<T, Failure> {
        tokio::time::timeout(self.answer_wait, step).await.unwrap_or_else(|_| Err(self.late()))
    }

    /// Follows a stream of server-sent events.
    pub(crate) async fn events(&self, path: &str) -> Result<Events, Failure> {
        self.events_of(Method::GET, path, Bytes::new()).await
    }

    /// Follows the server-sent events with which the agent answers a request.
    pub(crate) async fn events_of(
        &self,
        method: Method,
        path: &str,
        body: Bytes,
    ) -> Result<Events, Failure> {
        let begun = async { self.successful(self.send(method, path, body).await?).await };
        let body = self.in_time(begun).await?;
        let (heartbeats, agent) = (Heartbeats::new(), self.clone());
        Ok(Events { body, buffer: Vec::new(), data: None, id: None, heartbeats, agent })
    }

    /// Reads a long answer as it arrives. This blocks, so it must be called outside a runtime.
    pub(crate) fn download(&self, path: &str) -> Result<Download, Failure> {
        let runtime = runtime()?;
        let asked = async {
            let response = self.send(Method::GET, path, Bytes::new()).await?;
            Ok::<_, Failure>((response.headers().clone(), self.successful(response).await?))
        };
        let answer = runtime.block_on(async { tokio::time::timeout(DOWNLOAD_WAIT, asked).await });
        let (headers, body) = answer.map_err(|_| self.late())??;
        Ok(Download { headers, body, unread: Bytes::new(), runtime })
    }

    /// The body of a successful answer, still unread.
    async fn successful(&self, response: Response<Incoming>) -> Result<Incoming, Failure> {
        let (head, body) = response.into_parts();
        if !head.status.is_success() {
            let body = body.collect().await.map(|body| body.to_bytes()).unwrap_or_default();
            return Err(Answer { status: head.status, headers: head.headers, body }.refusal());
        }

        self.warn_if_hidden(&head.headers);
        Ok(body)
    }

    async fn send(
        &self,
        method: Method,
        path: &str,
        body: Bytes,
    ) -> Result<Response<Incoming>, Failure> {
        let target = self.target(path)?;
        let stream = self.connect().await?;
        let (mut sender, connection) =
            http1::handshake(TokioIo::new(stream)).await.map_err(|error| self.failed(&error))?;
        let connection = tokio::spawn(connection);
        let mut request =
            Request::builder().method(method).uri(target).header(header::HOST, &self.authority);
        if let Some(token) = &self.token {
            request = request.header(header::AUTHORIZATION, token);
        }
        if let Some(session) = self.session() {
            request = request.header(SESSION, session);
        }
        if let Some(id) = &self.last_event_id {
            request = request.header("last-event-id", id);
        }
        let request = request
            .body(Full::new(body))
            .map_err(|error| Failure::Failed(format!("{path:?}: {error}")))?;
        let response = match sender.send_request(request).await {
            Ok(response) => response,
            Err(error) if self.tls.is_none() => {
                let advice = "check that it runs, and that this is its HTTP port";
                return Err(self.failed(&format!("{error}; {advice}")));
            }
            Err(error) => {
                // TLS 1.3 refuses a client certificate after the handshake, perhaps before the request.
                drop(sender);
                let error = connection.await.ok().and_then(Result::err).unwrap_or(error);
                return Err(self.failed_in_tls(&error));
            }
        };

        let has_acls = response.headers().contains_key("x-consul-default-acl-policy");
        self.was_denied
            .store(has_acls && response.status() == StatusCode::FORBIDDEN, Ordering::Relaxed);
        self.keep_session(&response);
        Ok(response)
    }

    fn target(&self, path: &str) -> Result<String, Failure> {
        let Some(site) = &self.site else { return Ok(path.to_owned()) };
        // These routes would act in the agent's own site.
        if path.starts_with("/v1/tidings/") || path.starts_with("/v1/agent/") {
            return Err(Failure::Misuse(
                "--dc: this works only in the agent's own site".to_owned(),
            ));
        }
        Ok(format!("{path}{}{site}", if path.contains('?') { '&' } else { '?' }))
    }

    async fn connect(&self) -> Result<Box<dyn Stream>, Failure> {
        let stream = tokio::time::timeout(CONNECT_WAIT, dial(&self.authority))
            .await
            .map_err(|_| self.failed(&"no connection in time"))?
            .map_err(|error| match error.kind() {
                ErrorKind::ConnectionRefused => self.failed(&self.peer.absent),
                _ => self.failed(&error),
            })?;
        let _ = stream.set_nodelay(true);
        let Some(tls) = &self.tls else { return Ok(Box::new(stream)) };
        tokio::time::timeout(ANSWER_WAIT, Box::pin(tls.start(stream, &self.authority)))
            .await
            .map_err(|_| self.failed(&"no handshake in time"))?
            .map_err(|error| self.failed_in_tls(&error))
    }

    fn failed_in_tls(&self, mut error: &dyn Error) -> Failure {
        while let Some(cause) = error.source() {
            error = cause;
        }
        self.failed(&self.peer.explain(&error.to_string()))
    }

    fn keep_session(&self, response: &Response<Incoming>) {
        let text = response.headers().get(SESSION).and_then(|text| text.to_str().ok());
        if let (Some(text), Some(session)) = (text, &self.session)
            && let Ok(mut session) = session.lock()
        {
            text.clone_into(&mut session);
        }
    }

    pub(crate) fn late(&self) -> Failure {
        self.failed(&"no answer in time; check whether its process is stopped or overloaded")
    }

    pub(crate) fn failed(&self, reason: &dyn std::fmt::Display) -> Failure {
        let scheme = if self.tls.is_some() { "https" } else { "http" };
        Failure::Failed(format!("{} at {scheme}://{}: {reason}", self.peer.noun, self.authority))
    }
}

/// The body of a long answer.
pub(crate) struct Download {
    pub(crate) headers: header::HeaderMap,
    body: Incoming,
    unread: Bytes,
    runtime: Runtime,
}

impl Read for Download {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.unread.is_empty() {
            let next = async { tokio::time::timeout(DOWNLOAD_WAIT, self.body.frame()).await };
            let Some(frame) = self.runtime.block_on(next)? else { return Ok(0) };
            self.unread = frame.map_err(io::Error::other)?.into_data().unwrap_or_default();
        }
        self.unread.split_to(buffer.len().min(self.unread.len())).as_ref().read(buffer)
    }
}

/// A runtime for requests on this thread.
pub(crate) fn runtime() -> Result<Runtime, Failure> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.map_err(|error| Failure::Failed(format!("cannot start the async runtime: {error}")))
}

/// A running stream of events.
pub(crate) struct Events {
    body: Incoming,
    buffer: Vec<u8>,
    /// The fields of an event that is still incomplete.
    data: Option<Vec<u8>>,
    id: Option<String>,
    heartbeats: Heartbeats,
    agent: Client,
}

impl Events {
    /// Returns the next JSON object. The caller expects one, so an end is a failure, and so is
    /// an agent that sends not even heartbeats.
    pub(crate) async fn next(&mut self) -> Result<Vec<u8>, Failure> {
        let mut searched = 0;
        loop {
            while let Some(end) = self.buffer[searched..].iter().position(|b| *b == b'\n') {
                let line: Vec<u8> = self.buffer.drain(..=searched + end).collect();
                searched = 0;
                if let Some(data) = line.strip_prefix(b"data:") {
                    self.data = Some(data.trim_ascii().to_vec());
                } else if let Some(id) = line.strip_prefix(b"id:") {
                    self.id = Some(String::from_utf8_lossy(id.trim_ascii()).into_owned());
                } else if line.trim_ascii().is_empty() {
                    self.agent.last_event_id = self.id.take().or(self.agent.last_event_id.take());
                    if let Some(data) = self.data.take() {
                        return Ok(data);
                    }
                }
            }
            searched = self.buffer.len();
            let frame = tokio::select! {
                frame = self.body.frame() => frame.and_then(Result::ok),
                missed = self.heartbeats.missed() => return Err(self.agent.failed(&missed)),
            };
            let frame = frame.ok_or_else(|| self.agent.failed(&"the stream ended"))?;
            self.heartbeats = Heartbeats::new();
            if let Some(data) = frame.data_ref() {
                self.buffer.extend_from_slice(data);
            }
        }
    }
}

/// Escapes text for one segment of a path.
pub(crate) fn segment(text: &str) -> String {
    utf8_percent_encode(text, SEGMENT).to_string()
}

/// Escapes bytes for one segment of a path.
pub(crate) fn segment_of_bytes(bytes: &[u8]) -> String {
    percent_encoding::percent_encode(bytes, SEGMENT).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_checked() {
        assert!(Client::new("http://127.0.0.1:8500/").is_ok());
        assert!(Client::new("localhost:8500").is_ok());
        for bad in ["", "http://", "https://a", "http://a", "a:x", "http://a:1/b"] {
            assert!(Client::new(bad).is_err(), "{bad:?}");
        }
    }

    #[test]
    fn keys_of_any_bytes_fit_a_path() {
        assert_eq!(segment_of_bytes(b"a/b\xff %"), "a%2Fb%FF%20%25");
    }
}
