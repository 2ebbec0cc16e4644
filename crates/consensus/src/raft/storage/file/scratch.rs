//! A view of a file whose changes stay in memory, because the engine writes even while it checks.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom};
use std::sync::Mutex;

use crate::machine::locked;

#[derive(Debug)]
pub(super) struct Scratch(Mutex<View>);

#[derive(Debug)]
struct View {
    file: File,
    len: u64,
    /// The pages that were written, by their offset.
    changed: BTreeMap<u64, Vec<u8>>,
}

impl Scratch {
    pub(super) fn new(file: File) -> io::Result<Scratch> {
        let len = file.metadata()?.len();
        Ok(Scratch(Mutex::new(View { file, len, changed: BTreeMap::new() })))
    }
}

impl redb::StorageBackend for Scratch {
    fn len(&self) -> io::Result<u64> {
        Ok(locked(&self.0).len)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        locked(&self.0).len = len;
        Ok(())
    }

    fn sync_data(&self) -> io::Result<()> {
        Ok(())
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        let view = locked(&self.0);
        let end = offset.saturating_add(out.len() as u64);
        if end > view.len {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        read_or_zeros(&view.file, offset, out)?;
        for (&start, page) in view.changed.range(offset - offset % PAGE..end) {
            let to = &mut out[start.saturating_sub(offset) as usize..];
            overwrite(to, &page[offset.saturating_sub(start) as usize..]);
        }
        Ok(())
    }

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        let View { file, changed, .. } = &mut *locked(&self.0);
        for start in (offset - offset % PAGE..offset + data.len() as u64).step_by(PAGE as usize) {
            let page = match changed.entry(start) {
                Entry::Occupied(page) => page.into_mut(),
                Entry::Vacant(place) => {
                    let page = place.insert(vec![0; PAGE as usize]);
                    read_or_zeros(file, start, page)?;
                    page
                }
            };
            let to = &mut page[offset.saturating_sub(start) as usize..];
            overwrite(to, &data[start.saturating_sub(offset) as usize..]);
        }
        Ok(())
    }
}

fn read_or_zeros(mut file: &File, offset: u64, out: &mut [u8]) -> io::Result<()> {
    file.seek(SeekFrom::Start(offset))?;
    file.chain(io::repeat(0)).read_exact(out)
}

fn overwrite(to: &mut [u8], from: &[u8]) {
    let length = to.len().min(from.len());
    to[..length].copy_from_slice(&from[..length]);
}

const PAGE: u64 = 4096;
