//! Knows which tables have their checksums, so that a start need not read them.
//!
//! Only its whole hash reveals a table that another intact one has replaced. But no program can
//! replace a file and keep its *stamp*. A start leaves the tables with known stamps to the worker,
//! which hashes them slowly, and at the latest before their entries go into other tables.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use tidings_files::{if_present, private};
use tidings_proto::wire::record::record;
use xxhash_rust::xxh3::Xxh3Default;

use super::directory::{Directory, look_up};
use super::manifest::{self, TABLES};
use super::sidecars::Sidecar;

#[derive(Default)]
pub(super) struct Tables {
    /// Of each table, from when it was checked or written.
    pub(super) stamps: BTreeMap<u64, Stamp>,
    /// The checksums that are still to be compared.
    pub(super) unhashed: manifest::Tables,
    hashing: Option<Hashing>,
    saved: Stamps,
    has_warned: bool,
}

/// Losing this file only makes the next start slow, so it is never flushed.
#[derive(Default, PartialEq)]
pub(super) struct Stamps {
    pub(super) tables: BTreeMap<u64, Stamp>,
}

#[derive(Clone, Copy, PartialEq)]
pub(super) struct Stamp {
    /// What the manifest says.
    checksum: u128,
    inode: u64,
    bytes: u64,
    /// The ctime, since 1970.
    changed: Duration,
}

struct Hashing {
    number: u64,
    file: File,
    hasher: Box<Xxh3Default>,
}

impl Tables {
    /// Hashes about so many bytes. The latest tables come first, because they are compacted first.
    pub(super) fn hash_some(&mut self, directory: &Directory, mut bytes: u64) -> io::Result<()> {
        while bytes > 0
            && let Some((&number, _)) = self.unhashed.last_key_value()
        {
            bytes = bytes.saturating_sub(self.hash(directory, number, bytes)?);
        }
        Ok(())
    }

    /// Fails with `InvalidData` unless these tables have their checksums.
    pub(super) fn require(
        &mut self,
        directory: &Directory,
        numbers: impl IntoIterator<Item = u64>,
    ) -> io::Result<()> {
        for number in numbers {
            // It may have been replaced since the last patrol.
            if let Some(&stamp) = self.stamps.get(&number)
                && Stamp::of(&path_of(directory, number), stamp.checksum)? != Some(stamp)
            {
                self.unhashed.insert(number, stamp.checksum);
                self.hashing = None;
            }
            self.hash(directory, number, u64::MAX)?;
        }
        Ok(())
    }

    /// Stamps the tables that the worker has written, and saves all stamps.
    pub(super) fn save(&mut self, directory: &Directory) -> io::Result<()> {
        // The patrol reports a manifest that is unreadable.
        let Ok(listed) = manifest::read(&directory.tree(), |_| Ok(()))? else { return Ok(()) };
        self.stamps.retain(|number, _| listed.contains_key(number));
        for (number, checksum) in listed {
            if !self.stamps.contains_key(&number) {
                let stamp = Stamp::of(&path_of(directory, number), checksum)?;
                self.stamps.extend(stamp.map(|stamp| (number, stamp)));
            }
        }

        // A change within the same tick of the system's clock would leave the stamp as it is.
        let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
        let mut stamps = Stamps { tables: self.stamps.clone() };
        stamps.tables.retain(|_, stamp| stamp.changed.abs_diff(now) > TICK);
        if stamps != self.saved {
            match stamps.overwrite(directory) {
                Ok(()) => self.saved = stamps,
                // The next patrol tries again.
                Err(_) if self.has_warned => {}
                Err(error) => {
                    self.has_warned = true;
                    let path = Stamps::path(directory);
                    tracing::warn!("{}: {error}; the next start may be slow", path.display());
                }
            }
        }
        Ok(())
    }

    /// Goes on for about `most` bytes, and returns how many it has read.
    fn hash(&mut self, directory: &Directory, number: u64, most: u64) -> io::Result<u64> {
        let Some(&checksum) = self.unhashed.get(&number) else { return Ok(0) };
        let path = path_of(directory, number);
        let mut hashing = match self.hashing.take_if(|hashing| hashing.number == number) {
            Some(begun) => begun,
            None => Hashing { number, file: File::open(&path)?, hasher: Box::default() },
        };

        let mut chunk = Vec::with_capacity(CHUNK_BYTES);
        let mut bytes = 0;
        while (&hashing.file).take(CHUNK_BYTES as u64).read_to_end(&mut chunk)? > 0 {
            hashing.hasher.update(&chunk);
            bytes += chunk.len() as u64;
            chunk.clear();
            if bytes >= most {
                self.hashing = Some(hashing);
                return Ok(bytes);
            }
        }

        if hashing.hasher.digest128() != checksum {
            let text = format!("{} has a wrong checksum", directory.name_of(&path));
            return Err(io::Error::new(io::ErrorKind::InvalidData, text));
        }
        self.unhashed.remove(&number);
        Ok(bytes)
    }
}

impl Stamps {
    /// Makes the next check read all tables.
    pub(super) fn remove(directory: &Directory) -> io::Result<()> {
        if_present(fs::remove_file(Stamps::path(directory))).map(drop)
    }

    pub(super) fn overwrite(&self, directory: &Directory) -> io::Result<()> {
        let draft = Stamps::path(directory).with_extension("tmp");
        private::options().truncate(true).open(&draft)?.write_all(&self.to_bytes())?;
        fs::rename(draft, Stamps::path(directory))
    }
}

impl Sidecar for Stamps {
    const NAME: &str = "stamps";
    const KIND: [u8; 4] = *b"TSST";
}

impl Stamp {
    /// `None` if the file is missing, or the system has no ctime.
    pub(super) fn of(path: &Path, checksum: u128) -> io::Result<Option<Stamp>> {
        Ok(look_up(path)?.and_then(|file| {
            let (inode, changed) = inode_and_ctime(&file)?;
            Some(Stamp { checksum, inode, bytes: file.len(), changed })
        }))
    }
}

#[cfg(unix)]
fn inode_and_ctime(file: &fs::Metadata) -> Option<(u64, Duration)> {
    use std::os::unix::fs::MetadataExt;
    let changed = Duration::new(file.ctime().try_into().ok()?, file.ctime_nsec().try_into().ok()?);
    Some((file.ino(), changed))
}

#[cfg(not(unix))]
fn inode_and_ctime(_: &fs::Metadata) -> Option<(u64, Duration)> {
    None
}

fn path_of(directory: &Directory, number: u64) -> PathBuf {
    directory.tree().join(TABLES).join(number.to_string())
}

record!(Stamps { tables });
record!(Stamp { checksum, inode, bytes, changed });

const CHUNK_BYTES: usize = 128 << 10;
const TICK: Duration = Duration::from_millis(20);
