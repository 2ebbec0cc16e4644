//! Sends a request to another site for a caller of this agent. Its token stays here.

use std::sync::Arc;

use axum::body::{Body, Bytes};
use axum::http::request::Parts;
use axum::http::{Method, Request, StatusCode, Uri};
use axum::response::Response;
use serde_json::{Map, Value};
use tidings::sites::{Call, Fault, SiteError};
use tidings_proto::base::searched::NO_PATH;
use tidings_server::acl::Resource;
use tidings_server::config::sites::WanAccess;

use super::message::{Answered, Forwarded};
use super::rights;
use super::target::Target;
use crate::consul::prepared;
use crate::server::caches::indexes::Accepts;
use crate::server::crossings::Outcome;
use crate::server::message::query::{Query, cleaned, moved};
use crate::server::{ApiError, App, Caller, body_within};

/// A request for another site.
pub(super) struct Asked<'a> {
    pub(super) app: &'a Arc<App>,
    /// With its rights in this site.
    pub(super) caller: &'a Caller,
    pub(super) site: &'a str,
    pub(super) head: &'a Parts,
    pub(super) query: Query,
}

/// Forwards a registration whose body names another site. `None` if it is meant for this one.
pub(in crate::consul) async fn change_catalog(
    app: &Arc<App>,
    caller: &Caller,
    uri: &Uri,
    body: &Bytes,
) -> Option<Result<Response, ApiError>> {
    if caller.is_other_site() || !app.node.sites().is_used() {
        return None;
    }
    let site = datacenter_in(&serde_json::from_slice(body).ok()?)?;
    if site.eq_ignore_ascii_case(app.datacenter()) {
        return None;
    }
    let (head, ()) = Request::put(uri).body(()).ok()?.into_parts();
    let query = Query::parse(uri.query().unwrap_or_default());
    let asked = Asked { app, caller, site: &site, head: &head, query };
    Some(match asked.check(Target::CatalogChange) {
        Ok(_) => asked.forward(Target::CatalogChange, body.clone().into()).await,
        Err(refusal) => Err(refusal),
    })
}

pub(in crate::consul) fn failure(caller: &Caller, error: SiteError) -> ApiError {
    let SiteError { site, fault, reason } = &error;
    match fault {
        Fault::Denied => ApiError::denied_because(error),
        Fault::OutcomeUnknown | Fault::TooLarge | Fault::Refused => ApiError::internal(error),
        Fault::Stopped => ApiError::new(StatusCode::SERVICE_UNAVAILABLE, error.to_string()),
        Fault::Unreachable | Fault::Unknown | Fault::Removed | Fault::Conflict => {
            // The reason names gateways and their addresses.
            let is_shown = caller.sees_all(Resource::Node);
            let reason = if is_shown { reason } else { "`tidings sites` says why" };
            let is_unknown = is_shown && matches!(fault, Fault::Unknown);
            let advice = if is_unknown { "; `tidings sites` lists the sites" } else { "" };
            ApiError::internal(format!("{NO_PATH} {site:?}: {reason}{advice}"))
        }
    }
}

