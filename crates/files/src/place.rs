//! Distinguishes a file from its copies, by what the file system knows about it.
//!
//! The number of the device and the path do not count. They can change on all voters at once, at a
//! reboot or in a new container, and that must not cost the quorum.

use std::fs::{self, Metadata};
use std::io;
use std::path::Path;
use std::time::{Duration, UNIX_EPOCH};

use tidings_proto::wire::record::record;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Place {
    /// 0 on systems without inodes.
    inode: u64,
    /// When the file was created, since 1970. Not every file system records it.
    born: Option<Duration>,
}

record!(Place { inode, born });

impl Place {
    pub fn of(path: &Path) -> io::Result<Place> {
        fs::metadata(path).map(|metadata| Place::from(&metadata))
    }

    /// Whether both are the same file.
    pub fn is(self, other: Place) -> bool {
        match (self.born, other.born) {
            (Some(one), Some(another)) if one != another => false,
            // Linux lets no copy keep this time, and some of its file systems renumber inodes.
            (Some(_), Some(_)) if cfg!(target_os = "linux") => true,
            _ => self.inode == other.inode,
        }
    }
}

impl From<&Metadata> for Place {
    fn from(metadata: &Metadata) -> Place {
        #[cfg(unix)]
        let inode = std::os::unix::fs::MetadataExt::ino(metadata);
        #[cfg(not(unix))]
        let inode = 0;
        let born = metadata.created().ok().and_then(|time| time.duration_since(UNIX_EPOCH).ok());
        Place { inode, born: born.filter(|born| !born.is_zero()) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reused_inode_is_another_file_and_an_unknown_time_proves_nothing() {
        let place = |inode, born: Option<u64>| Place { inode, born: born.map(Duration::from_secs) };
        assert!(place(1, Some(5)).is(place(1, Some(5))));
        assert!(!place(1, Some(5)).is(place(1, Some(6))));
        assert!(place(1, Some(5)).is(place(1, None)));
        assert!(!place(1, None).is(place(2, Some(5))));
        assert_eq!(place(1, Some(5)).is(place(2, Some(5))), cfg!(target_os = "linux"));
    }
}
