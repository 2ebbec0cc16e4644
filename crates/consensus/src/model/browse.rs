//! Reads for people who look around. Each does a bounded amount of work, and says where to go on.

use std::sync::Arc;

use super::{Holder, Session, SessionId};
use tidings_proto::wire::record::{Bytes, record, variants};

/// Which keys under a prefix to show. `from` is the lowest key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Pick {
    /// Keys and folders directly under the prefix. A folder ends with a slash.
    Children { from: Bytes, limit: u64 },
    /// Keys at any depth that contain `search`, in any case.
    Matches { from: Bytes, limit: u64, search: String },
    /// Those of these keys that exist.
    Named(Vec<Bytes>),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Browsed {
    /// The last index that was applied.
    pub index: u64,
    pub items: Vec<Glimpse>,
    /// The first key that was not examined.
    pub next: Option<Bytes>,
}

/// A key with the beginning of its value, or a folder.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Glimpse {
    pub key: Bytes,
    /// The length of the whole value; `None` for a folder.
    pub bytes: Option<u64>,
    pub head: Bytes,
}

/// Asks for the sessions from this id on, and for their keys.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LockSearch {
    pub from: SessionId,
    /// Of the sessions, and also of the locks.
    pub limit: u64,
    /// A part of a key, or of the id, the name or the node of a session, in any case.
    pub search: String,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Locks {
    /// The first by name and id, each with the number of its keys.
    pub sessions: Vec<(Arc<Session>, u64)>,
    pub sessions_total: u64,
    /// The first by key.
    pub locks: Vec<Lock>,
    pub locks_total: u64,
    /// The first session that was not examined.
    pub next: Option<SessionId>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Lock {
    pub key: Bytes,
    pub holder: Holder,
    pub session_name: String,
    pub node: String,
}

variants!(Pick { 1 Children { from, limit }, 2 Matches { from, limit, search }, 3 Named(keys) });
record!(Browsed { index, items, next });
record!(Glimpse { key, bytes, head });
record!(LockSearch { from, limit, search });
record!(Locks { sessions, sessions_total, locks, locks_total, next });
record!(Lock { key, holder, session_name, node });
