//! Errors for clients: plain text with a status code.

use std::fmt::Display;
use std::time::Duration;

use axum::http::{HeaderValue, Method, StatusCode, header};
use axum::response::{IntoResponse, Response};
use tidings::errors::CommandError;
use tidings::flags::FlagRefused;
use tidings::kv::Dot;
use tidings::{Error, Stopped};
use tidings_proto::base::limited;
use tidings_proto::base::searched::{ACL_NOT_FOUND, DENIED, OUTCOME_UNKNOWN, TOO_LARGE};
use tidings_server::audit::without_secrets;
use tidings_server::failure::ErrorCode;

use crate::server::App;
use crate::server::message::session;

/// An error for the client.
#[derive(Debug)]
pub(crate) struct ApiError {
    pub(crate) status: StatusCode,
    pub(crate) text: String,
    pub(crate) code: Option<ErrorCode>,
    /// Writes that the session has seen and this agent does not have.
    pub(crate) missing: Vec<Dot>,
    /// When the client should try again.
    pub(crate) retry_after: Option<Duration>,
}

impl ApiError {
    pub(crate) fn new(status: StatusCode, text: impl Into<String>) -> ApiError {
        ApiError { status, text: text.into(), code: None, missing: Vec::new(), retry_after: None }
    }

    pub(crate) fn coded(self, code: ErrorCode) -> ApiError {
        ApiError { code: Some(code), ..self }
    }

    pub(crate) fn bad(text: impl Into<String>) -> ApiError {
        ApiError::new(StatusCode::BAD_REQUEST, text)
    }

    pub(crate) fn denied() -> ApiError {
        ApiError::new(StatusCode::FORBIDDEN, DENIED).coded(ErrorCode::Denied)
    }

    pub(crate) fn denied_because(why: impl Display) -> ApiError {
        ApiError::new(StatusCode::FORBIDDEN, format!("{DENIED}: {why}")).coded(ErrorCode::Denied)
    }

    /// Refuses a caller that lacks a right.
    pub(crate) fn unless(has_right: bool, right: impl Display) -> Result<(), ApiError> {
        match has_right {
            true => Ok(()),
            false => Err(ApiError::denied_because(format_args!("expected a token with {right}"))),
        }
    }

    pub(crate) fn unknown_token() -> ApiError {
        ApiError::new(StatusCode::FORBIDDEN, ACL_NOT_FOUND).coded(ErrorCode::UnknownToken)
    }

    pub(crate) fn internal(error: impl ToString) -> ApiError {
        ApiError::new(StatusCode::INTERNAL_SERVER_ERROR, error.to_string())
    }

    pub(crate) fn too_large(what: &str, bytes: u64, max: usize) -> ApiError {
        let text = format!("{what} of {bytes} bytes: expected at most {max}");
        ApiError::new(StatusCode::PAYLOAD_TOO_LARGE, text)
    }

    pub(crate) fn needs_consensus(app: &App, what: &str) -> ApiError {
        let advice = if app.uses_consensus() {
            "use /v1/kv under a strong prefix, and add one with `tidings consensus prefix add PREFIX`"
        } else {
            "start three agents with --voter and --strong PREFIX, then run `tidings consensus init`"
        };
        let text = format!("{what} needs consensus: {advice}; see docs/concepts/consistency.md");
        ApiError::new(StatusCode::NOT_IMPLEMENTED, text)
    }
}

impl IntoResponse for ApiError {
    fn into_response(self) -> Response {
        if !self.missing.is_empty() {
            return session::stale(&self.missing, &self.text);
        }
        let kind = [(header::CONTENT_TYPE, "text/plain; charset=utf-8")];
        let is_too_large = self.status == StatusCode::PAYLOAD_TOO_LARGE;
        let text = if is_too_large { format!("{TOO_LARGE}: {}", self.text) } else { self.text };
        let mut response = (self.status, kind, text).into_response();
        if is_too_large {
            // The rest of the body may never be read.
            response.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
        }
        if let Some(code) = self.code {
            let name = HeaderValue::from_static(code.as_str());
            response.headers_mut().insert(ErrorCode::HEADER, name);
        }
        if let Some(wait) = self.retry_after {
            // The header allows only whole seconds.
            let seconds = HeaderValue::from(wait.as_millis().div_ceil(1000) as u64);
            response.headers_mut().insert(header::RETRY_AFTER, seconds);
        }
        response
    }
}

impl From<Stopped> for ApiError {
    fn from(stopped: Stopped) -> ApiError {
        ApiError::new(StatusCode::SERVICE_UNAVAILABLE, stopped.to_string())
    }
}

/// If this node lacks writes of a session, the answer lists them for programs.
impl From<Error> for ApiError {
    fn from(error: Error) -> ApiError {
        let status = match &error {
            Error::Refused(refused) => status_of(refused),
            Error::Service { .. } | Error::External { .. } => StatusCode::BAD_REQUEST,
            _ => StatusCode::SERVICE_UNAVAILABLE,
        };
        let missing = match &error {
            Error::Refused(CommandError::Stale { missing }) => missing.clone(),
            _ => Vec::new(),
        };
        let retry_after = match &error {
            Error::Refused(CommandError::Overloaded { retry_after, .. }) => Some(*retry_after),
            Error::Refused(CommandError::Busy | CommandError::NotSynced) => {
                Some(Duration::from_secs(1))
            }
            _ => None,
        };
        let code = match &error {
            Error::Refused(CommandError::UnknownKey { .. }) => Some(ErrorCode::UnknownKey),
            Error::Refused(CommandError::OutcomeUnknown) => Some(ErrorCode::OutcomeUnknown),
            _ => None,
        };
        ApiError { status, text: error.to_string(), code, missing, retry_after }
    }
}

