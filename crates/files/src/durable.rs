//! Makes what a process sees of a file agree with what a power failure would leave.

use std::fs::File;
use std::io;
use std::path::Path;

/// A new, renamed or removed name survives a power failure only if its folder is synced.
pub fn sync_folder(folder: &Path) -> io::Result<()> {
    if cfg!(unix) { File::open(folder)?.sync_all() } else { Ok(()) }
}

/// Syncs the folder that contains this file or folder.
pub fn sync_name(path: &Path) -> io::Result<()> {
    std::path::absolute(path)?.parent().map_or(Ok(()), sync_folder)
}

/// Makes the next reads of a file come from the disk. Call it before every open for writing.
///
/// After a failed flush, Linux marks the pages as clean and goes on serving them, also to the next
/// process. Whatever is built on them is lost when they leave the cache. Other systems have no such
/// call, so this does nothing there.
#[cfg(target_os = "linux")]
pub fn drop_cache(path: &Path) -> io::Result<()> {
    let file = File::open(path)?;
    // Dirty pages would stay. If this flush fails, its pages have to go all the more.
    let flushed = file.sync_data();
    rustix::fs::fadvise(&file, 0, None, rustix::fs::Advice::DontNeed)?;
    flushed
}

/// Only Linux can drop the cached pages of one file.
#[cfg(not(target_os = "linux"))]
pub fn drop_cache(path: &Path) -> io::Result<()> {
    std::fs::metadata(path).map(drop)
}
