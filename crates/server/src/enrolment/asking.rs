//! The requests of a host to its issuers.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use http_body_util::{BodyExt, Full, Limited};
use hyper::body::Bytes;
use hyper::header::{HOST, HeaderValue};
use hyper::http::request::Builder;
use hyper::{Request, StatusCode};
use serde::de::DeserializeOwned;
use tidings::signatures::enrolment::Applicant;
use tidings::{Node, Stopped};
use tokio::task::JoinSet;

use super::groups::{Edition, Handout, Notice};
use super::revoked::RevokedIssuers;
use crate::config::Settings;
use crate::config::access::TlsSettings;
use crate::outbound::ClientTls;
use crate::text;

pub type Call = Request<Full<Bytes>>;
pub(super) type Clock<'a> = &'a (dyn Fn() -> u64 + Sync);

/// The extension of a call that may go to a server with any certificate.
#[derive(Clone)]
struct Unverified;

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
        let client = match call.extensions().get() {
            Some(Unverified) => ClientTls::for_any_server(&self.0)?,
            None => ClientTls::of_agent(&self.0)?,
        };

        let mut connections = JoinSet::new();
        let response = client.send(addr, call, &mut connections).await;
        let (head, body) = response.map_err(|error| error.to_string())?.into_parts();
        let body = Limited::new(body, ANSWER_BYTES_MAX).collect().await;
        Ok((head.status, body.map_err(|error| error.to_string())?.to_bytes()))
    }
}

pub(super) struct Issuers<T> {
    transport: Arc<T>,
    addrs: Vec<String>,
    token_file: Option<PathBuf>,
    pub(super) revoked: RevokedIssuers,
}

/// Why there is no new certificate, or no new secrets.
pub(super) struct Refusal {
    pub(super) text: String,
    /// Waiting will not help.
    pub(super) is_final: bool,
}

impl Refusal {
    pub(super) fn passing(text: String) -> Refusal {
        Refusal { text, is_final: false }
    }

    pub(super) fn of_all(refusals: &[Refusal]) -> Refusal {
        let texts = BTreeSet::from_iter(refusals.iter().map(|refusal| refusal.text.as_str()));
        let is_final = refusals.iter().all(|refusal| refusal.is_final);
        Refusal { text: Vec::from_iter(texts).join("; "), is_final }
    }

    fn at(addr: &str, why: &str) -> Refusal {
        Refusal::passing(format!("{addr}: {}", why.trim_start_matches(&format!("{addr}: "))))
    }
}

impl<T: Transport> Issuers<T> {
    pub(super) fn new(settings: &Settings, transport: T) -> Issuers<T> {
        let enrolment = settings.signatures.enrolment.clone();
        let transport = Arc::new(transport);
        Issuers {
            transport,
            addrs: enrolment.issuers,
            token_file: enrolment.token_file,
            revoked: RevokedIssuers::default(),
        }
    }

    /// Learns from the node which issuers are revoked.
    pub(super) async fn review(&mut self, node: &Node, learnt: &[String]) -> Result<(), Stopped> {
        let mut revoked = self.revoked.clone();
        let known = learnt.iter().take(LEARNT_MAX).chain(&self.addrs).chain(&revoked.addrs);
        let known = BTreeSet::from_iter(known.cloned());
        let wall_ms = node.for_enrolment().wall_ms();

        let reviewed = node.query(move |view, _| {
            revoked.review(view, &known, wall_ms);
            revoked
        });
        self.revoked = reviewed.await?;
        Ok(())
    }

    fn check_standing(&self, addr: &str) -> Result<(), Refusal> {
        if self.revoked.addrs.contains(addr) {
            return Err(Refusal::at(addr, "that issuer is revoked, so it is not asked"));
        }
        Ok(())
    }

    pub(super) async fn ask(
        &self,
        applicant: &mut Applicant,
        clock: Clock<'_>,
    ) -> Result<(), Refusal> {
        self.ask_at(&self.addrs, applicant, clock).await
    }

    /// Asks in turn: first for a renewal, which needs no token, and then for an enrolment.
    pub(super) async fn ask_at(
        &self,
        addrs: &[String],
        applicant: &mut Applicant,
        clock: Clock<'_>,
    ) -> Result<(), Refusal> {
        let (mut refusals, mut enrol_at) = (Vec::new(), Vec::new());
        for addr in addrs {
            if applicant.lifetime().is_some() {
                let call = Request::put("/v1/tidings/renew");
                let Err(refusal) = self.apply(addr, call, applicant, clock).await else {
                    return Ok(());
                };
                enrol_at.extend(refusal.is_final.then_some(addr));
                refusals.push(refusal);
            } else {
                enrol_at.push(addr);
            }
        }
        for addr in enrol_at {
            let Err(refusal) = self.enrol(addr, applicant, clock).await else { return Ok(()) };
            refusals.push(refusal);
        }
        Err(Refusal::of_all(&refusals))
    }

    pub(super) async fn enrol(
        &self,
        addr: &str,
        applicant: &mut Applicant,
        clock: Clock<'_>,
    ) -> Result<(), Refusal> {
        self.apply(addr, self.with_token("/v1/tidings/enrol")?, applicant, clock).await
    }

