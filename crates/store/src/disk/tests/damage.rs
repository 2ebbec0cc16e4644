//! Seeded damage to every kind of file. `SOAK=1` runs all cases, and `SEEDS=17..18` replays one.

use std::collections::BTreeSet;
use std::path::PathBuf;

use tidings_proto::base::rng::Rng;
use tidings_proto::wire::record::Appended;
use tidings_sweep::sized;

use super::earlier::Earlier;
use super::sidecars::{HeadFile, Papers, Sidecar};
use super::*;

/// A stopped store, and what was committed to it.
struct Original {
    dir: tempfile::TempDir,
    id: u8,
    model: Model,
    /// Every value that a key has ever had.
    history: BTreeSet<(Bytes, Bytes)>,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Stop {
    Clean,
    /// During a commit and a compaction, and the head has not reached the disk.
    PowerCut,
    /// An earlier release has written the store, and this one has only opened it.
    Upgraded,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Harm {
    FlipBit,
    FlipInHeader,
    FlipInTrailer,
    ZeroPage,
    Cut,
    CutAtCommit,
    Delete,
    DeleteFolder,
    ReplaceByForeign,
    ReplaceFolderByForeign,
}

const HARMS: [Harm; 10] = [
    Harm::FlipBit,
    Harm::FlipInHeader,
    Harm::FlipInTrailer,
    Harm::ZeroPage,
    Harm::Cut,
    Harm::CutAtCommit,
    Harm::Delete,
    Harm::DeleteFolder,
    Harm::ReplaceByForeign,
    Harm::ReplaceFolderByForeign,
];
/// A part of the path of each kind of file. The larger kinds are here several times.
const KINDS: [&str; 13] = [
    ".jnl",
    ".jnl",
    ".jnl",
    "1/tables/",
    "1/tables/",
    "1/current",
    "1/v",
    "0/tables/",
    "0/current",
    "0/v",
    "records/version",
    "identity",
    "head",
];

impl Original {
    fn new(id: u8, stop: Stop) -> Original {
        let (dir, first) = (tempfile::tempdir().unwrap(), u64::from(id) * 1000);
        let mut original = Original { dir, id, model: Model::new(), history: BTreeSet::new() };
        let path = original.dir.path().to_owned();
        if stop == Stop::Upgraded {
            let earlier = Earlier::open(&path);
            earlier.commit(&identity(id));
            for number in 0..20 {
                earlier.commit(&original.next(first + number, 12));
                (number % 6 == 5).then(|| earlier.flush());
            }
            drop(earlier);
            // This is a start without the worker, which would soon replace the earlier journal.
            let (directory, mark) = (Directory::lock(&path).unwrap(), u64::from(id));
            let head = Tree::open(&directory.records(), mark).unwrap().commit(&[]).unwrap();
            head.save(&directory).unwrap();
            Papers { mark, values: vec![[id].into(); 2], head: Appended(None) }
                .save(&directory)
                .unwrap();
            return original;
        }
        let (_, mut writer) = open(&path).unwrap();
        writer.commit(&identity(id)).unwrap();
        (0..30).for_each(|number| writer.commit(&original.next(first + number, 12)).unwrap());
        writer.close();
        // The next start flushes, so the last journal then has exactly the following commits.
        let (_, writer) = open(&path).unwrap();
        faults::wait_for_flush(&path);
        writer.close();

        // On a slow disk, a worker would have time to reclaim space, and leave an empty journal.
        let directory = Directory::lock(&path).unwrap();
        let mark = Papers::load(&directory).unwrap().unwrap().mark;
        let tree = Tree::open(&directory.records(), mark).unwrap();
        let mut head = HeadFile::open(&directory, mark).unwrap();
        for number in 30..40 {
            head.write(tree.commit(&original.next(first + number, 3)).unwrap()).unwrap();
        }
        if stop == Stop::PowerCut {
            tree.commit(&batch(first + 40, 100, 104)).unwrap();
            drop(tree);
            let (_, journal) =
                directory::numbered(&path.join("records"), ".jnl").unwrap().pop().unwrap();
            let mut bytes = fs::read(&journal).unwrap();
            let last = journal::batches(&bytes).pop().unwrap().span;
            bytes[last.start + 1000..][..4096].fill(0);
            fs::write(journal, bytes).unwrap();
            fs::write(path.join("records/keyspaces/1/tables/999"), b"LSM\x03 unfinished").unwrap();
        }
        original
    }

    fn next(&mut self, number: u64, size: u64) -> Vec<(Bytes, Option<Bytes>)> {
        // Few keys, so that they are often overwritten and deleted.
        let narrow = |(key, value): (Bytes, _)| (Bytes::from([key[7] / 2]), value);
        let changes: Vec<_> = batch(number, size, 800).into_iter().map(narrow).collect();
        let values = changes.iter().filter_map(|(key, it)| Some((key.clone(), it.clone()?)));
        self.history.extend(values);
        apply(&mut self.model, changes.clone());
        changes
    }
}

fn pick(folder: &Path, kind: &str, rng: &mut Rng) -> PathBuf {
    let name =
        |path: &PathBuf| path.strip_prefix(folder).unwrap().to_string_lossy().replace('\\', "/");
    let mut files = files_below(folder);
    files.retain(|path| name(path).contains(kind));
    files.swap_remove(rng.index(files.len()))
}

fn inflict(harm: Harm, root: &Path, kind: &str, foreign: &Path, rng: &mut Rng) {
    let path = pick(root, kind, rng);
    let mut bytes = fs::read(&path).unwrap();
    let commits: Vec<usize> = journal::batches(&bytes).iter().map(|it| it.span.start).collect();
    let used = if commits.is_empty() { bytes.len() } else { journal::written_bytes(&bytes) };
    let commit = if commits.is_empty() { 0 } else { commits[rng.index(commits.len())] };
    let (anywhere, bit) = (rng.index(used), 1 << rng.index(8));
    let folders: Vec<&Path> = path.ancestors().skip(1).take_while(|it| *it != root).collect();
    match harm {
        Harm::FlipBit => bytes[anywhere] ^= bit,
        Harm::FlipInHeader => bytes[commit + rng.index(used.min(13))] ^= bit,
        Harm::FlipInTrailer => bytes[used - 1 - rng.index(used.min(200))] ^= bit,
        Harm::ZeroPage => bytes.chunks_mut(4096).nth(anywhere / 4096).unwrap().fill(0),
        Harm::Cut => bytes.truncate(anywhere),
        Harm::CutAtCommit => bytes.truncate(commit),
        Harm::DeleteFolder | Harm::ReplaceFolderByForeign if !folders.is_empty() => {
            let folder = folders[rng.index(folders.len())];
            fs::remove_dir_all(folder).unwrap();
            if harm == Harm::ReplaceFolderByForeign {
                copy_folder(&foreign.join(folder.strip_prefix(root).unwrap()), folder);
            }
            return;
        }
        Harm::Delete | Harm::DeleteFolder => return fs::remove_file(path).unwrap(),
        Harm::ReplaceByForeign | Harm::ReplaceFolderByForeign => {
            bytes = fs::read(pick(foreign, kind, rng)).unwrap();
        }
    }
    fs::write(path, bytes).unwrap();
}

/// Panics unless all data is right, or the damage is reported and no value is false.
fn judge(original: &Original, path: &Path, case: &str) -> &'static str {
    let (mut reader, mut writer) = open(path).unwrap_or_else(|error| panic!("{case}: {error}"));
    let (found, damage) = (scanned(&mut reader, &[], &[0xFF], usize::MAX), damage_of(&mut reader));
    for (key, value) in identity(original.id) {
        assert_eq!(reader.get(&key).unwrap(), value, "{case}: the identity");
    }
    for (key, value) in &found {
        assert!(original.history.contains(&(key.clone(), value.clone())), "{case}: a false value");
    }
    let is_whole = found == original.model;
    assert!(is_whole || damage.is_some(), "{case}: a silent loss");
    // The tree works, also for an earlier release, and the same damage is not found twice.
    let mut model = found;
    for key in 0..128 {
        assert_eq!(reader.get(&[key]).unwrap().as_ref(), model.get(&[key][..]), "{case}");
    }
    writer.commit(&[(DAMAGE_FOUND.into(), None), (DAMAGE_UNDER_REPAIR.into(), None)]).unwrap();
    writer.commit(&batch(0, 5, 8)).unwrap();
    apply(&mut model, batch(0, 5, 8));
    writer.close();
    assert!(Earlier::open(path).contents() == model, "{case}: for an earlier release");
    let (mut reader, _writer) = open(path).unwrap();
    assert_eq!(damage_of(&mut reader), None, "{case}: after the salvage");
    assert!(scanned(&mut reader, &[], &[0xFF], usize::MAX) == model, "{case}: after a restart");
    match (damage, is_whole) {
        (None, _) => "all data right, nothing to report",
        (Some(_), true) => "reported, all data salvaged",
        (Some(_), false) => "reported, some data lost",
    }
}

#[test]
fn damage_leaves_all_data_right_or_is_reported_and_no_value_is_false() {
    let seeds = tidings_sweep::seeds(sized(13, 39, 2080));
    let stops = [Stop::Clean, Stop::PowerCut, Stop::Upgraded];
    let (originals, foreign) =
        (stops.map(|stop| Original::new(1, stop)), Original::new(2, stops[0]));
    let mut outcomes = BTreeMap::<&str, u64>::new();
    for seed in seeds.map(|seed| seed as usize) {
        let (mut rng, dir) = (Rng::from_u64(seed as u64), tempfile::tempdir().unwrap());
        let (stop, kind, harm) = (seed % 3, KINDS[seed % KINDS.len()], HARMS[seed % HARMS.len()]);
        copy_folder(originals[stop].dir.path(), dir.path());
        inflict(harm, dir.path(), kind, foreign.dir.path(), &mut rng);
        let case = format!("SEEDS={seed}..{}: {harm:?} in {kind}, {:?}", seed + 1, stops[stop]);
        *outcomes.entry(judge(&originals[stop], dir.path(), &case)).or_default() += 1;
    }
    println!("{outcomes:#?}");
    for original in &originals {
        let outcome = judge(original, original.dir.path(), "no damage");
        assert_eq!(outcome, "all data right, nothing to report");
    }
}

#[test]
fn a_salvage_that_is_interrupted_at_any_step_loses_nothing_more() {
    struct Impatient(Option<u64>, u64);
    impl Observer for Impatient {
        fn found_damage(&mut self, _: &str) {
            self.0 = Some(self.1);
        }

        fn wants_to_stop(&mut self) -> bool {
            self.0 = self.0.map(|left| left.saturating_sub(1));
            self.0 == Some(0)
        }
    }
    let original = Original::new(1, Stop::Clean);
    let path = original.dir.path();
    fs::remove_file(path.join("records/keyspaces/1/current")).unwrap();
    let files = Files::lock(path).unwrap();
    let steps = (1..1000).find(|&steps| files.open(&mut Impatient(None, steps)).is_ok());
    assert!(steps.is_some_and(|steps| steps > 3), "{steps:?}");
    let text = damage_of(&mut files.open(&mut ()).unwrap().0);
    assert_eq!(text.as_deref(), Some("records/keyspaces/1/current is missing"));
    drop(files);
    assert_eq!(judge(&original, path, "interrupted"), "reported, all data salvaged");
}

#[test]
fn no_mixture_of_files_upsets_a_parser() {
    let (original, mut rng) = (Original::new(1, Stop::Clean), Rng::from_u64(7));
    let files = KINDS.map(|kind| fs::read(pick(original.dir.path(), kind, &mut rng)).unwrap());
    for _ in 0..500 {
        let mut bytes = Vec::new();
        for _ in 0..4 {
            let file = &files[rng.index(files.len())];
            let start = if rng.chance(0.5) { 0 } else { rng.index(file.len()) };
            bytes.extend(file[start..].iter().take(1 + rng.index(6000)));
            let at = rng.index(bytes.len());
            bytes[at] ^= 1 << rng.index(8);
        }
        parse_as_any_file(&bytes);
    }
}
