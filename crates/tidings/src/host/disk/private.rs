//! Makes data directories readable only for their owner.

use std::fs;
use std::path::Path;

use tidings_files::private::{is_shared, restrict};

use super::files::{DATA_FILE, LOCK_FILE, TEMP_FILE};
use super::{last_key, sector};

/// The last three belong to the agent.
const FILES: [&str; 8] = [
    LOCK_FILE,
    DATA_FILE,
    TEMP_FILE,
    sector::FILE,
    last_key::FILE,
    "services.json",
    "services.journal",
    "last-run.json",
];

/// Makes a directory and its files private, because older versions did not. If the directory
/// contains files of other programs, it keeps its mode: it could be `/tmp`.
pub(super) fn tighten(dir: &Path) {
    let is_ours = |name: &Path| {
        FILES.iter().any(|file| name == Path::new(file))
            || name.to_str().is_some_and(|name| name.starts_with("consensus.") || name == "store")
    };
    let only_ours = fs::read_dir(dir).is_ok_and(|mut entries| {
        entries.all(|entry| entry.is_ok_and(|entry| is_ours(Path::new(&entry.file_name()))))
    });
    if !only_ours && fs::metadata(dir).is_ok_and(|found| is_shared(&found)) {
        tracing::warn!(
            "{}: other users can list it, because it contains other files: expected mode 0700",
            dir.display()
        );
    }
    let files = FILES.iter().map(|file| dir.join(file));
    for path in files.chain(only_ours.then(|| dir.to_owned())) {
        if let Err(error) = restrict(&path) {
            tracing::warn!("{}: other users may read it: {error}", path.display());
        }
    }
}
