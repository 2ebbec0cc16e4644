//! The log-structured tree of fjall, with its settings.
//!
//! fjall creates and recovers the tree, but runs no thread. Its worker would hide its errors, and
//! stop all commits after a compaction that finds no room. So our own flushes and compacts.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};

use fjall::compaction::Leveled;
use fjall::config::{PartitioningPolicy, PinningPolicy, RestartIntervalPolicy};
use fjall::{AbstractTree, AnyTree, Database, Keyspace, KeyspaceCreateOptions, SeqNo};
use lsm_tree::compaction::Choice;
use tidings_files::{if_present, private};
use tidings_proto::base::shares;
use tidings_proto::wire::record::Wire;

use super::directory::Directory;
use super::journal::{SEAL, Seal};
use super::log::{self, Log};
use super::pending::PendingBatches;
use super::sidecars::Head;
use crate::Bytes;
use crate::io::notes::TOTALS;

pub(super) const KEYSPACE: &str = "records";
/// A memtable is sealed at this size, and then written to level 0. Unit tests fill many.
pub(super) const MEMTABLE_BYTES: u64 = if cfg!(test) { 64 << 10 } else { 8 << 20 };
/// Small tables keep each compaction short, and no memtable is written during one.
pub(super) const TABLE_BYTES: u64 = 2 * MEMTABLE_BYTES;
/// Neighbouring keys share only a few bytes, so long runs would save little and slow reads.
pub(super) const RESTART_INTERVAL: u8 = 4;
pub(super) const LAST_LEVEL: u8 = 6;
/// No reader uses a snapshot, so only the latest entry of each key is ever needed.
pub(super) const ALL_VERSIONS: SeqNo = SeqNo::MAX;

pub(super) struct Tree {
    records: Keyspace,
    database: Database,
    folder: PathBuf,
    /// A commit to the active memtable needs this lock, and so does sealing it.
    log: Mutex<Log>,
    /// They belong to the active memtable. It is locked after `log`.
    pending: Mutex<PendingBatches>,
    mark: u64,
    last_seqno: AtomicU64,
    /// False from a salvage or a commit of an earlier release, until [`TOTALS`] is replaced.
    keeps_totals: AtomicBool,
    /// Of keys and values, since the tree was opened.
    committed_bytes: AtomicU64,
    sealed_bytes: AtomicU64,
}

impl Tree {
    /// The files have passed the check.
    pub(super) fn open(folder: &Path, mark: u64) -> io::Result<Tree> {
        private::options().open(folder.join("lock"))?;
        // fjall then reads all earlier journals into sealed memtables.
        let log = Mutex::new(Log::begin(folder)?);
        let database = database(folder)?;
        let records = database.keyspace(KEYSPACE, options).map_err(plain)?;
        database.supervisor.seqno.fetch_max(1);
        let seal = records.get(SEAL).map_err(plain)?.and_then(|seal| Seal::decode(&seal).ok());
        let mut last_seqno = seal.map_or(0, |seal| seal.seqno);
        let keeps_totals = seal.is_some_and(|seal| seal.keeps_totals.0 == Some(true))
            && records.tree.get_highest_seqno() == Some(last_seqno);
        let mut sealed_bytes = database.write_buffer_size();
        // An earlier release has committed last. The next seal names that commit, whose number
        // must then stay in the tables even if all its entries are compacted away.
        if let Some(unsealed) =
            records.tree.get_highest_memtable_seqno().filter(|it| *it > last_seqno)
        {
            records.tree.insert(ANCHOR, [], unsealed);
            sealed_bytes += records.tree.rotate_memtable().map_or(0, |it| it.size());
            last_seqno = unsealed;
        }
        Ok(Tree {
            sealed_bytes: sealed_bytes.into(),
            records,
            database,
            folder: folder.to_owned(),
            log,
            pending: Mutex::default(),
            mark,
            last_seqno: last_seqno.into(),
            keeps_totals: keeps_totals.into(),
            committed_bytes: AtomicU64::new(0),
        })
    }

    /// For what changes only tables.
    pub(super) fn inner(&self) -> &AnyTree {
        &self.records.tree
    }

    pub(super) fn get(&self, key: &[u8]) -> io::Result<Option<Bytes>> {
        if key == TOTALS && !self.keeps_totals.load(Ordering::Acquire) {
            return Ok(None);
        }
        if PendingBatches::keeps(key)
            && let Some(value) = self.pending().get(key)
        {
            return Ok(value);
        }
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
        if PendingBatches::may_be_within(start, end) {
            self.pending().move_to(self.inner());
        }
        for entry in self.records.range(start..end) {
            let (key, value) = entry.into_inner().map_err(plain)?;
            if !is_reserved(&key) && !visit(&key, &value) {
                break;
            }
        }
        Ok(())
    }

