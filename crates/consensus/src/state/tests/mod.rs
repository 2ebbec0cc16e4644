//! Tests of the state machine, and the short names in which they are written.

mod browse;
mod digests;
mod formats;
mod limits;
mod model;
mod random;
mod rules;

use std::sync::Arc;
use std::time::Duration;

use super::State;
use crate::Error;
use crate::model::*;

pub(crate) const BASE: u64 = 1000;
const TERM: u64 = 1;

impl State {
    /// A state whose prefixes are these, all open.
    pub(crate) fn with(prefixes: &[&str]) -> State {
        let mut state = State::new(BASE);
        for prefix in prefixes {
            state.next(close(prefix)).unwrap();
            state.next(open(prefix)).unwrap();
        }
        state.take_changes();
        state
    }

    pub(crate) fn next(&mut self, command: Command) -> Result<Outcome, Error> {
        self.apply(self.index - self.base + 1, TERM, Some(&command))
    }

    /// The results of a transaction that succeeds.
    #[track_caller]
    pub(crate) fn done(&mut self, operations: &[Operation]) -> Vec<Arc<Entry>> {
        match self.next(Command::Transact(operations.to_vec())) {
            Ok(Outcome::Transacted(Transacted::Done { results, .. })) => results,
            other => panic!("{other:?}"),
        }
    }

    #[track_caller]
    fn fails(&mut self, operations: &[Operation]) -> Vec<(u64, Failure)> {
        match self.next(Command::Transact(operations.to_vec())) {
            Ok(Outcome::Transacted(Transacted::Failed(failed))) => {
                failed.into_iter().map(|failed| (failed.operation, failed.why)).collect()
            }
            other => panic!("{other:?}"),
        }
    }

    #[track_caller]
    fn refuses(&mut self, operations: &[Operation]) -> Error {
        self.next(Command::Transact(operations.to_vec())).unwrap_err()
    }

    #[track_caller]
    fn entry(&self, name: &str) -> Arc<Entry> {
        self.entries(&one(name)).pop().expect("the key exists")
    }

    fn names(&self) -> Vec<String> {
        self.all_entries().iter().map(|entry| super::text(&entry.key)).collect()
    }
}

pub(crate) fn bytes(text: &str) -> Bytes {
    text.as_bytes().into()
}

pub(crate) fn one(key: &str) -> Scope {
    Scope { key: bytes(key), is_prefix: false }
}

pub(crate) fn tree(prefix: &str) -> Scope {
    Scope { key: bytes(prefix), is_prefix: true }
}

pub(crate) fn set(key: &str, value: &str) -> Operation {
    Operation::Set { key: bytes(key), value: bytes(value), flags: 0 }
}

pub(crate) fn delete(key: &str) -> Operation {
    Operation::Delete { key: bytes(key) }
}

fn delete_tree(prefix: &str) -> Operation {
    Operation::DeleteTree { prefix: bytes(prefix) }
}

fn lock(key: &str, session: u8) -> Operation {
    Operation::Lock { key: bytes(key), value: bytes(""), flags: 0, session: id(session) }
}

fn unlock(key: &str, session: u8) -> Operation {
    Operation::Unlock { key: bytes(key), value: bytes(""), flags: 0, session: id(session) }
}

fn id(session: u8) -> SessionId {
    SessionId([session; 16])
}

fn spec(delay_s: u64, behavior: Behavior) -> SessionSpec {
    SessionSpec {
        name: "job".to_owned(),
        node: "a".to_owned(),
        follows_node: true,
        node_checks: vec!["disk".to_owned()],
        service_checks: vec!["web".to_owned()],
        ttl: Some(Duration::from_secs(15)),
        ttl_text: "15s".to_owned(),
        lock_delay: Duration::from_secs(delay_s),
        behavior,
    }
}

pub(crate) fn create(session: u8, delay_s: u64, behavior: Behavior) -> Command {
    Command::CreateSession { id: id(session), spec: spec(delay_s, behavior) }
}

fn destroy(session: u8) -> Command {
    Command::DestroySession { id: id(session) }
}

pub(crate) fn close(prefix: &str) -> Command {
    Command::ClosePrefix { prefix: bytes(prefix) }
}

fn open(prefix: &str) -> Command {
    Command::OpenPrefix { prefix: bytes(prefix), withhold: None }
}

/// An entry for an import.
fn imported(key: &str, index: u64) -> Arc<Entry> {
    Arc::new(Entry {
        key: bytes(key),
        value: bytes("old"),
        flags: 7,
        create_index: index,
        modify_index: index,
        lock_index: 0,
        holder: None,
    })
}
