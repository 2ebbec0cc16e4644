//! The file `consensus.redb`, a redb database with two tables.
//!
//! `entries` maps positions to entries. `meta` has `format` (four bytes, little-endian), `place`,
//! `commits` (see `mark`) and the values that `Slot` names.
//! All but `format` are encoded as in [`tidings_proto::wire::record`].

use std::fs::File;
use std::io;
use std::ops::Range;
use std::path::Path;

use redb::{ReadableDatabase, ReadableTable, ReadableTableMetadata, TableDefinition};
use tidings_files::Place;
use tidings_files::database::{self as file, Guard};

use super::mark::Mark;
use crate::raft::storage::disk::{Batch, Change, DiskError, Opened, damaged, decoded, failed};
use tidings_proto::wire::record::Wire;

pub(super) struct Database {
    engine: redb::Database,
    guard: Guard,
    commits: u64,
}

/// Fills an empty file.
pub(super) fn create(file: &File, first: &[Change]) -> Result<(), DiskError> {
    let (created, guard) = file::create(file, CACHE_BYTES).map_err(engine)?;
    let mut database = Database { engine: created, guard, commits: 0 };
    database.set("format", &FORMAT.to_le_bytes())?;
    database.settle(Place::from(&file.metadata().map_err(failed)?))?;
    database.commit(first)
}

/// Verifies all of a file without changing it. Returns where it says that it is, and how far.
pub(super) fn inspect(path: &Path) -> Result<(Place, Mark), DiskError> {
    let view = file::inspect(path, CACHE_BYTES).map_err(engine)?;
    let format = get(&view, "format")?.and_then(|bytes| bytes.try_into().ok());
    check_format(u32::from_le_bytes(format.ok_or_else(|| damaged("it has no format"))?))?;
    let mark = Mark { voter: opened(&view)?.id, commits: commits(&view)? };
    Ok((Place::decode(&get(&view, "place")?.unwrap_or_default()).map_err(damaged)?, mark))
}

fn check_format(found: u32) -> Result<(), DiskError> {
    if found == FORMAT {
        return Ok(());
    }
    Err(failed(format!("it has format {found}, expected {FORMAT}: run the release that wrote it")))
}

impl Database {
    /// The file is new, or has been inspected.
    pub(super) fn open(path: &Path) -> Result<Database, DiskError> {
        let (opened, guard) = file::open(path, CACHE_BYTES).map_err(engine)?;
        Ok(Database { commits: commits(&opened)?, engine: opened, guard })
    }

    pub(super) fn guard(&self) -> Guard {
        self.guard.clone()
    }

    pub(super) fn commits(&self) -> u64 {
        self.commits
    }

    /// Records where the file is.
    pub(super) fn settle(&self, place: Place) -> Result<(), DiskError> {
        self.set("place", &place.encode())
    }

    pub(super) fn opened(&self) -> Result<Opened, DiskError> {
        opened(&self.engine)
    }

    pub(super) fn read(&self, range: Range<u64>, mut batch: Batch) -> Result<Batch, DiskError> {
        let entries =
            self.engine.begin_read().map_err(engine)?.open_table(ENTRIES).map_err(engine)?;
        for row in entries.range(range).map_err(engine)? {
            if !batch.decode(row.map_err(engine)?.1.value())? {
                break;
            }
        }
        Ok(batch)
    }

    /// Commits with one flush, because a second would double the time of a write.
    pub(super) fn commit(&mut self, changes: &[Change]) -> Result<(), DiskError> {
        let commit = || -> Result<(), redb::Error> {
            let transaction = self.engine.begin_write()?;
            let mut entries = transaction.open_table(ENTRIES)?;
            for change in changes {
                match change {
                    Change::Append(position, entry) => drop(entries.insert(position, &entry[..])?),
                    Change::Remove(range) => entries.retain_in(range.clone(), |_, _| false)?,
                    Change::Set(slot, value) => {
                        transaction.open_table(META)?.insert(slot.name(), &value[..])?;
                    }
                }
            }
            drop(entries);
            transaction.open_table(META)?.insert(COMMITS, &(self.commits + 1).encode()[..])?;
            Ok(transaction.commit()?)
        };
        commit().map_err(engine)?;
        self.commits += 1;
        Ok(())
    }

    fn set(&self, key: &str, value: &[u8]) -> Result<(), DiskError> {
        let transaction = self.engine.begin_write().map_err(engine)?;
        transaction.open_table(META).map_err(engine)?.insert(key, value).map_err(engine)?;
        transaction.commit().map_err(engine)
    }
}

fn opened(database: &redb::Database) -> Result<Opened, DiskError> {
    let entries = database.begin_read().map_err(engine)?.open_table(ENTRIES).map_err(engine)?;
    let last = entries.last().map_err(engine)?;
    let bytes = entries.stats().map_err(engine)?.stored_bytes();
    Opened::decode(|slot| get(database, slot.name()), last.as_ref().map(|(_, e)| e.value()), bytes)
}

/// Releases up to 0.3 do not count theirs.
fn commits(database: &redb::Database) -> Result<u64, DiskError> {
    Ok(decoded(get(database, COMMITS)?.as_deref())?.unwrap_or(0))
}

fn get(database: &redb::Database, key: &str) -> Result<Option<Vec<u8>>, DiskError> {
    let meta = database.begin_read().map_err(engine)?.open_table(META).map_err(engine)?;
    Ok(meta.get(key).map_err(engine)?.map(|value| value.value().to_vec()))
}

/// Converts an error of the storage engine to one that operators understand.
pub(super) fn engine(error: impl Into<redb::Error>) -> DiskError {
    use io::ErrorKind::{InvalidData, UnexpectedEof};
    match error.into() {
        redb::Error::Io(error) if !matches!(error.kind(), InvalidData | UnexpectedEof) => {
            failed(error)
        }
        redb::Error::PreviousIo => failed("an earlier read or write has failed"),
        other => damaged(other),
    }
}

/// Of this file and of the snapshot. A release that changes either raises it in this file first.
pub(super) const FORMAT: u32 = 1;
const COMMITS: &str = "commits";
const META: TableDefinition<'_, &str, &[u8]> = TableDefinition::new("meta");
const ENTRIES: TableDefinition<'_, u64, &[u8]> = TableDefinition::new("entries");
/// Enough for the pages that appending touches. Recent entries are in memory anyway.
const CACHE_BYTES: usize = 256 * 1024;
