//! The ledger and the index, on a disk in memory that counts what is read.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::{Arc, Mutex, MutexGuard};

use tidings_proto::base::rng::Rng;

use super::audit::{audit, parse_as_ledger};
use super::*;
use crate::key::{Database, Key};
use crate::record::{Record, Stamp, Value};

const PAGE: Size = Size { records: 7, bytes: 1 << 20 };

#[derive(Clone, Default)]
struct Memory(Arc<Mutex<Content>>);

#[derive(Default)]
struct Content {
    /// As in the engine, a deleted key leaves a marker over which scans step.
    pairs: BTreeMap<Bytes, Option<Bytes>>,
    steps: usize,
    is_copy: bool,
}

impl Memory {
    fn content(&self) -> MutexGuard<'_, Content> {
        self.0.lock().unwrap()
    }

    fn open(&self) -> Shelf {
        Shelf::open(Some(Box::new(self.clone()))).unwrap()
    }

    fn build(&self) -> Shelf {
        let mut shelf = self.open();
        while shelf.stage != Stage::Checking {
            step(&mut shelf);
        }
        self.commit(&mut shelf);
        shelf
    }

    /// Returns the number of its items.
    fn commit(&self, shelf: &mut Shelf) -> usize {
        let changes = shelf.begin_commit().unwrap_or_default();
        self.content().pairs.extend(changes.clone());
        shelf.journal.end_commit(true);
        changes.len()
    }

    fn audit(&self) -> bool {
        audit(Box::new(self.clone())).unwrap()
    }
}

impl Disk for Memory {
    fn get(&mut self, key: &[u8]) -> io::Result<Option<Bytes>> {
        Ok(self.content().pairs.get(key).cloned().flatten())
    }

    fn scan(
        &mut self,
        start: &[u8],
        end: &[u8],
        visit: &mut dyn FnMut(&[u8], &[u8]) -> bool,
    ) -> io::Result<()> {
        let Content { pairs, steps, .. } = &mut *self.content();
        pairs.range::<[u8], _>((Bound::Included(start), Bound::Excluded(end))).all(
            |(key, value)| {
                *steps += 1;
                value.as_ref().is_none_or(|value| visit(key, value))
            },
        );
        Ok(())
    }

    fn is_copy(&self) -> bool {
        self.content().is_copy
    }
}

fn step(shelf: &mut Shelf) {
    match shelf.stage {
        Stage::Counting | Stage::Checking => drop(shelf.sweep(PAGE).unwrap()),
        Stage::Clearing(_) => shelf.clear_page(PAGE).unwrap(),
        Stage::Listing(_) => shelf.list_page(PAGE).unwrap(),
    }
    assert!(shelf.damaged.is_empty());
}

fn value(deadline_ms: Option<u64>) -> Option<Encoded> {
    let value = Value::Bytes([1].into());
    Some(Encoded::new(Record::holding(Stamp { time: 1, tie: 1 }, &value, deadline_ms)))
}

fn tombstone(time_ms: u64) -> Option<Encoded> {
    Some(Encoded::new(Record::tombstone(Stamp { time: time_ms << 16, tie: 1 })))
}

fn write_any(shelf: &mut Shelf, rng: &mut Rng, keys: usize) {
    let database = Database::new(rng.index(2)).unwrap();
    let key = Key { database, bytes: rng.index(keys).to_string().as_bytes().into() };
    let time_ms = rng.u64() >> rng.index(64);
    let records = [None, value(None), value(Some(time_ms)), tombstone(time_ms)];
    shelf.set(&key.name(0), records[rng.index(4)].clone()).unwrap();
}

fn search(shelf: &mut Shelf, list: List, until_ms: u64) -> Vec<Bytes> {
    let mut cursor = shelf.cursor(list, Partition::of(b"a"), until_ms);
    let mut keys = Vec::new();
    while shelf.names_ahead(&cursor).is_some() {
        keys.extend(shelf.entries(&mut cursor).unwrap().into_iter().map(|entry| entry.key));
    }
    keys
}

#[test]
fn every_commit_leaves_right_sums_and_a_right_index_or_none_that_count() {
    let mut rng = Rng::from_u64(1);
    let disk = Memory::default();
    let mut shelf = disk.open();
    let mut outcomes = [0; 2];
    for _ in 0..tidings_sweep::sized(5000, 20_000, 500_000) {
        match rng.index(200) {
            0 => shelf = disk.open(),
            1 => shelf.set_ring_id(rng.u64() % 2),
            2..10 => {
                shelf.begin_commit();
                write_any(&mut shelf, &mut rng, 20);
                shelf.journal.end_commit(false);
            }
            10..40 => {
                disk.commit(&mut shelf);
                outcomes[usize::from(disk.audit())] += 1;
            }
            40..100 => step(&mut shelf),
            _ => write_any(&mut shelf, &mut rng, 20),
        }
    }
    assert!(outcomes.iter().all(|&count| count > 20), "{outcomes:?}");
}

