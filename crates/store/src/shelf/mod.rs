//! The records of this node, and its notes about itself.
//!
//! On disk, the key of a record is six bytes of its position and then the client's key. The keys of
//! notes begin with 0xFF.

#[cfg(feature = "_trials")]
pub(crate) mod audit;
mod census;
mod decoded;
mod index;
mod journal;
mod ledger;
pub(crate) mod names;
mod shadows;
mod sums;
mod sweeping;
#[cfg(test)]
mod tests;
mod times;
mod watches;

use std::io;
use std::ops::Range;

use tidings_proto::anti_entropy::merkle::MerkleTree;
use tidings_proto::wire::record::{Bytes, Wire};

use self::decoded::Decoded;
pub(crate) use self::index::{Cursor, Entry, List};
use self::index::{Place, Searched};
use self::journal::Journal;
use self::ledger::Ledger;
pub(crate) use self::sums::{Summary, Sums};
pub(crate) use self::sweeping::Stage;
use self::watches::Watches;
use crate::io::{Disk, notes};
use crate::record::{Encoded, digest_of};
use crate::slot::{Partition, Position};

pub(crate) struct Shelf {
    pub(crate) journal: Journal,
    pub(crate) sums: Sums,
    watches: Watches,
    stage: Stage,
    ledger: Option<Ledger>,
    searched: Searched,
    /// The last key that was used. A request uses its key several times in a row.
    recent: Option<Recent>,
    decoded: Decoded,
    /// The slots in which damage was found, until the node has taken note of them.
    pub(crate) damaged: Vec<u16>,
}

struct Recent {
    position: Position,
    name: Bytes,
    /// It becomes `record` when that is first needed.
    undecoded: Option<Bytes>,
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
    Promise(Partition),
    /// Ends the block of a table before the pending batches. Otherwise each scan near the last
    /// record would read a batch that no cache can hold.
    Spacer,
    Pending(Partition),
    DamageFound,
    DamageUnderRepair,
}

impl Shelf {
    pub(crate) fn new(disk: Option<Box<dyn Disk>>) -> Shelf {
        Shelf {
            journal: Journal::new(disk),
            sums: Sums::new(0),
            watches: Watches::default(),
            stage: Stage::Counting,
            ledger: None,
            searched: Searched::default(),
            recent: None,
            decoded: Decoded::default(),
            damaged: Vec::new(),
        }
    }

    pub(crate) fn get(&mut self, key: &[u8]) -> io::Result<Option<Encoded>> {
        Ok(self.find(key)?.record.clone())
    }

    /// As `Encoded::digest`. An owner that only confirms the copy of another need not decode its own.
    pub(crate) fn digest(&mut self, key: &[u8]) -> io::Result<Option<u128>> {
        match &self.locate(key)?.undecoded {
            Some(bytes) if bytes.len() <= REHASHED_BYTES_MAX => Ok(Some(digest_of(key, bytes))),
            _ => Ok(self.find(key)?.record.as_ref().map(|record| record.digest(key))),
        }
    }

    /// Whether merging this record would change nothing.
    pub(crate) fn includes(&mut self, key: &[u8], record: &Encoded) -> io::Result<bool> {
        Ok(self.get(key)?.is_some_and(|own| own.joined(record) == own))
    }

    pub(crate) fn set(&mut self, key: &[u8], record: Option<Encoded>) -> io::Result<()> {
        let Recent { position, name, record: stored, .. } = self.find(key)?;
        let (position, name) = (*position, name.clone());
        let old = std::mem::replace(stored, record.clone());

        let both = [old.as_ref(), record.as_ref()];
        self.sums.replace(position, key, both);
        self.watches.note(position.slot(), &self.sums);
        self.relist(key, both.map(|record| Place::of(position, record?)));
        self.journal.put(name, record.map(|record| record.bytes().clone()));
        Ok(())
    }

    /// As `Journal::visit_durable`. It neither copies nor decodes the records.
    pub(crate) fn visit_durable(
        &mut self,
        keys: &[&[u8]],
        visit: impl FnMut(usize, Option<&[u8]>),
    ) -> io::Result<()> {
        let lengths = keys.iter().map(|key| POSITION_BYTES + key.len());
        let mut bytes = Vec::with_capacity(lengths.clone().sum());
        for key in keys {
            bytes.extend(prefix(Position::of(key)));
            bytes.extend_from_slice(key);
        }
        let mut rest = &bytes[..];
        let names = lengths.map(|length| rest.split_off(..length).expect("it was just written"));
        self.journal.visit_durable(&Vec::from_iter(names), visit)
    }

