//! Keeps the records in a directory, in the files of the storage engine fjall.
//!
//! The [`Reader`] belongs to the thread of the store, and the [`Writer`] to one that may block.
//! A [`Pool`] fetches what the reader would have to wait for.
//! `design/store-files.md` explains the files. Every error begins with the path.

// The formats of the files.
mod blocks;
mod directory;
mod journal;
mod manifest;
mod sidecars;

// What happens before fjall opens them.
mod check;
mod merge;
mod progress;
mod salvage;

// What uses them.
mod cache;
mod engine;
mod excerpt;
mod fetched;
mod log;
mod pace;
mod patrol;
mod pending;
mod pool;
mod reclaim;
mod space;
mod tables;
mod tree;
mod view;
mod worker;
mod writer;

#[cfg(test)]
mod tests;

use std::fs::{self, File};
use std::hash::{BuildHasher, RandomState};
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::sync::Arc;

use tidings_files::{private, sync_folder};

use self::cache::FETCH_KEYS;
use self::directory::Directory;
use self::engine::Engine;
pub use self::pool::Pool;
use self::progress::Meter;
pub use self::progress::Observer;
use self::space::Space;
use self::tables::Tables;
use self::tree::Tree;
use self::view::Shared;
pub use self::writer::Writer;
use crate::io::{Cold, Fetch, Visitor};
use crate::{Bytes, Disk};

/// Locks a directory and opens its files; see [`Files`].
pub fn open(path: &Path) -> io::Result<(Reader, Writer)> {
    Files::lock(path)?.open(&mut ())
}

/// Gives any bytes to the parsers that meet damaged files. None may panic or hang.
#[cfg(any(test, feature = "_trials"))]
pub fn parse_as_any_file(bytes: &[u8]) {
    use self::sidecars::{Head, Papers, Sidecar};
    let mut end = 0;
    for batch in journal::batches(bytes) {
        assert!(
            batch.span.start >= end && batch.span.end <= bytes.len() && batch.items().count() > 0
        );
        end = batch.span.end;
    }
    assert!(blocks::find(bytes).data.iter().all(|block| block.end <= bytes.len()));
    assert!(!matches!((Head::parse(bytes), Papers::parse(bytes)), (Ok(Some(_)), Ok(Some(_)))));
    if let Ok(Some(stamps)) = tables::Stamps::parse(bytes) {
        assert!(stamps.tables.len() < bytes.len());
    }
}

/// A directory. It stays locked until this, its reader and its writer are dropped.
pub struct Files(Arc<Directory>);

/// It also works while commits fail.
pub struct Reader {
    shared: Arc<Shared>,
    is_copy: bool,
}

impl Files {
    /// Creates the directory if it is missing. Fails with [`io::ErrorKind::ResourceBusy`] if it is
    /// locked already, in this process or another.
    pub fn lock(path: &Path) -> io::Result<Files> {
        Directory::lock(path).map(Arc::new).map(Files).map_err(|error| named(path, &error))
    }

    /// Checks the files. If one is damaged, it salvages them and adds
    /// [`DAMAGE_FOUND`](crate::io::notes::DAMAGE_FOUND). Fails with [`io::ErrorKind::Unsupported`]
    /// if they have a later format. An earlier writer has to be closed.
    pub fn open(&self, observer: &mut dyn Observer) -> io::Result<(Reader, Writer)> {
        let mut opened = self.try_open(observer);
        if opened.as_ref().is_err_and(space::is_full) {
            let released = Space::new(self.0.path()).release(u64::from(u32::MAX));
            opened = released.and_then(|()| self.try_open(observer));
        }
        opened.map_err(|error| named(self.0.path(), &error))
    }

