//! Why a request to the log has failed.

use crate::model::SessionId;
use tidings_proto::base::searched::{INVALID_SESSION, NO_QUORUM, OUTCOME_UNKNOWN};
use tidings_proto::wire::record::variants;

/// Only after [`Error::OutcomeUnknown`] or [`Error::Stopped`] may a write have taken effect.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    #[error(
        "the cluster has no Raft log: run `tidings consensus init` once its voters run with --voter"
    )]
    NoLog,
    #[error("{NO_QUORUM}, nothing happened: {}", silence(.silent))]
    NoQuorum { silent: Vec<String> },
    #[error("{OUTCOME_UNKNOWN}, the write may still take effect: {}", silence(.silent))]
    OutcomeUnknown { silent: Vec<String> },
    #[error(
        "the key {key:?} is under no strong prefix: `tidings consensus status` lists them, and \
         `tidings consensus prefix add` adds one"
    )]
    NotStrong { key: String },
    #[error(
        "the strong prefix {prefix:?} is not open: run `tidings consensus prefix add` for it, \
         or correct the setting `strong`"
    )]
    NotOpen { prefix: String },
    #[error("{INVALID_SESSION} \"{id}\"")]
    UnknownSession { id: SessionId },
    /// The request is wrong in itself, or beyond a limit for one request.
    #[error("{reason}")]
    Invalid { reason: String },
    /// The state has reached a limit.
    #[error("{reason}")]
    Full { reason: String },
    /// The operation contradicts the state of the cluster, as a second `init` does.
    #[error("{reason}")]
    Conflict { reason: String },
    /// An operation cannot go on now. Repeating it continues where it stopped.
    #[error("{reason}")]
    Blocked { reason: String },
    #[error("the node has stopped")]
    Stopped,
    /// The certificate of the node that has asked lacks a role, or its token a right.
    #[error("{reason}")]
    Forbidden { reason: String },
}

impl Error {
    /// For an operation of several steps: after the first, "nothing happened" is no longer true.
    pub(crate) fn midway(self) -> Error {
        match self {
            Error::NoQuorum { silent } | Error::OutcomeUnknown { silent } => Error::Blocked {
                reason: format!("the operation is unfinished, so repeat it: {}", silence(&silent)),
            },
            other => other,
        }
    }
}

variants!(Error {
    1 NoLog,
    2 NoQuorum { silent },
    3 OutcomeUnknown { silent },
    4 NotStrong { key },
    5 NotOpen { prefix },
    6 UnknownSession { id },
    7 Invalid { reason },
    8 Full { reason },
    9 Conflict { reason },
    10 Blocked { reason },
    11 Stopped,
    12 Forbidden { reason },
});

fn silence(silent: &[String]) -> String {
    match silent {
        [] => "no leader had a majority in time".to_owned(),
        [one] => format!("the voter {one:?} does not answer"),
        _ => {
            let names: Vec<String> = silent.iter().map(|name| format!("{name:?}")).collect();
            format!("the voters {} do not answer", names.join(", "))
        }
    }
}
