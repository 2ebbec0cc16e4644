//! Fetches beside commits, and beside the closing of the files.

use tidings_proto::base::rng::Rng;

use super::*;

fn key(number: u64) -> Bytes {
    number.to_be_bytes().into()
}

fn page(first: u64, keys: usize, patience: Duration) -> Fetch {
    Fetch::Page { start: key(first), end: key(first + 500), keys, bytes: 1 << 20, patience }
}

#[test]
fn a_fetch_never_brings_back_what_a_commit_has_replaced() {
    let dir = tempfile::tempdir().unwrap();
    let (mut reader, mut writer) = open(dir.path()).unwrap();
    let mut model = Model::new();
    let mut rng = Rng::from_u64(1);
    fill(&mut writer, &mut model, 0..10);

    for number in 10..40 {
        let changes = batch(number, 100, 16);
        let first = rng.u64() % 3000;
        let fetch = match number % 2 {
            0 => Fetch::Key(changes[0].0.clone()),
            _ => page(first, rng.index(300), Duration::MAX),
        };
        reader.shared.fetch_with(&fetch, |engine| {
            let read = reader.shared.read_excerpt(engine, &fetch);
            writer.commit(&changes).unwrap();
            read
        });
        apply(&mut model, changes.clone());

        assert_eq!(reader.get(&changes[0].0).unwrap().as_ref(), model.get(&changes[0].0));
        let end = key(first + rng.u64() % 700);
        let found = scanned(&mut reader, &key(first), &end, usize::MAX);
        assert!(found.iter().eq(model.range(key(first)..end)));
    }

    // The pages have also followed all later commits.
    reader.shared.view().recent.clear();
    assert_holds(&mut reader, &model);
}

#[test]
fn a_fetch_also_keeps_what_the_cache_refuses() {
    let dir = tempfile::tempdir().unwrap();
    let (mut reader, mut writer) = open(dir.path()).unwrap();
    for (key, bytes) in [(crate::io::notes::PENDING.into(), 1), (key(1), 1 << 20)] {
        let value = Some(Bytes::from(vec![7; bytes]));
        writer.commit(&[(key.clone(), value.clone())]).unwrap();
        assert!(!reader.is_in_memory(&key));

        reader.shared.fetch(&Fetch::Key(key.clone()));
        assert!(reader.is_in_memory(&key) && reader.get(&key).unwrap() == value);
    }
}

#[test]
fn a_slow_disk_gives_short_pages_and_leaves_cold_keys_out_of_bundles() {
    let dir = tempfile::tempdir().unwrap();
    let (mut reader, mut writer) = open(dir.path()).unwrap();
    writer.commit(&Vec::from_iter((0..400).map(|number| (key(number), Some(key(0)))))).unwrap();
    assert_eq!(reader.cold(), Cold::Nothing);

    reader.shared.pace.note(Duration::from_millis(50));
    assert_eq!(reader.cold(), Cold::PagesAndKeys);
    let mut visited = Vec::new();
    reader.get_all(&[&key(900), &key(1)], &mut |place, _| visited.push(place)).unwrap();
    assert_eq!(visited, [1]);

    reader.shared.fetch(&page(0, 1000, Duration::ZERO));
    assert!((key(1)..key(399)).contains(&reader.fetched_until(&key(0)).unwrap()));
}

#[test]
fn the_files_close_only_after_their_fetches() {
    let dir = tempfile::tempdir().unwrap();
    let (mut reader, writer) = open(dir.path()).unwrap();
    let fetch = Fetch::Key(key(1));
    let mut reopening = None;

    reader.shared.fetch_with(&fetch, |engine| {
        let path = dir.path().to_owned();
        reopening = Some(std::thread::spawn(move || {
            writer.close();
            open(&path).map(drop)
        }));
        wait_until("the files are closing", || engine.is_closing());
        reader.shared.read_excerpt(engine, &fetch)
    });
    reopening.unwrap().join().unwrap().unwrap();

    reader.shared.fetch(&Fetch::Key(key(2)));
    assert!(reader.get(&key(2)).is_err());
}
