//! Tests with real files. `bench/engine` kills a writer.

mod damage;
mod earlier;
mod faults;
mod fetches;
mod pending;
mod room;
#[cfg(unix)]
mod starts;

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use super::*;
use crate::io::notes::{DAMAGE_FOUND, DAMAGE_UNDER_REPAIR, IDENTITY};

type Model = BTreeMap<Bytes, Bytes>;

/// Scattered overwrites and deletes.
fn batch(number: u64, size: u64, value_bytes: usize) -> Vec<(Bytes, Option<Bytes>)> {
    let change = |at: u64| {
        let draw = crate::slot::hash(&[&number.to_le_bytes(), &at.to_le_bytes()]) as u64;
        let value = draw.to_le_bytes().repeat(value_bytes / 8);
        ((draw % 3001).to_be_bytes().into(), (!draw.is_multiple_of(5)).then(|| value.into()))
    };
    (0..size).map(change).collect()
}

fn apply(model: &mut Model, changes: Vec<(Bytes, Option<Bytes>)>) {
    for (key, value) in changes {
        match value {
            Some(value) => model.insert(key, value),
            None => model.remove(&key),
        };
    }
}

fn scanned(reader: &mut Reader, start: &[u8], end: &[u8], most: usize) -> Model {
    let mut found = Model::new();
    let mut visit = |key: &[u8], value: &[u8]| {
        found.insert(key.into(), value.into());
        found.len() < most
    };
    reader.scan(start, end, &mut visit).unwrap();
    found
}

fn assert_holds(reader: &mut Reader, model: &Model) {
    assert!(scanned(reader, &[], &[0xFF], usize::MAX) == *model);
    for key in (0..3001_u64).map(u64::to_be_bytes) {
        assert_eq!(reader.get(&key).unwrap().as_ref(), model.get(&key[..]));
    }
}

/// Commits these batches of [`batch`].
fn fill(writer: &mut Writer, model: &mut Model, numbers: std::ops::Range<u64>) {
    for changes in numbers.map(|number| batch(number, 100, 104)) {
        writer.commit(&changes).unwrap();
        apply(model, changes);
    }
}

fn identity(id: u8) -> Vec<(Bytes, Option<Bytes>)> {
    IDENTITY.iter().map(|key| (Bytes::from(*key), Some(Bytes::from([id])))).collect()
}

fn damage_of(reader: &mut Reader) -> Option<String> {
    reader.get(&DAMAGE_FOUND).unwrap().map(|text| String::from_utf8(text.to_vec()).unwrap())
}

fn files_below(folder: &Path) -> Vec<std::path::PathBuf> {
    let paths = directory::entries(folder).unwrap().into_iter().map(|entry| entry.path());
    let mut files: Vec<_> = paths
        .flat_map(|path| if path.is_dir() { files_below(&path) } else { vec![path] })
        .collect();
    files.sort();
    files
}

fn copy_folder(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    for entry in directory::entries(from).unwrap() {
        match entry.path() {
            path if path.is_dir() => copy_folder(&path, &to.join(entry.file_name())),
            path => drop(fs::copy(path, to.join(entry.file_name())).unwrap()),
        }
    }
}

fn wait_until(what: &str, mut is_done: impl FnMut() -> bool) {
    let deadline = Instant::now() + Duration::from_secs(120);
    while !is_done() {
        assert!(Instant::now() < deadline, "timed out: {what}");
        std::thread::sleep(Duration::from_millis(20));
    }
}

#[test]
fn commits_are_read_back_through_compactions_and_restarts() {
    let (dir, mut model) = (tempfile::tempdir().unwrap(), Model::new());
    for round in 0..3 {
        let (mut reader, mut writer) = open(dir.path()).unwrap();
        assert_holds(&mut reader, &model);
        for number in 0..12 {
            let changes = batch(round * 100 + number, 300, 104);
            writer.commit(&changes).unwrap();
            apply(&mut model, changes);
        }
        assert_holds(&mut reader, &model);
    }
}

#[test]
fn commits_far_larger_than_a_memtable_never_stall() {
    let (dir, mut model) = (tempfile::tempdir().unwrap(), Model::new());
    let (mut reader, mut writer) = open(dir.path()).unwrap();
    for number in 0..50 {
        let changes = batch(number, 100, 8192);
        writer.commit(&changes).unwrap();
        apply(&mut model, changes);
    }
    assert_holds(&mut reader, &model);
}

#[test]
fn a_full_cache_takes_in_three_hundred_thousand_hot_keys() {
    let (mut cache, value) = (cache::Cache::new(64 << 20), [0; 121]);
    let mut misses = |keys: std::ops::Range<u32>| {
        let keys = keys.map(|key| Bytes::from(key.to_le_bytes().repeat(5)));
        keys.filter(|key| {
            let is_missing = cache.get(key, cache.hash(key)).is_none();
            if is_missing {
                cache.set(key, Some(&value));
            }
            is_missing
        })
        .count()
    };
    misses(300_000..800_000);
    let passes = [(); 2].map(|()| misses(0..300_000));
    // About one key in twenty has a bucket with more keys than places.
    assert!(passes[1] < 20_000, "{passes:?}");
}

