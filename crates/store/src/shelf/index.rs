//! Lists the deadlines and the tombstones of each partition by their times, on the disk.
//!
//! An entry is a name without a value, and is committed with its record. Other records have none.
//! Entries only say where to look: the record decides whether it is dead.

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;

use tidings_proto::wire::record::Bytes;

use super::times::{END_MS, Times};
use super::{Found, Shelf, Size};
use crate::io::notes::INDEX;
use crate::record::Record;
use crate::slot::{Partition, Position};

/// Of the lists that were searched since the start.
#[derive(Default)]
pub(super) struct Searched(BTreeMap<(List, Partition), Times>);

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum List {
    Deadlines = 1,
    /// By their timestamps.
    Tombstones = 2,
}

/// Where the index lists a record.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Place {
    list: List,
    partition: Partition,
    time_ms: u64,
}

pub(crate) struct Entry {
    place: Place,
    pub(crate) key: Bytes,
}

/// How far one list has been read.
pub(crate) struct Cursor {
    /// Nothing before this is left.
    next: Entry,
    until_ms: u64,
    /// Of the entries that the list had at first. Without this, new ones could keep a search going.
    left: u64,
    /// It begins small, because usually few entries are due.
    pub(crate) page: Size,
}

/// What the name of an entry has before its key.
pub(super) const HEAD_BYTES: usize = 11;

impl Shelf {
    /// For the entries up to a time.
    pub(crate) fn cursor(&self, list: List, partition: Partition, until_ms: u64) -> Cursor {
        let summary = self.sums.partition(partition);
        let left = match list {
            List::Deadlines => summary.deadlines,
            List::Tombstones => summary.tombstones,
        };
        let next = Entry { place: Place { list, partition, time_ms: 0 }, key: Bytes::default() };
        Cursor { next, until_ms, left, page: FIRST_PAGE }
    }

    /// The names among which the next page is; `None` after the last one.
    pub(crate) fn names_ahead(&mut self, cursor: &Cursor) -> Option<Range<Bytes>> {
        self.searched.ahead(cursor).map(|span| span.start.name()..span.end.name())
    }

    /// Reads the next page, which may be empty.
    pub(crate) fn entries(&mut self, cursor: &mut Cursor) -> io::Result<Vec<Entry>> {
        let Some(Range { start, mut end }) = self.searched.ahead(cursor) else {
            return Ok(Vec::new());
        };

        let mut entries = Vec::new();
        let mut bytes = 0;
        self.journal.scan(&start.name(), &end.name(), |name, _| {
            let Some(entry) = start.place.entry_named(name) else { return true };
            let is_full = entries.len() >= cursor.page.records || bytes >= cursor.page.bytes;
            if is_full || entry.place.time_ms > cursor.until_ms {
                end = entry;
                return false;
            }
            bytes += name.len();
            entries.push(entry);
            true
        })?;

        // A page that begins at a key has not seen the earlier keys of the same millisecond.
        let seen_from = start.place.time_ms + u64::from(!start.key.is_empty());
        let times = self.searched.times(start.place);
        times.remove(seen_from..end.place.time_ms);
        entries.iter().for_each(|entry| times.insert(entry.place.time_ms));

        cursor.next = end;
        cursor.left = cursor.left.saturating_sub(entries.len() as u64);
        cursor.page.records = (cursor.page.records + entries.len()).min(PAGE_ENTRIES_MAX);
        Ok(entries)
    }

    /// The record of an entry, unless that has changed. A false entry is removed.
    pub(crate) fn listed(&mut self, entry: Entry) -> io::Result<Option<Found>> {
        let found = self.record_of(&entry)?;
        if found.is_none() {
            self.journal.put(entry.name(), None);
        }
        Ok(found)
    }

    /// Adds an entry if it is missing although its record has not changed.
    pub(crate) fn mend(&mut self, entry: &Entry) -> io::Result<()> {
        if self.journal.get(&entry.name())?.is_none() && self.record_of(entry)?.is_some() {
            self.relist(&entry.key, [None, Some(entry.place)]);
        }
        Ok(())
    }

    pub(super) fn relist(&mut self, key: &[u8], [old, new]: [Option<Place>; 2]) {
        if old == new {
            return;
        }

        if let Some(old) = old {
            self.journal.put(old.name(key), None);
        }
        if let Some(new) = new {
            self.journal.put(new.name(key), Some(Bytes::default()));
            if let Some(times) = self.searched.0.get_mut(&(new.list, new.partition)) {
                times.insert(new.time_ms);
            }
        }
    }

    fn record_of(&mut self, entry: &Entry) -> io::Result<Option<Found>> {
        let position = Position::of(&entry.key);
        let record = self.get(&entry.key)?;
        let record = record.filter(|record| Place::of(position, record) == Some(entry.place));
        Ok(record.map(|record| Found { position, key: entry.key.clone(), record }))
    }
}

impl Searched {
    fn times(&mut self, place: Place) -> &mut Times {
        self.0.entry((place.list, place.partition)).or_insert_with(Times::all)
    }

    fn ahead(&mut self, cursor: &Cursor) -> Option<Range<Entry>> {
        if cursor.left == 0 {
            return None;
        }

        let Entry { place, key } = &cursor.next;
        let span = self.times(*place).first_from(place.time_ms)?;
        let bound = |time_ms| Entry {
            place: Place { time_ms, ..*place },
            key: if time_ms == place.time_ms { key.clone() } else { Bytes::default() },
        };
        (span.start <= cursor.until_ms).then(|| bound(span.start)..bound(span.end))
    }
}

impl Place {
    /// `None` for a value without a lifetime.
    pub(super) fn of(position: Position, record: &Record) -> Option<Place> {
        let (list, time_ms) = match record.deadline_ms() {
            Some(deadline_ms) => (List::Deadlines, deadline_ms),
            None if record.has_value() => return None,
            None => (List::Tombstones, record.newest().time >> 16),
        };
        Some(Place { list, partition: position.partition(), time_ms: time_ms.min(END_MS - 1) })
    }

    fn name(self, key: &[u8]) -> Bytes {
        let slot_and_time = u64::from(self.partition.slots().start) << 48 | self.time_ms;
        let head = INDEX.into_iter().chain([self.list as u8]).chain(slot_and_time.to_be_bytes());
        head.chain(key.iter().copied()).collect()
    }

    /// For a name in the same list.
    fn entry_named(self, name: &[u8]) -> Option<Entry> {
        let (&[_, _, _, slot_and_time @ ..], key) = name.split_first_chunk::<HEAD_BYTES>()?;
        let time_ms = u64::from_be_bytes(slot_and_time) & END_MS;
        Some(Entry { place: Place { time_ms, ..self }, key: key.into() })
    }
}

impl Entry {
    pub(crate) fn of(found: &Found) -> Option<Entry> {
        Some(Entry { place: Place::of(found.position, &found.record)?, key: found.key.clone() })
    }

    pub(crate) fn name(&self) -> Bytes {
        self.place.name(&self.key)
    }
}

const FIRST_PAGE: Size = Size { records: 16, bytes: 64 << 10 };
const PAGE_ENTRIES_MAX: usize = 512;
