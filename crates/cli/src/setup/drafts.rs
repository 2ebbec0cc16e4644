//! Deletes the unfinished files of commands that were killed, because they can hold secrets.

use std::fs::{self, DirEntry};
use std::io;
use std::time::Duration;

use tidings_files::{if_present, is_draft};
use tidings_server::failure::Failure;

use super::folder::{Folder, failed};
use super::listing::own_files;

/// A newer draft may belong to a command that takes no lock here, such as `tidings authority`.
const AGE_MIN: Duration = Duration::from_secs(60);

pub(super) fn delete_abandoned(folder: &Folder) -> Result<(), Failure> {
    if folder.is_rehearsal() {
        return Ok(());
    }

    for file in own_files(folder.root())? {
        if_present(delete_if_abandoned(&file)).map_err(failed(&file.path()))?;
    }
    Ok(())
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
