//! The records of this node, and its notes about itself.
//!
//! On disk, the key of a record is six bytes of its position and then the client's key. The keys of
//! notes begin with 0xFF.

mod journal;
mod sums;

use std::io;
use std::ops::Range;

use tidings_proto::anti_entropy::merkle::MerkleTree;
use tidings_proto::wire::record::{Bytes, Wire};

use self::journal::Journal;
pub(crate) use self::sums::Sums;
use crate::io::Disk;
use crate::record::Encoded;
use crate::slot::{Partition, Position};

pub(crate) struct Shelf {
    pub(crate) journal: Journal,
    pub(crate) sums: Sums,
    /// The last key that was used. A request uses its key several times in a row.
    recent: Option<Recent>,
}

struct Recent {
    position: Position,
    name: Bytes,
    record: Option<Encoded>,
}

/// The consecutive records of a span that are before `end`.
pub(crate) struct Page {
    pub(crate) records: Vec<Found>,
    pub(crate) end: Position,
}

pub(crate) struct Found {
    pub(crate) position: Position,
    pub(crate) key: Bytes,
    pub(crate) record: Encoded,
}

/// A page ends once it has this many records or bytes.
#[derive(Clone, Copy)]
pub(crate) struct Size {
    pub(crate) records: usize,
    pub(crate) bytes: usize,
}

#[derive(Clone, Copy)]
pub(crate) enum Note {
    Format,
    Id,
    Ring,
    Standing(Partition),
}

impl Shelf {
    pub(crate) fn new(disk: Option<Box<dyn Disk>>) -> Shelf {
        Shelf { journal: Journal::new(disk), sums: Sums::new(), recent: None }
    }

    pub(crate) fn get(&mut self, key: &[u8]) -> io::Result<Option<Encoded>> {
        Ok(self.find(key)?.record.clone())
    }

    pub(crate) fn set(&mut self, key: &[u8], record: Option<Encoded>) -> io::Result<()> {
        let Recent { position, name, record: stored } = self.find(key)?;
        let (position, name) = (*position, name.clone());
        let old = std::mem::replace(stored, record.clone());
        self.sums.replace(position, key, [old.as_ref(), record.as_ref()]);
        self.journal.put(name, record.map(|record| record.bytes().clone()));
        Ok(())
    }

    /// As `Journal::commit_of`.
    pub(crate) fn commit_of(&mut self, key: &[u8]) -> io::Result<u64> {
        let name = self.find(key)?.name.clone();
        Ok(self.journal.commit_of(&name))
    }

    /// The records at the start of a span, of those that are `wanted`.
    pub(crate) fn page(
        &mut self,
        span: Range<Position>,
        size: Size,
        wanted: impl Fn(Position) -> bool,
    ) -> io::Result<Page> {
        let mut page = Page { records: Vec::new(), end: span.end };
        let (mut bytes, mut seen, mut last) = (0, 0, None);
        self.journal.scan(&prefix(span.start), &prefix(span.end), |name, value| {
            let Some((position, key)) = split(name) else { return true };
            let is_full = page.records.len() >= size.records || bytes >= size.bytes;
            if (is_full || seen >= SEEN_MAX) && last.is_some_and(|last| last != position) {
                page.end = position;
                return false;
            }
            (seen, last) = (seen + 1, Some(position));
            if wanted(position)
                && let Some(record) = readable(value.into())
            {
                bytes += name.len() + value.len();
                page.records.push(Found { position, key: key.into(), record });
            }
            true
        })?;
        Ok(page)
    }

    pub(crate) fn is_empty(&mut self, partition: Partition) -> io::Result<bool> {
        if self.sums.is_loaded() {
            return Ok(!self.sums.has_records(partition));
        }
        let page = self.page(partition.positions(), Size { records: 1, bytes: 1 }, |_| true)?;
        Ok(page.records.is_empty())
    }

    /// Continues the sweep that computes the sums. Returns the slots whose sums were wrong.
    pub(crate) fn sweep(&mut self, size: Size) -> io::Result<Vec<u16>> {
        self.recent = None;
        let page = self.page(self.sums.swept()..Position::END, size, |_| true)?;
        Ok(self.sums.sweep(&page.records, page.end))
    }

    pub(crate) fn note<T: Wire>(&mut self, note: Note) -> io::Result<Option<T>> {
        self.journal.get(&note.name())?.map(|bytes| T::decode(&bytes).map_err(damaged)).transpose()
    }

    /// The notes of all partitions that have one.
    pub(crate) fn standings<T: Wire>(&mut self) -> io::Result<Vec<(Partition, T)>> {
        let mut found = Vec::new();
        self.journal.scan(&[NOTES, b'p'], &[NOTES, b'q'], |name, value| {
            let slot = name[2..].try_into().map_or(0, u16::from_be_bytes);
            found.push(T::decode(value).map(|note| (Partition::of_slot(slot), note)));
            true
        })?;
        found.into_iter().map(|note| note.map_err(damaged)).collect()
    }

    pub(crate) fn set_note(&mut self, note: Note, value: &impl Wire) {
        self.journal.put(note.name().into(), Some(value.encode().into()));
    }

    pub(crate) fn commit_of_note(&self, note: Note) -> u64 {
        self.journal.commit_of(&note.name())
    }

    fn find(&mut self, key: &[u8]) -> io::Result<&mut Recent> {
        let recent = match self.recent.take().filter(|it| it.name[POSITION_BYTES..] == *key) {
            Some(recent) => recent,
            None => {
                let position = Position::of(key);
                let name: Bytes = prefix(position).into_iter().chain(key.iter().copied()).collect();
                Recent { position, record: self.journal.get(&name)?.and_then(readable), name }
            }
        };
        Ok(self.recent.insert(recent))
    }
}

impl Page {
    /// An element begins with the hash of its key, so it stays in its range when its record changes.
    pub(crate) fn tree(&self) -> MerkleTree {
        let element = |Found { position, key, record }: &Found| {
            (u128::from(position.key_hash()) << 96 | record.digest(key) >> 32, 0)
        };
        MerkleTree::of_sorted(self.records.iter().map(element))
    }
}

impl Note {
    fn name(self) -> [u8; 4] {
        let (kind, number) = match self {
            Note::Format => (b'f', 0),
            Note::Id => (b'i', 0),
            Note::Ring => (b'r', 0),
            Note::Standing(partition) => (b'p', partition.slots().start),
        };
        let [high, low] = number.to_be_bytes();
        [NOTES, kind, high, low]
    }
}

/// A damaged record counts as missing. Its sum then differs, so the sweep reports it, and repair
/// replaces it.
fn readable(bytes: Bytes) -> Option<Encoded> {
    Encoded::stored(bytes).ok()
}

fn damaged(error: impl std::fmt::Display) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("a note of the store is damaged: {error}"))
}

fn prefix(position: Position) -> [u8; POSITION_BYTES] {
    let [_, _, bytes @ ..] = position.0.to_be_bytes();
    bytes
}

fn split(name: &[u8]) -> Option<(Position, &[u8])> {
    let (position, key) = name.split_at_checked(POSITION_BYTES)?;
    Some((Position(position.iter().fold(0, |sum, &byte| sum << 8 | u64::from(byte))), key))
}

const POSITION_BYTES: usize = 6;
const NOTES: u8 = 0xFF;
/// A page ends after looking at this many records, so that no turn takes long.
const SEEN_MAX: usize = 4096;
