//! Opens files of redb so that damage is an error. By itself, redb verifies its checksums only after a
//! crash, and may panic on a damaged page, or copy it into its next commit.
//!
//! Damage has the error `Corrupted`, or an I/O error of the kind `InvalidData` or `UnexpectedEof`.

mod guard;
mod overlay;

use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom};
use std::path::Path;
use std::sync::{Mutex, MutexGuard, PoisonError};

use redb::{Builder, Database, DatabaseError, StorageError};

pub use self::guard::Guard;
use self::overlay::Overlay;
use crate::drop_cache;

/// Verifies all of a file, and gives a database whose changes never reach that file.
pub fn inspect(path: &Path, cache_bytes: usize) -> Result<Database, DatabaseError> {
    let file = File::open(path)?;
    check_not_empty(&file)?;
    builder(cache_bytes).create_with_backend(Overlay::new(file)?)
}

/// Verifies what the disk has of a file, and opens it for writing. The caller holds the lock of the
/// directory.
pub fn open(path: &Path, cache_bytes: usize) -> Result<(Database, Guard), DatabaseError> {
    drop_cache(path)?;
    let file = File::options().read(true).write(true).open(path)?;
    check_not_empty(&file)?;
    guarded(file, cache_bytes)
}

/// Makes a database in an empty file.
pub fn create(file: &File, cache_bytes: usize) -> Result<(Database, Guard), DatabaseError> {
    guarded(file.try_clone()?, cache_bytes)
}

fn guarded(file: File, cache_bytes: usize) -> Result<(Database, Guard), DatabaseError> {
    let guard = Guard::new(file)?;
    Ok((builder(cache_bytes).create_with_backend(guard.clone())?, guard))
}

fn builder(cache_bytes: usize) -> Builder {
    let mut builder = Builder::new();
    builder.set_cache_size(cache_bytes).set_check_integrity_on_open(true);
    builder
}

/// The engine would make a new database in it.
fn check_not_empty(file: &File) -> Result<(), DatabaseError> {
    match file.metadata()?.len() {
        0 => Err(StorageError::Corrupted("the file is empty".to_owned()).into()),
        _ => Ok(()),
    }
}

/// Pages that the disk cannot give count as zeros, so the checksums decide whether they are needed.
/// After a failed flush, ext4 can refuse the pages of that unfinished commit until it is mounted again.
/// If even the first page fails, the disk is more likely away than damaged.
fn read_at(mut file: &File, offset: u64, out: &mut [u8]) -> io::Result<()> {
    file.seek(SeekFrom::Start(offset))?;
    match file.read_exact(out) {
        Err(error) if cfg!(unix) && error.raw_os_error() == Some(EIO) => {
            let in_first_page = PAGE - (offset % PAGE as u64) as usize;
            if let Some((first, rest)) = out.split_at_mut_checked(in_first_page)
                && !rest.is_empty()
            {
                read_at(file, offset, first)?;
                let starts = (offset + in_first_page as u64..).step_by(PAGE);
                return rest
                    .chunks_mut(PAGE)
                    .zip(starts)
                    .try_for_each(|(page, at)| read_at(file, at, page));
            }
            out.fill(0);
            if offset < PAGE as u64 { Err(error) } else { Ok(()) }
        }
        other => other,
    }
}

fn invalid(reason: String) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, reason)
}

fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

const PAGE: usize = 4096;
const EIO: i32 = 5;