/// Never 503: `consul lock` abandons its lock after one, and Patroni retries only after 500.
impl From<tidings_consensus::Error> for ApiError {
    fn from(error: tidings_consensus::Error) -> ApiError {
        use tidings_consensus::Error;
        let status = match &error {
            Error::Invalid { .. } => StatusCode::BAD_REQUEST,
            Error::Conflict { .. } => StatusCode::CONFLICT,
            Error::Forbidden { .. } => StatusCode::FORBIDDEN,
            Error::NotStrong { .. } => StatusCode::NOT_IMPLEMENTED,
            Error::Full { .. } => StatusCode::INSUFFICIENT_STORAGE,
            Error::NoLog
            | Error::NoQuorum { .. }
            | Error::OutcomeUnknown { .. }
            | Error::NotOpen { .. }
            | Error::UnknownSession { .. }
            | Error::Blocked { .. }
            | Error::Stopped => StatusCode::INTERNAL_SERVER_ERROR,
        };
        // Clients tell by the first words whether they may simply repeat a write.
        let text = match error {
            Error::Stopped => format!("{OUTCOME_UNKNOWN}: {error}"),
            _ => error.to_string(),
        };
        let code = match error {
            Error::NoQuorum { .. } => Some(ErrorCode::NoQuorum),
            Error::OutcomeUnknown { .. } | Error::Stopped => Some(ErrorCode::OutcomeUnknown),
            Error::Forbidden { .. } => Some(ErrorCode::Denied),
            _ => None,
        };
        ApiError { code, ..ApiError::new(status, text) }
    }
}

/// The status code for a refused command.
fn status_of(refused: &CommandError) -> StatusCode {
    match refused {
        CommandError::KeyLength { .. }
        | CommandError::Keyspace { .. }
        | CommandError::TooManyWrites { .. }
        | CommandError::Lifetime { .. }
        | CommandError::FactsLength { .. }
        | CommandError::SignedFactsLength { .. }
        | CommandError::Tag { .. }
        | CommandError::Full { what: limited::TAGS, .. } => StatusCode::BAD_REQUEST,
        CommandError::ValueLength { .. } | CommandError::EventLength { .. } => {
            StatusCode::PAYLOAD_TOO_LARGE
        }
        CommandError::UnknownMember { .. } | CommandError::UnknownKey { .. } => {
            StatusCode::NOT_FOUND
        }
        CommandError::MemberAlive { .. }
        | CommandError::Kind { .. }
        | CommandError::StrongKey { .. }
        | CommandError::Flag { refused: FlagRefused::NoStage | FlagRefused::Stopped, .. } => {
            StatusCode::CONFLICT
        }
        CommandError::Flag { refused: FlagRefused::Unknown, .. } => StatusCode::NOT_FOUND,
        CommandError::Flag { .. } | CommandError::Aggregate { .. } => StatusCode::BAD_REQUEST,
        CommandError::UnknownKeyspace { .. } => StatusCode::NOT_FOUND,
        CommandError::Policy { .. } | CommandError::Stale { .. } | CommandError::SessionFull => {
            StatusCode::CONFLICT
        }
        CommandError::SessionExpired => StatusCode::GONE,
        CommandError::Reserved { .. }
        | CommandError::Role { .. }
        | CommandError::Certificate { .. }
        | CommandError::Protected { .. } => StatusCode::FORBIDDEN,
        CommandError::NotProtected { .. } => StatusCode::CONFLICT,
        CommandError::Full { what: limited::DOCUMENT_KEYS | limited::DOCUMENT_BYTES, .. } => {
            StatusCode::PAYLOAD_TOO_LARGE
        }
        CommandError::Operation(_) | CommandError::Setting(_) => StatusCode::BAD_REQUEST,
        CommandError::NoReceipt { .. } => StatusCode::BAD_REQUEST,
        CommandError::NotEnough(_) => StatusCode::GATEWAY_TIMEOUT,
        CommandError::Busy
        | CommandError::Overloaded { .. }
        | CommandError::Full { what: limited::RECEIPTS, .. } => StatusCode::TOO_MANY_REQUESTS,
        CommandError::JoinFailed { .. } | CommandError::Isolated => {
            StatusCode::INTERNAL_SERVER_ERROR
        }
        _ => StatusCode::SERVICE_UNAVAILABLE,
    }
}

/// Answers OPTIONS with the allowed methods, and adds a text to refused methods.
pub(crate) fn explain_method(method: &Method, path: &str, mut response: Response) -> Response {
    if response.status() != StatusCode::METHOD_NOT_ALLOWED {
        return response;
    }
    if method == Method::OPTIONS {
        *response.status_mut() = StatusCode::OK;
        return response;
    }
    let allowed = response.headers().get(header::ALLOW).cloned();
    let text = format!("method {method} is not allowed on {}", without_secrets(path, true));
    let mut refusal = ApiError::new(StatusCode::METHOD_NOT_ALLOWED, text).into_response();
    if let Some(allowed) = allowed {
        refusal.headers_mut().insert(header::ALLOW, allowed);
    }
    refusal
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_strong_request_that_a_stop_interrupts_has_an_unknown_outcome() {
        let error = ApiError::from(tidings_consensus::Error::Stopped);
        assert_eq!(error.status, StatusCode::INTERNAL_SERVER_ERROR);
        assert_eq!(error.text, "outcome unknown: the node has stopped");
    }
}
