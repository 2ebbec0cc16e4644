//! What a start may leave unread, and when it may trust the totals.

use std::path::PathBuf;

use tidings_proto::wire::record::{Appended, Wire};

use super::earlier::Earlier;
use super::faults::{edit, with_a_table};
use super::sidecars::{Head, Sidecar};
use super::tables::{Stamp, Stamps};
use super::*;
use crate::io::notes::{TOTALS, Totals};

/// Makes all changes so far look like decay, which no stamp shows.
fn stamp_all(path: &Path) {
    let directory = Directory::lock(path).unwrap();
    let listed = manifest::read(&directory.tree(), |_| Ok(())).unwrap().ok().unwrap();
    let stamp = |(number, checksum)| {
        let path = directory.tree().join(format!("tables/{number}"));
        (number, Stamp::of(&path, checksum).unwrap().unwrap())
    };
    Stamps { tables: listed.into_iter().map(stamp).collect() }.overwrite(&directory).unwrap();
}

/// A start without the worker.
fn engine_of(path: &Path) -> Engine {
    let directory = Arc::new(Directory::lock(path).unwrap());
    let (mark, tables) = prepare(&directory, &mut Meter::new(&mut ())).unwrap();
    Engine::new(Tree::open(&directory.records(), mark).unwrap(), tables, directory)
}

/// With a table of records alone, and the same table of another store, which has other values.
fn with_a_twin() -> (tempfile::TempDir, PathBuf, Vec<u8>) {
    let [(dir, table), (_other, twin)] = [1, 2].map(|byte| {
        let dir = tempfile::tempdir().unwrap();
        let engine = engine_of(dir.path());
        let changes = (0..200).map(|key| ([key].into(), Some([byte; 1000].into())));
        engine.tree.commit(&Vec::from_iter(changes)).unwrap().save(&engine.directory).unwrap();
        engine.tree.seal().unwrap();
        engine.flush().unwrap();
        fjall::AbstractTree::major_compact(engine.tree.inner(), 64 << 10, u64::MAX).unwrap();
        drop(engine);
        let table = files_below(&dir.path().join("records/keyspaces/1/tables")).remove(0);
        (dir, table)
    });
    (dir, table, fs::read(twin).unwrap())
}

fn assert_salvaged_without_the_twin(path: &Path) {
    let (mut reader, _writer) = open(path).unwrap();
    assert!(damage_of(&mut reader).is_some());
    let found = scanned(&mut reader, &[], &[0xFF], usize::MAX);
    assert!(!found.is_empty() && found.values().all(|value| value[0] == 1));
}

#[cfg(target_os = "linux")]
fn bytes_read_by(action: impl FnOnce()) -> u64 {
    let total = || -> u64 {
        let counts = fs::read_to_string("/proc/thread-self/io").unwrap();
        counts.split_whitespace().nth(1).unwrap().parse().unwrap()
    };
    let before = total();
    action();
    total() - before
}

#[test]
#[cfg(target_os = "linux")]
fn neither_a_start_nor_a_survey_reads_the_records() {
    const BYTES: u64 = 4_000_000;
    let dir = tempfile::tempdir().unwrap();
    let engine = engine_of(dir.path());
    let swept = crate::slot::Partition::of_slot(0);
    let totals = Totals { version: 1, ring_id: 0, swept, entries: 200, bytes: BYTES };
    let mut changes = Vec::from_iter((0..200).map(|key| ([key].into(), Some([1; 20_000].into()))));
    changes.push((TOTALS.into(), Some(totals.encode().into())));
    // Notes are alive too, so these are no reason for a compaction.
    changes.extend((0..100).map(|key| ([0xFF, b'w', key].into(), Some([1; 4000].into()))));
    engine.tree.commit(&changes).unwrap().save(&engine.directory).unwrap();
    engine.tree.seal().unwrap();
    engine.flush().unwrap();
    drop(engine);

    let opened = open(dir.path()).unwrap();
    wait_until("the stamps", || dir.path().join("stamps").exists());
    drop(opened);

    let read = bytes_read_by(|| {
        let engine = engine_of(dir.path());
        let mut reclaim = reclaim::Reclaim::new();
        for is_resting in [false, true] {
            wait_until("a survey", || {
                reclaim.step(&engine).unwrap();
                reclaim.is_resting() == is_resting
            });
        }
    });
    assert!(read < BYTES / 4, "{read} bytes");
}

