//! Lets tests compare what a disk says about its records with those records.

use std::collections::BTreeSet;
use std::io;

use tidings_proto::wire::record::Bytes;

use super::ledger::{self, Ledger};
use super::{Entry, Shelf, Size, Sums};
use crate::io::Disk;
use crate::io::notes::{DAMAGE_FOUND, INDEX, INDEX_END, TOTALS, Totals};
use crate::slot::Partition;

/// Fails if a start would trust sums or an index that differ from the records. Returns whether the
/// disk has any that it would trust.
pub fn audit(disk: Box<dyn Disk>) -> io::Result<bool> {
    let mut shelf = Shelf::new(Some(disk));
    let totals = shelf.journal.get(&TOTALS)?.and_then(|bytes| Totals::parse(&bytes));
    let (Some(totals), None) = (totals, shelf.journal.get(&DAMAGE_FOUND)?) else {
        return Ok(false);
    };
    let Some((_, stored)) = Ledger::load(&mut shelf.journal)? else {
        return Err(io::Error::other("the ledger lacks a sheet"));
    };

    let mut expected = BTreeSet::new();
    shelf.sums = Sums::new(totals.ring_id);
    while !shelf.sums.is_loaded() {
        let records = shelf.sweep(Size { records: 1024, bytes: 1 << 20 })?;
        expected.extend(records.iter().filter_map(Entry::of).map(|entry| entry.name()));
    }

    let mut listed = BTreeSet::new();
    shelf.journal.scan(&INDEX, &INDEX_END, |name, _| listed.insert(Bytes::from(name)))?;

    let counted = &shelf.sums;
    let differs = |&partition: &Partition| stored.slots(partition) != counted.slots(partition);
    let flaw = if let Some(partition) = stored.used().chain(counted.used()).find(differs) {
        format!("the ledger has wrong sums for {partition:?}")
    } else if stored.census != counted.census {
        format!("the ledger has {:?}: expected {:?}", stored.census, counted.census)
    } else if let Some(name) = listed.symmetric_difference(&expected).next() {
        format!("the index is wrong about {}", name.escape_ascii())
    } else {
        return Ok(true);
    };
    Err(io::Error::other(flaw))
}

/// Gives any bytes to the parsers of the ledger. None may panic or hang.
pub fn parse_as_ledger(bytes: &[u8]) {
    assert!(Totals::parse(bytes).is_none_or(|totals| totals.version == Totals::VERSION));
    assert!(ledger::replay(&[bytes.into()], &mut Sums::new(0)).is_none_or(|next| next == 1));
}
