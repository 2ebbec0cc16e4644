//! Looks for damage to the files of a running voter, which may not read them for days.

use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};

use tidings_files::database::Guard;
use tidings_files::{drop_cache, if_present};

use super::directory::{DATABASE, SNAPSHOT};
use super::{database, named, snapshot};
use crate::machine::locked;
use crate::model::VoterId;
use crate::raft::format::Snapshot;
use crate::raft::storage::disk::{DiskError, damaged, failed};

/// The work of the thread for snapshots.
pub(super) struct Watched {
    directory: PathBuf,
    voter: VoterId,
    database: Guard,
    has_snapshot: AtomicBool,
    /// The first damage that a reader of the snapshot has met.
    damage: Mutex<Option<DiskError>>,
}

impl Watched {
    pub(super) fn new(directory: &Path, voter: VoterId, database: Guard) -> Watched {
        Watched {
            directory: directory.to_owned(),
            voter,
            database,
            has_snapshot: AtomicBool::new(false),
            damage: Mutex::new(None),
        }
    }

    pub(super) fn save_snapshot(&self, new: &Snapshot) -> Result<(), DiskError> {
        let saved = snapshot::save(&self.directory, self.voter, new);
        saved.map_err(|error| named(&self.directory, SNAPSHOT, failed(error)))?;
        self.has_snapshot.store(true, Ordering::Relaxed);
        Ok(())
    }

    pub(super) fn load_snapshot(&self) -> Result<Option<Snapshot>, DiskError> {
        let loaded = snapshot::load(&self.directory, self.voter).and_then(|found| {
            let had_one = self.has_snapshot.fetch_or(found.is_some(), Ordering::Relaxed);
            if had_one && found.is_none() { Err(damaged("it is missing")) } else { Ok(found) }
        });
        loaded.map_err(|reason| named(&self.directory, SNAPSHOT, reason)).inspect_err(|reason| {
            if reason.is_damage {
                locked(&self.damage).get_or_insert_with(|| reason.clone());
            }
        })
    }

    /// This is cheap.
    pub(super) fn glance(&self) -> Result<(), DiskError> {
        if self.has_snapshot.load(Ordering::Relaxed) && !self.directory.join(SNAPSHOT).exists() {
            self.load_snapshot()?;
        }
        locked(&self.damage).clone().map_or(Ok(()), Err)
    }

    /// Reads both files from the disk, and not from the cache.
    pub(super) fn verify(&self) -> Result<(), DiskError> {
        for name in [DATABASE, SNAPSHOT] {
            let dropped = if_present(drop_cache(&self.directory.join(name)));
            dropped.map_err(|error| named(&self.directory, name, failed(error)))?;
        }
        let verified = self.database.verify().map_err(database::engine);
        verified.map_err(|reason| named(&self.directory, DATABASE, reason))?;
        self.load_snapshot().map(drop)
    }
}
