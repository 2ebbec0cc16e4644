//! The file of a voter: its id, its founding record, its vote, its log and its snapshot.

use std::path::PathBuf;

use super::Tasks;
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
