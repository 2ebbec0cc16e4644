//! Strong keys, and the operations of transactions.
//!
//! Every index here is a *strong index*: the base of the log plus the position in it.

use std::sync::Arc;
use std::time::Duration;

use super::{List, SessionId};
use tidings_proto::wire::record::{Appended, Bytes, record, variants};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    pub key: Bytes,
    pub value: Bytes,
    pub flags: u64,
    pub create_index: u64,
    pub modify_index: u64,
    /// How often the key was acquired since it was created.
    pub lock_index: u64,
    pub holder: Option<Holder>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Holder {
    pub session: SessionId,
    /// The fencing token: the index at which this session acquired the key.
    pub token: u64,
}

/// One key, or all keys that begin with these bytes.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Scope {
    pub key: Bytes,
    pub is_prefix: bool,
}

/// The answer to a read, in the order of the keys.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listing {
    /// The `modify_index` of one key that exists; otherwise an index after which nothing in the
    /// scope has changed.
    pub index: u64,
    pub entries: List<Entry>,
    /// Only a stale read has one.
    pub age: Appended<Age>,
}

/// How far the copy of a voter may be behind the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Age {
    /// The copy has all writes that were complete this long ago.
    pub behind: Duration,
    /// The voter has just heard from a leader with a majority.
    pub knows_leader: bool,
}

/// A step of a transaction, with the meaning of Consul's verb. Each sees the earlier ones.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Operation {
    Set {
        key: Bytes,
        value: Bytes,
        flags: u64,
    },
    /// Sets the key if it has this `modify_index`; 0 means that it must not exist.
    Cas {
        key: Bytes,
        value: Bytes,
        flags: u64,
        index: u64,
    },
    Lock {
        key: Bytes,
        value: Bytes,
        flags: u64,
        session: SessionId,
    },
    Unlock {
        key: Bytes,
        value: Bytes,
        flags: u64,
        session: SessionId,
    },
    Get {
        key: Bytes,
    },
    /// A missing key gives an entry without a value, whose indexes are 0.
    GetOrEmpty {
        key: Bytes,
    },
    GetTree {
        prefix: Bytes,
    },
    Delete {
        key: Bytes,
    },
    DeleteCas {
        key: Bytes,
        index: u64,
    },
    /// The prefix may be shorter than a strong one; only strong keys are deleted.
    DeleteTree {
        prefix: Bytes,
    },
    CheckIndex {
        key: Bytes,
        index: u64,
    },
    CheckSession {
        key: Bytes,
        session: SessionId,
    },
    CheckNotExists {
        key: Bytes,
    },
}

/// What became of a transaction that reached the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Transacted {
    /// As in Consul, writes and checks of an existing key give its entry without the value, reads
    /// give whole entries, and the others give nothing.
    Done { index: u64, results: Vec<Arc<Entry>> },
    /// Nothing has changed.
    Failed(Vec<Failed>),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failed {
    /// The position of the operation, from 0.
    pub operation: u64,
    pub why: Failure,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Failure {
    Missing,
    Exists,
    /// The key has another `modify_index`, or 0 if it does not exist.
    Index {
        current: u64,
    },
    /// Another session holds the key.
    Held,
    /// The session does not hold the key.
    NotHeld,
    /// The key is in its lock delay, or the log withholds all locks after a recovery.
    Delayed,
    UnknownSession,
}

impl Scope {
    pub fn contains(&self, key: &[u8]) -> bool {
        if self.is_prefix { key.starts_with(&self.key) } else { *self.key == *key }
    }
}

record!(Entry { key, value, flags, create_index, modify_index, lock_index, holder });
record!(Holder { session, token });
record!(Scope { key, is_prefix });
record!(Listing { index, entries, age });
record!(Age { behind, knows_leader });
record!(Failed { operation, why });
variants!(Operation {
    1 Set { key, value, flags },
    2 Cas { key, value, flags, index },
    3 Lock { key, value, flags, session },
    4 Unlock { key, value, flags, session },
    5 Get { key },
    6 GetOrEmpty { key },
    7 GetTree { prefix },
    8 Delete { key },
    9 DeleteCas { key, index },
    10 DeleteTree { prefix },
    11 CheckIndex { key, index },
    12 CheckSession { key, session },
    13 CheckNotExists { key },
});
variants!(Transacted { 1 Done { index, results }, 2 Failed(failed) });
variants!(Failure {
    1 Missing,
    2 Exists,
    3 Index { current },
    4 Held,
    5 NotHeld,
    6 Delayed,
    7 UnknownSession,
});
