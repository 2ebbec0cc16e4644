//! The texts of error replies. Their first word is the kind, by which clients decide what to do.

use std::borrow::Cow;
use std::fmt::Display;

use tidings_store::io::{Error, Refusal};
use tidings_store::record::EditError;

/// An `Err` is the text of an error reply.
pub(super) type Outcome<T = ()> = Result<T, String>;

pub(super) const SYNTAX: &str = "ERR syntax error";
pub(super) const NOT_INTEGER: &str = "ERR value is not an integer or out of range";
pub(super) const WRONG_TYPE: &str =
    "WRONGTYPE Operation against a key holding the wrong kind of value";
pub(super) const NOT_FLOAT: &str = "ERR value is not a valid float";
pub(super) const MISFIT: &str = "UNCERTAIN the answer of the owners does not fit the request";
pub(super) const STOPPED: &str = "UNCERTAIN the agent is stopping";
pub(super) const NO_TOKEN: &str = "NOAUTH Authentication required.";
pub(super) const CROWDED: &str =
    "OOM the value is too large while other clients hold much memory: use HSCAN or SSCAN";

const LIMIT: &str = " (docs/reference/redis.md#limits has the remedy)";

/// An outage needs a kind that clients raise, and phpredis returns `false` for `ERR` and `NOQUORUM`.
/// `CLUSTERDOWN` does not fit either: after it, redis-py repeats a whole pipeline, with the writes
/// that have succeeded. After `TRYAGAIN`, clients repeat only what was refused.
pub(super) fn of_store(error: Error) -> String {
    match error {
        _ if is_full(&error) => format!("OOM {error}"),
        Error::NoQuorum(_) | Error::NoRing => format!("NOREPLICAS {error}"),
        Error::Busy => format!("TRYAGAIN {error}"),
        Error::Invalid(text) if text == MISFIT || text == CROWDED => text,
        Error::Invalid(_) if has_stopped(&error) => format!("NOREPLICAS {error}"),
        Error::Denied(_) => format!("NOPERM {error}"),
        Error::Unknown(_) => format!("UNCERTAIN {error}"),
        Error::Edit(EditError::WrongKind) => WRONG_TYPE.to_owned(),
        Error::Edit(EditError::NotInteger) => NOT_INTEGER.to_owned(),
        Error::Edit(EditError::Overflow) => "ERR increment or decrement would overflow".to_owned(),
        Error::Edit(EditError::NotFloat) => NOT_FLOAT.to_owned(),
        Error::Edit(EditError::NotFinite) => "ERR increment would produce NaN or Infinity".into(),
        Error::Invalid(_)
        | Error::Edit(EditError::TooLarge | EditError::TooLong | EditError::TooWide) => {
            over_limit(error)
        }
        _ => format!("ERR {error}"),
    }
}

/// Whether a request was refused without effect, for want of room on the disks.
pub(super) fn is_full(error: &Error) -> bool {
    let Error::NoQuorum(owners) = error else { return false };
    owners.iter().any(|owner| owner.why == Refusal::Full)
}

/// For a command that may have had a part of its effect before the error `cause`. The kind of that
/// is left out, because some libraries search the whole text for a reason to repeat the command.
pub(super) fn partial(what: &str, cause: &str) -> String {
    let why = cause.split_once(' ').map_or(cause, |(_kind, why)| why);
    format!("UNCERTAIN {what}: {why}")
}

/// For what Redis would have accepted. Frameworks hide such errors, so the pipeline counts them.
pub(super) fn over_limit(what: impl Display) -> String {
    format!("ERR {what}{LIMIT}")
}

pub(super) fn is_over_limit(text: &str) -> bool {
    text.contains(LIMIT)
}

pub(super) fn is_uncertain(text: &str) -> bool {
    text.starts_with("UNCERTAIN")
}

pub(super) fn arity(command: &str) -> String {
    format!("ERR wrong number of arguments for '{command}' command")
}

pub(super) fn subcommand(command: &str, given: &[u8], known: &str) -> String {
    format!("ERR unknown subcommand '{}'. {command} supports {known}.", shown(given))
}

pub(super) fn unsupported(what: &str, why: &str) -> String {
    format!("ERR {} is not supported: {why}", what.to_ascii_uppercase())
}

/// The start of an argument, as an error quotes it.
pub(super) fn shown(argument: &[u8]) -> Cow<'_, str> {
    String::from_utf8_lossy(&argument[..argument.len().min(128)])
}

fn has_stopped(error: &Error) -> bool {
    tidings::store::Error::from(error.clone()) == tidings::store::Error::Stopped
}

#[cfg(test)]
mod tests {
    use tidings_store::io::Silent;

    use super::*;

    #[test]
    fn each_outage_has_a_kind_that_clients_raise() {
        let owners = |why| vec![Silent { name: "a".into(), why }];
        for (error, kind) in [
            (Error::NoQuorum(owners(Refusal::Silent)), "NOREPLICAS"),
            (Error::NoQuorum(owners(Refusal::Full)), "OOM"),
            (Error::Unknown(owners(Refusal::Full)), "UNCERTAIN"),
            (Error::Busy, "TRYAGAIN"),
            (Error::Invalid(tidings::store::Error::Stopped.to_string()), "NOREPLICAS"),
            (Error::Invalid(MISFIT.to_owned()), "UNCERTAIN"),
        ] {
            assert_eq!(of_store(error).split(' ').next(), Some(kind));
        }
    }
}
