//! Why a command has failed. Only the reply turns that into a text.

use std::borrow::Cow;
use std::fmt::{self, Display};

use tidings_store::io::UNCHANGED;
use tidings_store::io::{Error, Refusal};
use tidings_store::record::EditError;

pub(super) type Outcome<T = ()> = Result<T, Failure>;

#[derive(Clone, Debug)]
pub(super) struct Failure {
    pub(super) code: Code,
    pub(super) cause: Cause,
    effect: Effect,
    /// It is for people, and follows the code.
    text: Cow<'static, str>,
}

/// The first word of the reply, by which clients decide what to do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Code {
    Err,
    CrossSlot,
    ExecAbort,
    Moved,
    NoAuth,
    NoPerm,
    NoProto,
    NoReplicas,
    NoScript,
    Oom,
    TryAgain,
    /// Stands for `NoReplicas` and `TryAgain` in a pipeline.
    Unavailable,
    Uncertain,
    WrongPass,
    WrongType,
    /// A script has chosen the whole text, with its first word.
    Custom,
}

/// What the port has to tell apart among failures with one code.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Cause {
    /// Redis would have accepted it. Frameworks hide such errors, so the pipeline counts them.
    Limit,
    /// Redis has the command, or takes these keys together.
    Unsupported,
    /// The value does not suit the command.
    Value(EditError),
    Other,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Effect {
    None,
    Possible,
}

pub(super) const KEYS_BUSY: &str = "other clients keep these keys busy";
pub(super) const SYNTAX: Failure = plain("syntax error");
pub(super) const NOT_INTEGER: Failure = plain("value is not an integer or out of range");
pub(super) const NOT_FLOAT: Failure = plain("value is not a valid float");
pub(super) const WRONG_TYPE: Failure =
    Code::WrongType.says("Operation against a key holding the wrong kind of value");
pub(super) const MISFIT: Failure =
    Code::Uncertain.says("the answer of the owners does not fit the request");
pub(super) const STOPPED: Failure = Code::Uncertain.says("the agent is stopping");
pub(super) const ABANDONED: Failure =
    plain("not run, because the client has closed the connection while it had to wait");
pub(super) const NO_TOKEN: Failure = Code::NoAuth.says("Authentication required.");
pub(super) const NO_CHANNEL: Failure = Code::NoPerm.says("No permissions to access a channel");
pub(super) const CROWDED: Failure = Code::Oom
    .says("the value is too large while other clients hold much memory: use HSCAN or SSCAN");

impl Code {
    pub(super) const fn says(self, text: &'static str) -> Failure {
        let effect = if matches!(self, Code::Uncertain) { Effect::Possible } else { Effect::None };
        Failure { code: self, cause: Cause::Other, effect, text: Cow::Borrowed(text) }
    }

    pub(super) fn because(self, why: impl Display) -> Failure {
        Failure { text: why.to_string().into(), ..self.says("") }
    }

    /// The metrics and the audit log have it too.
    pub(super) fn word(self) -> &'static str {
        match self {
            Code::Err => "ERR",
            Code::CrossSlot => "CROSSSLOT",
            Code::ExecAbort => "EXECABORT",
            Code::Moved => "MOVED",
            Code::NoAuth => "NOAUTH",
            Code::NoPerm => "NOPERM",
            Code::NoProto => "NOPROTO",
            Code::NoReplicas => "NOREPLICAS",
            Code::NoScript => "NOSCRIPT",
            Code::Oom => "OOM",
            Code::TryAgain => "TRYAGAIN",
            Code::Unavailable => "UNAVAILABLE",
            Code::Uncertain => "UNCERTAIN",
            Code::WrongPass => "WRONGPASS",
            Code::WrongType => "WRONGTYPE",
            Code::Custom => tidings_server::traffic::OTHER,
        }
    }
}

impl Failure {
    pub(super) fn text(&self) -> &str {
        &self.text
    }

    /// If so, the port must not run the command again.
    pub(super) fn may_have_written(&self) -> bool {
        self.effect == Effect::Possible
    }

    /// Whether Redis would not have failed, so that no program expects it.
    pub(super) fn is_refusal(&self) -> bool {
        matches!(self.cause, Cause::Limit | Cause::Unsupported)
    }

    /// Whether nothing has changed, and a request with less or other content may succeed.
    pub(super) fn is_due_to_content(&self) -> bool {
        !self.may_have_written()
            && matches!(self.code, Code::Err | Code::ExecAbort | Code::NoPerm | Code::Oom)
    }

    /// For a command that may have had a part of its effect before this failure. The old code is
    /// left out, because some libraries search the whole text for a reason to repeat the command.
    /// So is any promise that held only for the part that has failed.
    pub(super) fn after_part(self, what: &str) -> Failure {
        let text = self.text.replace(UNCHANGED, "").into();
        Failure { text, ..self }.within(Code::Uncertain, what).after_writes()
    }

    /// go-redis repeats a whole pipeline or transaction after these two codes, with the commands that
    /// have succeeded.
    pub(super) fn among_others(self) -> Failure {
        match self.code {
            Code::NoReplicas | Code::TryAgain => Failure { code: Code::Unavailable, ..self },
            _ => self,
        }
    }

    pub(super) fn after_writes(self) -> Failure {
        Failure { effect: Effect::Possible, ..self }
    }

    pub(super) fn within(self, code: Code, context: &str) -> Failure {
        Failure { code, text: format!("{context}: {}", self.text).into(), ..self }
    }

