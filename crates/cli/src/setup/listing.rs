//! Lists the files that `setup` may have written into a folder.

use std::fs::{self, DirEntry};
use std::io;
use std::path::Path;

use tidings_server::failure::Failure;

/// The operator may keep other folders beside these.
const OWN_FOLDERS: [&str; 5] = ["authority", "groups", "hosts", "issuers", "next"];

pub(super) fn own_files(root: &Path) -> Result<Vec<DirEntry>, Failure> {
    let mut places = Vec::from(OWN_FOLDERS.map(|name| root.join(name)));
    let mut files = entries(root)?;

    while let Some(place) = places.pop() {
        for entry in entries(&place)? {
            if entry.file_type().map_err(failed(&place))?.is_dir() {
                places.push(entry.path());
            } else {
                files.push(entry);
            }
        }
    }
    Ok(files)
}

pub(super) fn failed<E: std::fmt::Display>(path: &Path) -> impl FnOnce(E) -> Failure {
    move |error| Failure::Failed(format!("{path:?}: {error}"))
}

fn entries(place: &Path) -> Result<Vec<DirEntry>, Failure> {
    if !place.is_dir() {
        return Ok(Vec::new());
    }

    match fs::read_dir(place) {
        // This user has left nothing there. One example is `lost+found` on a disk for the authority.
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => Ok(Vec::new()),
        listed => listed.and_then(Iterator::collect).map_err(failed(place)),
    }
}
