//! What the reader, the writer and the worker share while the files are open.

use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};

use fjall::AbstractTree;

use super::directory::{Directory, is_bad_sector};
use super::patrol;
use super::space::Space;
use super::tables::Tables;
use super::tree::Tree;

pub(super) struct Engine {
    pub(super) tree: Tree,
    space: Mutex<Space>,
    tables: Mutex<Tables>,
    /// Why the files have to be opened, and so checked, again.
    suspicion: OnceLock<String>,
    /// Why the worker cannot flush or compact now.
    stall: Mutex<Option<String>>,
    is_closing: AtomicBool,
    /// It comes last, so that the files are closed before it is unlocked.
    pub(super) directory: Arc<Directory>,
}

impl Engine {
    pub(super) fn new(tree: Tree, tables: Tables, directory: Arc<Directory>) -> Engine {
        Engine {
            tree,
            space: Mutex::new(Space::new(directory.path())),
            tables: Mutex::new(tables),
            suspicion: OnceLock::new(),
            stall: Mutex::default(),
            is_closing: AtomicBool::new(false),
            directory,
        }
    }

    pub(super) fn space(&self) -> MutexGuard<'_, Space> {
        self.space.lock().expect("no measurement has panicked")
    }

    /// Only for the worker.
    pub(super) fn tables(&self) -> MutexGuard<'_, Tables> {
        self.tables.lock().expect("no hashing has panicked")
    }

    pub(super) fn stall(&self) -> MutexGuard<'_, Option<String>> {
        self.stall.lock().expect("nothing panics under this lock")
    }

    /// Remembers an error that points to damage, and not to a lack of room or of descriptors.
    pub(super) fn note(&self, error: &io::Error) {
        use io::ErrorKind::{InvalidData, NotFound, UnexpectedEof};
        if matches!(error.kind(), InvalidData | NotFound | UnexpectedEof) || is_bad_sector(error) {
            self.suspicion.get_or_init(|| error.to_string());
        }
    }

    pub(super) fn check_trusted(&self) -> io::Result<()> {
        match self.suspicion.get() {
            Some(reason) => Err(io::Error::new(io::ErrorKind::InvalidData, reason.clone())),
            None => Ok(()),
        }
    }

    pub(super) fn close(&self) {
        self.is_closing.store(true, Ordering::Relaxed);
    }

    pub(super) fn is_closing(&self) -> bool {
        self.is_closing.load(Ordering::Relaxed)
    }

    /// Reads slow down with each run of level 0.
    pub(super) fn has_many_runs(&self) -> bool {
        self.tree.inner().l0_run_count() > RUNS_MAX
    }

    /// Only for the worker, as is [`Engine::with_room`].
    pub(super) fn flush(&self) -> io::Result<()> {
        if self.tree.inner().l0_run_count() >= RUNS_LIMIT {
            return Err(io::Error::new(io::ErrorKind::StorageFull, "no room for a compaction"));
        }
        self.with_room(self.tree.sealed_bytes(), || self.tree.flush())
    }

    /// As [`Tree::compact`]. A new table would give the entries of a false one a right checksum.
    pub(super) fn compact(&self) -> io::Result<bool> {
        self.tables().require(&self.directory, self.tree.next_to_compact())?;
        self.tree.compact()
    }

    /// Runs a job that writes tables of about so many bytes.
    pub(super) fn with_room<T>(
        &self,
        bytes: u64,
        job: impl FnOnce() -> io::Result<T>,
    ) -> io::Result<T> {
        let version = self.tree.inner().current_version().id();
        let lent = self.space().lend(bytes);
        let result = lent.and_then(|()| job());
        let cleared = match result {
            Ok(_) if self.tree.inner().current_version().id() == version => Ok(()),
            // A later stamp could be that of a file which has replaced a new table.
            Ok(_) => self.tables().save(&self.directory),
            Err(_) => patrol::remove_unfinished(&self.directory, &self.tree),
        };
        let taken = self.space().take_back(&self.tree);
        result.and_then(|value| cleared.and(taken).map(|()| value))
    }
}

/// A commit waits while level 0 has more runs.
const RUNS_MAX: usize = 12;
/// A manifest counts the runs of a level in one byte.
const RUNS_LIMIT: usize = 200;
