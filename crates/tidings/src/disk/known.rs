//! The file in which a node keeps what it knows about the Raft log. Older releases ignore it.

use std::fs;
use std::io::{self, Write};
use std::path::Path;

use super::files::sync_directory;
use super::{KNOWN_FILE, private};

const TEMP_FILE: &str = "consensus.known.new";

pub(super) fn read(dir: &Path) -> io::Result<Option<Vec<u8>>> {
    match fs::read(dir.join(KNOWN_FILE)) {
        Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(None),
        read => read.map(Some),
    }
}

/// After a crash, the file has the old or the new content.
pub(super) fn write(dir: &Path, content: &[u8]) -> io::Result<()> {
    let mut file = private::file().truncate(true).open(dir.join(TEMP_FILE))?;
    file.write_all(content)?;
    file.sync_all()?;
    fs::rename(dir.join(TEMP_FILE), dir.join(KNOWN_FILE))?;
    sync_directory(dir)
}