    pub(super) fn with_sentence(self, next: &str) -> Failure {
        Failure { text: format!("{}. {next}", self.text.trim_end_matches('.')).into(), ..self }
    }

    pub(super) fn in_script(self, hash: &str, line: usize) -> Failure {
        let text = format!("{} script: {hash}, on @user_script:{line}.", self.text);
        Failure { text: text.into(), ..self }
    }

    pub(super) fn caused_by(self, cause: Cause) -> Failure {
        Failure { cause, ..self }
    }
}

impl Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.code {
            Code::Custom => f.write_str(&self.text),
            code => write!(f, "{} {}", code.word(), self.text),
        }
    }
}

/// An outage needs a code that clients raise, and phpredis returns `false` for `ERR` and `NOQUORUM`.
/// `CLUSTERDOWN` does not fit either: after it, redis-py repeats a whole pipeline, with the writes
/// that have succeeded. See also [`Failure::among_others`].
impl From<Error> for Failure {
    fn from(error: Error) -> Failure {
        match error {
            _ if is_full(&error) => Code::Oom.because(error),
            Error::NoQuorum(_) | Error::NoRing | Error::OrderingOff | Error::Stopped => {
                Code::NoReplicas.because(error)
            }
            Error::Busy(_) => Code::TryAgain.because(error),
            Error::Denied(_) => Code::NoPerm.because(error),
            Error::Unknown(_) => Code::Uncertain.because(error),
            Error::Invalid(_) => over_limit(error),
            Error::Edit(error) => error.into(),
            Error::WeakLevel => Code::Err.because(error),
        }
    }
}

impl From<EditError> for Failure {
    fn from(error: EditError) -> Failure {
        let failure = match error {
            EditError::WrongKind => WRONG_TYPE,
            EditError::NotInteger => NOT_INTEGER,
            EditError::Overflow => plain("increment or decrement would overflow"),
            EditError::NotFloat => NOT_FLOAT,
            EditError::NotFinite => plain("increment would produce NaN or Infinity"),
            EditError::TooLarge | EditError::TooLong | EditError::TooWide => {
                return over_limit(error);
            }
        };
        failure.caused_by(Cause::Value(error))
    }
}

pub(super) fn kept_busy(why: &str) -> Failure {
    Code::TryAgain.because(format!("{why}{UNCHANGED}"))
}

/// Whether a request was refused without effect, for want of room on the disks.
pub(super) fn is_full(error: &Error) -> bool {
    let Error::NoQuorum(owners) = error else { return false };
    owners.iter().any(|owner| owner.why == Refusal::Full)
}

/// What the audit log says about an outcome.
pub(super) fn word_of<T>(outcome: &Outcome<T>) -> &'static str {
    outcome.as_ref().err().map_or("OK", |failure| failure.code.word())
}

pub(super) const fn plain(text: &'static str) -> Failure {
    Code::Err.says(text)
}

pub(super) fn over_limit(what: impl Display) -> Failure {
    let text = format!("{what} (docs/reference/redis.md#limits has the remedy)");
    Code::Err.because(text).caused_by(Cause::Limit)
}

pub(super) fn discarded(why: Failure) -> Failure {
    Code::ExecAbort.because(format!("Transaction discarded because of: {why}"))
}

pub(super) fn arity(command: &str) -> Failure {
    Code::Err.because(format!("wrong number of arguments for '{command}' command"))
}

pub(super) fn subcommand(command: &str, given: &[u8], known: &str) -> Failure {
    Code::Err.because(format!("unknown subcommand '{}'. {command} supports {known}.", shown(given)))
}

pub(super) fn unsupported(what: &str, why: &str) -> Failure {
    let text = format!("{} is not supported: {why}", what.to_ascii_uppercase());
    Code::Err.because(text).caused_by(Cause::Unsupported)
}

/// The start of an argument, as an error quotes it.
pub(super) fn shown(argument: &[u8]) -> Cow<'_, str> {
    String::from_utf8_lossy(&argument[..argument.len().min(128)])
}

#[cfg(test)]
mod tests {
    use tidings_store::io::{Overload, Silent};

    use super::*;

    #[test]
    fn each_outage_has_a_code_that_clients_raise() {
        let owners = |why| vec![Silent { name: "a".into(), why }];
        for (error, word) in [
            (Error::NoQuorum(owners(Refusal::Silent)), "NOREPLICAS"),
            (Error::NoQuorum(owners(Refusal::Full)), "OOM"),
            (Error::Unknown(owners(Refusal::Full)), "UNCERTAIN"),
            (Error::Busy(Overload::Leader), "TRYAGAIN"),
            (Error::Stopped, "NOREPLICAS"),
        ] {
            let failure = Failure::from(error.clone());
            assert_eq!(failure.to_string(), format!("{word} {error}"));
            assert_eq!(failure.may_have_written(), word == "UNCERTAIN");
        }
    }

    #[test]
    fn the_text_of_a_peer_decides_nothing() {
        for text in [MISFIT.to_string(), CROWDED.to_string(), Error::Stopped.to_string()] {
            assert_eq!(Failure::from(Error::Invalid(text)).code, Code::Err);
        }
    }

    #[test]
    fn what_may_have_written_never_runs_again() {
        assert!(SYNTAX.is_due_to_content());
        for failure in [MISFIT, STOPPED, SYNTAX.after_part("half"), SYNTAX.after_writes()] {
            assert!(failure.may_have_written() && !failure.is_due_to_content(), "{failure}");
        }
    }
}