    /// The length of a record, which is not decoded for that.
    pub(crate) fn size(&mut self, key: &[u8]) -> io::Result<usize> {
        let Recent { undecoded, record, .. } = self.locate(key)?;
        Ok(undecoded.as_ref().or(record.as_ref().map(Encoded::bytes)).map_or(0, |it| it.len()))
    }

    /// As `Journal::commit_of`.
    pub(crate) fn commit_of(&mut self, key: &[u8]) -> io::Result<u64> {
        let name = self.locate(key)?.name.clone();
        Ok(self.journal.commit_of(&name))
    }

    /// The records at the start of a span, of those that are `wanted`.
    pub(crate) fn page(
        &mut self,
        span: Range<Position>,
        size: Size,
        mut wanted: impl FnMut((Position, &[u8])) -> bool,
    ) -> io::Result<Page> {
        let mut page = Page { records: Vec::new(), end: span.end };
        let (mut bytes, mut seen, mut last) = (0, 0, None);
        let mut unreadable = Vec::new();
        self.journal.scan(&prefix(span.start), &prefix(span.end), |name, value| {
            let Some((position, key)) = split(name) else { return true };
            let is_full = page.records.len() >= size.records || bytes >= size.bytes;
            if (is_full || seen >= SEEN_MAX) && last.is_some_and(|last| last != position) {
                page.end = position;
                return false;
            }
            (seen, last) = (seen + 1, Some(position));
            match wanted((position, key)).then(|| Encoded::stored(value.into())) {
                Some(Ok(record)) => {
                    bytes += name.len() + value.len();
                    page.records.push(Found { position, key: key.into(), record });
                }
                Some(Err(_)) => unreadable.push((position, Bytes::from(name))),
                None => {}
            }
            true
        })?;
        if unreadable.is_empty() { Ok(page) } else { Err(self.drop_unreadable(unreadable)) }
    }

    /// Runs reads that show only what is on the disk.
    pub(crate) fn durable<T>(&mut self, reads: impl FnOnce(&mut Shelf) -> T) -> T {
        let recent = self.recent.take();
        self.journal.hides_unwritten = true;
        let result = reads(self);
        self.journal.hides_unwritten = false;
        self.recent = recent.filter(|_| self.damaged.is_empty());
        result
    }

    pub(crate) fn is_empty(&mut self, partition: Partition) -> io::Result<bool> {
        if self.sums.is_loaded() {
            return Ok(!self.sums.has_records(partition));
        }
        let page = self.page(partition.positions(), Size { records: 1, bytes: 1 }, |_| true)?;
        Ok(page.records.is_empty())
    }

    /// A note that is plain text.
    pub(crate) fn text(&mut self, note: Note) -> io::Result<Option<String>> {
        Ok(self.journal.get(&note.name())?.map(|it| String::from_utf8_lossy(&it).into_owned()))
    }

    pub(crate) fn set_text(&mut self, note: Note, text: Option<&str>) {
        self.journal.put(note.name().into(), text.map(|text| text.as_bytes().into()));
    }

    pub(crate) fn note<T: Wire>(&mut self, note: Note) -> io::Result<Option<T>> {
        self.journal.get(&note.name())?.map(|bytes| T::decode(&bytes).map_err(damaged)).transpose()
    }

    /// What `keep` makes of the notes of one kind, for all partitions that have one.
    pub(crate) fn notes<N: Wire, T>(
        &mut self,
        kind: fn(Partition) -> Note,
        keep: impl Fn(N) -> T,
    ) -> io::Result<Vec<(Partition, T)>> {
        let mut found = Vec::new();
        let [_, letter, ..] = kind(Partition::of_slot(0)).name();
        self.journal.scan(&[NOTES, letter], &[NOTES, letter, 0xFE], |name, value| {
            let slot = name[2..].try_into().map_or(0, u16::from_be_bytes);
            found.push(N::decode(value).map(|note| (Partition::of_slot(slot), keep(note))));
            true
        })?;
        found.into_iter().map(|note| note.map_err(damaged)).collect()
    }

