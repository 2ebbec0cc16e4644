//! The commands of the log, and their outcomes.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use super::{Entry, Operation, Session, SessionId, SessionSpec, Transacted};
use tidings_proto::wire::record::{Bytes, record, variants};

/// A command that fails changes nothing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Command {
    Transact(Vec<Operation>),
    CreateSession {
        id: SessionId,
        spec: SessionSpec,
    },
    /// Succeeds if the session does not exist.
    DestroySession {
        id: SessionId,
    },
    /// The leader's timers end a session. This counts only in the term that decided it.
    ExpireSession {
        id: SessionId,
        term: u64,
    },
    /// Ends the lock delay that began at this index, only in the term that decided it.
    EndDelay {
        began: u64,
        term: u64,
    },
    /// Adds a prefix as closing. One that is listed or covered already stays as it is.
    ClosePrefix {
        prefix: Bytes,
    },
    /// Removes a prefix that is still closing, with the keys that were imported under it.
    CancelPrefix {
        prefix: Bytes,
    },
    /// Stores keys without a holder, and refuses all if one is under no closing prefix or under an
    /// open one. Entries whose `modify_index` is 0 get the present index; others keep theirs.
    Import {
        entries: Vec<Arc<Entry>>,
    },
    /// Opens a closing prefix. With `withhold`, nobody can acquire any key for that long.
    OpenPrefix {
        prefix: Bytes,
        withhold: Option<Duration>,
    },
    /// Replaces the ring of the store if that has the epoch `after`; 0 stands for none. Either way,
    /// the outcome is the ring that the log has then.
    DecideRing {
        after: u64,
        ring: DecidedRing,
    },
}

/// A ring of the store, which the log does not look into. It is no key, so no user can reach it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DecidedRing {
    pub epoch: u64,
    pub encoded: Bytes,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    Done,
    Transacted(Transacted),
    Session(Arc<Session>),
    Ring(Option<DecidedRing>),
}

/// Names only the kind, because keys and values do not belong in logs.
impl fmt::Display for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Command::Transact(_) => "transact",
            Command::CreateSession { .. } => "create session",
            Command::DestroySession { .. } => "destroy session",
            Command::ExpireSession { .. } => "expire session",
            Command::EndDelay { .. } => "end delay",
            Command::ClosePrefix { .. } => "close prefix",
            Command::CancelPrefix { .. } => "cancel prefix",
            Command::Import { .. } => "import",
            Command::OpenPrefix { .. } => "open prefix",
            Command::DecideRing { .. } => "decide ring",
        })
    }
}

variants!(Command {
    1 Transact(operations),
    2 CreateSession { id, spec },
    3 DestroySession { id },
    4 ExpireSession { id, term },
    5 EndDelay { began, term },
    6 ClosePrefix { prefix },
    7 CancelPrefix { prefix },
    8 Import { entries },
    9 OpenPrefix { prefix, withhold },
    10 DecideRing { after, ring },
});
record!(DecidedRing { epoch, encoded });
variants!(Outcome { 1 Done, 2 Transacted(transacted), 3 Session(session), 4 Ring(ring) });
