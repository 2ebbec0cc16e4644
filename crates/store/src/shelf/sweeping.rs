//! Loads the sums and the index, builds them anew if they cannot be trusted, and checks them.

use std::io;
use std::ops::Range;

use tidings_proto::wire::record::Bytes;

use super::index::Place;
use super::ledger::Ledger;
use super::{Found, Note, Shelf, Size, Sums};
use crate::io::Disk;
use crate::io::notes::{INDEX_END, LEDGER, TOTALS};
use crate::slot::{Position, SLOTS};

/// What the sweep does next. The stages follow each other in this order.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Stage {
    /// It computes the sums. That writes nothing, so it also ends on a full disk.
    Counting,
    /// It removes the old ledger and index, of which these names are left.
    Clearing(Range<Bytes>),
    /// It adds the records from this position on to the index.
    Listing(Position),
    /// It compares the sums and the index with the records. Only this stage has a ledger.
    Checking,
}

impl Shelf {
    /// Takes the stored sums, if there are any and the files were neither copied nor salvaged.
    pub(crate) fn open(disk: Option<Box<dyn Disk>>) -> io::Result<Shelf> {
        let is_copy = disk.as_ref().is_some_and(|disk| disk.is_copy());
        let mut shelf = Shelf::new(disk);
        let is_trusted = !is_copy && shelf.text(Note::DamageFound)?.is_none();
        match Ledger::load(&mut shelf.journal)?.filter(|_| is_trusted) {
            Some((ledger, sums)) => {
                shelf.ledger = Some(ledger);
                shelf.sums = sums;
                shelf.stage = Stage::Checking;
            }
            None => shelf.count_again(),
        }
        Ok(shelf)
    }

    /// The id decides which names are pieces, and which are in other databases.
    pub(crate) fn set_ring_id(&mut self, ring_id: u64) {
        let is_empty = self.sums.is_loaded() && self.sums.total.records() == 0;
        if std::mem::replace(&mut self.sums.ring_id, ring_id) != ring_id && !is_empty {
            self.count_again();
        }
    }

    pub(super) fn count_again(&mut self) {
        self.sums = Sums::new(self.sums.ring_id);
        self.stage = Stage::Counting;
        self.ledger = None;

        // Otherwise a start would trust a ledger that the next commits no longer keep.
        self.journal.put(TOTALS.into(), None);
    }

    /// As `Journal::begin_commit`, with the sums of its records.
    pub(crate) fn begin_commit(&mut self) -> Option<Vec<(Bytes, Option<Bytes>)>> {
        if let Some(ledger) = self.ledger.as_mut().filter(|_| self.journal.can_begin_commit()) {
            ledger.save(&mut self.journal, &mut self.sums);
        }
        self.journal.begin_commit()
    }

    pub(crate) fn stage(&self) -> &Stage {
        &self.stage
    }

    /// `None` unless the sums or the index are being built. Each takes one half.
    pub(crate) fn rebuilt_percent(&self) -> Option<u64> {
        let slots_done = match &self.stage {
            Stage::Counting => self.sums.swept().slot(),
            Stage::Clearing(_) => SLOTS,
            Stage::Listing(from) => SLOTS + from.slot(),
            Stage::Checking => return None,
        };
        Some(50 * u64::from(slots_done) / u64::from(SLOTS))
    }

    /// Counts or checks a page, and notes the slots whose sums were wrong. Returns its records.
    pub(crate) fn sweep(&mut self, size: Size) -> io::Result<Vec<Found>> {
        self.recent = None;
        let page = self.page(self.shorten(self.sums.swept()..Position::END), size, |_| true)?;
        self.damaged.extend(self.sums.sweep(&page.records, page.end));

        if self.stage == Stage::Counting && self.sums.is_loaded() {
            self.stage = Stage::Clearing(LEDGER.into()..INDEX_END.into());
        }
        Ok(page.records)
    }

    /// Does a page of [`Stage::Clearing`]. The entries of new writes may go too, and return later.
    pub(crate) fn clear_page(&mut self, size: Size) -> io::Result<()> {
        let Stage::Clearing(left) = &self.stage else { return Ok(()) };
        let mut names = Vec::new();
        let mut bytes = 0;
        let mut next = Stage::Listing(Position::default());
        self.journal.scan(&left.start, &left.end, |name, value| {
            if names.len() >= size.records || bytes >= size.bytes {
                next = Stage::Clearing(name.into()..left.end.clone());
                return false;
            }
            bytes += name.len() + value.len();
            names.push(Bytes::from(name));
            true
        })?;

        names.into_iter().for_each(|name| self.journal.put(name, None));
        self.stage = next;
        Ok(())
    }

    /// Does a page of [`Stage::Listing`].
    pub(crate) fn list_page(&mut self, size: Size) -> io::Result<()> {
        let Stage::Listing(from) = self.stage else { return Ok(()) };
        let page = self.page(self.shorten(self.listable_from(from)), size, |_| true)?;
        for found in &page.records {
            self.relist(&found.key, [None, Place::of(found.position, &found.record)]);
        }

        self.stage = Stage::Listing(page.end);
        if page.end == Position::END {
            self.ledger = Some(Ledger::begin(&mut self.journal, &mut self.sums));
            self.stage = Stage::Checking;
        }
        Ok(())
    }

    /// The rest of the disk, from the first slot on that has a record which belongs in the index.
    pub(crate) fn listable_from(&self, from: Position) -> Range<Position> {
        let partitions = self.sums.used().filter(|partition| partition.positions().end > from);
        let mut slots = partitions.flat_map(|partition| partition.slots());
        let first = slots.find(|&slot| slot >= from.slot() && self.sums.slot(slot).index_bytes > 0);
        first.map_or(Position::END, Position::first_of).max(from)..Position::END
    }
}
