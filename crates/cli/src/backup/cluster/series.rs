//! A folder of backups that are named after their time, for a job that has no shell.

use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::{fs, io};

use tidings_files::{DirectoryLock, if_present, private};
use tidings_server::backup::manifest::{self, Manifest};
use tidings_server::failure::Failure;
use tidings_server::os;

use super::folder::{failed, invalid};
use crate::backup::Extent;
use crate::output::{print_line, timestamp};

/// It sorts by time, and has no colon, which some file systems refuse.
const NAME: &str = "%Y-%m-%dT%H-%M-%S%.3fZ";
const LOCK_FILE: &str = ".lock";

/// The subfolders with such a name, oldest first.
#[derive(Default)]
struct Series {
    complete: Vec<PathBuf>,
    /// Those of an agent that was isolated, or lacked records.
    incomplete: Vec<PathBuf>,
    unfinished: Vec<PathBuf>,
}

/// Adds a backup. Only a complete one displaces a complete one, and any displaces the incomplete ones.
pub(super) fn extend(
    parent: &Path,
    keep: NonZeroUsize,
    save: impl FnOnce(&Path) -> Result<Extent, Failure>,
) -> Result<Extent, Failure> {
    if parent == "-" || parent.is_file() || parent.join(manifest::FILE).exists() {
        return Err(invalid(parent, "with --keep, expected a folder that is not a backup itself"));
    }
    private::create_folder(parent).map_err(|error| failed(parent, &error))?;

    // Without the lock, this would take the folder of a running backup for that of a killed one.
    let _lock =
        DirectoryLock::take(&parent.join(LOCK_FILE)).map_err(|error| match error.kind() {
            io::ErrorKind::ResourceBusy => {
                Failure::Failed(format!("{parent:?}: another backup is being saved there"))
            }
            _ => failed(parent, &error),
        })?;
    let earlier = Series::read(parent).map_err(|error| failed(parent, &error))?;
    earlier.unfinished.iter().try_for_each(|folder| remove(folder))?;

    let folder = parent.join(timestamp(os::unix_ms()).strftime(NAME).to_string());
    let extent = save(&folder)?;

    // The new one is not among these, so it stays even if the clock was set back.
    let displaced = match extent {
        Extent::Isolated | Extent::WithoutSkippedRecords => 0,
        Extent::Complete => earlier.complete.len().saturating_sub(keep.get() - 1),
    };
    let outdated = [&earlier.complete[..displaced], &earlier.incomplete].concat();
    outdated.iter().try_for_each(|folder| remove(folder))?;
    outdated.iter().try_for_each(|folder| print_line(&format!("removed {}", folder.display())))?;
    print_line(&format!("It is in {}", folder.display()))?;
    Ok(extent)
}

/// The newest complete backup in a series, or else an incomplete one. Any other path stands for itself.
pub(super) fn choose(path: &Path) -> Result<PathBuf, Failure> {
    if !path.is_dir() || path.join(manifest::FILE).exists() {
        return Ok(path.to_owned());
    }

    let series = Series::read(path).map_err(|error| failed(path, &error))?;
    let Some((newest, older)) = series.complete.split_last() else {
        return Ok(series.incomplete.last().map_or(path, PathBuf::as_path).to_owned());
    };
    for folder in &series.incomplete {
        print_line(&format!("passing over {}, which is incomplete", folder.display()))?;
    }
    older.iter().try_for_each(|folder| print_line(&format!("found {}", folder.display())))?;
    print_line(&format!("taking the newest, {}", newest.display()))?;
    Ok(newest.clone())
}

impl Series {
    fn read(parent: &Path) -> io::Result<Series> {
        let mut series = Series::default();
        for entry in parent.read_dir()? {
            let entry = entry?;
            if entry.file_type()?.is_dir() && entry.file_name().to_str().is_some_and(is_dated) {
                match entry.path().join(manifest::FILE).try_exists()? {
                    true if is_incomplete(&entry.path()) => series.incomplete.push(entry.path()),
                    true => series.complete.push(entry.path()),
                    false => series.unfinished.push(entry.path()),
                }
            }
        }

        series.complete.sort();
        series.incomplete.sort();
        Ok(series)
    }
}

/// A manifest that cannot be read does not count, so that its restore reports the cause.
fn is_incomplete(folder: &Path) -> bool {
    let file = fs::File::open(folder.join(manifest::FILE));
    file.is_ok_and(|file| Manifest::read(file).is_ok_and(|manifest| manifest.incomplete))
}

fn is_dated(name: &str) -> bool {
    jiff::civil::DateTime::strptime(NAME, name)
        .is_ok_and(|time| time.strftime(NAME).to_string() == name)
}

/// The manifest goes first, so that an interrupted removal leaves nothing that looks complete.
fn remove(folder: &Path) -> Result<(), Failure> {
    if_present(fs::remove_file(folder.join(manifest::FILE)))
        .and_then(|_| fs::remove_dir_all(folder))
        .map_err(|error| failed(folder, &error))
}
