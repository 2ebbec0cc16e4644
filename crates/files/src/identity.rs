//! Notices that an open file was deleted or replaced. What is written to it is lost with the process.

use std::fs::{self, Metadata};
use std::io;
use std::path::Path;

use crate::if_present;

/// The device and the inode of a file or folder. No other file gets them while this one is open.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Identity {
    device: u64,
    inode: u64,
}

impl Identity {
    pub fn of(path: &Path) -> io::Result<Identity> {
        fs::metadata(path).map(|found| Identity::from(&found))
    }

    /// Whether the path still leads to this file.
    pub fn is_at(self, path: &Path) -> io::Result<bool> {
        Ok(if_present(Identity::of(path))? == Some(self))
    }
}

impl From<&Metadata> for Identity {
    #[cfg(unix)]
    fn from(found: &Metadata) -> Identity {
        use std::os::unix::fs::MetadataExt;
        Identity { device: found.dev(), inode: found.ino() }
    }

    /// Without inodes, only a file that is missing is noticed.
    #[cfg(not(unix))]
    fn from(_: &Metadata) -> Identity {
        Identity { device: 0, inode: 0 }
    }
}

#[cfg(all(test, unix))]
mod tests {
    use super::*;

    #[test]
    fn a_deleted_or_replaced_file_is_not_in_place() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("file");
        let _open = fs::File::create(&path).unwrap();
        let identity = Identity::of(&path).unwrap();
        assert!(identity.is_at(&path).unwrap());
        fs::remove_file(&path).unwrap();
        assert!(!identity.is_at(&path).unwrap());
        fs::write(&path, "").unwrap();
        assert!(!identity.is_at(&path).unwrap());
    }
}