impl Asked<'_> {
    /// Returns the caller with the rights that it has in the other site now.
    pub(super) fn check(&self, target: Target) -> Result<Caller, ApiError> {
        let caller = self.caller.in_site(self.app, self.site)?;
        self.query.check_common(self.site)?;
        rights::check(&caller, target, self.head.uri.path(), &self.query).map(|()| caller)
    }

    pub(super) async fn forward(&self, target: Target, body: Body) -> Result<Response, ApiError> {
        let (path, is_safe) = (self.head.uri.path(), self.head.method.is_safe());
        let body = match is_safe {
            true => Bytes::new(),
            false => {
                self.checked_body(target, body_within(body, BODY_BYTES_MAX, "request").await?)?
            }
        };
        let is_write = target.access(&body) == WanAccess::Write;
        let is_stale_read = matches!(target, Target::Keys)
            && (self.query.has("stale") || self.query.has("max_stale"));
        let kept_key = is_stale_read.then(|| rights::key_of(path, &self.query));
        let method = if is_safe { Method::GET } else { self.head.method.clone() };
        let accepts = self.accepts(target)?;
        let bytes = Forwarded { method, uri: self.forwarded_uri()?, body, accepts }.encode();
        let call = Call { site: self.site.to_owned(), is_write, kept_key, bytes };
        let mut answer = self.send(call).await?;
        if answer.status.is_redirection() {
            let clean = path.strip_prefix("/v1/kv/").and_then(cleaned);
            let clean = clean.ok_or_else(|| self.unreadable(is_write))?;
            return Ok(moved(&self.head.uri, &format!("/v1/kv/{clean}")));
        }
        // Its words ask for a token, but no token of the caller can help.
        if answer.status == StatusCode::FORBIDDEN {
            let note = format!(" (refused by the site {:?}, for all other sites)", self.site);
            answer.body = [&answer.body, note.as_bytes()].concat().into();
        }
        let is_filtered = answer.headers.remove("x-consul-results-filtered-by-acls").is_some();
        self.caller.noting(!is_filtered);
        if is_safe {
            // The rights may have changed while it waited.
            self.filter(&self.check(target)?, target, &mut answer)?;
            if accepts == Accepts::Any && self.accepts(target)? == Accepts::OnlyRising {
                answer.headers.insert("x-consul-index", 1.into());
            }
        }
        Ok(answer.into_response())
    }

    /// The other site hashes all that it sends. So a caller from whom this agent hides a part must
    /// not get that hash, against which it could test guesses.
    fn accepts(&self, target: Target) -> Result<Accepts, ApiError> {
        if !self.app.hashes_for(self.caller) {
            return Ok(Accepts::OnlyRising);
        }

        let caller = self.check(target)?;
        let sees_all = match target {
            // The index of the names also covers their instances.
            Target::Names => caller.sees_catalog(),
            _ => rights::sees_all(&caller, target, self.head.uri.path(), &self.query),
        };
        Ok(if sees_all { Accepts::Any } else { Accepts::OnlyRising })
    }

    async fn send(&self, call: Call) -> Result<Answered, ApiError> {
        let is_write = call.is_write;
        let answer = self.app.node.sites().call(call).await.map(|bytes| Answered::decode(&bytes));
        self.app.crossings.forwarded.add(match &answer {
            Ok(Ok(answer)) => Outcome::of_answer(answer.status),
            Ok(Err(_)) if is_write => Outcome::Unknown,
            Ok(Err(_)) => Outcome::Failed,
            Err(error) => Outcome::of_fault(error.fault),
        });
        answer.map_err(|error| failure(self.caller, error))?.map_err(|_| self.unreadable(is_write))
    }

    fn unreadable(&self, is_write: bool) -> ApiError {
        let outcome = if is_write { "outcome unknown: " } else { "" };
        ApiError::internal(format!("site {:?}: {outcome}its answer is unreadable", self.site))
    }

    fn checked_body(&self, target: Target, body: Bytes) -> Result<Bytes, ApiError> {
        let caller = self.check(target)?;
        match target {
            Target::Transaction => rights::check_transaction(&caller, &body).map(|()| body),
            Target::CatalogChange => {
                let mut fields: Map<String, Value> = serde_json::from_slice(&body)
                    .map_err(|error| ApiError::bad(format!("expected a JSON object: {error}")))?;
                if datacenter_in(&fields).is_some_and(|it| !it.eq_ignore_ascii_case(self.site)) {
                    return Err(ApiError::bad("?dc and Datacenter differ: expected one site"));
                }
                // Some clients repeat their token in these.
                fields
                    .retain(|name, _| !is_field(name, "token") && !is_field(name, "writerequest"));
                Ok(Value::Object(fields).to_string().into())
            }
            Target::QueryChange if self.head.method == Method::DELETE => Ok(Bytes::new()),
            Target::QueryChange => prepared::parse(&body, true).map(|_| body),
            _ => Ok(body),
        }
    }

    /// Without the token, and without what has a meaning only here.
    fn forwarded_uri(&self) -> Result<Uri, ApiError> {
        let is_local = |pair: &Query| {
            pair.has("token") || pair.has("dc") || pair.bytes("near") == Some(b"_agent")
        };
        without(&self.head.uri, is_local)
    }

    fn filter(
        &self,
        caller: &Caller,
        target: Target,
        answer: &mut Answered,
    ) -> Result<(), ApiError> {
        let path = self.head.uri.path();
        if !answer.status.is_success() || rights::sees_all(caller, target, path, &self.query) {
            return Ok(());
        }
        let parsed = serde_json::from_slice(&answer.body).ok();
        let shown = parsed.and_then(|parsed| rights::filter(caller, target, parsed));
        let shown = shown.ok_or_else(|| self.unreadable(false))?;
        self.caller.noting(!caller.is_filtered());
        let lists_root = self.query.has("keys") && rights::key_of(path, &self.query).is_empty();
        if matches!(target, Target::Keys)
            && shown.as_array().is_some_and(Vec::is_empty)
            && !lists_root
        {
            (answer.status, answer.body) = (StatusCode::NOT_FOUND, Bytes::new());
            answer.headers.remove("content-type");
        } else {
            let text = if self.query.pretty() { format!("{shown:#}") } else { shown.to_string() };
            answer.body = text.into();
        }
        Ok(())
    }
}

/// The same path, without the parameters for which `is_dropped`.
pub(super) fn without(uri: &Uri, is_dropped: impl Fn(&Query) -> bool) -> Result<Uri, ApiError> {
    let pairs = uri.query().unwrap_or_default().split('&');
    let kept = Vec::from_iter(pairs.filter(|it| !it.is_empty() && !is_dropped(&Query::parse(it))));
    let separator = if kept.is_empty() { "" } else { "?" };
    format!("{}{separator}{}", uri.path(), kept.join("&")).parse().map_err(ApiError::internal)
}

fn datacenter_in(fields: &Map<String, Value>) -> Option<String> {
    let (_, site) = fields.iter().find(|(name, _)| is_field(name, "datacenter"))?;
    site.as_str().filter(|site| !site.is_empty()).map(str::to_owned)
}

/// Clients spell the names of fields in many ways.
fn is_field(name: &str, letters: &str) -> bool {
    name.chars()
        .filter(char::is_ascii_alphabetic)
        .map(|it| it.to_ascii_lowercase())
        .eq(letters.chars())
}

/// Enough for the largest transaction. The other site applies the limit of each route.
const BODY_BYTES_MAX: usize = 2 << 20;
