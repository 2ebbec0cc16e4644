//! Stores the sums with the commits that change them, in a circle of notes called *sheets*.
//!
//! A commit overwrites the oldest sheet with the sums that it has changed. Each sheet also repeats
//! four slots, which depend on its place. So one lap has all sums, and no checkpoint is ever needed.

use std::io;

use tidings_proto::wire::record::{Bytes, Wire, record, variants};

use super::POSITION_BYTES;
use super::census::{Held, Subject};
use super::journal::Journal;
use super::sums::{Summary, Sums, Unsaved};
use crate::io::notes::{INDEX, LEDGER, TOTALS, Totals};
use crate::slot::SLOTS;

pub(super) struct Ledger {
    /// The number of the next sheet.
    next: u64,
    /// As they were last written.
    totals: Totals,
}

struct Sheet {
    number: u64,
    lines: Vec<Line>,
}

/// It replaces the earlier lines about the same thing.
enum Line {
    Slot { slot: usize, summary: Summary },
    Count { subject: Subject, held: Held },
}

impl Ledger {
    /// `None` unless the disk has a whole ledger.
    pub(super) fn load(journal: &mut Journal) -> io::Result<Option<(Ledger, Sums)>> {
        let totals = journal.get(&TOTALS)?.and_then(|bytes| Totals::parse(&bytes));
        let Some(totals) = totals else {
            return Ok(None);
        };

        let mut sheets = Vec::new();
        journal.scan(&LEDGER, &INDEX, |_, bytes| {
            sheets.push(Bytes::from(bytes));
            true
        })?;

        let mut sums = Sums::loaded(totals.ring_id, totals.swept);
        Ok(replay(&sheets, &mut sums).map(|next| (Ledger { next, totals }, sums)))
    }

    /// Writes all sums to a disk that has a whole index, and no sheets.
    pub(super) fn begin(journal: &mut Journal, sums: &mut Sums) -> Ledger {
        assert!(sums.is_loaded(), "only whole sums are stored");
        let slots = sums.used().flat_map(|partition| partition.slots());
        sums.unsaved = Unsaved {
            slots: slots.filter(|&slot| sums.slot(slot) != Summary::default()).collect(),
            subjects: sums.census.within(0..SLOTS).map(|(subject, _)| subject).collect(),
        };

        let mut ledger = Ledger { next: 0, totals: totals_of(sums) };
        journal.put(TOTALS.into(), Some(ledger.totals.encode().into()));
        ledger.save(journal, sums);
        ledger
    }

    /// Adds what has changed to the next commit.
    pub(super) fn save(&mut self, journal: &mut Journal, sums: &mut Sums) {
        let Unsaved { slots, subjects } = std::mem::take(&mut sums.unsaved);
        let slot_line = |slot: u16| Line::Slot { slot: slot.into(), summary: sums.slot(slot) };
        let count_line = |subject| Line::Count { subject, held: sums.census.get(subject) };
        let changed = slots.into_iter().map(slot_line).chain(subjects.into_iter().map(count_line));

        let mut changed = changed.peekable();
        while changed.peek().is_some() {
            let place = (self.next % u64::from(SHEETS)) as u16;
            let repeated = place * REPEATED_SLOTS..(place + 1) * REPEATED_SLOTS;
            let used = repeated.clone().filter(|&slot| sums.slot(slot) != Summary::default());

            let mut lines = Vec::from_iter(changed.by_ref().take(CHANGED_LINES_MAX));
            lines.extend(used.map(slot_line));
            lines.extend(sums.census.within(repeated).map(|(subject, _)| count_line(subject)));

            let name = LEDGER.into_iter().chain(place.to_be_bytes()).collect();
            journal.put(name, Some(Sheet { number: self.next, lines }.encode_shared()));
            self.next += 1;
        }

        let totals = totals_of(sums);
        if totals.bytes.abs_diff(self.totals.bytes) > DRIFT_BYTES_MAX
            || (totals.ring_id, totals.swept) != (self.totals.ring_id, self.totals.swept)
        {
            journal.put(TOTALS.into(), Some(totals.encode().into()));
            self.totals = totals;
        }
    }
}

/// Takes the sheets in the order of their places. Returns the next number, unless one is missing
/// or unreadable.
pub(super) fn replay(sheets: &[Bytes], sums: &mut Sums) -> Option<u64> {
    let mut next = 0;
    for bytes in sheets {
        next = next.max(Sheet::decode(bytes).ok()?.number.checked_add(1)?);
    }

    for number in next.saturating_sub(SHEETS.into())..next {
        let bytes = sheets.get((number % u64::from(SHEETS)) as usize)?;
        let sheet = Sheet::decode(bytes).ok().filter(|sheet| sheet.number == number)?;
        for line in sheet.lines {
            match line {
                Line::Slot { slot, .. } if slot >= SLOTS.into() => return None,
                Line::Slot { slot, summary } => sums.change_slot(slot as u16, |own| *own = summary),
                Line::Count { subject, held } => sums.census.set(subject, held),
            }
        }
    }

    sums.unsaved = Unsaved::default();
    Some(next)
}

fn totals_of(sums: &Sums) -> Totals {
    let total = sums.total;
    Totals {
        version: Totals::VERSION,
        ring_id: sums.ring_id,
        swept: sums.swept().partition(),
        entries: total.records() + total.deadlines + total.tombstones,
        bytes: total.bytes + total.records() * POSITION_BYTES as u64 + total.index_bytes,
    }
}

record!(Sheet { number, lines });
variants!(Line { 1 Slot { slot, summary }, 2 Count { subject, held } });

pub(super) const SHEETS: u16 = SLOTS / REPEATED_SLOTS;
const REPEATED_SLOTS: u16 = 4;
/// A commit with more takes further sheets, so that a start reads only about 4 MB.
const CHANGED_LINES_MAX: usize = 32;
/// The totals are written again when they are further from the truth.
const DRIFT_BYTES_MAX: u64 = 256 << 10;
