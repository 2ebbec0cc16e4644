//! Merges the intact blocks of all tables into new tables, with the latest entry of each key.
//!
//! A table is open only while the merge is within its keys. So the merge needs little memory, and
//! on the disk about one table for each level of the old tree.

use std::collections::VecDeque;
use std::fs::{self, File};
use std::io::{self, Read, Seek, SeekFrom};
use std::ops::Range;
use std::path::{Path, PathBuf};

use lsm_tree::table::Writer;
use lsm_tree::{InternalValue, Slice};
use tidings_files::sync_folder;

use super::blocks;
use super::directory::{self, Directory, numbered};
use super::manifest::{TABLES, Tables};
use super::progress::Meter;
use super::tree::{LAST_LEVEL, RESTART_INTERVAL, TABLE_BYTES, storage};
use crate::io::notes::IDENTITY;

/// The tables in a folder.
#[derive(Default)]
pub(super) struct Inputs {
    /// With their first keys, of which the lowest comes last.
    waiting: Vec<(Slice, PathBuf)>,
    /// Their keys among `notes::IDENTITY`.
    notes: Vec<Slice>,
    pub(super) highest_seqno: u64,
    unused_number: u64,
}

/// Entries in the order of their keys.
struct Source {
    /// `None` for entries that are all in memory.
    table: Option<Table>,
    entries: VecDeque<InternalValue>,
}

struct Table {
    path: PathBuf,
    file: File,
    blocks: std::vec::IntoIter<Range<usize>>,
    is_whole: bool,
}

struct Output<'a> {
    directory: &'a Directory,
    folder: PathBuf,
    /// That of the table which is being written.
    number: u64,
    writer: Option<Writer>,
    bytes: u64,
    finished: Tables,
    /// Old tables whose entries are in the finished ones, or in the one that is being written.
    passed: Vec<Table>,
}

impl Inputs {
    pub(super) fn survey(folder: &Path, meter: &mut Meter<'_>) -> io::Result<Inputs> {
        let (mut inputs, tables) = (Inputs::default(), numbered(folder, "")?);
        for (done, (number, path)) in tables.iter().enumerate() {
            meter.show("read", done, tables.len())?;
            let (file, mut first) = (directory::read(path)?.unwrap_or_default(), None);
            for block in blocks::find(&file).data {
                for entry in blocks::entries(&file[block])? {
                    inputs.highest_seqno = inputs.highest_seqno.max(entry.key.seqno);
                    if !entry.is_tombstone() && IDENTITY.iter().any(|it| *entry.key.user_key == *it)
                    {
                        inputs.notes.push(entry.key.user_key.clone());
                    }
                    first.get_or_insert_with(|| Slice::new(&entry.key.user_key));
                }
            }
            inputs.waiting.push((first.unwrap_or_else(Slice::empty), path.clone()));
            inputs.unused_number = number + 1;
        }
        inputs.waiting.sort_by(|a, b| b.cmp(a));
        Ok(inputs)
    }

    pub(super) fn has_note(&self, key: &[u8]) -> bool {
        self.notes.iter().any(|note| **note == *key)
    }
}

/// `logged` are further entries, in the order of their keys. Returns the new tables.
pub(super) fn run(
    directory: &Directory,
    Inputs { mut waiting, unused_number, .. }: Inputs,
    logged: Vec<InternalValue>,
    meter: &mut Meter<'_>,
) -> io::Result<Tables> {
    let mut output = Output {
        directory,
        folder: directory.tree().join(TABLES),
        number: unused_number,
        writer: None,
        bytes: 0,
        finished: Tables::new(),
        passed: Vec::new(),
    };
    let (mut sources, total) =
        (vec![Source { table: None, entries: logged.into() }], waiting.len());
    loop {
        let ended = sources.extract_if(.., |source| source.entries.is_empty());
        output.passed.extend(ended.filter_map(|source| source.table));
        let least = sources.iter().map(|source| &source.entries[0].key.user_key).min().cloned();
        let is_due = |(first, _): &mut (Slice, _)| least.as_ref().is_none_or(|key| *first <= *key);
        if let Some((_, path)) = waiting.pop_if(is_due) {
            meter.show("salvaged", total - waiting.len() - 1, total)?;
            sources.push(Source::open(path)?);
            continue;
        }
        let Some(key) = least else { break };
        let mut latest: Option<InternalValue> = None;
        for source in &mut sources {
            while let Some(entry) = source.take_up_to(&key)? {
                let is_later = latest.as_ref().is_none_or(|it| it.key.seqno < entry.key.seqno);
                if entry.key.user_key == key && is_later {
                    latest = Some(entry);
                }
            }
        }
        // Tombstones stay, because a repeated salvage may meet the tables with the older values.
        latest.into_iter().try_for_each(|entry| output.write(entry))?;
    }
    output.finish_table()?;
    Ok(std::mem::take(&mut output.finished))
}

impl Source {
    fn open(path: PathBuf) -> io::Result<Source> {
        let found = blocks::find(&directory::read(&path)?.unwrap_or_default());
        let (file, blocks) = (File::open(&path)?, found.data.into_iter());
        let table = Table { path, file, blocks, is_whole: found.is_whole };
        let mut source = Source { table: Some(table), entries: VecDeque::new() };
        source.refill()?;
        Ok(source)
    }

    fn take_up_to(&mut self, key: &Slice) -> io::Result<Option<InternalValue>> {
        let entry = self.entries.pop_front_if(|entry| entry.key.user_key <= *key);
        self.refill()?;
        Ok(entry)
    }

    fn refill(&mut self) -> io::Result<()> {
        while self.entries.is_empty()
            && let Some(table) = &mut self.table
            && let Some(block) = table.blocks.next()
        {
            let mut bytes = vec![0; block.len()];
            table.file.seek(SeekFrom::Start(block.start as u64))?;
            table.file.read_exact(&mut bytes)?;
            self.entries = blocks::entries(&bytes)?.into();
        }
        Ok(())
    }
}

impl Output<'_> {
    fn path(&self) -> PathBuf {
        self.folder.join(self.number.to_string())
    }

    fn write(&mut self, entry: InternalValue) -> io::Result<()> {
        if self.bytes >= TABLE_BYTES {
            self.finish_table()?;
        }
        let writer = match self.writer.take() {
            Some(writer) => writer,
            None => Writer::new(self.path(), self.number, LAST_LEVEL)
                .map_err(storage)?
                .use_data_block_restart_interval(RESTART_INTERVAL)
                .use_partitioned_index()
                .use_partitioned_filter(),
        };
        self.bytes += (entry.key.user_key.len() + entry.value.len()) as u64;
        self.writer.insert(writer).write(entry).map_err(storage)
    }

    fn finish_table(&mut self) -> io::Result<()> {
        if let Some(writer) = self.writer.take() {
            let table = writer.finish().map_err(storage)?;
            self.finished.extend(table.map(|(number, checksum)| (number, checksum.into_u128())));
            sync_folder(&self.folder)?;
            (self.number, self.bytes) = (self.number + 1, 0);
        }
        for Table { path, file, is_whole, .. } in self.passed.drain(..) {
            drop(file);
            if is_whole { fs::remove_file(path) } else { self.directory.set_aside(&path) }?;
        }
        Ok(())
    }
}

impl Drop for Output<'_> {
    /// After an error, an unfinished table would take up room, and its flush may have failed.
    fn drop(&mut self) {
        self.writer = None;
        let _ = fs::remove_file(self.path()); // after a success, there is none
    }
}
