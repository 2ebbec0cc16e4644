//! Deletes the unfinished files of commands that were killed, because they can hold secrets.

use std::fs::{self, DirEntry};
use std::io;
use std::path::Path;
use std::time::Duration;

use tidings_files::{if_present, is_draft};
use tidings_server::failure::Failure;

use super::folder::{AUTHORITY, Folder, GROUPS, HOSTS, NEXT, failed};
use super::issuers::ISSUERS;

/// A newer draft may belong to a command that takes no lock here, such as `tidings authority`.
const AGE_MIN: Duration = Duration::from_secs(60);

pub(super) fn delete_abandoned(folder: &Folder) -> Result<(), Failure> {
    if folder.is_rehearsal() {
        return Ok(());
    }

    // The operator may keep other folders beside these.
    let mut places =
        Vec::from([AUTHORITY, GROUPS, HOSTS, ISSUERS, NEXT].map(|name| folder.path(name)));
    let mut files = entries(folder.root())?;
    while let Some(place) = places.pop() {
        for entry in entries(&place)? {
            if entry.file_type().map_err(failed(&place))?.is_dir() {
                places.push(entry.path());
            } else {
                files.push(entry);
            }
        }
    }

    for file in files {
        if_present(delete_if_abandoned(&file)).map_err(failed(&file.path()))?;
    }
    Ok(())
}

fn entries(place: &Path) -> Result<Vec<DirEntry>, Failure> {
    if !place.is_dir() {
        return Ok(Vec::new());
    }

    match fs::read_dir(place) {
        // This user has left nothing there. One example is `lost+found` on a disk for the authority.
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => Ok(Vec::new()),
        listed => listed.and_then(Iterator::collect).map_err(failed(place)),
    }
}

fn delete_if_abandoned(entry: &DirEntry) -> io::Result<()> {
    if !is_draft(&entry.file_name()) {
        return Ok(());
    }

    let metadata = entry.metadata()?;
    let is_old = metadata.modified()?.elapsed().is_ok_and(|age| age >= AGE_MIN);
    if metadata.is_file() && is_old {
        fs::remove_file(entry.path())?;
    }
    Ok(())
}