#[test]
fn sums_outlast_the_sheets_that_have_brought_them() {
    let mut rng = Rng::from_u64(1);
    let disk = Memory::default();
    let mut shelf = disk.build();
    (0..3000).for_each(|_| write_any(&mut shelf, &mut rng, 3000));
    for number in 0..5 * ledger::SHEETS / 2 {
        write_any(&mut shelf, &mut rng, 3);
        disk.commit(&mut shelf);
        if number % 1500 == 0 {
            assert!(disk.audit());
            shelf = disk.open();
        }
    }
}

#[test]
fn writes_without_a_lifetime_share_one_further_item() {
    let disk = Memory::default();
    let mut shelf = disk.build();
    (0..32).for_each(|key| shelf.set(&[key], value(None)).unwrap());
    assert_eq!(disk.commit(&mut shelf), 33);
    assert_eq!(disk.commit(&mut shelf), 0);
}

#[test]
fn the_sums_are_built_anew_after_a_copy_a_salvage_or_a_lost_sheet() {
    let harms: [fn(&mut Content); 4] = [
        |content| content.is_copy = true,
        |content| _ = content.pairs.insert(notes::DAMAGE_FOUND.into(), Some([].into())),
        |content| _ = content.pairs.remove(&notes::TOTALS[..]),
        |content| _ = content.pairs.remove(&b"\xFFx\0\0"[..]),
    ];
    for harm in harms {
        let disk = Memory::default();
        let mut shelf = disk.build();
        (0..100).for_each(|key| shelf.set(&[key], value(Some(5))).unwrap());
        disk.commit(&mut shelf);
        assert_eq!(disk.open().sums.total.keys, 100);

        disk.content().pairs.pop_first();
        harm(&mut disk.content());
        assert_eq!(disk.build().sums.total.keys, 99);
        disk.content().pairs.remove(&notes::DAMAGE_FOUND[..]);
        assert!(disk.audit());
    }
}

#[test]
fn a_search_finds_what_is_due_and_does_not_step_over_the_same_markers_for_ever() {
    const DAY_MS: u64 = 86_400_000;
    for list in [List::Deadlines, List::Tombstones] {
        let disk = Memory::default();
        let mut shelf = disk.build();
        shelf.set(b"{a}lasting", value(Some(2 * DAY_MS))).unwrap();
        for pass in 0..50 {
            // The tombstone of an expired value is as old as that value.
            let now_ms = DAY_MS + pass * 60_000;
            for number in 0..100 {
                let time_ms = now_ms - number % 2 * DAY_MS;
                let record = match list {
                    List::Deadlines => value(Some(time_ms)),
                    List::Tombstones => tombstone(time_ms),
                };
                shelf.set(format!("{{a}}{pass}.{number}").as_bytes(), record).unwrap();
            }
            disk.commit(&mut shelf);

            disk.content().steps = 0;
            let keys = search(&mut shelf, list, now_ms);
            assert_eq!(keys.len(), 100);
            assert!(disk.content().steps < 220);
            assert_eq!(search(&mut shelf, list, now_ms), keys);
            keys.iter().for_each(|key| shelf.set(key, None).unwrap());
        }

        assert!(search(&mut shelf, list, 2 * DAY_MS - 1).is_empty());
        let cursor = shelf.cursor(list, Partition::of(b"a"), 2 * DAY_MS - 1);
        assert_eq!(shelf.names_ahead(&cursor), None);
    }
}

#[test]
fn no_damaged_note_upsets_a_parser() {
    let mut rng = Rng::from_u64(1);
    let disk = Memory::default();
    let mut shelf = disk.build();
    (0..10).for_each(|_| write_any(&mut shelf, &mut rng, 10));
    disk.commit(&mut shelf);

    for name in [&notes::TOTALS, b"\xFFx\0\0"] {
        for _ in 0..2000 {
            let mut bytes = shelf.journal.get(name).unwrap().unwrap().to_vec();
            let place = rng.index(bytes.len());
            bytes[place] = rng.u64() as u8;
            parse_as_ledger(&bytes);
        }
    }
}

#[test]
fn a_rebuild_shows_its_progress() {
    let memory = Memory::default();
    let mut shelf = memory.build();
    let mut rng = Rng::from_u64(1);
    (0..300).for_each(|_| write_any(&mut shelf, &mut rng, 1000));
    memory.commit(&mut shelf);
    assert_eq!(memory.open().rebuilt_percent(), None);

    memory.content().is_copy = true;
    let mut shelf = memory.open();
    let mut shown = Vec::new();
    while let Some(percent) = shelf.rebuilt_percent() {
        shown.push(percent);
        step(&mut shelf);
    }

    assert!(shown.is_sorted() && shown[0] == 0, "{shown:?}");
    assert!((90..100).contains(shown.last().unwrap()), "{shown:?}");
}
