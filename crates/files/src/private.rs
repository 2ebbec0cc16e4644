//! Files and folders that only their owner can read. On systems without modes, they have the
//! permissions of the folder that contains them.

use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io;
#[cfg(unix)]
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt, PermissionsExt};
use std::path::Path;

use crate::{if_present, sync_name};

/// Options to open a file for reading and writing. A missing file is created.
pub fn options() -> OpenOptions {
    let mut options = File::options();
    options.create(true).read(true).write(true).truncate(false);
    #[cfg(unix)]
    options.mode(FILE_MODE);
    options
}

/// Durably creates a folder and its missing parents. One that exists keeps its mode.
pub fn create_folder(path: &Path) -> io::Result<()> {
    let path = std::path::absolute(path)?;
    let missing: Vec<&Path> = path.ancestors().take_while(|folder| !folder.exists()).collect();
    let mut builder = DirBuilder::new();
    #[cfg(unix)]
    builder.mode(FOLDER_MODE);
    builder.recursive(true).create(&path)?;
    missing.into_iter().try_for_each(sync_name)
}

/// Makes a file or folder private, if it exists. Moving it, or mounting its volume, can widen its mode.
pub fn restrict(path: &Path) -> io::Result<()> {
    match if_present(fs::metadata(path))? {
        #[cfg(unix)]
        Some(found) if is_shared(&found) => {
            let mode = if found.is_dir() { FOLDER_MODE } else { FILE_MODE };
            fs::set_permissions(path, fs::Permissions::from_mode(mode))
        }
        _ => Ok(()),
    }
}

/// Whether other users have any right to this file or folder.
#[cfg(unix)]
pub fn is_shared(found: &fs::Metadata) -> bool {
    found.permissions().mode() & 0o077 != 0
}

/// Without modes, nothing shows that other users have a right.
#[cfg(not(unix))]
pub fn is_shared(_: &fs::Metadata) -> bool {
    false
}

#[cfg(unix)]
const FILE_MODE: u32 = 0o600;
#[cfg(unix)]
const FOLDER_MODE: u32 = 0o700;

#[cfg(all(test, unix))]
mod tests {
    use super::*;

    #[test]
    fn new_files_and_folders_are_private_and_others_become_so() {
        let root = tempfile::tempdir().unwrap();
        let folder = root.path().join("a/b");
        let file = folder.join("file");
        let mode = |path: &Path| fs::metadata(path).unwrap().permissions().mode() & 0o777;
        create_folder(&folder).unwrap();
        options().open(&file).unwrap();
        for (path, private) in [(&folder, 0o700), (&file, 0o600)] {
            assert_eq!(mode(path), private);
            fs::set_permissions(path, fs::Permissions::from_mode(0o755)).unwrap();
            restrict(path).unwrap();
            assert_eq!(mode(path), private);
        }
        restrict(&folder.join("missing")).unwrap();
    }
}
