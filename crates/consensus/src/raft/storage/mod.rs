//! The files of a voter: its id, its founding record, its vote, its log and its snapshot.
//!
//! | module | contains |
//! |---|---|
//! | `disk` | what the rest needs from a disk |
//! | `file`, `memory` | the real disk, and that of the test network |
//! | `tail` | what is known about the log without reading, and its recent entries |
//! | `log` | the vote and the entries, as Raft reads and writes them |
//! | `snapshots` | the last snapshot |
//! | `state_machine` | applies entries, and builds and installs snapshots |

#![cfg_attr(
    not(any(feature = "disk", feature = "testing")),
    allow(dead_code, unused_variables, unreachable_code, reason = "there is no disk to open")
)]

mod disk;
#[cfg(feature = "disk")]
mod file;
mod log;
#[cfg(feature = "testing")]
mod memory;
mod snapshots;
mod state_machine;
mod tail;
#[cfg(test)]
pub(super) mod tests;

use std::sync::{Arc, Mutex};
use std::time::Duration;

use openraft::LogIdOptionExt;

use self::disk::{Change, Disk, DiskError, Opened, Opening, Slot};
#[cfg(all(feature = "disk", feature = "_trials"))]
pub use self::file::trials;
pub(crate) use self::log::Log;
#[cfg(feature = "testing")]
pub use self::memory::MemoryDisk;
use self::snapshots::Snapshots;
pub(crate) use self::state_machine::StateMachine;
use super::Tasks;
use super::format::SnapshotMeta;
use crate::cluster::Later;
use crate::machine::{Machine, locked};
use crate::model::{Founding, Loss, VoterId};
use crate::state::State;

#[derive(Clone, Debug)]
pub enum Location {
    /// The data directory, which exists. The file in it is `consensus.redb`.
    #[cfg(feature = "disk")]
    Directory(std::path::PathBuf),
    #[cfg(feature = "testing")]
    Memory(MemoryDisk),
}

/// Clones are the same store. Errors are lines for the operator, and name the file. After a write
/// has failed, all later ones fail.
#[derive(Clone)]
pub struct Store {
    location: Location,
    tasks: Tasks,
    id: VoterId,
    loss: Option<Loss>,
    founding: Arc<Mutex<Option<Founding>>>,
    disk: Arc<dyn Disk>,
    log: Log,
    snapshots: Arc<Snapshots>,
}

impl Store {
    /// A new file gets `fresh` as its id. So does a copied one, which also forgets everything else.
    pub(crate) async fn open(
        location: &Location,
        fresh: VoterId,
        tasks: &Tasks,
    ) -> Result<Store, DiskError> {
        Store::start(location, Opening { fresh, anew: false }, tasks).await
    }

    /// Damaged files are set aside too, because the voter may have lost votes or entries with them.
    pub(crate) async fn open_or_renew(
        location: &Location,
        fresh: VoterId,
        tasks: &Tasks,
    ) -> Result<Store, String> {
        let reason = match Store::open_verified(location, fresh, tasks).await {
            Err(error) if error.is_damage => error.to_string(),
            other => return Ok(other?),
        };
        tracing::error!("{reason}: setting the files aside as *.old-{fresh}");
        let renewed = Store::start(location, Opening { fresh, anew: true }, tasks).await;
        let mut store = renewed.map_err(|error| format!("{reason}, and then {error}"))?;
        let loss = Loss::Damaged { reason };
        if let Err(error) = store.disk.store(vec![Change::set(Slot::Loss, &loss)]).await {
            store.close().await;
            return Err(error.into());
        }
        store.loss = Some(loss);
        Ok(store)
    }

    /// Why the files of the earlier id were set aside, unless Raft has asked for that.
    pub(crate) fn loss(&self) -> Option<&Loss> {
        self.loss.as_ref()
    }

