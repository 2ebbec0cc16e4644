//! The receipt that a request asks for, and the answer to it.

use std::time::Duration;

use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use serde_json::{Value, json};
use tidings::Error;
use tidings::errors::CommandError;
use tidings::kv::Token;
use tidings::receipt::{Receipt, Receipted, Waiting};
use tidings_settings::duration;

use super::query::Query;
use super::{ApiError, json as answer, millis};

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

    /// Adds the receipt of a completed write to its answer.
    pub(crate) async fn receipt_of(
        self,
        token: &Token,
        mut written: Value,
        pretty: bool,
    ) -> Result<Response, ApiError> {
        let need = self.receipt;
        let (status, receipt, error) = outcome(self.of(token.receipt(need)).await)?;
        written["receipt"] = receipt;
        if let Some(error) = error {
            written["error"] =
                json!(format!("{error}; the write was not rolled back (token {})", token.text()));
        }
        Ok((status, answer(&written, pretty)?).into_response())
    }
}

pub(crate) fn timeout(query: &Query) -> Result<Option<Duration>, ApiError> {
    let Some(text) = query.text("timeout") else { return Ok(None) };
    let parsed = duration::parse(&text).filter(|timeout| *timeout <= TIMEOUT_MAX);
    let bad =
        || ApiError::bad(format!("timeout {text:?}: expected a duration up to 10m such as 5s"));
    parsed.map(Some).ok_or_else(bad)
}

/// The status code, the JSON record, and an error text after a timeout.
pub(crate) fn outcome(
    result: Result<Receipted, Error>,
) -> Result<(StatusCode, Value, Option<String>), ApiError> {
    match result {
        Ok(receipted) => Ok((StatusCode::OK, record(&receipted), None)),
        Err(Error::Refused(CommandError::NotEnough(receipted))) => {
            let record = record(&receipted);
            let error = CommandError::NotEnough(receipted).to_string();
            Ok((StatusCode::GATEWAY_TIMEOUT, record, Some(error)))
        }
        Err(error) => Err(error.into()),
    }
}

fn record(receipted: &Receipted) -> Value {
    let have: Vec<Value> = receipted
        .have
        .iter()
        .map(|holder| {
            json!({
                "name": holder.name,
                "id": holder.id.to_string(),
                "durable": holder.durable,
                "path": holder.path.map(|path| path.as_str()),
                "hops": holder.hops,
                "delay_ms": holder.delay.map(millis),
            })
        })
        .collect();
    let missing: Vec<Value> = receipted
        .missing
        .iter()
        .map(|m| json!({ "name": m.name, "id": m.id.to_string(), "why": m.why.as_str() }))
        .collect();
    let certificate = receipted.certificate.as_ref().map(|certificate| {
        json!({
            "members": certificate.members.iter().map(ToString::to_string).collect::<Vec<_>>(),
            "fingerprint": format!("{:016x}", certificate.fingerprint),
            "at_ms": certificate.at_ms,
        })
    });
    json!({
        "writes": receipted.writes.map(|run| {
            json!({ "node": run.origin.to_string(), "from": run.from, "to": run.to })
        }),
        "applied": receipted.have.len(),
        "needed": receipted.needed,
        "elapsed_ms": millis(receipted.elapsed),
        "have": have,
        "missing": missing,
        "unreachable": receipted.unreachable,
        "certificate": certificate,
    })
}
