//! Asks the issuers in turn: first for a renewal, which needs no token, and then for an enrolment.

use std::path::{Path, PathBuf};
use std::time::Duration;

use http_body_util::{BodyExt, Full, Limited};
use hyper::body::Bytes;
use hyper::header::{HOST, HeaderValue};
use hyper::{Request, StatusCode};
use tidings::signatures::enrolment::Applicant;
use tokio::task::JoinSet;

use crate::config::Settings;
use crate::config::access::TlsSettings;
use crate::outbound::ClientTls;
use crate::text;

pub type Call = Request<Full<Bytes>>;

/// The way to the issuers. Tests have one without sockets.
pub trait Transport: Send + Sync + 'static {
    fn send(
        &self,
        addr: &str,
        call: Call,
    ) -> impl Future<Output = Result<(StatusCode, Bytes), String>> + Send;
}

/// It reads the files for TLS at each request, so that it follows their renewal.
pub struct Https(pub(super) TlsSettings);

impl Transport for Https {
    async fn send(&self, addr: &str, call: Call) -> Result<(StatusCode, Bytes), String> {
        let (client, mut connections) = (ClientTls::of_agent(&self.0)?, JoinSet::new());
        let response = client.send(addr, call, &mut connections).await;
        let (head, body) = response.map_err(|error| error.to_string())?.into_parts();
        let body = Limited::new(body, ANSWER_BYTES_MAX).collect().await;
        Ok((head.status, body.map_err(|error| error.to_string())?.to_bytes()))
    }
}

pub(super) struct Issuers<T> {
    transport: T,
    addrs: Vec<String>,
    token_file: Option<PathBuf>,
}

/// Why there is no new certificate.
pub(super) struct Refusal {
    pub(super) text: String,
    /// Waiting will not help.
    pub(super) is_final: bool,
}

impl<T: Transport> Issuers<T> {
    pub(super) fn new(settings: &Settings, transport: T) -> Issuers<T> {
        let enrolment = settings.signatures.enrolment.clone();
        Issuers { transport, addrs: enrolment.issuers, token_file: enrolment.token_file }
    }

    pub(super) async fn ask(
        &self,
        applicant: &mut Applicant,
        clock: &(dyn Fn() -> u64 + Sync),
    ) -> Result<(), Refusal> {
        let (mut refusals, mut enrol_at) = (Vec::new(), Vec::new());
        for addr in &self.addrs {
            if applicant.lifetime().is_some() {
                let Err(refusal) = self.ask_one(addr, None, applicant, clock).await else {
                    return Ok(());
                };
                enrol_at.extend(refusal.is_final.then_some(addr));
                refusals.push(refusal);
            } else {
                enrol_at.push(addr);
            }
        }
        for addr in enrol_at {
            let asked = match read_token(self.token_file.as_deref()) {
                Ok(token) => self.ask_one(addr, Some(token), applicant, clock).await,
                Err(text) => Err(Refusal { text, is_final: true }),
            };
            let Err(refusal) = asked else { return Ok(()) };
            refusals.push(refusal);
        }
        let is_final = refusals.iter().all(|refusal| refusal.is_final);
        let mut texts: Vec<String> = refusals.into_iter().map(|refusal| refusal.text).collect();
        texts.dedup();
        Err(Refusal { text: texts.join("; "), is_final })
    }

    async fn ask_one(
        &self,
        addr: &str,
        token: Option<HeaderValue>,
        applicant: &mut Applicant,
        clock: &(dyn Fn() -> u64 + Sync),
    ) -> Result<(), Refusal> {
        let failed = |why: String| {
            let why = why.trim_start_matches(&format!("{addr}: "));
            Refusal { text: format!("{addr}: {why}"), is_final: false }
        };
        let call = match token {
            Some(token) => Request::put("/v1/tidings/enrol").header("x-consul-token", token),
            None => Request::put("/v1/tidings/renew"),
        };
        let call = call.header(HOST, addr).body(Full::from(applicant.application(clock())));
        let call = call.map_err(|error| failed(error.to_string()))?;
        let answer = tokio::time::timeout(ANSWER_WAIT, self.transport.send(addr, call)).await;
        let answer = answer.unwrap_or_else(|_| Err(format!("no answer within {ANSWER_WAIT:?}")));
        let (status, body) = answer.map_err(failed)?;
        let body = String::from_utf8_lossy(&body);
        if status == StatusCode::OK {
            return applicant.accept(&body, clock()).map_err(failed);
        }
        let reason: String = body.chars().filter(|c| !c.is_control()).take(REASON_MAX).collect();
        let is_final = matches!(status, StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN);
        Err(Refusal { is_final, ..failed(format!("{} {reason}", status.as_u16())) })
    }
}

/// An error shows neither the content nor the path, which may be the token by mistake.
pub(super) fn read_token(file: Option<&Path>) -> Result<HeaderValue, String> {
    let refused = |why: &str| format!("enrol_token_file: {why}");
    let file = file.filter(|it| it.is_file()).ok_or_else(|| refused("no such file"))?;
    #[cfg(unix)]
    {
        let found = file.metadata().map_err(|error| refused(&error.to_string()))?;
        let mode = std::os::unix::fs::MetadataExt::mode(&found) & 0o777;
        if mode & 0o027 != 0 {
            return Err(refused(&format!("mode {mode:04o}: expected 0600 or 0640")));
        }
    }
    let content = text::read(file).map_err(|error| refused(&error.to_string()))?;
    let token = text::trim(&content);
    let is_token = (1..=TOKEN_BYTES_MAX).contains(&token.len())
        && token.bytes().all(|it| it.is_ascii_graphic());
    let value = HeaderValue::from_str(token).ok().filter(|_| is_token);
    let mut value = value.ok_or_else(|| refused("expected one token and nothing else"))?;
    value.set_sensitive(true);
    Ok(value)
}

const ANSWER_WAIT: Duration = Duration::from_secs(5);
/// An issuer leaves out the revocations that would make its answer longer.
const ANSWER_BYTES_MAX: usize = 8 << 20;
/// The characters of an issuer's reason that are reported.
const REASON_MAX: usize = 400;
const TOKEN_BYTES_MAX: usize = 1024;