    pub(crate) fn set_note(&mut self, note: Note, value: &impl Wire) {
        let bytes = value.encode_shared();
        if matches!(note, Note::Pending(_)) && bytes.len() > 16 * BLOCK_BYTES {
            self.journal.put(Note::Spacer.name().into(), Some([0; BLOCK_BYTES].into()));
        }
        self.journal.put(note.name().into(), Some(bytes));
    }

    /// The note that `node/fresh.rs` keeps for a key.
    pub(crate) fn fresh<T: Wire>(&mut self, key: &[u8]) -> io::Result<Option<T>> {
        let note = self.journal.get(&[&FRESH, key].concat())?;
        note.map(|bytes| T::decode(&bytes).map_err(damaged)).transpose()
    }

    pub(crate) fn set_fresh(&mut self, key: &[u8], note: &impl Wire) {
        self.journal.put([&FRESH, key].concat().into(), Some(note.encode().into()));
    }

    /// Removes a page of these notes after `start`, and returns where the next one begins.
    pub(crate) fn clear_fresh(&mut self, start: &[u8]) -> io::Result<Option<Bytes>> {
        let mut names = Vec::<Bytes>::new();
        self.journal.scan(start.max(&FRESH), &[NOTES, FRESH[1] + 1], |name, _| {
            names.push(name.into());
            names.len() < SEEN_MAX / 4
        })?;
        let last = names.last().cloned();
        names.into_iter().for_each(|name| self.journal.put(name, None));
        Ok(last)
    }

    pub(crate) fn commit_of_note(&self, note: Note) -> u64 {
        self.journal.commit_of(&note.name())
    }

    fn find(&mut self, key: &[u8]) -> io::Result<&mut Recent> {
        let recent = self.locate(key)?;
        match recent.undecoded.take().map(Encoded::stored) {
            None => {}
            Some(Ok(record)) => recent.record = Some(record),
            Some(Err(_)) => {
                let unreadable = vec![(recent.position, recent.name.clone())];
                return Err(self.drop_unreadable(unreadable));
            }
        }
        self.locate(key)
    }

    fn locate(&mut self, key: &[u8]) -> io::Result<&mut Recent> {
        if let Some(last) = self.recent.take_if(|it| it.name[POSITION_BYTES..] != *key) {
            self.decoded.note(&last.name, last.record.as_ref());
        }
        let recent = match self.recent.take() {
            Some(recent) => recent,
            None => {
                let position = Position::of(key);
                let name: Bytes = prefix(position).into_iter().chain(key.iter().copied()).collect();
                let bytes = self.journal.get(&name)?;
                let record = bytes.as_ref().and_then(|bytes| self.decoded.get(&name, bytes));
                Recent { position, name, undecoded: bytes.filter(|_| record.is_none()), record }
            }
        };
        Ok(self.recent.insert(recent))
    }

    /// Nobody knows what these bytes have added to the sums, so those are computed again.
    fn drop_unreadable(&mut self, records: Vec<(Position, Bytes)>) -> io::Error {
        for (position, name) in records {
            self.damaged.push(position.slot());
            // A later write may wait for the disk under the same name.
            if self.journal.commit_of(&name) == 0 {
                self.journal.put(name, None);
            }
        }
        self.recent = None;
        self.count_again();
        io::Error::new(io::ErrorKind::InvalidData, "a record is corrupt")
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
        let of = |letter, partition: Partition| {
            let [high, low] = partition.slots().start.to_be_bytes();
            [NOTES, letter, high, low]
        };
        match self {
            Note::Format => notes::IDENTITY[0],
            Note::Id => notes::IDENTITY[1],
            Note::Ring => [NOTES, b'r', 0, 0],
            Note::Standing(partition) => of(b'p', partition),
            Note::Promise(partition) => of(b'v', partition),
            Note::Spacer => [NOTES, b'v', 0xFF, 0xFF],
            Note::Pending(partition) => of(notes::PENDING[1], partition),
            Note::DamageFound => notes::DAMAGE_FOUND,
            Note::DamageUnderRepair => notes::DAMAGE_UNDER_REPAIR,
        }
    }
}

fn damaged(error: impl std::fmt::Display) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("a note of the store is corrupt: {error}"))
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
const BLOCK_BYTES: usize = 4 << 10;
/// A longer record is decoded, because only then is its digest remembered.
const REHASHED_BYTES_MAX: usize = 32 << 10;
const NOTES: u8 = 0xFF;
const FRESH: [u8; 2] = [NOTES, b'n'];
/// A page ends after looking at this many records, so that no turn takes long.
const SEEN_MAX: usize = 4096;
