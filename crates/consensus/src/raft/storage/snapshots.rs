//! The last snapshot. It is in memory only while it is being used.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::task::AbortHandle;

use super::disk::{Disk, DiskError, failed};
use crate::machine::locked;
use crate::raft::Tasks;
use crate::raft::format::{EntryId, Snapshot, SnapshotData};
use crate::state::State;

pub(super) struct Snapshots {
    disk: Arc<dyn Disk>,
    tasks: Tasks,
    latest: Mutex<Latest>,
}

#[derive(Default)]
struct Latest {
    /// The last entry of the newest snapshot that was loaded, or handed to the disk.
    covers: Option<EntryId>,
    /// Raft asks again and again while a follower that needs the snapshot does not answer.
    loaded: Option<Snapshot>,
    expiry: Option<AbortHandle>,
}

impl Snapshots {
    pub(super) fn new(disk: Arc<dyn Disk>, tasks: &Tasks) -> Snapshots {
        Snapshots { disk, tasks: tasks.clone(), latest: Mutex::default() }
    }

    /// Returns when this snapshot or a newer one is durable.
    pub(super) async fn save(&self, snapshot: Snapshot) -> Result<(), DiskError> {
        // The disk may still hold entries that Raft has replaced and that contradict the snapshot.
        self.disk.store(Vec::new()).await?;
        let saved = {
            let mut latest = locked(&self.latest);
            if snapshot.meta.last_log_id < latest.covers {
                // The leader's snapshot has overtaken one that was being built. Wait for that one.
                self.disk.compute(|| ())
            } else {
                (latest.covers, latest.loaded) = (snapshot.meta.last_log_id, None);
                self.disk.save_snapshot(snapshot)
            }
        };
        saved.await
    }

    pub(super) async fn load(self: &Arc<Self>) -> Result<Option<Snapshot>, DiskError> {
        let loaded = locked(&self.latest).loaded.clone();
        let loaded = match loaded {
            None => self.disk.load_snapshot().await?,
            loaded => loaded,
        };
        Ok(loaded.inspect(|snapshot| self.keep(snapshot)))
    }

    pub(super) async fn decode(&self, data: SnapshotData) -> Result<State, DiskError> {
        let state = self.disk.compute(move || State::decode(data.bytes())).await?;
        state.map_err(|error| self.disk.fault(failed(format!("cannot read a snapshot: {error}"))))
    }

    fn keep(self: &Arc<Self>, snapshot: &Snapshot) {
        let mut latest = locked(&self.latest);
        if snapshot.meta.last_log_id < latest.covers {
            return;
        }
        (latest.covers, latest.loaded) = (snapshot.meta.last_log_id, Some(snapshot.clone()));
        let snapshots = Arc::downgrade(self);
        let expiry = self.tasks.spawn(async move {
            tokio::time::sleep(KEPT_FOR).await;
            snapshots.upgrade().inspect(|snapshots| locked(&snapshots.latest).loaded = None);
        });
        latest.expiry.replace(expiry).inspect(AbortHandle::abort);
    }
}

const KEPT_FOR: Duration = Duration::from_secs(5);