#[test]
fn a_scan_keeps_its_bounds_and_stops_on_request() {
    let dir = tempfile::tempdir().unwrap();
    let (mut reader, mut writer) = open(dir.path()).unwrap();
    writer.commit(&[1, 2, 3, 4].map(|key| ([key].into(), Some([].into())))).unwrap();
    let mut keys = |start, end, most| -> Vec<u8> {
        scanned(&mut reader, &[start], &[end], most).keys().map(|key| key[0]).collect()
    };
    assert_eq!(keys(2, 4, 9), [2, 3]);
    assert_eq!(keys(0, 9, 1), [1]);
    assert!(keys(3, 3, 9).is_empty() && keys(4, 2, 9).is_empty());
}

#[test]
fn a_commit_with_an_impossible_key_changes_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let (mut reader, mut writer) = open(dir.path()).unwrap();
    for bytes in [0, 65_536] {
        let changes = [([1].into(), Some([1].into())), (vec![0; bytes].into(), None)];
        assert_eq!(writer.commit(&changes).unwrap_err().kind(), io::ErrorKind::InvalidInput);
    }
    assert_eq!(reader.get(&[1]).unwrap(), None);
}

#[test]
fn a_directory_is_refused_until_both_halves_are_dropped() {
    let dir = tempfile::tempdir().unwrap();
    let (reader, writer) = open(dir.path()).unwrap();
    drop(writer);
    let error = open(dir.path()).err().unwrap();
    assert_eq!(error.kind(), io::ErrorKind::ResourceBusy);
    assert!(error.to_string().starts_with(dir.path().to_str().unwrap()), "{error}");
    drop(reader);
    open(dir.path()).unwrap();
}

#[cfg(unix)]
#[test]
fn copied_files_are_a_copy_until_the_store_has_committed_and_renamed_ones_are_not() {
    let dir = tempfile::tempdir().unwrap();
    let [first, renamed, copy] = ["first", "renamed", "copy"].map(|name| dir.path().join(name));
    let is_copy = |path| open(path).unwrap().0.is_copy();
    assert!(!is_copy(&first));
    open(&first).unwrap().1.commit(&identity(1)).unwrap();
    fs::rename(&first, &renamed).unwrap();
    assert!(!is_copy(&renamed));
    // The time of a file's birth has steps of some milliseconds.
    let head = |folder: &Path| tidings_files::Place::of(&folder.join("head")).unwrap();
    wait_until("the copy is younger", || {
        tidings_files::if_present(fs::remove_dir_all(&copy)).unwrap();
        copy_folder(&renamed, &copy);
        !head(&copy).is(head(&renamed))
    });
    assert_eq!([is_copy(&copy), is_copy(&copy)], [true; 2]);
    open(&copy).unwrap().1.commit(&batch(0, 1, 8)).unwrap();
    assert!(!is_copy(&copy));
}

#[test]
fn an_interrupted_creation_starts_again() {
    let dir = tempfile::tempdir().unwrap();
    fs::create_dir(dir.path().join("records.new")).unwrap();
    fs::write(dir.path().join("records.new/0.jnl"), "").unwrap();
    assert_eq!(damage_of(&mut open(dir.path()).unwrap().0), None);
}

#[cfg(unix)]
#[test]
fn other_users_cannot_reach_the_files() {
    use std::os::unix::fs::PermissionsExt;
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("store");
    open(&path).unwrap().1.look().unwrap();
    let mode = |name| fs::metadata(path.join(name)).unwrap().permissions().mode() & 0o777;
    assert_eq!([".", "records"].map(mode), [0o700; 2]);
    assert_eq!(["lock", "identity", "head", "ballast"].map(mode), [0o600; 4]);
}

#[test]
#[cfg(target_os = "linux")]
fn scans_of_records_do_not_read_a_large_pending_batch() {
    use crate::shelf::{Note, Shelf};

    let bytes_read = || -> usize {
        let counts = fs::read_to_string("/proc/thread-self/io").unwrap();
        counts.split_whitespace().nth(1).unwrap().parse().unwrap()
    };
    let dir = tempfile::tempdir().unwrap();
    let (reader, mut writer) = open(dir.path()).unwrap();
    let mut shelf = Shelf::new(Some(Box::new(reader)));
    let noise = (0..500_000_u32).flat_map(|n| crate::slot::hash(&[&n.to_le_bytes()]).to_le_bytes());
    let pending = Bytes::from_iter(noise);
    shelf.journal.put([1].into(), Some([1].into()));
    shelf.set_note(Note::Pending(crate::slot::Partition::of_slot(0)), &pending);
    writer.commit(&shelf.journal.begin_commit().unwrap()).unwrap();
    drop((shelf, writer));

    let (mut reader, _writer) = open(dir.path()).unwrap();
    faults::wait_for_flush(dir.path());
    let before = bytes_read();
    for _ in 0..10 {
        assert_eq!(scanned(&mut reader, &[], &[2], usize::MAX).len(), 1);
    }
    let read = bytes_read() - before;
    assert!(read < pending.len(), "{read} bytes");
}
