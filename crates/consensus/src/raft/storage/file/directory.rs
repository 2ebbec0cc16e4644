//! The files of a voter in its data directory. Only their owner can read them.
//!
//! ```text
//! consensus.lock      locked while a voter runs
//! consensus.redb      the id, the founding, the vote and the entries (see `database`)
//! consensus.snapshot  the state before those entries (see `snapshot`)
//! consensus.moved     made by an operator: the files were moved here, and are no copy
//! *.old-ID            the files that the voter with this id has found here and set aside
//! ```

use std::fs::{self, File, OpenOptions, TryLockError};
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};

use super::database::{self, Database};
use super::named;
use super::place::Place;
use crate::model::VoterId;
use crate::raft::storage::disk::{Batch, Change, Opened, Opening};

pub(super) const DATABASE: &str = "consensus.redb";
pub(super) const SNAPSHOT: &str = "consensus.snapshot";
const LOCK: &str = "consensus.lock";
const MOVED: &str = "consensus.moved";

pub(super) struct Files {
    directory: PathBuf,
    path: PathBuf,
    database: Database,
    place: Place,
    /// After a failed flush, nobody knows what the file holds, so nothing more is written.
    failure: Option<String>,
}

/// Closing the file would not release the lock while a child process that is being started shares it.
pub(super) struct Lock(File);

/// A file that is refused stays as it is.
pub(super) fn open(directory: &Path, opening: Opening) -> Result<(Files, Lock, Opened), String> {
    let lock = Lock::take(directory).map_err(|reason| named(directory, LOCK, &reason))?;
    let (files, opened) =
        Files::open(directory, opening).map_err(|reason| named(directory, DATABASE, &reason))?;
    Ok((files, lock, opened))
}

impl Files {
    pub(super) fn read(&self, range: Range<u64>, batch: Batch) -> Result<Batch, String> {
        self.database.read(range, batch).map_err(|reason| named(&self.directory, DATABASE, &reason))
    }

    pub(super) fn commit(&mut self, changes: &[Change]) -> Result<(), String> {
        if self.failure.is_none() && !changes.is_empty() {
            let result = self.database.commit(changes).and_then(|()| self.check_in_place());
            self.failure = result.err().map(|reason| named(&self.directory, DATABASE, &reason));
            self.failure.iter().for_each(|failure| tracing::error!("{failure}"));
        }
        self.failure.clone().map_or(Ok(()), Err)
    }

    fn open(directory: &Path, opening: Opening) -> Result<(Files, Opened), String> {
        let (path, marker) = (directory.join(DATABASE), directory.join(MOVED));
        let was_moved = marker.try_exists().map_err(text)?;
        let mut is_usable = path.try_exists().map_err(text)? && !opening.anew;
        if is_usable && !database::inspect(&path)?.is(Place::of(&path).map_err(text)?) && !was_moved
        {
            tracing::warn!(
                "{}: this is a copy, so the voter starts as a new one; the file stays as {}; \
                 if the voter has only moved, see docs/operating/consensus.md",
                path.display(),
                aside(DATABASE, opening.fresh)
            );
            is_usable = false;
        }
        if !is_usable {
            begin(directory, opening.fresh)?;
        }
        remove(&draft(directory, SNAPSHOT)).map_err(text)?;
        for file in [DATABASE, SNAPSHOT] {
            tighten(&directory.join(file));
        }
        let (database, place) = (Database::open(&path)?, Place::of(&path).map_err(text)?);
        if was_moved {
            database.settle(place)?;
            remove(&marker).and_then(|()| sync(directory)).map_err(text)?;
        }
        let opened = database.opened()?;
        Ok((
            Files { directory: directory.to_owned(), path, database, place, failure: None },
            opened,
        ))
    }

    /// What is written to a deleted file would be lost with the process.
    fn check_in_place(&self) -> Result<(), String> {
        match Place::of(&self.path) {
            Ok(found) if found == self.place => Ok(()),
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(text(error)),
            _ => Err("the file was deleted or replaced while the voter ran".to_owned()),
        }
    }
}

impl Lock {
    fn take(directory: &Path) -> Result<Lock, String> {
        let file = private().open(directory.join(LOCK)).map_err(text)?;
        match file.try_lock() {
            Ok(()) => Ok(Lock(file)),
            Err(TryLockError::WouldBlock) => Err("another process uses this voter".to_owned()),
            Err(TryLockError::Error(error)) => Err(text(error)),
        }
    }
}

impl Drop for Lock {
    fn drop(&mut self) {
        let _ = self.0.unlock(); // if this fails, the last close releases it
    }
}

/// Writes a file under another name first, so a crash leaves either the old file or the new one.
pub(super) fn replace(
    directory: &Path,
    name: &str,
    write: impl FnOnce(File) -> Result<(), String>,
) -> Result<(), String> {
    let draft = draft(directory, name);
    let written = private().truncate(true).open(&draft).map_err(text).and_then(write);
    if written.is_err() {
        let _ = fs::remove_file(&draft); // otherwise the next start removes it
    }
    written?;
    fs::rename(&draft, directory.join(name)).and_then(|()| sync(directory)).map_err(text)
}

pub(super) fn text(error: io::Error) -> String {
    error.to_string()
}

/// The database goes first, because a snapshot without it is set aside at the next start too.
fn begin(directory: &Path, id: VoterId) -> Result<(), String> {
    for name in [DATABASE, SNAPSHOT] {
        match fs::rename(directory.join(name), directory.join(aside(name, id))) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            renamed => renamed.and_then(|()| sync(directory)).map_err(text)?,
        }
    }
    replace(directory, DATABASE, |file| database::create(file, id))
}

fn aside(name: &str, successor: VoterId) -> String {
    format!("{name}.old-{successor}")
}

fn draft(directory: &Path, name: &str) -> PathBuf {
    directory.join(format!("{name}.new"))
}

fn remove(path: &Path) -> io::Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed,
    }
}

/// A new name survives a power failure only if its directory is synced.
fn sync(directory: &Path) -> io::Result<()> {
    if cfg!(unix) { File::open(directory)?.sync_all() } else { Ok(()) }
}

fn private() -> OpenOptions {
    let mut options = File::options();
    options.create(true).read(true).write(true);
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
    options
}

/// Moving a file, or mounting its volume, can widen its mode.
#[cfg(unix)]
fn tighten(path: &Path) {
    use std::os::unix::fs::PermissionsExt;
    if fs::metadata(path).is_ok_and(|found| found.permissions().mode() & 0o077 != 0)
        && let Err(error) = fs::set_permissions(path, fs::Permissions::from_mode(0o600))
    {
        tracing::warn!("{}: other users may read it: {error}", path.display());
    }
}

/// Systems without such modes: a file has the permissions of its directory.
#[cfg(not(unix))]
fn tighten(_: &Path) {}
