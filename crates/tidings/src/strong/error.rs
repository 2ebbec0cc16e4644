//! Why a strong request has failed.

use tidings_consensus::Error as Inner;

/// Why a strong request has failed. A write has had no effect, unless the error is
/// [`Error::OutcomeUnknown`] or [`Error::Stopped`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// This node knows no log. Either it has not [joined](crate::Node::joined) yet, or the cluster is
    /// new and needs [`Strong::init`](super::Strong::init).
    #[error(
        "this node knows no Raft log: wait for `Node::joined`; only a new cluster needs `Strong::init`"
    )]
    NoLog,
    /// This node reaches no majority of the voters. Nothing has happened, so you can try again.
    #[error("{}", Inner::NoQuorum { silent: silent.clone() })]
    NoQuorum {
        /// The names of the voters that do not answer.
        silent: Vec<String>,
    },
    /// The write was sent, but no answer came. It may have taken effect, or may do so later. Repeat
    /// it only with a condition that the first attempt would have broken.
    ///
    /// If the repetition fails with [`Error::Unmet`], the write that came first may be your own
    /// first attempt. To find out, let the transaction also create a key with a unique name, and
    /// look for that key, as the example `transfer` does.
    #[error("{}", Inner::OutcomeUnknown { silent: silent.clone() })]
    OutcomeUnknown {
        /// The names of the voters that do not answer.
        silent: Vec<String>,
    },
    /// Conditions of a transaction do not hold.
    #[error("the keys {keys:?} are not as the transaction expects")]
    Unmet {
        /// The keys of these conditions.
        keys: Vec<String>,
    },
    /// The lock of [`Transaction::holding`](super::Transaction::holding) is not held any more.
    #[error("the lock {key:?} is lost")]
    LockLost {
        /// The key of the lock.
        key: String,
    },
    /// The key is under no strong prefix.
    #[error("the key {key:?} is under no strong prefix: add one with `Strong::add_prefix`")]
    NotStrong {
        /// The key that was given.
        key: String,
    },
    /// The addition of the key's prefix has not begun, or is not complete.
    #[error("the strong prefix {prefix:?} is not open: call `Strong::add_prefix` for it")]
    NotOpen {
        /// That prefix.
        prefix: String,
    },
    /// The request is wrong in itself, or too large.
    #[error("{reason}")]
    Invalid {
        /// What is wrong.
        reason: String,
    },
    /// The log has reached a limit. It still accepts what does not make it grow.
    #[error("{reason}")]
    Full {
        /// Which limit.
        reason: String,
    },
    /// The request contradicts the state of the cluster, as a second `init` does.
    #[error("{reason}")]
    Conflict {
        /// What it contradicts.
        reason: String,
    },
    /// The request cannot go on now, for example because a member is absent. Repeating it continues
    /// where it stopped.
    #[error("{reason}")]
    Blocked {
        /// What it waits for.
        reason: String,
    },
    /// Signatures are required, and the certificate of this node lacks a role that the request
    /// needs, or its [token](crate::Builder::token) a right.
    #[error("{reason}")]
    Forbidden {
        /// What is missing.
        reason: String,
    },
    /// The node has stopped. A write that was under way then may take effect. A request for a lock
    /// also gets this when the node leaves.
    #[error("the node has stopped")]
    Stopped,
}

impl Error {
    /// This is no `From`, which would make the inner type a part of the public API.
    pub(super) fn of(inner: Inner) -> Error {
        match inner {
            Inner::NoLog => Error::NoLog,
            Inner::NoQuorum { silent } => Error::NoQuorum { silent },
            Inner::OutcomeUnknown { silent } => Error::OutcomeUnknown { silent },
            Inner::NotStrong { key } => Error::NotStrong { key },
            Inner::NotOpen { prefix } => Error::NotOpen { prefix },
            Inner::UnknownSession { .. } => Error::Blocked { reason: inner.to_string() },
            Inner::Invalid { reason } => Error::Invalid { reason },
            Inner::Full { reason } => Error::Full { reason },
            Inner::Conflict { reason } => Error::Conflict { reason },
            Inner::Blocked { reason } => Error::Blocked { reason },
            Inner::Forbidden { reason } => Error::Forbidden { reason },
            Inner::Stopped => Error::Stopped,
        }
    }

    /// Whether the cause can end without anybody's help.
    pub(super) fn passes(&self) -> bool {
        matches!(
            self,
            Error::NoQuorum { .. } | Error::OutcomeUnknown { .. } | Error::Blocked { .. }
        )
    }
}

/// A key for a message.
pub(super) fn text(key: &[u8]) -> String {
    String::from_utf8_lossy(key).into_owned()
}