    fn try_open(&self, observer: &mut dyn Observer) -> io::Result<(Reader, Writer)> {
        let (mark, tables) = prepare(&self.0, &mut Meter::new(observer))?;
        let tree = Tree::open(&self.0.records(), mark)?;
        let engine = Arc::new(Engine::new(tree, tables, self.0.clone()));
        let shared = Arc::new(Shared::new(&engine));
        let writer = Writer::start(engine, shared.clone(), mark)?;
        if writer.is_copy {
            let path = self.0.path().display();
            tracing::warn!(
                "{path} was copied or salvaged, so it counts in quorums only once it has caught up"
            );
        }
        Ok((Reader { shared, is_copy: writer.is_copy }, writer))
    }
}

impl Reader {
    /// The threads that fetch for this reader. They pass each fetch to `on_end`.
    pub fn pool(&self, on_end: impl Fn(Fetch) + Send + Sync + 'static) -> Pool {
        // An idle thread must keep neither the cache nor the lock of the directory.
        let shared = Arc::downgrade(&self.shared);
        Pool::new(move |fetch| {
            let run = || shared.upgrade().iter().for_each(|shared| shared.fetch(&fetch));
            if catch_unwind(AssertUnwindSafe(run)).is_err() {
                tracing::error!("a read of the store has panicked");
            }
            on_end(fetch);
        })
    }
}

impl Disk for Reader {
    fn get(&mut self, key: &[u8]) -> io::Result<Option<Bytes>> {
        let mut view = self.shared.view();
        let hash = view.recent.hash(key);
        match view.recent.get(key, hash) {
            Some(value) => Ok(value.map(Bytes::from)),
            None => view.load(key, &self.shared.pace),
        }
    }

    fn get_all(&mut self, keys: &[&[u8]], visit: &mut Visitor<'_>) -> io::Result<()> {
        for (first, keys) in (0..).step_by(FETCH_KEYS).zip(keys.chunks(FETCH_KEYS)) {
            let mut view = self.shared.view();
            for (place, (key, hash)) in (first..).zip(keys.iter().zip(view.recent.fetch(keys))) {
                match view.recent.get(key, hash) {
                    Some(value) => visit(place, value),
                    None if self.shared.pace.is_slow() => {}
                    None => visit(place, view.load(key, &self.shared.pace)?.as_deref()),
                }
            }
        }
        Ok(())
    }

    fn scan(
        &mut self,
        start: &[u8],
        end: &[u8],
        visit: &mut dyn FnMut(&[u8], &[u8]) -> bool,
    ) -> io::Result<()> {
        self.shared.view().scan(start, end, visit)
    }

    fn is_copy(&self) -> bool {
        self.is_copy
    }

    fn cold(&self) -> Cold {
        self.shared.cold()
    }

    fn is_in_memory(&mut self, key: &[u8]) -> bool {
        self.shared.view().has(key)
    }

    fn fetched_until(&self, start: &[u8]) -> Option<Bytes> {
        Some(self.shared.view().fetched.around(start)?.range.end.clone())
    }
}

/// Leaves files that fjall can be trusted with. Returns the mark of the store, and its tables.
fn prepare(directory: &Directory, meter: &mut Meter<'_>) -> io::Result<(u64, Tables)> {
    directory.check_in_place()?;
    if check::is_new(directory)? {
        fs::rename(tree::create_draft(directory)?, directory.records())?;
        sync_folder(directory.path())?;
    }
    let mut findings = check::run(directory, meter)?;
    check::strays(directory)?.iter().try_for_each(|stray| directory.move_stray(stray))?;
    let mark = findings.mark.unwrap_or_else(|| RandomState::new().hash_one(directory.path()));
    if findings.damage.is_empty() {
        for (journal, length) in &findings.lengths {
            let file = File::options().write(true).open(journal)?;
            if file.metadata()?.len() > *length {
                file.set_len(*length)?;
                file.sync_all()?;
            }
        }
    } else {
        salvage::run(directory, &findings, mark, meter)?;
        findings.tables = Tables::default();
    }
    // fjall chooses the modes of its files, so this folder is what keeps them private.
    private::restrict(&directory.records())?;
    Ok((mark, findings.tables))
}

fn named(path: &Path, error: &io::Error) -> io::Error {
    io::Error::new(error.kind(), format!("{}: {error}", path.display()))
}