    /// Asks those that the host has learnt. Its image may still name a voter that was removed, so the
    /// others are asked only if none of the first has reached the `wanted` edition.
    pub(super) async fn notices(
        &self,
        learnt: &[String],
        wanted: Edition,
    ) -> (Vec<(String, Notice)>, Vec<Refusal>) {
        let learnt = BTreeSet::from_iter(learnt.iter().take(LEARNT_MAX));
        let (mut notices, mut refusals) = self.notices_at(&learnt).await;

        if notices.iter().all(|(_, notice)| notice.edition < wanted) {
            let others = &BTreeSet::from_iter(&self.addrs) - &learnt;
            let (more_notices, more_refusals) = self.notices_at(&others).await;
            notices.extend(more_notices);
            refusals.extend(more_refusals);
        }
        (notices, refusals)
    }

    /// Asks all at once. It verifies none, or a host that has missed a change of the TLS authority
    /// could never learn of it.
    async fn notices_at(&self, addrs: &BTreeSet<&String>) -> (Vec<(String, Notice)>, Vec<Refusal>) {
        let mut asked = JoinSet::new();
        for addr in addrs.iter().copied().cloned() {
            let transport = Arc::clone(&self.transport);
            let standing = self.check_standing(&addr);
            asked.spawn(async move {
                standing?;
                let call = Request::get(NOTICE).extension(Unverified);
                let answer = send(&*transport, &addr, call, String::new()).await?;
                parse(&addr, &answer).map(|notice| (addr, notice))
            });
        }

        let mut notices = Vec::new();
        let mut refusals = Vec::new();
        for answer in asked.join_all().await {
            match answer {
                Ok(notice) => notices.push(notice),
                Err(Refusal { text, .. }) => refusals.push(Refusal::passing(text)),
            }
        }
        (notices, refusals)
    }

    pub(super) async fn verified_notice(&self, addr: &str) -> Result<Handout, Refusal> {
        parse(addr, &send(&*self.transport, addr, Request::get(NOTICE), String::new()).await?)
    }

    pub(super) async fn secrets(
        &self,
        addr: &str,
        applicant: &Applicant,
        clock: Clock<'_>,
    ) -> Result<Handout, Refusal> {
        let call = self.with_token("/v1/tidings/secrets")?;
        let answer = send(&*self.transport, addr, call, applicant.application(clock())).await?;
        let handout: Handout = parse(addr, &answer)?;

        let lacking = |what: &str| Refusal::at(addr, &format!("expected {what} in the answer"));
        let secrets = handout.secrets.as_ref().ok_or_else(|| lacking("secrets"))?;
        secrets.check().map_err(|what| lacking(&what))?;
        Ok(handout)
    }

    async fn apply(
        &self,
        addr: &str,
        call: Builder,
        applicant: &mut Applicant,
        clock: Clock<'_>,
    ) -> Result<(), Refusal> {
        self.check_standing(addr)?;
        let answer = send(&*self.transport, addr, call, applicant.application(clock())).await?;
        applicant.accept(&answer, clock()).map_err(|why| Refusal::at(addr, &why))
    }

    fn with_token(&self, path: &str) -> Result<Builder, Refusal> {
        let token = read_token(self.token_file.as_deref());
        let token = token.map_err(|text| Refusal { text, is_final: true })?;
        Ok(Request::put(path).header("x-consul-token", token))
    }
}

/// Returns the body of a success.
async fn send(
    transport: &impl Transport,
    addr: &str,
    call: Builder,
    body: String,
) -> Result<String, Refusal> {
    let call = call.header(HOST, addr).body(Full::from(body));
    let call = call.map_err(|error| Refusal::at(addr, &error.to_string()))?;
    let answer = tokio::time::timeout(ANSWER_WAIT, transport.send(addr, call)).await;
    let answer = answer.unwrap_or_else(|_| Err(format!("no answer within {ANSWER_WAIT:?}")));

    let (status, body) = answer.map_err(|why| Refusal::at(addr, &why))?;
    let body = String::from_utf8_lossy(&body);
    if status == StatusCode::OK {
        return Ok(body.into_owned());
    }

    let reason: String = body.chars().filter(|c| !c.is_control()).take(REASON_MAX).collect();
    let is_final = matches!(status, StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN);
    Err(Refusal { is_final, ..Refusal::at(addr, &format!("{} {reason}", status.as_u16())) })
}

/// The error of the parser could quote a secret.
fn parse<A: DeserializeOwned>(addr: &str, answer: &str) -> Result<A, Refusal> {
    serde_json::from_str(answer).map_err(|_| Refusal::at(addr, "expected the answer of an issuer"))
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

const NOTICE: &str = "/v1/tidings/succession";
/// Further addresses that an issuer has named are not asked.
const LEARNT_MAX: usize = 16;
const ANSWER_WAIT: Duration = Duration::from_secs(5);
/// An issuer leaves out the revocations that would make its answer longer.
const ANSWER_BYTES_MAX: usize = 8 << 20;
/// The characters of an issuer's reason that are reported.
const REASON_MAX: usize = 400;
const TOKEN_BYTES_MAX: usize = 1024;
