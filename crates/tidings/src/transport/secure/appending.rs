//! Adds lines to a file of keys or certificates, so that it stays readable.

use std::fs::File;
use std::io::{self, ErrorKind, Write};

/// Durably adds all of the bytes or none to a file that is open for appending. The error is of the
/// kind `FileTooLarge` if they do not fit.
pub(crate) fn append_within(file: File, bytes: &[u8], bytes_max: u64) -> io::Result<()> {
    // Without the lock, two commands could pass the limit together, or cut off each other's line.
    file.lock()?;
    append_locked(&file, bytes, bytes_max)
}

/// The same for a caller that holds the lock.
pub(crate) fn append_locked(mut file: &File, bytes: &[u8], bytes_max: u64) -> io::Result<()> {
    let before = file.metadata()?.len();
    if before + bytes.len() as u64 > bytes_max {
        return Err(ErrorKind::FileTooLarge.into());
    }

    if let Err(error) = file.write_all(bytes) {
        // Half a line, as on a full disk, would keep every node from starting.
        file.set_len(before)?;
        return Err(error);
    }
    file.sync_all()
}
