//! Keeps the records in a directory, with the storage engine fjall.
//!
//! The [`Reader`] belongs to the thread of the store, and the [`Writer`] to one that may block. The
//! directory stays locked until both are dropped.

mod cache;
mod directory;
#[cfg(test)]
mod tests;
mod tree;

use std::io;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard};

use self::cache::Cache;
use self::directory::Directory;
use self::tree::Tree;
use crate::{Bytes, Disk};

/// Creates the directory if it is missing. Fails with [`io::ErrorKind::ResourceBusy`] if it is open
/// already, in this process or another. Every error of this module begins with the path.
pub fn open(path: &Path) -> io::Result<(Reader, Writer)> {
    let opened = Directory::lock(path).and_then(|directory| {
        directory.prepare(Tree::create)?;
        let tree = Some(Arc::new(Tree::open(&directory.records())?));
        let view = Mutex::new(View { tree: tree.clone(), recent: Cache::new(RECENT_BYTES) });
        let shared = Arc::new(Shared { view, directory });
        Ok((Reader { shared: Arc::clone(&shared) }, Writer { tree, shared }))
    });
    opened.map_err(|error| named(path, &error))
}

/// It also works while commits fail, except for the moment in which the writer reopens the files.
pub struct Reader {
    shared: Arc<Shared>,
}

pub struct Writer {
    /// `None` after a failed write, because fjall refuses further ones until it is opened again.
    tree: Option<Arc<Tree>>,
    shared: Arc<Shared>,
}

impl Disk for Reader {
    fn get(&mut self, key: &[u8]) -> io::Result<Option<Bytes>> {
        // The lock is held throughout, so that an old value cannot replace that of a commit.
        let mut view = self.shared.view();
        if let Some(value) = view.recent.get(key) {
            return Ok(Some(value));
        }
        let value = self.shared.named(view.tree().and_then(|tree| tree.get(key)))?;
        if let Some(value) = &value {
            view.recent.set(key, Some(value));
        }
        Ok(value)
    }

    fn scan(
        &mut self,
        start: &[u8],
        end: &[u8],
        visit: &mut dyn FnMut(&[u8], &[u8]) -> bool,
    ) -> io::Result<()> {
        self.shared.named(self.shared.view().tree().and_then(|tree| tree.scan(start, end, visit)))
    }
}

impl Writer {
    /// Writes all changes or none, with one fsync; `None` deletes. After an error, they may or may
    /// not be there. A later call succeeds once the disk works and has room.
    pub fn commit(&mut self, changes: &[(Bytes, Option<Bytes>)]) -> io::Result<()> {
        let result = tree::check(changes).and_then(|()| self.write(changes));
        self.shared.named(result)
    }

    fn write(&mut self, changes: &[(Bytes, Option<Bytes>)]) -> io::Result<()> {
        let tree = self.tree.take().map_or_else(|| self.reopen(changes), Ok)?;
        tree.commit(changes)?;
        self.tree = Some(tree);
        let recent = &mut self.shared.view().recent;
        changes.iter().for_each(|(key, value)| recent.set(key, value.as_deref()));
        Ok(())
    }

    /// It interrupts reads, so it happens only once the disk has room for the changes.
    fn reopen(&self, changes: &[(Bytes, Option<Bytes>)]) -> io::Result<Arc<Tree>> {
        let sizes =
            changes.iter().map(|(key, it)| key.len() + it.as_deref().map_or(0, <[u8]>::len));
        self.shared.directory.try_room(sizes.sum::<usize>() + SPARE_BYTES)?;
        // Closing waits for fjall's thread, so it happens outside of the lock.
        let old = self.shared.view().tree.take();
        drop(old);
        let tree = Arc::new(Tree::open(&self.shared.directory.records())?);
        let mut view = self.shared.view();
        // The commit that has failed may have reached the disk.
        view.recent.clear();
        view.tree = Some(Arc::clone(&tree));
        Ok(tree)
    }
}

struct Shared {
    view: Mutex<View>,
    /// It comes last, so that the files are closed before it is unlocked.
    directory: Directory,
}

struct View {
    tree: Option<Arc<Tree>>,
    recent: Cache,
}

impl Shared {
    fn view(&self) -> MutexGuard<'_, View> {
        self.view.lock().expect("no reader or writer has panicked")
    }

    fn named<T>(&self, result: io::Result<T>) -> io::Result<T> {
        result.map_err(|error| named(self.directory.path(), &error))
    }
}

impl View {
    fn tree(&self) -> io::Result<&Tree> {
        self.tree
            .as_deref()
            .ok_or_else(|| io::Error::other("not yet reopened after a failed write"))
    }
}

fn named(path: &Path, error: &io::Error) -> io::Error {
    io::Error::new(error.kind(), format!("{}: {error}", path.display()))
}

/// Enough for about 400,000 records with values of 100 bytes.
const RECENT_BYTES: usize = 64 << 20;
/// The room that the disk must have beyond a commit before the files are reopened.
const SPARE_BYTES: usize = 1 << 20;
