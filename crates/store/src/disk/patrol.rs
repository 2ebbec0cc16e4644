//! Notices files that were deleted or changed under a running store, and counts their bytes.

use std::collections::BTreeMap;
use std::fs::Metadata;
use std::io;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use fjall::AbstractTree;
use tidings_files::if_present;

use super::directory::{Directory, entries, look_up, numbered};
use super::manifest::{self, TABLES};
use super::space::BALLAST;
use super::tree::Tree;

#[derive(Default)]
pub(super) struct Patrol {
    /// The files that never change, as they were first seen.
    known: BTreeMap<PathBuf, Look>,
}

#[derive(PartialEq)]
struct Look {
    bytes: u64,
    modified: Option<SystemTime>,
}

impl Patrol {
    /// Fails with `InvalidData` if a file has changed. No flush or compaction may run meanwhile.
    pub(super) fn walk(&mut self, directory: &Directory, tree: &Tree) -> io::Result<()> {
        let changed = |path: &Path, what: &str| {
            let text = format!("{} {what}", directory.name_of(path));
            Err(io::Error::new(io::ErrorKind::InvalidData, text))
        };
        if let Err(unreadable) = manifest::read(&directory.tree(), |_| Ok(()))? {
            return changed(&unreadable.path, unreadable.why);
        }
        let version = tree.inner().current_version();
        let tables = version.iter_tables().map(|table| (*table.path).clone());
        let frame = ["version", "keyspaces/0/current"].map(|name| directory.records().join(name));
        let mut seen = BTreeMap::new();
        for path in tables.chain(frame) {
            let Some(found) = look_up(&path)? else { return changed(&path, "was deleted") };
            let look = Look { bytes: found.len(), modified: found.modified().ok() };
            if self.known.get(&path).is_some_and(|known| *known != look) {
                return changed(&path, "was changed");
            }
            seen.insert(path, look);
        }
        self.known = seen;
        Ok(())
    }
}

/// Removes what a flush or a compaction has left when it failed.
pub(super) fn remove_unfinished(directory: &Directory, tree: &Tree) -> io::Result<()> {
    // The new manifest may have reached the disk before the error.
    let Ok(listed) = manifest::read(&directory.tree(), |_| Ok(()))? else { return Ok(()) };
    let version = tree.inner().current_version();
    let highest = version.iter_tables().map(|table| table.id()).chain(listed.into_keys()).max();
    let tables = numbered(&directory.tree().join(TABLES), "")?;
    let mut unfinished = tables.into_iter().filter(|(number, _)| Some(*number) > highest);
    unfinished.try_for_each(|(_, path)| if_present(std::fs::remove_file(path)).map(drop))
}

/// The room that the files below a folder take, without the ballast.
pub(super) fn bytes_below(folder: &Path) -> io::Result<u64> {
    let mut bytes = 0;
    for entry in entries(folder)?.into_iter().filter(|entry| entry.file_name() != BALLAST) {
        bytes += match if_present(entry.metadata())? {
            Some(found) if found.is_dir() => bytes_below(&entry.path())?,
            Some(found) => allocated(&found),
            None => 0,
        };
    }
    Ok(bytes)
}

#[cfg(unix)]
fn allocated(file: &Metadata) -> u64 {
    std::os::unix::fs::MetadataExt::blocks(file) * 512
}

#[cfg(not(unix))]
fn allocated(file: &Metadata) -> u64 {
    file.len()
}
