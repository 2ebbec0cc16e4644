//! Reserves numbers on a full disk, by overwriting a sector that was allocated earlier. So the node
//! can restart, refute suspicions and change its tags.
//!
//! A disk writes a sector completely or not at all. The sector is never cleared, because the core
//! uses the highest numbers that it finds.

use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::path::Path;

use tidings_files::{drop_cache, private, sync_folder};

pub(super) const FILE: &str = "numbers";
const BYTES: usize = 512;

#[derive(Debug)]
pub(super) struct Sector(File);

impl Sector {
    pub(super) fn open(dir: &Path) -> io::Result<Sector> {
        let mut sector = Sector(private::options().open(dir.join(FILE))?);
        drop_cache(&dir.join(FILE))?;
        if sector.0.metadata()?.len() < BYTES as u64 {
            sector.write([0; BYTES])?;
            sync_folder(dir)?;
        }
        Ok(sector)
    }

    /// Replaces the stored pair. Returns false if the new one does not fit.
    pub(super) fn keep(&mut self, key: &[u8], value: &[u8]) -> io::Result<bool> {
        let (Ok(key_bytes), Ok(value_bytes)) = (u8::try_from(key.len()), u8::try_from(value.len()))
        else {
            return Ok(false);
        };
        let content = [&[key_bytes, value_bytes], key, value].concat();
        let mut bytes = [0; BYTES];
        let Some(place) = bytes.get_mut(..content.len()) else { return Ok(false) };
        place.copy_from_slice(&content);
        self.write(bytes).map(|()| true)
    }

    /// The pair that was stored last, if any.
    pub(super) fn pair(&mut self) -> io::Result<Option<(Vec<u8>, Vec<u8>)>> {
        let mut bytes = [0; BYTES];
        self.0.seek(SeekFrom::Start(0))?;
        self.0.read_exact(&mut bytes)?;
        let (key_bytes, value_bytes) = (usize::from(bytes[0]), usize::from(bytes[1]));
        let (key, rest) = bytes[2..].split_at(key_bytes);
        let value = &rest[..value_bytes.min(rest.len())];
        Ok((key_bytes > 0).then(|| (key.to_vec(), value.to_vec())))
    }

    fn write(&mut self, bytes: [u8; BYTES]) -> io::Result<()> {
        self.0.seek(SeekFrom::Start(0))?;
        self.0.write_all(&bytes)?;
        self.0.sync_all()
    }
}
