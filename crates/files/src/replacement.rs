//! Replaces a file in one step, so that readers and a crash find the old content or the new one.

use std::ffi::OsStr;
use std::fs::{self, File, OpenOptions};
use std::io::{self, ErrorKind, Write};
use std::path::{Path, PathBuf};

use crate::{if_present, private, sync_folder};

/// Durably gives a private file this content.
pub fn replace(path: &Path, content: &[u8]) -> io::Result<()> {
    Replacement::begin(path)?.finish_with(content)
}

/// Whether [`Replacement::begin`] gives a draft such a name.
pub fn is_draft(name: &OsStr) -> bool {
    let is_number = |text: &str| text.parse::<u32>().is_ok();
    let parts = name.to_str().and_then(|name| name.strip_prefix(DRAFT_PREFIX)?.split_once('-'));
    parts.is_some_and(|(process, attempt)| is_number(process) && is_number(attempt))
}

/// A draft beside the file that it will replace. Dropping it removes the draft.
///
/// If the path is a symbolic link, its target is replaced and the link stays.
#[derive(Debug)]
pub struct Replacement {
    file: File,
    folder: PathBuf,
    /// `None` once it has the name of the target.
    draft: Option<PathBuf>,
    target: PathBuf,
}

impl Replacement {
    /// The new file is private. Its draft has a name that nothing else uses.
    pub fn begin(path: &Path) -> io::Result<Replacement> {
        Replacement::with_unused_name(path, private::options())
    }

    /// The same for a file that is no secret: the umask decides who may read it.
    pub fn begin_public(path: &Path) -> io::Result<Replacement> {
        let mut options = File::options();
        options.read(true).write(true);
        Replacement::with_unused_name(path, options)
    }

    /// For a locked directory: the private draft has this name, so crashes leave at most one.
    pub fn begin_as(path: &Path, draft: &str) -> io::Result<Replacement> {
        let target = resolve(path)?;
        // A draft that a crash has left would keep its mode.
        let left = target.with_file_name(draft);
        if left.is_file() {
            fs::remove_file(left)?;
        }
        Replacement::create(&target, draft, &private::options())
    }

    /// The draft, open for reading and writing.
    pub fn file(&self) -> &File {
        &self.file
    }

    /// The canonical path of the folder in which the file will be.
    pub fn folder(&self) -> &Path {
        &self.folder
    }

    /// Flushes the draft and durably gives it its name.
    pub fn finish(mut self) -> io::Result<()> {
        self.file.sync_all()?;
        if let Some(draft) = &self.draft {
            fs::rename(draft, &self.target)?;
        }
        self.draft = None;
        sync_folder(&self.folder)
    }

    /// Appends these bytes to the draft, and finishes.
    pub fn finish_with(mut self, content: &[u8]) -> io::Result<()> {
        self.file.write_all(content)?;
        self.finish()
    }

    fn with_unused_name(path: &Path, mut options: OpenOptions) -> io::Result<Replacement> {
        let target = resolve(path)?;
        for attempt in 0..NAMES_MAX {
            let draft = format!("{DRAFT_PREFIX}{}-{attempt}", std::process::id());
            match Replacement::create(&target, &draft, options.create_new(true)) {
                Err(error) if error.kind() == ErrorKind::AlreadyExists => {}
                other => return other,
            }
        }
        Err(io::Error::other("its folder has too many unfinished files: delete .tidings-*"))
    }

    fn create(target: &Path, draft: &str, options: &OpenOptions) -> io::Result<Replacement> {
        let folder = target.parent().ok_or(ErrorKind::NotFound)?.canonicalize()?;
        let draft = folder.join(draft);
        let file = options.open(&draft)?;
        Ok(Replacement { file, folder, draft: Some(draft), target: target.to_owned() })
    }
}

impl Drop for Replacement {
    fn drop(&mut self) {
        if let Some(draft) = &self.draft {
            let _ = fs::remove_file(draft); // the caller reports why it has not finished
        }
    }
}

/// A rename would destroy a link or a device.
fn resolve(path: &Path) -> io::Result<PathBuf> {
    match if_present(path.symlink_metadata())? {
        None => std::path::absolute(path),
        Some(_) if path.is_file() => path.canonicalize(),
        Some(_) => Err(io::Error::new(ErrorKind::InvalidInput, "expected a regular file")),
    }
}

const DRAFT_PREFIX: &str = ".tidings-";
const NAMES_MAX: u32 = 10_000;

#[cfg(all(test, unix))]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn the_old_content_stays_until_the_new_one_is_finished() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("file");
        replace(&path, b"old").unwrap();
        let abandoned = Replacement::begin(&path).unwrap();
        abandoned.file().write_all(b"half").unwrap();
        assert_eq!(fs::read(&path).unwrap(), b"old");
        replace(&path, b"new").unwrap();
        drop(abandoned);
        assert_eq!(fs::read(&path).unwrap(), b"new");
        fs::write(folder.path().join("file.new"), "left by a crash").unwrap();
        Replacement::begin_as(&path, "file.new").unwrap().finish_with(b"last").unwrap();
        assert_eq!(fs::read(&path).unwrap(), b"last");
        assert!(!private::is_shared(&fs::metadata(&path).unwrap()));
        assert_eq!(fs::read_dir(&folder).unwrap().count(), 1);
    }

    #[test]
    fn a_link_stays_and_anything_but_a_file_is_refused() {
        let (here, there) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let link = here.path().join("link");
        let target = there.path().join("target");
        symlink(&target, &link).unwrap();
        for refused in [link.as_path(), there.path()] {
            assert_eq!(replace(refused, b"new").unwrap_err().kind(), ErrorKind::InvalidInput);
        }
        fs::write(&target, "old").unwrap();
        replace(&link, b"new").unwrap();
        assert!(link.is_symlink());
        assert_eq!(fs::read(&target).unwrap(), b"new");
    }
}
