//! The log-structured tree of fjall, with its settings and the pace of its writes.
//!
//! fjall's own pacing does not suit one worker. It lets the memtable grow throughout a compaction,
//! its worker can block on its own full queue, and a write can wait without end for a worker that a
//! full disk has stopped. So the writer seals memtables and waits by itself, before fjall would.

use std::error::Error;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use fjall::compaction::Leveled;
use fjall::config::{PartitioningPolicy, PinningPolicy, RestartIntervalPolicy};
use fjall::{AbstractTree, Database, Keyspace, KeyspaceCreateOptions, PersistMode};

use crate::Bytes;

pub(super) struct Tree {
    records: Keyspace,
    database: Database,
}

impl Tree {
    pub(super) fn create(path: &Path) -> io::Result<()> {
        database(path)?.keyspace(KEYSPACE, options).map(drop).map_err(plain)
    }

    pub(super) fn open(path: &Path) -> io::Result<Tree> {
        let missing =
            || io::Error::new(io::ErrorKind::InvalidData, "files of the store are missing");
        // Without this file, fjall would begin an empty store.
        if !path.join("version").try_exists()? {
            return Err(missing());
        }
        let database = database(path)?;
        if !database.keyspace_exists(KEYSPACE) {
            return Err(missing());
        }
        Ok(Tree { records: database.keyspace(KEYSPACE, options).map_err(plain)?, database })
    }

    pub(super) fn get(&self, key: &[u8]) -> io::Result<Option<Bytes>> {
        Ok(self.records.get(key).map_err(plain)?.map(|value| Bytes::from(&*value)))
    }

    pub(super) fn scan(
        &self,
        start: &[u8],
        end: &[u8],
        visit: &mut dyn FnMut(&[u8], &[u8]) -> bool,
    ) -> io::Result<()> {
        if start >= end {
            return Ok(());
        }
        for entry in self.records.range(start..end) {
            let (key, value) = entry.into_inner().map_err(plain)?;
            if !visit(&key, &value) {
                break;
            }
        }
        Ok(())
    }

    /// The changes have passed [`check`].
    pub(super) fn commit(&self, changes: &[(Bytes, Option<Bytes>)]) -> io::Result<()> {
        self.keep_pace().map_err(plain)?;
        let mut batch = self.database.batch().durability(Some(PersistMode::SyncData));
        for (key, value) in changes {
            match value {
                Some(value) => batch.insert(&self.records, &**key, &**value),
                None => batch.remove(&self.records, &**key),
            }
        }
        batch.commit().map_err(plain)
    }

    /// Seals a full memtable, and waits while the worker is behind.
    fn keep_pace(&self) -> fjall::Result<()> {
        let tree = &self.records.tree;
        let is_full = tree.active_memtable().size() >= MEMTABLE_BYTES;
        while tree.sealed_memtable_count() + usize::from(is_full) > SEALED_MAX
            || tree.l0_run_count() > RUNS_MAX
        {
            // This fails if the worker has stopped.
            self.database.persist(PersistMode::Buffer)?;
            std::thread::sleep(Duration::from_millis(2));
            let is_idle = tree.sealed_memtable_count() + self.database.active_compactions() == 0;
            if is_idle && tree.l0_run_count() > RUNS_MAX {
                // The worker compacts once for each memtable, which is too little for large commits.
                let unused = self.database.supervisor.snapshot_tracker.get_seqno_safe_to_gc();
                tree.compact(Arc::clone(&self.records.config.compaction_strategy) as _, unused)?;
            }
        }
        if is_full {
            self.records.rotate_memtable()?;
        }
        Ok(())
    }
}

/// Refuses what would make fjall panic.
pub(super) fn check(changes: &[(Bytes, Option<Bytes>)]) -> io::Result<()> {
    for (key, value) in changes {
        let (key, value) = (key.len(), value.as_ref().map_or(0, |value| value.len()));
        if key == 0 || u16::try_from(key).is_err() || u32::try_from(value).is_err() {
            let text = format!(
                "a key of {key} bytes with a value of {value}: expected 1 to 65535, and under 4 GiB"
            );
            return Err(io::Error::new(io::ErrorKind::InvalidInput, text));
        }
    }
    Ok(())
}

/// With several workers, fjall has lost writes.
fn database(path: &Path) -> io::Result<Database> {
    let builder = Database::builder(path).worker_threads(1).cache_size(BLOCK_CACHE_BYTES);
    builder.max_cached_files(Some(OPEN_FILES_MAX)).open().map_err(plain)
}

/// fjall stores these when it creates the tree, so a change applies only to new stores.
fn options() -> KeyspaceCreateOptions {
    // Only the few tables of level 0 keep their filters and indexes in memory. Those of the others
    // go through the cache in small pieces, so that memory does not grow with the keys.
    KeyspaceCreateOptions::default()
        .max_memtable_size(u64::MAX)
        // Neighbouring keys share only a few bytes, so long runs would save little and slow reads.
        .data_block_restart_interval_policy(RestartIntervalPolicy::all(4))
        .filter_block_pinning_policy(PinningPolicy::new([true, false]))
        .index_block_pinning_policy(PinningPolicy::new([true, false]))
        .filter_block_partitioning_policy(PartitioningPolicy::new([false, true]))
        .index_block_partitioning_policy(PartitioningPolicy::new([false, true]))
        .compaction_strategy(Arc::new(Leveled::default().with_table_target_size(TABLE_BYTES)))
}

/// The error of the system if there is one, because fjall displays only its debug form.
fn plain(error: fjall::Error) -> io::Error {
    let mut causes = std::iter::successors(error.source(), |&cause| cause.source());
    match (causes.find_map(|cause| cause.downcast_ref::<io::Error>()), &error) {
        (Some(cause), _) => io::Error::new(cause.kind(), cause.to_string()),
        (None, fjall::Error::Poisoned) => {
            io::Error::other("a write in the background has failed; the disk may be full")
        }
        (None, other) => {
            io::Error::new(io::ErrorKind::InvalidData, format!("unreadable files: {other:?}"))
        }
    }
}

const KEYSPACE: &str = "records";
/// Holds the filters and indexes of about seven million small records.
const BLOCK_CACHE_BYTES: u64 = 16 << 20;
/// A memtable is sealed at this size, and then written to level 0. Unit tests fill many.
const MEMTABLE_BYTES: u64 = if cfg!(test) { 64 << 10 } else { 8 << 20 };
/// Small tables keep each compaction short, and no memtable is written during one.
const TABLE_BYTES: u64 = 2 * MEMTABLE_BYTES;
/// A commit waits rather than seal more memtables. fjall would wait at 4.
const SEALED_MAX: usize = 2;
/// A commit waits while level 0 has more runs. fjall would slow down at 20.
const RUNS_MAX: usize = 12;
/// Further tables are opened for each read, which leaves descriptors for the sockets.
const OPEN_FILES_MAX: usize = 128;
