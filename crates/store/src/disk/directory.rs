//! The directory of a store: its lock, its names, and the places for files that are set aside.

use std::fs::{self, File};
use std::io::{self, Read, Seek, SeekFrom};
use std::path::{Path, PathBuf};

use tidings_files::{DirectoryLock, Identity, Replacement, if_present, private, sync_name};

pub(super) struct Directory {
    path: PathBuf,
    lock_file: Identity,
    /// fjall has a lock too, but releases it while it is reopened.
    _lock: DirectoryLock,
}

impl Directory {
    pub(super) fn lock(path: &Path) -> io::Result<Directory> {
        private::create_folder(path)?;
        let path = std::path::absolute(path)?;
        let lock = DirectoryLock::take(&path.join(LOCK))?;
        Ok(Directory { lock_file: Identity::of(&path.join(LOCK))?, path, _lock: lock })
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    /// The folder of fjall.
    pub(super) fn records(&self) -> PathBuf {
        self.path.join("records")
    }

    /// The tree with the records.
    pub(super) fn tree(&self) -> PathBuf {
        self.records().join("keyspaces/1")
    }

    /// It exists while a salvage is unfinished, and describes the damage.
    pub(super) fn salvage_marker(&self) -> PathBuf {
        self.path.join("salvaging")
    }

    /// Whatever is written to a directory that has lost its name ends with the process.
    pub(super) fn check_in_place(&self) -> io::Result<()> {
        if self.lock_file.is_at(&self.path.join(LOCK))? {
            return Ok(());
        }
        let text = "it was deleted or replaced while in use: put it back, or restart the node";
        Err(io::Error::new(io::ErrorKind::NotFound, text))
    }

    /// A path for messages, which begin with that of the directory.
    pub(super) fn name_of(&self, path: &Path) -> String {
        path.strip_prefix(&self.path).unwrap_or(path).display().to_string()
    }

    /// Keeps a file or folder until the store is repaired. It may be missing.
    pub(super) fn set_aside(&self, path: &Path) -> io::Result<()> {
        self.move_to(DAMAGED, path)
    }

    /// Keeps something that is not the store's for good.
    pub(super) fn move_stray(&self, path: &Path) -> io::Result<()> {
        self.move_to(STRAYS, path)?;
        let (path, strays) = (path.display(), self.path.join(STRAYS));
        tracing::warn!("{path} is no file of the store, and is now in {}", strays.display());
        Ok(())
    }

    pub(super) fn remove_damaged(&self) -> io::Result<()> {
        let folder = self.path.join(DAMAGED);
        if if_present(fs::remove_dir_all(&folder))?.is_some() {
            tracing::info!("the store is repaired, so {} is removed", folder.display());
        }
        Ok(())
    }

    fn move_to(&self, folder: &str, path: &Path) -> io::Result<()> {
        if if_present(path.symlink_metadata())?.is_none() {
            return Ok(());
        }
        let (folder, name) = (self.path.join(folder), self.name_of(path).replace(['/', '\\'], "-"));
        private::create_folder(&folder)?;
        let mut target = folder.join(&name);
        for copy in 2.. {
            if if_present(target.symlink_metadata())?.is_none() {
                break;
            }
            target = folder.join(format!("{name}.{copy}"));
        }
        fs::rename(path, &target).map_err(|error| {
            io::Error::new(error.kind(), format!("cannot move {}: {error}", self.name_of(path)))
        })?;
        sync_name(&target).and_then(|()| sync_name(path))
    }
}

/// `None` unless it is a file. Pages that the device cannot read are zeros, so checksums find them.
pub(super) fn read(path: &Path) -> io::Result<Option<Vec<u8>>> {
    if !look_up(path)?.is_some_and(|found| found.is_file()) {
        return Ok(None);
    }
    match fs::read(path) {
        Err(error) if is_bad_sector(&error) => {}
        other => return other.map(Some),
    }
    let mut file = File::open(path)?;
    let mut bytes = vec![0; file.metadata()?.len() as usize];
    for (number, page) in bytes.chunks_mut(PAGE_BYTES).enumerate() {
        file.seek(SeekFrom::Start((number * PAGE_BYTES) as u64))?;
        match file.read_exact(page) {
            Err(error) if is_bad_sector(&error) => page.fill(0),
            other => other?,
        }
    }
    Ok(Some(bytes))
}

/// `None` if it is missing, also because a file has the place of its folder.
pub(super) fn look_up(path: &Path) -> io::Result<Option<fs::Metadata>> {
    match fs::metadata(path) {
        Err(error) if error.kind() == io::ErrorKind::NotADirectory => Ok(None),
        other => if_present(other),
    }
}

/// Nothing unless it is a folder.
pub(super) fn entries(folder: &Path) -> io::Result<Vec<fs::DirEntry>> {
    match look_up(folder)? {
        Some(found) if found.is_dir() => fs::read_dir(folder)?.collect(),
        _ => Ok(Vec::new()),
    }
}

/// The number of a file whose name is a number and this suffix.
pub(super) fn number_of(entry: &fs::DirEntry, suffix: &str) -> Option<u64> {
    let name = entry.file_name().into_string().ok()?;
    let number: u64 = name.strip_suffix(suffix)?.parse().ok()?;
    let is_file = entry.file_type().is_ok_and(|kind| kind.is_file());
    (is_file && number < 1 << 62 && name == format!("{number}{suffix}")).then_some(number)
}

/// The files of a folder that [`number_of`] accepts, in the order of their numbers.
pub(super) fn numbered(folder: &Path, suffix: &str) -> io::Result<Vec<(u64, PathBuf)>> {
    let with_path = |entry: &fs::DirEntry| Some((number_of(entry, suffix)?, entry.path()));
    let mut found: Vec<_> = entries(folder)?.iter().filter_map(with_path).collect();
    found.sort();
    Ok(found)
}

/// Durably gives a file this content, in one step.
pub(super) fn replace(path: &Path, content: &[u8]) -> io::Result<()> {
    Replacement::begin_as(path, "draft.tmp")?.finish_with(content)
}

/// EIO, or on Linux the errors of file systems that have checksums of their own.
pub(super) fn is_bad_sector(error: &io::Error) -> bool {
    let code = error.raw_os_error();
    cfg!(unix) && code == Some(5) || cfg!(target_os = "linux") && matches!(code, Some(74 | 117))
}

const LOCK: &str = "lock";
const DAMAGED: &str = "damaged";
const STRAYS: &str = "strays";
const PAGE_BYTES: usize = 4096;
