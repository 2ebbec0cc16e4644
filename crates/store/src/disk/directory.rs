//! The directory of a store: its lock, its privacy, and a creation that a crash cannot tear.

use std::fs::{self, DirBuilder, File, TryLockError};
use std::io::{self, Read};
#[cfg(unix)]
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};

pub(super) struct Directory {
    path: PathBuf,
    /// fjall has a lock too, but releases it while it is reopened.
    _lock: File,
}

impl Directory {
    pub(super) fn lock(path: &Path) -> io::Result<Directory> {
        create_private(path)?;
        let lock = private_file(&path.join("lock"))?;
        lock.try_lock().map_err(|error| match error {
            TryLockError::WouldBlock => {
                io::Error::new(io::ErrorKind::ResourceBusy, "another process uses this store")
            }
            TryLockError::Error(error) => error,
        })?;
        // A crash may have left it.
        unless_missing(fs::remove_file(path.join(TRIAL)))?;
        Ok(Directory { path: std::path::absolute(path)?, _lock: lock })
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    /// The folder of fjall.
    pub(super) fn records(&self) -> PathBuf {
        self.path.join("records")
    }

    /// If the folder of fjall is missing, `create` fills it under another name, because fjall cannot
    /// open a folder that it has not finished.
    pub(super) fn prepare(&self, create: fn(&Path) -> io::Result<()>) -> io::Result<()> {
        let records = self.records();
        if !records.try_exists()? {
            let unfinished = self.path.join("records.new");
            unless_missing(fs::remove_dir_all(&unfinished))?;
            create_private(&unfinished)?;
            create(&unfinished)?;
            fs::rename(&unfinished, &records)?;
            #[cfg(unix)]
            for folder in self.path.ancestors().take(2) {
                File::open(folder)?.sync_all()?;
            }
        }
        // fjall chooses the modes of its files, so this folder is what keeps them private.
        #[cfg(unix)]
        fs::set_permissions(&records, fs::Permissions::from_mode(0o700))?;
        Ok(())
    }

    /// Fails unless the disk takes so many bytes now.
    pub(super) fn try_room(&self, bytes: usize) -> io::Result<()> {
        let path = self.path.join(TRIAL);
        let mut file = private_file(&path)?;
        let written = io::copy(&mut io::repeat(0xA5).take(bytes as u64), &mut file);
        let synced = written.and_then(|_| file.sync_data());
        drop(file);
        synced.and(fs::remove_file(&path))
    }
}

fn create_private(path: &Path) -> io::Result<()> {
    let mut builder = DirBuilder::new();
    #[cfg(unix)]
    builder.mode(0o700);
    builder.recursive(true).create(path)
}

fn private_file(path: &Path) -> io::Result<File> {
    let mut options = File::options();
    #[cfg(unix)]
    options.mode(0o600);
    options.create(true).write(true).truncate(false).open(path)
}

fn unless_missing(removed: io::Result<()>) -> io::Result<()> {
    removed
        .or_else(|error| if error.kind() == io::ErrorKind::NotFound { Ok(()) } else { Err(error) })
}

const TRIAL: &str = "room.tmp";
