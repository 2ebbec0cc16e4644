//! The limits of one command, which do not depend on the state.

use crate::Error;
use crate::limits::{
    IMPORT_BYTES_MAX, KEY_BYTES_MAX, OPERATIONS_MAX, SESSION_BYTES_MAX, TRANSACTION_BYTES_MAX,
    TTL_MAX, TTL_MIN, VALUE_BYTES_MAX,
};
use crate::model::{Command, Operation, SessionSpec};
use tidings_proto::base::searched::INVALID_TTL;
use tidings_proto::wire::record::Wire;

/// Checks the limits of one command, which do not depend on the state.
pub fn check(command: &Command) -> Result<(), Error> {
    match command {
        Command::Transact(list) => operations(list),
        Command::CreateSession { spec, .. } => session(spec),
        Command::DestroySession { .. }
        | Command::ExpireSession { .. }
        | Command::EndDelay { .. } => Ok(()),
        Command::ClosePrefix { prefix }
        | Command::CancelPrefix { prefix }
        | Command::OpenPrefix { prefix, .. } => bytes("a prefix", prefix.len(), KEY_BYTES_MAX),
        Command::DecideRing { ring, .. } => bytes("a ring", ring.encoded.len(), VALUE_BYTES_MAX),
        Command::Import { entries } => {
            for entry in entries {
                key(&entry.key)?;
                bytes("a value", entry.value.len(), VALUE_BYTES_MAX)?;
            }
            bytes("an import", command.encode().len(), IMPORT_BYTES_MAX)
        }
    }
}

pub(super) fn operations(operations: &[Operation]) -> Result<(), Error> {
    let count = operations.len();
    if count > OPERATIONS_MAX {
        let reason =
            format!("a transaction has {count} operations, but the limit is {OPERATIONS_MAX}");
        return Err(Error::Invalid { reason });
    }
    let mut total = 0;
    for operation in operations {
        match operation {
            Operation::GetTree { prefix } | Operation::DeleteTree { prefix } => {
                bytes("a prefix", prefix.len(), KEY_BYTES_MAX)?;
            }
            _ => key(operation.key())?,
        }
        let value_bytes = operation.value().map_or(0, |value| value.len());
        bytes("a value", value_bytes, VALUE_BYTES_MAX)?;
        total += operation.key().len() + value_bytes;
    }
    bytes("a transaction", total, TRANSACTION_BYTES_MAX)
}

fn session(spec: &SessionSpec) -> Result<(), Error> {
    if let Some(ttl) = spec.ttl
        && !(TTL_MIN..=TTL_MAX).contains(&ttl)
    {
        // Patroni looks for the first three words.
        let reason = format!("{INVALID_TTL} '{}', must be between [10s=24h0m0s]", ttl.as_nanos());
        return Err(Error::Invalid { reason });
    }
    bytes("a session", super::sessions::text_bytes(spec), SESSION_BYTES_MAX)
}

fn key(key: &[u8]) -> Result<(), Error> {
    if key.is_empty() {
        return Err(Error::Invalid { reason: "a key must not be empty".to_owned() });
    }
    bytes("a key", key.len(), KEY_BYTES_MAX)
}

fn bytes(what: &str, length: usize, limit: usize) -> Result<(), Error> {
    if length <= limit {
        return Ok(());
    }
    Err(Error::Invalid { reason: format!("{what} has {length} bytes, but the limit is {limit}") })
}
