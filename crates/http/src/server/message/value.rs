//! Values that merge, as JSON, and operations on them: `{"do":"add","with":5}`,
//! `{"do":"insert","with":"x","field":"tags"}`.

use serde_json::Value;
use tidings::flags::ValueType;
use tidings::merge::{Context, Kind, Merged, Operation};
use tidings_server::api::kv::OperationRequest;
use tidings_server::backup::logical::Logical;

use crate::server::ApiError;

const OPERATIONS: &str =
    "assign, add, insert, remove, enable, disable, raise, lower, clear or remove-field";

pub(crate) fn parse(body: &[u8]) -> Result<OperationRequest, ApiError> {
    serde_json::from_slice(body)
        .map_err(|error| ApiError::bad(format!("body: {error}: expected {{\"do\":…}}")))
}

/// The operation, and the kind of value that it belongs to.
pub(crate) fn operation(
    asked: &OperationRequest,
    holds: Option<Kind>,
) -> Result<(Kind, Operation), ApiError> {
    let field = asked.field.clone();
    if asked.r#do == "remove-field" {
        let kind = named_kind(asked)?
            .ok_or_else(|| ApiError::bad("kind: expected the kind of the field"))?;
        let name = field.ok_or_else(|| ApiError::bad("field: expected a name"))?.into_bytes();
        return Ok((Kind::Map, Operation::RemoveField { name, kind }));
    }
    let (kind, operation) = simple(asked, holds)?;
    Ok(match field {
        None => (kind, operation),
        Some(name) => {
            let (name, operation) = (name.into_bytes(), Box::new(operation));
            (Kind::Map, Operation::Field { name, kind, operation })
        }
    })
}

fn simple(asked: &OperationRequest, holds: Option<Kind>) -> Result<(Kind, Operation), ApiError> {
    Ok(match asked.r#do.as_str() {
        "assign" => {
            let (value, read) = (text(asked)?, read_context(asked)?);
            (Kind::Register, Operation::Assign { value, read })
        }
        "add" => (Kind::Counter, Operation::Add(integer(asked)?)),
        "insert" => (Kind::Set, Operation::Insert(text(asked)?)),
        "remove" => (Kind::Set, Operation::Remove(text(asked)?)),
        "enable" => (Kind::Flag, Operation::Enable),
        "disable" => (Kind::Flag, Operation::Disable),
        "raise" => (Kind::Max, Operation::Offer(integer(asked)?)),
        "lower" => (Kind::Min, Operation::Offer(integer(asked)?)),
        "clear" => {
            let kind = named_kind(asked)?.or(holds);
            let kind =
                kind.ok_or_else(|| ApiError::bad("kind: required, because the key has no value"))?;
            (kind, Operation::Clear)
        }
        other => return Err(ApiError::bad(format!("do {other:?}: expected {OPERATIONS}"))),
    })
}

fn integer(asked: &OperationRequest) -> Result<i64, ApiError> {
    asked.with.as_ref().and_then(Value::as_i64).ok_or_else(|| expected(asked, "a 64-bit integer"))
}

fn text(asked: &OperationRequest) -> Result<Vec<u8>, ApiError> {
    let text = asked.with.as_ref().and_then(Value::as_str);
    text.map(|text| text.as_bytes().to_vec()).ok_or_else(|| expected(asked, "a string"))
}

fn expected(asked: &OperationRequest, what: &str) -> ApiError {
    let given = asked.with.as_ref().map_or("nothing".to_owned(), Value::to_string);
    ApiError::bad(format!("with {given}: expected {what} for {}", asked.r#do))
}

fn named_kind(asked: &OperationRequest) -> Result<Option<Kind>, ApiError> {
    let Some(name) = &asked.kind else { return Ok(None) };
    let kinds = Kind::ALL.map(Kind::as_str).join(", ");
    let unknown = || ApiError::bad(format!("kind {name:?}: expected one of {kinds}"));
    Kind::parse(name).map(Some).ok_or_else(unknown)
}

fn read_context(asked: &OperationRequest) -> Result<Option<Context>, ApiError> {
    let Some(read) = &asked.read else { return Ok(None) };
    let wrong = || ApiError::bad("read: expected the Context of a read");
    let writer = |text: &str| u64::from_str_radix(text, 16).ok();
    let pairs: Option<Vec<(u64, u64)>> =
        read.iter().map(|(text, seq)| Some((writer(text)?, *seq))).collect();
    pairs.and_then(Context::from_pairs).map(Some).ok_or_else(wrong)
}

/// The value in readable form: a number, a list, true or false, or an object of fields.
pub(crate) fn shown(merged: &Merged) -> Value {
    Logical::of(merged).shown()
}

/// The context that a later assignment sends as `read`.
pub(crate) fn context(merged: &Merged) -> Vec<(String, u64)> {
    merged.context().dots().map(|dot| (format!("{:016x}", dot.writer), dot.seq)).collect()
}

/// Converts the value of a flag to JSON of its type.
pub(crate) fn typed_flag(text: &str, kind: ValueType) -> Value {
    let json = || serde_json::from_str(text).ok();
    let value = match kind {
        ValueType::Text => None,
        ValueType::Integer => text.parse::<i64>().ok().map(Value::from),
        // A flag also takes numbers such as `.5` and `+5`, which JSON does not have.
        ValueType::Number => json().or_else(|| text.parse::<f64>().ok().map(Value::from)),
        _ => json(),
    };
    value.unwrap_or_else(|| text.into())
}
