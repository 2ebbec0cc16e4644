//! The file of a voter: its id, its founding record, its vote, its log and its snapshot.

use std::path::PathBuf;

use std::io;
use std::ops::RangeBounds;
use std::sync::Arc;

use openraft::storage::{EntryResponder, IOFlushed, LogState, RaftLogStorage, RaftStateMachine};
use openraft::{RaftLogReader, RaftSnapshotBuilder};

use super::format::{Entry, EntryId, Snapshot, SnapshotData, SnapshotMeta, StoredMembership, Vote};
use super::{Tasks, Types};
use crate::machine::Machine;
use crate::model::{Founding, VoterId};
use crate::state::State;

pub enum Location {
    /// The data directory, which exists. The file in it is `consensus.redb`.
    #[cfg(feature = "disk")]
    Directory(PathBuf),
    #[cfg(feature = "testing")]
    Memory(MemoryDisk),
}

/// A disk of the test network. Clones are the same disk. A flush takes some virtual time.
#[cfg(feature = "testing")]
#[derive(Clone, Debug, Default)]
pub struct MemoryDisk {}

#[cfg(feature = "testing")]
impl MemoryDisk {
    /// Loses what was not flushed, and frees the disk for the next start.
    pub fn crash(&self) {}
    /// While it is full, writes fail. While it is stalled, they wait.
    pub fn set_condition(&self, full: bool, stalled: bool) {}
}

/// Clones are the same store. Errors are lines for the operator, and name the file.
#[derive(Clone)]
pub struct Store {}

impl Store {
    /// A new file gets `fresh` as its id. So does a copied one, which also forgets everything else.
    pub(crate) async fn open(
        location: &Location,
        fresh: VoterId,
        tasks: &Tasks,
    ) -> Result<Store, String> {
        todo!()
    }
    pub(crate) fn id(&self) -> VoterId {
        todo!()
    }
    pub(crate) fn founding(&self) -> Option<Founding> {
        todo!()
    }
    /// Returns when the record is durable.
    pub(crate) async fn accept(&self, founding: Founding) -> Result<(), String> {
        todo!()
    }
    /// What Raft runs on, loaded from the last snapshot. The store has a founding.
    pub(crate) async fn parts(&self) -> Result<(Log, StateMachine, Arc<Machine>), String> {
        todo!()
    }
    /// Whether the log has grown by 64 MiB since the last snapshot. This is cheap.
    pub(crate) fn wants_snapshot(&self) -> bool {
        todo!()
    }
    /// The state after the snapshot and all entries, committed or not, with the term and the
    /// position of the last one. `None` without a founding. Raft may run meanwhile.
    pub(crate) async fn salvage(&self) -> Result<Option<((u64, u64), State)>, String> {
        todo!()
    }
    /// Begins anew with this id, after Raft has stopped. The old file stays under another name.
    pub(crate) async fn reset(self, fresh: VoterId) -> Result<Store, String> {
        todo!()
    }
    /// Returns when the file is free and the disk thread has ended.
    pub(crate) async fn close(self) {}
}

#[derive(Clone)]
pub(crate) struct Log {}
pub(crate) struct StateMachine {}

impl RaftLogReader<Types> for Log {
    async fn try_get_log_entries<R: RangeBounds<u64> + Send>(
        &mut self,
        _: R,
    ) -> io::Result<Vec<Entry>> {
        todo!()
    }
    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        todo!()
    }
}
impl RaftLogStorage<Types> for Log {
    type LogReader = Log;
    async fn get_log_state(&mut self) -> io::Result<LogState<Types>> {
        todo!()
    }
    async fn get_log_reader(&mut self) -> Log {
        todo!()
    }
    async fn save_vote(&mut self, _: &Vote) -> io::Result<()> {
        todo!()
    }
    async fn append<I: IntoIterator<Item = Entry> + Send>(
        &mut self,
        _: I,
        _: IOFlushed<Types>,
    ) -> io::Result<()> {
        todo!()
    }
    async fn truncate_after(&mut self, _: Option<EntryId>) -> io::Result<()> {
        todo!()
    }
    async fn purge(&mut self, _: EntryId) -> io::Result<()> {
        todo!()
    }
}
impl RaftSnapshotBuilder<Types> for StateMachine {
    type SnapshotData = SnapshotData;
    async fn build_snapshot(&mut self) -> io::Result<Snapshot> {
        todo!()
    }
}
impl RaftStateMachine<Types> for StateMachine {
    type SnapshotData = SnapshotData;
    type SnapshotBuilder = StateMachine;
    async fn applied_state(&mut self) -> io::Result<(Option<EntryId>, StoredMembership)> {
        todo!()
    }
    async fn apply<S>(&mut self, _: S) -> io::Result<()>
    where
        S: futures_util::Stream<Item = io::Result<EntryResponder<Types>>> + Unpin + Send,
    {
        todo!()
    }
    async fn get_snapshot_builder(&mut self) -> StateMachine {
        todo!()
    }
    async fn install_snapshot(&mut self, _: &SnapshotMeta, _: SnapshotData) -> io::Result<()> {
        todo!()
    }
    async fn get_current_snapshot(&mut self) -> io::Result<Option<Snapshot>> {
        todo!()
    }
}
