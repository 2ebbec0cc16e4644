//! Keeps the name of a voter or of a member of the store in its data directory.
//!
//! Quorums know their members by name, and a container gets a new host name when it is recreated.

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

const FILE: &str = "name.json";
const VERSION: u32 = 1;

#[derive(Serialize, Deserialize)]
struct NameFile {
    version: u32,
    name: String,
}

pub fn path(data_dir: &Path) -> PathBuf {
    data_dir.join(FILE)
}

pub fn write(data_dir: &Path, name: &str) -> io::Result<()> {
    // A full disk must not get a warning at each start.
    if read(data_dir).is_ok_and(|kept| kept.as_deref() == Some(name)) {
        return Ok(());
    }

    let content = NameFile { version: VERSION, name: name.to_owned() };
    tidings_files::replace(&path(data_dir), &serde_json::to_vec(&content)?)
}

pub(crate) fn read(data_dir: &Path) -> io::Result<Option<String>> {
    match crate::versioned::read::<NameFile>(&path(data_dir), VERSION) {
        // Other users only look at the settings.
        Err(error) if error.kind() == ErrorKind::PermissionDenied => Ok(None),
        read => Ok(read?.map(|file| file.name)),
    }
}