    /// Looks at the files after each pause, and completes when they are gone or damaged.
    pub(crate) fn next_fault(&self, pause: Duration) -> Later<'static, String> {
        let fault = self.disk.clone().next_fault(pause);
        Box::pin(async { fault.await.into() })
    }

    pub(crate) fn id(&self) -> VoterId {
        self.id
    }

    pub(crate) fn founding(&self) -> Option<Founding> {
        locked(&self.founding).clone()
    }

    /// Returns when the record is durable.
    pub(crate) async fn accept(&self, founding: Founding) -> Result<(), String> {
        self.disk.store(vec![Change::set(Slot::Founding, &founding)]).await?;
        *locked(&self.founding) = Some(founding);
        Ok(())
    }

    /// What Raft runs on, loaded from the last snapshot. The store has a founding.
    pub(crate) async fn parts(&self) -> Result<(Log, StateMachine, Arc<Machine>), String> {
        let founding = self.founding().ok_or("this voter belongs to no Raft log")?;
        let (applied, state) = self.last_snapshot(&founding).await?;
        if applied.last_log_id.next_index() < self.log.purged().next_index() {
            return Err(self.gap().into());
        }
        // A crash came between the installation of a snapshot and the removal of the entries before
        // it. Openraft would keep them if their term is higher than that of the snapshot.
        if let Some(last) = applied.last_log_id
            && self.log.last().next_index() <= last.index
        {
            self.log.forget_upto(last);
        }
        let machine = Arc::new(Machine::new(state));
        Ok((self.log.clone(), StateMachine::new(self, machine.clone(), applied), machine))
    }

    /// Whether the log has grown by 64 MiB since the last snapshot. This is cheap.
    pub(crate) fn wants_snapshot(&self) -> bool {
        self.log.growth() >= SNAPSHOT_AFTER_BYTES
    }

    /// The state after the snapshot and all entries, committed or not, with the term and the
    /// position of the last one. `None` without a founding. Raft may run meanwhile.
    pub(crate) async fn salvage(&self) -> Result<Option<((u64, u64), State)>, String> {
        let Some(founding) = self.founding() else { return Ok(None) };
        for _ in 0..SALVAGE_ATTEMPTS {
            let (applied, mut state) = self.last_snapshot(&founding).await?;
            let next = applied.last_log_id.next_index();
            if next < self.log.purged().next_index() {
                continue; // Raft has just made a newer snapshot
            }
            let entries = self.log.read(next..u64::MAX, usize::MAX).await?;
            let last = entries.last().map(|entry| entry.log_id).or(applied.last_log_id);
            let replay = move || {
                for entry in &entries {
                    let _ = state_machine::apply(&mut state, entry); // a refusal changes nothing
                    state.take_changes();
                }
                Some((last.map_or((0, 0), |last| (last.leader_id.term, last.index)), state))
            };
            return Ok(self.disk.compute(replay).await?);
        }
        Err(self.gap().into())
    }

    /// Begins anew with this id, after Raft has stopped. The old file stays under another name.
    pub(crate) async fn reset(self, fresh: VoterId) -> Result<Store, String> {
        let (location, tasks) = (self.location.clone(), self.tasks.clone());
        self.close().await;
        Ok(Store::start(&location, Opening { fresh, anew: true }, &tasks).await?)
    }

    /// Returns when the file is free and the disk thread has ended.
    pub(crate) async fn close(self) {
        self.log.write_committed();
        self.disk.close().await;
    }

    /// Opening verifies the log, and this verifies the snapshot too.
    async fn open_verified(
        location: &Location,
        fresh: VoterId,
        tasks: &Tasks,
    ) -> Result<Store, DiskError> {
        let store = Store::open(location, fresh, tasks).await?;
        let covered = store.snapshots.load().await.map(|last| last?.meta.last_log_id);
        let error = match covered {
            Ok(last) if last.next_index() >= store.log.purged().next_index() => return Ok(store),
            Ok(_) => store.gap(),
            Err(error) => error,
        };
        store.close().await;
        Err(error)
    }

    async fn start(
        location: &Location,
        opening: Opening,
        tasks: &Tasks,
    ) -> Result<Store, DiskError> {
        let (disk, opened): (Arc<dyn Disk>, Opened) = match *location {
            #[cfg(feature = "disk")]
            Location::Directory(ref directory) => file::open(directory, opening, tasks).await?,
            #[cfg(feature = "testing")]
            Location::Memory(ref disk) => disk.open(opening, tasks)?,
        };
        Ok(Store {
            location: location.clone(),
            tasks: tasks.clone(),
            id: opened.id,
            loss: opened.loss.clone(),
            founding: Arc::new(Mutex::new(opened.founding.clone())),
            log: Log::new(disk.clone(), &opened, tasks),
            snapshots: Arc::new(Snapshots::new(disk.clone(), tasks)),
            disk,
        })
    }

    async fn last_snapshot(&self, founding: &Founding) -> Result<(SnapshotMeta, State), DiskError> {
        match self.snapshots.load().await? {
            Some(last) => Ok((last.meta, self.snapshots.decode(last.snapshot).await?)),
            None => Ok((SnapshotMeta::default(), State::new(founding.base))),
        }
    }

    fn gap(&self) -> DiskError {
        self.disk.fault(disk::damaged("its snapshot is missing, or older than its first entry"))
    }
}

const SNAPSHOT_AFTER_BYTES: u64 = 64 * 1024 * 1024;
const SALVAGE_ATTEMPTS: usize = 4;
