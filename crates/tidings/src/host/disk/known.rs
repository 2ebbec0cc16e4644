//! The file in which a node keeps what it knows about the Raft log.

use std::fs;
use std::io;
use std::path::Path;

use tidings_files::{Replacement, if_present};

use super::KNOWN_FILE;

const TEMP_FILE: &str = "consensus.known.new";

/// A file that cannot be read counts as empty, and so as damaged. The node can learn it again.
pub(super) fn read(dir: &Path) -> Option<Vec<u8>> {
    let path = dir.join(KNOWN_FILE);
    if_present(fs::read(&path)).unwrap_or_else(|error| {
        tracing::error!("{}: {error}", path.display());
        Some(Vec::new())
    })
}

/// After a crash, the file has the old or the new content.
pub(super) fn write(dir: &Path, content: &[u8]) -> io::Result<()> {
    Replacement::begin_as(&dir.join(KNOWN_FILE), TEMP_FILE)?.finish_with(content)
}
