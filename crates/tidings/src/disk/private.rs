//! Makes data directories readable only for their owner.

use std::fs::{self, File, OpenOptions};
use std::io;
#[cfg(unix)]
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt};
use std::path::Path;

use super::files::{DATA_FILE, LOCK_FILE, TEMP_FILE};
use super::{last_key, sector};

/// The last two belong to the agent.
const FILES: [&str; 7] = [
    LOCK_FILE,
    DATA_FILE,
    TEMP_FILE,
    sector::FILE,
    last_key::FILE,
    "services.json",
    "services.journal",
];

/// Options to open a file for reading and writing. A new file is private.
pub(super) fn file() -> OpenOptions {
    let mut options = File::options();
    options.create(true).read(true).write(true).truncate(false);
    #[cfg(unix)]
    options.mode(0o600);
    options
}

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
    if !only_ours && is_open(dir) {
        tracing::warn!(
            "{}: other users can list it, because it contains other files: expected mode 0700",
            dir.display()
        );
    }
    let paths = FILES.iter().map(|file| (dir.join(file), 0o600));
    for (path, mode) in paths.chain(only_ours.then(|| (dir.to_owned(), 0o700))) {
        match restrict(&path, mode) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                tracing::warn!("{}: other users may read it: {error}", path.display());
            }
            _ => {}
        }
    }
}

#[cfg(unix)]
fn is_open(dir: &Path) -> bool {
    fs::metadata(dir).is_ok_and(|metadata| metadata.permissions().mode() & 0o077 != 0)
}

#[cfg(not(unix))]
fn is_open(_: &Path) -> bool {
    false
}

#[cfg(unix)]
fn restrict(path: &Path, mode: u32) -> io::Result<()> {
    let mut permissions = fs::metadata(path)?.permissions();
    if permissions.mode() & 0o077 == 0 {
        return Ok(());
    }
    permissions.set_mode(mode);
    fs::set_permissions(path, permissions)
}

/// Systems without such modes: a new file gets the permissions of its directory.
#[cfg(not(unix))]
fn restrict(_: &Path, _: u32) -> io::Result<()> {
    Ok(())
}
