//! The receipt that a request asks for, and the answer to it.

use std::time::Duration;

use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use serde::Serialize;
use tidings::Error;
use tidings::errors::CommandError;
use tidings::kv::Token;
use tidings::receipt::{Receipt, Receipted, Waiting};
use tidings_server::api::kv::Written;
use tidings_server::api::receipt::{self as api, Waited};
use tidings_server::api::writers::Writers;
use tidings_settings::duration;

use crate::server::message::query::Query;
use crate::server::{ApiError, json, millis};

/// The longest wait that the core accepts.
const TIMEOUT_MAX: Duration = Duration::from_secs(600);

/// The receipt that a request asks for, and how long to wait.
pub(crate) struct ReceiptRequest {
    pub(crate) receipt: Receipt,
    pub(crate) timeout: Option<Duration>,
    pub(crate) durable: bool,
}

impl ReceiptRequest {
    /// Returns `None` if the request asks for no receipt.
    pub(crate) fn parse(query: &Query) -> Result<Option<ReceiptRequest>, ApiError> {
        let timeout = timeout(query)?;
        let Some(text) = query.text("receipt") else { return Ok(None) };
        let receipt =
            text.parse().map_err(|error: CommandError| ApiError::bad(error.to_string()))?;
        Ok(Some(ReceiptRequest { receipt, timeout, durable: query.has("durable") }))
    }

    pub(crate) fn of(self, waiting: Waiting) -> Waiting {
        let waiting = if self.durable { waiting.durable() } else { waiting };
        match self.timeout {
            Some(timeout) => waiting.timeout(timeout),
            None => waiting,
        }
    }

    /// The answer to a completed write, with its receipt.
    pub(crate) async fn receipt_of(
        self,
        token: &Token,
        mut writers: Writers,
        pretty: bool,
    ) -> Result<Response, ApiError> {
        let need = self.receipt;
        let kept = |why: &str| {
            format!(
                "{why}; the write was not rolled back: this agent has applied it (token {})",
                token.text()
            )
        };
        let waited = outcome(self.of(token.receipt(need)).await, &mut writers);
        let Waited { answer, error } =
            waited.map_err(|error| ApiError { text: kept(&error.text), ..error })?;
        let written = Written::of(std::slice::from_ref(token), &mut writers);
        let error = error.as_deref().map(kept);
        respond(&Waited { answer: Written { receipt: Some(answer), ..written }, error }, pretty)
    }
}

pub(crate) fn timeout(query: &Query) -> Result<Option<Duration>, ApiError> {
    let Some(text) = query.text("timeout") else { return Ok(None) };
    let parsed = duration::parse(&text).filter(|timeout| *timeout <= TIMEOUT_MAX);
    let bad =
        || ApiError::bad(format!("timeout {text:?}: expected a duration up to 10m such as 5s"));
    parsed.map(Some).ok_or_else(bad)
}

/// A timeout is no error here, because its answer lists the members too.
pub(crate) fn outcome(
    result: Result<Receipted, Error>,
    writers: &mut Writers,
) -> Result<Waited<api::Receipt>, ApiError> {
    match result {
        Ok(receipted) => Ok(Waited { answer: record(&receipted, writers), error: None }),
        Err(Error::Refused(CommandError::NotEnough(receipted))) => {
            let answer = record(&receipted, writers);
            let is_whole = answer.missing.len() == receipted.missing.len()
                && answer.unreachable.len() == receipted.unreachable.len();
            let error = match is_whole {
                true => CommandError::NotEnough(receipted).to_string(),
                false => {
                    format!("only {} of {} members have confirmed", answer.applied, answer.needed)
                }
            };
            Ok(Waited { answer, error: Some(error) })
        }
        Err(error) => Err(error.into()),
    }
}

pub(crate) fn respond(waited: &Waited<impl Serialize>, pretty: bool) -> Result<Response, ApiError> {
    let status = if waited.error.is_some() { StatusCode::GATEWAY_TIMEOUT } else { StatusCode::OK };
    Ok((status, json(waited, pretty)?).into_response())
}

fn record(receipted: &Receipted, writers: &mut Writers) -> api::Receipt {
    let have = receipted.have.iter().map(|holder| api::Holder {
        name: holder.name.clone(),
        id: holder.id.to_string(),
        durable: holder.durable,
        path: holder.path.map(|path| path.as_str().to_owned()),
        hops: holder.hops,
        delay_ms: holder.delay.map(millis),
    });
    let missing = receipted.missing.iter().map(|missing| api::Missing {
        name: missing.name.clone(),
        id: missing.id.to_string(),
        why: missing.why.as_str().to_owned(),
    });
    let certificate = receipted.certificate.as_ref().map(|certificate| api::Certificate {
        members: certificate.members.iter().map(ToString::to_string).collect(),
        fingerprint: format!("{:016x}", certificate.fingerprint),
        at_ms: certificate.at_ms,
    });
    let writes = receipted.writes;
    api::Receipt {
        writes: writes.map(|run| api::Writes {
            by: writers.author(run.origin),
            from: run.from,
            to: run.to,
        }),
        applied: receipted.have.len(),
        needed: receipted.needed,
        elapsed_ms: millis(receipted.elapsed),
        have: have.filter(|it| writers.shows(&it.name)).collect(),
        missing: missing.filter(|it| writers.shows(&it.name)).collect(),
        unreachable: receipted.unreachable.iter().filter(|it| writers.shows(it)).cloned().collect(),
        failed: receipted.failed.iter().filter(|it| writers.shows(it)).cloned().collect(),
        failed_total: receipted.failed.len(),
        certificate,
    }
}
