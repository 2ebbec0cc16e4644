//! A file that only its owner can read, and that replaces an older one only when it is complete.

use std::fs::File;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use tempfile::NamedTempFile;

/// Dropping it removes what was written.
pub(super) struct PrivateFile {
    partial: NamedTempFile,
    folder: PathBuf,
    target: PathBuf,
}

impl PrivateFile {
    pub(super) fn create(path: &Path) -> io::Result<PrivateFile> {
        // A rename would destroy a link or a device.
        let target = match path.symlink_metadata() {
            Ok(_) if path.is_file() => path.canonicalize()?,
            Ok(_) => {
                return Err(io::Error::other("expected a regular file, or - for standard output"));
            }
            Err(error) if error.kind() == ErrorKind::NotFound => std::path::absolute(path)?,
            Err(error) => return Err(error),
        };
        let folder = target.parent().ok_or(ErrorKind::NotFound)?.canonicalize()?;
        let partial = NamedTempFile::with_prefix_in(".tidings-", &folder)?;
        Ok(PrivateFile { partial, folder, target })
    }

    pub(super) fn folder(&self) -> &Path {
        &self.folder
    }

    pub(super) fn as_file(&self) -> &File {
        self.partial.as_file()
    }

    /// Flushes the file and gives it its name.
    pub(super) fn persist(self) -> io::Result<()> {
        self.partial.as_file().sync_all()?;
        self.partial.persist(self.target).map_err(|error| error.error)?;
        File::open(self.folder)?.sync_all()
    }
}