    /// The changes have passed [`check`].
    pub(super) fn commit(&self, changes: &[(Bytes, Option<Bytes>)]) -> io::Result<Head> {
        let mut log = self.log();
        let (mark, seqno) = (self.mark, self.database.supervisor.seqno.next());
        let previous = self.last_seqno.load(Ordering::Relaxed);
        let keeps_totals = self.keeps_totals.load(Ordering::Acquire)
            || changes.iter().any(|(key, _)| **key == TOTALS);
        let seal = Seal { mark, seqno, previous, keeps_totals: keeps_totals.into() };
        let journal = log.append(changes, seal)?;

        for (key, value) in changes.iter().filter(|(key, _)| !PendingBatches::keeps(key)) {
            match value {
                Some(value) => self.inner().insert(&**key, &**value, seqno),
                None => self.inner().remove(&**key, seqno),
            };
        }
        self.inner().insert(SEAL, seal.encode(), seqno);
        self.database.supervisor.snapshot_tracker.publish(seqno);

        for (key, value) in changes.iter().filter(|(key, _)| PendingBatches::keeps(key)) {
            self.pending().put(key, value.as_ref(), seqno);
        }

        self.last_seqno.store(seqno, Ordering::Relaxed);
        self.keeps_totals.store(keeps_totals, Ordering::Release);
        self.committed_bytes.fetch_add(bytes_of(changes), Ordering::Relaxed);
        Ok(Head { mark, seqno, journal })
    }

    pub(super) fn check_in_place(&self) -> io::Result<()> {
        self.log().check_in_place()
    }

    /// Begins a new memtable and its journal.
    pub(super) fn seal(&self) -> io::Result<()> {
        let mut log = self.log();
        if !self.inner().active_memtable().is_empty() {
            log.seal()?;
            self.pending().end_journal(self.inner());
            let sealed = self.inner().rotate_memtable();
            self.sealed_bytes.fetch_add(sealed.map_or(0, |it| it.size()), Ordering::Relaxed);
        }
        Ok(())
    }

    /// Writes the sealed memtables to a table, and removes their journals.
    pub(super) fn flush(&self) -> io::Result<()> {
        let (sealed_below, tree) = (self.log().sealed_below, self.inner());
        let flushed = tree.flush(&tree.get_flush_lock(), ALL_VERSIONS).map_err(storage)?;
        // The flush may have included a memtable that was sealed just before it began.
        let log = self.log();
        let is_done = tree.sealed_memtable_count() == 0;
        let sealed_below = if is_done { log.sealed_below } else { sealed_below };
        self.sealed_bytes.fetch_sub(flushed.unwrap_or(0), Ordering::Relaxed);
        drop(log);
        log::remove_below(&self.folder, sealed_below)
    }

    /// The tables that [`Tree::compact`] would replace now. Only the worker changes the answer.
    pub(super) fn next_to_compact(&self) -> Vec<u64> {
        let tree = self.inner();
        let strategy = &self.records.config.compaction_strategy;
        match strategy.choose(&tree.current_version(), tree.tree_config(), &Default::default()) {
            Choice::Merge(input) => Vec::from_iter(input.table_ids),
            Choice::Drop(tables) => Vec::from_iter(tables),
            Choice::Move(_) | Choice::DoNothing => Vec::new(),
        }
    }

    /// Runs the compaction that the levels need most. Returns false if they need none.
    pub(super) fn compact(&self) -> io::Result<bool> {
        let before = self.inner().current_version().id();
        let strategy = Arc::clone(&self.records.config.compaction_strategy);
        self.inner().compact(strategy as _, ALL_VERSIONS).map_err(storage)?;
        Ok(self.inner().current_version().id() != before)
    }

    /// It counts the replaced batches too. Otherwise a journal could grow far beyond its memtable.
    pub(super) fn active_bytes(&self) -> u64 {
        let skipped_bytes = self.pending().skipped_bytes();
        self.inner().active_memtable().size() + skipped_bytes
    }

    pub(super) fn sealed_bytes(&self) -> u64 {
        self.sealed_bytes.load(Ordering::Relaxed)
    }

