//! The files of a voter in its data directory. Only their owner can read them.
//!
//! ```text
//! consensus.lock      locked while a voter runs
//! consensus.redb      the id, the founding, the vote and the entries (see `database`)
//! consensus.snapshot  the state before those entries (see `snapshot`)
//! consensus.mark      how many commits the database has completed (see `mark`)
//! consensus.moved     made by an operator: the files were moved here, and are no copy
//! *.old-ID            the files that the voter with this id has found here and set aside
//! ```

use std::fs;
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};

use tidings_files::database::Guard;
use tidings_files::{
    DirectoryLock, Identity, Place, Replacement, drop_cache, if_present, private, sync_folder,
};

use super::database::{self, Database};
use super::mark::{MARK, Mark, Marker};
use super::named;
use crate::model::{Loss, VoterId};
use crate::raft::storage::disk::{
    Batch, Change, DiskError, Opened, Opening, Slot, damaged, failed,
};

pub(super) const DATABASE: &str = "consensus.redb";
pub(super) const SNAPSHOT: &str = "consensus.snapshot";
const LOCK: &str = "consensus.lock";
const MOVED: &str = "consensus.moved";

pub(super) struct Files {
    directory: PathBuf,
    database: Database,
    identity: Identity,
    voter: VoterId,
    marker: Marker,
    /// After a failed flush, nobody knows what the file holds, so nothing more is written.
    failure: Option<DiskError>,
}

/// A file that is refused stays as it is.
pub(super) fn open(
    directory: &Path,
    opening: Opening,
) -> Result<(Files, DirectoryLock, Opened), DiskError> {
    let lock = DirectoryLock::take(&directory.join(LOCK));
    let lock = lock.map_err(|error| named(directory, LOCK, failed(error)))?;
    let (files, opened) =
        Files::open(directory, opening).map_err(|reason| named(directory, DATABASE, reason))?;
    Ok((files, lock, opened))
}

impl Files {
    pub(super) fn guard(&self) -> Guard {
        self.database.guard()
    }

    pub(super) fn read(&mut self, range: Range<u64>, batch: Batch) -> Result<Batch, DiskError> {
        self.database.read(range, batch).map_err(|reason| self.fail(reason))
    }

    /// Without changes, this checks that the file is still usable.
    pub(super) fn commit(&mut self, changes: &[Change]) -> Result<(), DiskError> {
        if let Some(failure) = &self.failure {
            return Err(failure.clone());
        }
        self.commit_in_place(changes).map_err(|reason| self.fail(reason))
    }

    fn open(directory: &Path, opening: Opening) -> Result<(Files, Opened), DiskError> {
        let path = directory.join(DATABASE);
        let was_moved = directory.join(MOVED).try_exists().map_err(failed)?;
        let found = if opening.anew { Found::Nothing } else { examine(directory, was_moved)? };
        if found == Found::Copy {
            tracing::warn!(
                "{}: this is a copy, so the voter starts as a new one; the file stays as {}; \
                 if the voter has only moved, see docs/operating/consensus.md",
                path.display(),
                aside(DATABASE, opening.fresh)
            );
        }
        if !matches!(found, Found::Own { .. }) {
            begin(directory, opening.fresh, (found == Found::Copy).then_some(Loss::Copied))?;
        }
        if_present(fs::remove_file(directory.join(draft(SNAPSHOT)))).map_err(failed)?;
        for file in [DATABASE, SNAPSHOT, MARK].map(|name| directory.join(name)) {
            if let Err(error) = private::restrict(&file) {
                tracing::warn!("{}: other users may read it: {error}", file.display());
            }
        }
        let database = Database::open(&path)?;
        if let Found::Own { commits } = found {
            check_commits(database.commits(), commits)?;
        }
        let opened = database.opened()?;
        let marker =
            Marker::open(directory, Mark { voter: opened.id, commits: database.commits() });
        if was_moved {
            database.settle(Place::of(&path).map_err(failed)?)?;
            fs::remove_file(directory.join(MOVED)).map_err(failed)?;
        }
        // The last process may have died between a rename and this.
        sync_folder(directory).map_err(failed)?;
        let files = Files {
            directory: directory.to_owned(),
            database,
            identity: Identity::of(&path).map_err(failed)?,
            voter: opened.id,
            marker,
            failure: None,
        };
        Ok((files, opened))
    }

    fn commit_in_place(&mut self, changes: &[Change]) -> Result<(), DiskError> {
        if !changes.is_empty() {
            self.database.commit(changes)?;
            self.marker.write(Mark { voter: self.voter, commits: self.database.commits() });
        }
        match self.identity.is_at(&self.directory.join(DATABASE)).map_err(failed)? {
            true => Ok(()),
            false => Err(failed("the file was deleted or replaced while the voter ran")),
        }
    }

    fn fail(&mut self, reason: DiskError) -> DiskError {
        let failure = named(&self.directory, DATABASE, reason);
        tracing::error!("{failure}");
        self.failure.get_or_insert(failure).clone()
    }
}

/// A draft of one of the files. The next start removes it if a crash leaves it.
pub(super) fn replacement(directory: &Path, name: &str) -> io::Result<Replacement> {
    Replacement::begin_as(&directory.join(name), &draft(name))
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Found {
    Nothing,
    Own { commits: u64 },
    Copy,
}

/// Fails if the database is damaged, or lacks a commit that it has completed.
fn examine(directory: &Path, was_moved: bool) -> Result<Found, DiskError> {
    let path = directory.join(DATABASE);
    // A file backup can copy the mark later than the database.
    let mark = Mark::read(directory).filter(|_| !was_moved);
    if if_present(drop_cache(&path)).map_err(failed)?.is_none() {
        return mark.map_or(Ok(Found::Nothing), |_| Err(damaged("it is missing")));
    }
    let (place, own) = database::inspect(&path)?;
    if !was_moved && !place.is(Place::of(&path).map_err(failed)?) {
        return Ok(Found::Copy);
    }
    let marked = mark.filter(|mark| mark.voter == own.voter).map_or(0, |mark| mark.commits);
    check_commits(own.commits, marked).map(|()| Found::Own { commits: own.commits })
}

/// The engine goes back to the commit before if it cannot read the last one.
fn check_commits(found: u64, expected: u64) -> Result<(), DiskError> {
    match found < expected {
        true => Err(damaged(format_args!("it has {found} commits, expected {expected}"))),
        false => Ok(()),
    }
}

/// The database goes first, because a snapshot without it is set aside at the next start too.
fn begin(directory: &Path, id: VoterId, loss: Option<Loss>) -> Result<(), DiskError> {
    for name in [DATABASE, SNAPSHOT] {
        let renamed = fs::rename(directory.join(name), directory.join(aside(name, id)));
        if if_present(renamed).map_err(failed)?.is_some() {
            sync_folder(directory).map_err(failed)?;
        }
    }
    let mut first = vec![Change::set(Slot::Id, &id)];
    first.extend(loss.map(|loss| Change::set(Slot::Loss, &loss)));
    let new = replacement(directory, DATABASE).map_err(failed)?;
    database::create(new.file(), &first)?;
    new.finish().map_err(failed)
}

fn aside(name: &str, successor: VoterId) -> String {
    format!("{name}.old-{successor}")
}

fn draft(name: &str) -> String {
    format!("{name}.new")
}
