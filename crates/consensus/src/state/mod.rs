//! The state machine: keys, sessions, lock delays and prefixes. It has no clock and no I/O.

use std::sync::Arc;
use std::time::Duration;

use crate::Error;
use crate::codec::{Bytes, Decoded};
use crate::model::{Command, Entry, Outcome, Prefix, Scope, Session, SessionId};

#[derive(Clone, Debug)]
pub struct State {}

/// What the commands since the last [`State::take_changes`] have touched.
#[derive(Debug, Default)]
pub struct Changes {
    pub keys: Vec<Bytes>,
    /// A session or a lock delay began or ended.
    pub sessions: bool,
    pub prefixes: bool,
}

/// Checks the limits of one command, which do not depend on the state.
pub fn check(command: &Command) -> Result<(), Error> {
    todo!()
}

impl State {
    /// `base` is that of the founding.
    pub fn new(base: u64) -> State {
        todo!()
    }
    /// Applies the entry at a position of the log. `None`: it is one of Raft's own.
    pub fn apply(
        &mut self,
        position: u64,
        term: u64,
        command: Option<&Command>,
    ) -> Result<Outcome, Error> {
        todo!()
    }
    pub fn take_changes(&mut self) -> Changes {
        todo!()
    }

    /// The strong index of the last entry that was applied.
    pub fn index(&self) -> u64 {
        todo!()
    }
    /// Keys under open prefixes, in order. Keys that are still being imported stay hidden.
    pub fn entries(&self, scope: &Scope) -> Vec<Arc<Entry>> {
        todo!()
    }
    /// Whether a key in the scope was written or deleted after this index. If the deletions of that
    /// time are forgotten, or the index is from the future, the answer is yes.
    pub fn changed_since(&self, scope: &Scope, index: u64) -> bool {
        todo!()
    }
    pub fn session(&self, id: SessionId) -> Option<&Arc<Session>> {
        todo!()
    }
    pub fn sessions(&self) -> impl ExactSizeIterator<Item = &Arc<Session>> {
        [].iter()
    }
    /// The index for [`Sessions`](crate::model::Sessions).
    pub fn sessions_index(&self) -> u64 {
        todo!()
    }
    /// The lock delays that run, each with the index at which it began. Withholding is one of them.
    pub fn delays(&self) -> impl Iterator<Item = (u64, Duration)> {
        [].into_iter()
    }
    pub fn withholds_locks(&self) -> bool {
        todo!()
    }
    pub fn prefixes(&self) -> &[Prefix] {
        todo!()
    }
    /// The position in the log of the last change to the prefixes.
    pub fn prefixes_position(&self) -> u64 {
        todo!()
    }
    pub fn key_count(&self) -> u64 {
        todo!()
    }
    pub fn bytes(&self) -> u64 {
        todo!()
    }

    /// With a version in front. Snapshots and backups contain this.
    pub fn encode(&self) -> Vec<u8> {
        todo!()
    }
    pub fn decode(bytes: &[u8]) -> Decoded<State> {
        todo!()
    }
}
