//! The two evaluation routes of the OpenFeature Remote Evaluation Protocol.
//!
//! Stages select hosts, so the context of a request changes no answer.

use std::sync::Arc;

use axum::body::Body;
use axum::extract::{Path, State};
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tidings::flags::{Flag, ValueType};
use tidings_proto::state::flag::KEYSPACE;
use tidings_server::acl::Resource;

use crate::server::message::body::json_body;
use crate::server::message::value::typed_flag;
use crate::server::{ApiError, App, Caller, body_within, json};

const BODY_MAX: usize = 64 * 1024;

#[derive(Serialize)]
struct Evaluation<'a> {
    key: &'a str,
    value: Value,
    reason: &'static str,
    variant: &'static str,
}

#[derive(Serialize)]
struct Evaluations<'a> {
    flags: Vec<Evaluation<'a>>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Refusal {
    #[serde(skip_serializing_if = "Option::is_none")]
    key: Option<String>,
    error_code: &'static str,
    pub(super) error_details: String,
}

pub(super) async fn evaluate(
    State(app): State<Arc<App>>,
    caller: Caller,
    Path(key): Path<String>,
    body: Body,
) -> Result<Response, ApiError> {
    caller.read(Resource::Keyspace, KEYSPACE)?;
    if let Err(refusal) = check(&body_within(body, BODY_MAX, "context").await?) {
        return Refusal { key: Some(key), ..refusal }.answer(StatusCode::BAD_REQUEST);
    }
    let Some(flag) = app.node.flags().get(&key) else {
        let refusal = Refusal::new("FLAG_NOT_FOUND", format!("flag {key:?}: not set"));
        return Refusal { key: Some(key), ..refusal }.answer(StatusCode::NOT_FOUND);
    };
    json(&Evaluation::of(&flag), false)
}

pub(super) async fn evaluate_all(
    State(app): State<Arc<App>>,
    caller: Caller,
    headers: HeaderMap,
    body: Body,
) -> Result<Response, ApiError> {
    caller.read(Resource::Keyspace, KEYSPACE)?;
    if let Err(refusal) = check(&body_within(body, BODY_MAX, "context").await?) {
        return refusal.answer(StatusCode::BAD_REQUEST);
    }
    let flags = app.node.flags().list();
    let flags = flags.iter().map(|flag| Evaluation::of(flag)).collect();
    let text = serde_json::to_vec(&Evaluations { flags }).map_err(ApiError::internal)?;

    // The tag depends on the answer alone, so it also holds at another agent and after a restart.
    let tag = format!("\"{:.32}\"", blake3::hash(&text).to_hex());
    let mut held = headers.get_all(header::IF_NONE_MATCH).iter().flat_map(|it| it.to_str());
    let answer = match held.any(|tags| tags.contains(&tag)) {
        true => StatusCode::NOT_MODIFIED.into_response(),
        false => json_body(text.into()),
    };
    Ok(([(header::ETAG, tag)], answer).into_response())
}

/// A read that is interrupted by a change of rights comes again without its body.
pub(super) fn check(body: &[u8]) -> Result<(), Refusal> {
    #[derive(Deserialize)]
    struct Request {
        context: Option<Value>,
    }
    match serde_json::from_slice(body) {
        Ok(Request { context: Some(context) }) if !context.is_object() => {
            Err(Refusal::new("INVALID_CONTEXT", "context: expected an object".to_owned()))
        }
        Err(error) if !body.is_empty() => {
            Err(Refusal::new("PARSE_ERROR", format!("body: {error}: expected {{\"context\":…}}")))
        }
        _ => Ok(()),
    }
}

impl Evaluation<'_> {
    fn of(flag: &Flag) -> Evaluation<'_> {
        let (reason, variant) = match &flag.stage {
            Some(stage) if stage.here => ("SPLIT", "staged"),
            Some(stage) if stage.stops.is_empty() => ("SPLIT", "base"),
            _ => ("STATIC", "base"),
        };
        let value = match (flag.kind, typed_flag(&flag.value, flag.kind)) {
            // SDKs with two types of number would take `2` for the wrong one.
            (ValueType::Number, Value::Number(number)) => number.as_f64().into(),
            (_, value) => value,
        };
        Evaluation { key: &flag.name, value, reason, variant }
    }
}

impl Refusal {
    fn new(error_code: &'static str, error_details: String) -> Refusal {
        Refusal { key: None, error_code, error_details }
    }

    fn answer(self, status: StatusCode) -> Result<Response, ApiError> {
        Ok((status, json(&self, false)?).into_response())
    }
}
