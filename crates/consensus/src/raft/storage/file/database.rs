//! The file `consensus.redb`, a redb database with two tables.
//!
//! `entries` maps positions to entries. `meta` has `format` (four bytes, little-endian), `place`,
//! and the values that [`Slot`] names. All but `format` are encoded as in [`tidings_proto::wire::record`].

use std::fs::File;
use std::io;
use std::ops::Range;
use std::path::Path;

use redb::{ReadableDatabase, ReadableTable, ReadableTableMetadata, TableDefinition};

use super::directory::text;
use super::place::Place;
use super::scratch::Scratch;
use crate::model::VoterId;
use crate::raft::storage::disk::{Batch, Change, Opened, Slot, damaged};
use tidings_proto::wire::record::Wire;

pub(super) struct Database(redb::Database);

/// Fills an empty file.
pub(super) fn create(file: File, id: VoterId) -> Result<(), String> {
    let place = Place::from(&file.metadata().map_err(text)?);
    let file = redb::backends::FileBackend::new(file).map_err(engine)?;
    let database = Database(builder().create_with_backend(file).map_err(engine)?);
    database.set("format", &FORMAT.to_le_bytes())?;
    database.settle(place)?;
    database.commit(&[Change::set(Slot::Id, &id)])
}

/// Verifies all of a file without changing it, and returns where it says that it is.
pub(super) fn inspect(path: &Path) -> Result<Place, String> {
    let file = File::open(path).map_err(text)?;
    if file.metadata().map_err(text)?.len() == 0 {
        return Err(damaged("it is empty"));
    }
    let view = Scratch::new(file).map_err(text)?;
    let checked = builder().set_check_integrity_on_open(true).create_with_backend(view);
    let database = Database(checked.map_err(engine)?);
    let format = database.get("format")?.and_then(|bytes| bytes.try_into().ok());
    check_format(u32::from_le_bytes(format.ok_or_else(|| damaged("it has no format"))?))?;
    database.opened()?;
    Place::decode(&database.get("place")?.unwrap_or_default()).map_err(damaged)
}

pub(super) fn check_format(found: u32) -> Result<(), String> {
    if found == FORMAT {
        return Ok(());
    }
    Err(format!("it has format {found}, expected {FORMAT}: run the release that wrote it"))
}

impl Database {
    /// The file is new, or has been inspected.
    pub(super) fn open(path: &Path) -> Result<Database, String> {
        builder().open(path).map(Database).map_err(engine)
    }

    /// Records where the file is.
    pub(super) fn settle(&self, place: Place) -> Result<(), String> {
        self.set("place", &place.encode())
    }

    pub(super) fn opened(&self) -> Result<Opened, String> {
        let entries = self.0.begin_read().map_err(engine)?.open_table(ENTRIES).map_err(engine)?;
        let last = entries.last().map_err(engine)?;
        let bytes = entries.stats().map_err(engine)?.stored_bytes();
        Opened::decode(|slot| self.get(slot.name()), last.as_ref().map(|(_, e)| e.value()), bytes)
    }

    pub(super) fn read(&self, range: Range<u64>, mut batch: Batch) -> Result<Batch, String> {
        let entries = self.0.begin_read().map_err(engine)?.open_table(ENTRIES).map_err(engine)?;
        for row in entries.range(range).map_err(engine)? {
            if !batch.decode(row.map_err(engine)?.1.value())? {
                break;
            }
        }
        Ok(batch)
    }

    /// Commits with one flush. After a crash, the engine then takes a damaged last commit for an
    /// unfinished one, as every write-ahead log does. A second flush would double the time of a write.
    pub(super) fn commit(&self, changes: &[Change]) -> Result<(), String> {
        let commit = || -> Result<(), redb::Error> {
            let transaction = self.0.begin_write()?;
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
            Ok(transaction.commit()?)
        };
        commit().map_err(engine)
    }

    fn get(&self, key: &str) -> Result<Option<Vec<u8>>, String> {
        let meta = self.0.begin_read().map_err(engine)?.open_table(META).map_err(engine)?;
        Ok(meta.get(key).map_err(engine)?.map(|value| value.value().to_vec()))
    }

    fn set(&self, key: &str, value: &[u8]) -> Result<(), String> {
        let transaction = self.0.begin_write().map_err(engine)?;
        transaction.open_table(META).map_err(engine)?.insert(key, value).map_err(engine)?;
        transaction.commit().map_err(engine)
    }
}

fn builder() -> redb::Builder {
    let mut builder = redb::Builder::new();
    builder.set_cache_size(CACHE_BYTES);
    builder
}

/// Converts an error of the storage engine to one that operators understand.
fn engine(error: impl Into<redb::Error>) -> String {
    use io::ErrorKind::{InvalidData, UnexpectedEof};
    match error.into() {
        redb::Error::DatabaseAlreadyOpen => "another process uses it".to_owned(),
        redb::Error::Io(error) if !matches!(error.kind(), InvalidData | UnexpectedEof) => {
            text(error)
        }
        redb::Error::PreviousIo => "an earlier read or write has failed".to_owned(),
        other => damaged(other),
    }
}

/// Of this file and of the snapshot.
pub(super) const FORMAT: u32 = 1;
const META: TableDefinition<'_, &str, &[u8]> = TableDefinition::new("meta");
const ENTRIES: TableDefinition<'_, u64, &[u8]> = TableDefinition::new("entries");
/// Enough for the pages that appending touches. Recent entries are in memory anyway.
const CACHE_BYTES: usize = 256 * 1024;