#[test]
fn a_replaced_table_has_another_stamp() {
    let (dir, table, twin) = with_a_twin();
    stamp_all(dir.path());
    let stamp = Stamp::of(&table, 0).unwrap();
    wait_until("the next tick of the clock", || {
        fs::write(&table, &twin).unwrap();
        Stamp::of(&table, 0).unwrap() != stamp
    });
    assert_salvaged_without_the_twin(dir.path());
}

#[test]
fn a_false_table_with_a_known_stamp_gets_into_no_compaction() {
    let (dir, table, twin) = with_a_twin();
    fs::write(table, twin).unwrap();
    stamp_all(dir.path());

    let engine = engine_of(dir.path());
    let error = (0..20).find_map(|_| {
        engine.tree.commit(&[([0].into(), Some([1].into()))]).unwrap();
        engine.tree.seal().unwrap();
        engine.flush().unwrap();
        engine.compact().err()
    });
    assert!(error.unwrap().to_string().ends_with("has a wrong checksum"));

    // The worker does this when it ends after a finding.
    Stamps::remove(&engine.directory).unwrap();
    drop(engine);
    assert_salvaged_without_the_twin(dir.path());
}

#[test]
fn a_false_table_with_a_known_stamp_gets_into_no_salvage() {
    let (dir, table, twin) = with_a_twin();
    fs::write(table, twin).unwrap();
    stamp_all(dir.path());
    fs::remove_file(dir.path().join("head")).unwrap();
    assert_salvaged_without_the_twin(dir.path());
}

#[test]
fn decay_anywhere_in_a_table_is_found_although_nobody_reads_its_keys() {
    for from_end in [1, 100, 150, 600, 2000, 50_000] {
        let (dir, _, table) = with_a_table();
        edit(&table, |bytes| *bytes.iter_mut().nth_back(from_end).unwrap() ^= 0x80);
        stamp_all(dir.path());

        if let Ok((mut reader, mut writer)) = open(dir.path()) {
            let is_salvaged = matches!(reader.get(&DAMAGE_FOUND), Ok(Some(_)));
            wait_until("the damage shows", || is_salvaged || writer.look().is_err());
        }
        assert!(damage_of(&mut open(dir.path()).unwrap().0).is_some());
    }
}

#[test]
fn the_totals_are_hidden_from_a_commit_of_an_earlier_release_until_they_are_written_again() {
    let with_seal = |path: &Path| {
        let directory = Directory::lock(path).unwrap();
        let Head { mark, seqno: previous, .. } = Head::load(&directory).unwrap().unwrap();
        let seal =
            journal::Seal { mark, seqno: previous + 9, previous, keeps_totals: Appended(None) };
        log::Log::begin(&directory.records()).unwrap().append(&batch(0, 1, 8), seal).unwrap();
    };
    let without_seal = |path: &Path| Earlier::open(path).commit(&batch(1, 1, 8));
    let into_a_table = |path: &Path| {
        let earlier = Earlier::open(path);
        earlier.commit(&batch(2, 1, 8));
        earlier.flush();
    };

    let dir = tempfile::tempdir().unwrap();
    let has_totals = || {
        let (mut reader, mut writer) = open(dir.path()).unwrap();
        writer.commit(&batch(3, 1, 8)).unwrap();
        faults::wait_for_flush(dir.path());
        assert_eq!(damage_of(&mut reader), None);
        reader.get(&TOTALS).unwrap().is_some()
    };
    for commit in [with_seal, without_seal, into_a_table] {
        open(dir.path()).unwrap().1.commit(&[(TOTALS.into(), Some([1].into()))]).unwrap();
        assert_eq!([has_totals(), has_totals()], [true; 2]);
        commit(dir.path());
        assert_eq!([has_totals(), has_totals()], [false; 2]);
    }
}