    /// Of the tables and the memtables, which stand for their journals.
    pub(super) fn stored_bytes(&self) -> u64 {
        self.inner().disk_space() + self.sealed_bytes() + self.active_bytes()
    }

    pub(super) fn committed_bytes(&self) -> u64 {
        self.committed_bytes.load(Ordering::Relaxed)
    }

    fn log(&self) -> MutexGuard<'_, Log> {
        self.log.lock().expect("no commit has panicked")
    }

    fn pending(&self) -> MutexGuard<'_, PendingBatches> {
        self.pending.lock().expect("no commit has panicked")
    }
}

/// Creates an empty tree under another name, because fjall cannot open an unfinished one.
pub(super) fn create_draft(directory: &Directory) -> io::Result<PathBuf> {
    let draft = directory.path().join("records.new");
    if_present(fs::remove_dir_all(&draft))?;
    private::create_folder(&draft)?;
    database(&draft)?.keyspace(KEYSPACE, options).map_err(plain)?;
    // It is 64 MB of zeros, which the check would read.
    private::options().truncate(true).open(draft.join("0.jnl"))?;
    Ok(draft)
}

/// Refuses what would make fjall panic, and the keys that the files use for themselves.
pub(super) fn check(changes: &[(Bytes, Option<Bytes>)]) -> io::Result<()> {
    for (name, value) in changes {
        let (key, value) = (name.len(), value.as_ref().map_or(0, |value| value.len()));
        if key == 0 || u16::try_from(key).is_err() || u32::try_from(value).is_err() {
            let text = format!(
                "a key of {key} bytes with a value of {value}: expected 1 to 65535, and under 4 GiB"
            );
            return Err(io::Error::new(io::ErrorKind::InvalidInput, text));
        }
        if is_reserved(name) {
            return Err(io::Error::new(
                io::ErrorKind::InvalidInput,
                "a key that the files reserve",
            ));
        }
    }
    Ok(())
}

pub(super) fn bytes_of(changes: &[(Bytes, Option<Bytes>)]) -> u64 {
    let sizes = changes.iter().map(|(key, it)| key.len() + it.as_deref().map_or(0, <[u8]>::len));
    sizes.sum::<usize>() as u64
}

/// The error of the system if there is one. Any other means that a file is damaged.
pub(super) fn storage(error: lsm_tree::Error) -> io::Error {
    match error {
        lsm_tree::Error::Io(error) => error,
        lsm_tree::Error::ChecksumMismatch { .. } => {
            io::Error::new(io::ErrorKind::InvalidData, "a table has a wrong checksum")
        }
        other => {
            io::Error::new(io::ErrorKind::InvalidData, format!("a table is corrupt: {other:?}"))
        }
    }
}

fn is_reserved(key: &[u8]) -> bool {
    key == SEAL || key == ANCHOR
}

fn plain(error: fjall::Error) -> io::Error {
    match error {
        fjall::Error::Io(error) => error,
        fjall::Error::Storage(error) => storage(error),
        other => io::Error::new(io::ErrorKind::InvalidData, format!("unreadable files: {other:?}")),
    }
}

fn database(path: &Path) -> io::Result<Database> {
    let builder = Database::builder(path)
        .worker_threads_unchecked(0)
        .cache_size(shares::BLOCKS.bytes() as u64);
    builder.max_cached_files(Some(OPEN_FILES_MAX)).open().map_err(plain)
}

/// fjall stores these when it creates the tree, so a change applies only to new stores.
pub(super) fn options() -> KeyspaceCreateOptions {
    // Only the few tables of level 0 keep their filters and indexes in memory. Those of the others
    // go through the cache in small pieces, so that memory does not grow with the keys.
    KeyspaceCreateOptions::default()
        .max_memtable_size(u64::MAX)
        .data_block_restart_interval_policy(RestartIntervalPolicy::all(RESTART_INTERVAL))
        .filter_block_pinning_policy(PinningPolicy::new([true, false]))
        .index_block_pinning_policy(PinningPolicy::new([true, false]))
        .filter_block_partitioning_policy(PartitioningPolicy::new([false, true]))
        .index_block_partitioning_policy(PartitioningPolicy::new([false, true]))
        .compaction_strategy(Arc::new(Leveled::default().with_table_target_size(TABLE_BYTES)))
}

const ANCHOR: [u8; 4] = [0xFF, 0xFF, b'a', 1];
/// Further tables are opened for each read, which leaves descriptors for the sockets.
const OPEN_FILES_MAX: usize = 128;
