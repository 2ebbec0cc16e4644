//! Tests of the store, and what they share.

mod damage;
mod decoders;
mod file;
mod log;
mod memory;
mod suite;

use std::collections::BTreeMap;
use std::sync::Arc;

use openraft::storage::{RaftLogStorageExt, RaftStateMachine};
use openraft::{RaftLogReader, RaftSnapshotBuilder};

use super::{Location, Log, MemoryDisk, StateMachine, Store};
use crate::machine::Machine;
use crate::model::{Command, Founding, LogId, Operation, Scope, Voter, VoterId};
use crate::raft::Tasks;
use crate::raft::format::{Entry, EntryId, Membership, Payload, Snapshot};
use crate::state::State;

/// A store with a founding, and its parts.
struct Running {
    store: Store,
    log: Log,
    applier: StateMachine,
    machine: Arc<Machine>,
}

impl Running {
    /// `fresh` is the id of a new file.
    async fn start(location: &Location, fresh: u64) -> Running {
        let store = open(location, fresh).await.unwrap();
        if store.founding().is_none() {
            store.accept(founding()).await.unwrap();
        }
        let (log, applier, machine) = store.parts().await.unwrap();
        Running { store, log, applier, machine }
    }

    async fn restart(self) -> Running {
        let location = self.store.location.clone();
        self.store.close().await;
        Running::start(&location, 99).await
    }

    async fn append(&mut self, entries: impl IntoIterator<Item = Entry>) {
        self.log.blocking_append(Vec::from_iter(entries)).await.unwrap();
    }

    async fn entries(&mut self) -> Vec<Entry> {
        self.log.try_get_log_entries(..).await.unwrap()
    }

    /// Applies the entries, and builds a snapshot.
    async fn snapshot(&mut self, entries: &[Entry]) -> Snapshot {
        self.apply(entries).await;
        self.applier.get_snapshot_builder().await.build_snapshot().await.unwrap()
    }

    async fn apply(&mut self, entries: &[Entry]) {
        let entries = entries.iter().map(|entry| Ok((entry.clone(), None)));
        self.applier.apply(futures_util::stream::iter(entries)).await.unwrap();
    }
}

async fn open(location: &Location, fresh: u64) -> Result<Store, String> {
    Ok(Store::open(location, VoterId(fresh), &Tasks::new([0; 32], None)).await?)
}

pub(crate) async fn empty_log() -> Log {
    open(&Location::Memory(MemoryDisk::default()), 1).await.unwrap().log
}

/// Runs a test on the real disk, and on the one in memory.
async fn on_both_disks(test: impl AsyncFn(Location)) {
    test(Location::Memory(MemoryDisk::default())).await;
    let directory = tempfile::tempdir().unwrap();
    test(Location::Directory(directory.path().to_owned())).await;
}

fn founding() -> Founding {
    let voters = vec![Voter { name: "a".to_owned(), id: VoterId(1) }];
    Founding {
        log: LogId(7),
        base: 1000,
        voters,
        predecessors: vec![LogId(6)],
        inherited: vec![b"k"[..].into()],
    }
}

fn id(term: u64, position: u64) -> EntryId {
    EntryId::new_term_index(term, position)
}

fn command(term: u64, position: u64, command: Command) -> Entry {
    Entry { log_id: id(term, position), payload: Payload::Normal(Arc::new(command)) }
}

/// Sets the key `k` and the position to a value of this length.
fn set(term: u64, position: u64, bytes: usize) -> Entry {
    let (key, value) = (format!("k{position}").into_bytes().into(), vec![b'v'; bytes].into());
    command(term, position, Command::Transact(vec![Operation::Set { key, value, flags: term }]))
}

/// The entries before `end` of a log that opens the prefix `k`, and sets keys from position 4 on.
fn history(end: u64) -> Vec<Entry> {
    let voters = Membership::from(BTreeMap::from([(VoterId(1), "a".to_owned())]));
    let prefix = || b"k"[..].into();
    let start = [
        Entry { log_id: id(0, 0), payload: Payload::Membership(voters) },
        Entry { log_id: id(1, 1), payload: Payload::Blank },
        command(1, 2, Command::ClosePrefix { prefix: prefix() }),
        command(1, 3, Command::OpenPrefix { prefix: prefix(), withhold: None }),
    ];
    start.into_iter().chain((4..end).map(|position| set(1, position, 3))).collect()
}

fn keys(state: &State) -> Vec<String> {
    let entries = state.entries(&Scope { key: b"k"[..].into(), is_prefix: true });
    entries.iter().map(|entry| String::from_utf8_lossy(&entry.key).into_owned()).collect()
}
