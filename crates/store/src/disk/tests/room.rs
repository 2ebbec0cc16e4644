//! Space: giving it back, and disks that are full or fail.

use super::tree::{MEMTABLE_BYTES, TABLE_BYTES};
use super::*;

/// Values of this size under keys that are scattered.
fn records(numbers: std::ops::Range<u64>, bytes: usize) -> Vec<(Bytes, Option<Bytes>)> {
    let key = |number: u64| (crate::slot::hash(&[&number.to_le_bytes()]) as u64 >> 1).to_be_bytes();
    numbers.map(|it| (key(it).into(), Some(vec![it as u8; bytes].into()))).collect()
}

fn write(writer: &mut Writer, model: &mut Model, numbers: std::ops::Range<u64>, bytes: usize) {
    for changes in records(numbers, bytes).chunks(50) {
        writer.commit(changes).unwrap();
        apply(model, changes.to_vec());
    }
}

#[test]
fn space_comes_back_without_new_writes() {
    // The first store is compacted at once, and the second is too large for that.
    for (written, deleted) in [(2000, 2000), (12_000, 6000)] {
        let (dir, mut model) = (tempfile::tempdir().unwrap(), Model::new());
        let (mut reader, mut writer) = open(dir.path()).unwrap();
        write(&mut writer, &mut model, 0..written, 1000);
        write(&mut writer, &mut model, 0..deleted, 8);
        let removed: Vec<_> =
            records(0..deleted / 2, 0).into_iter().map(|it| (it.0, None)).collect();
        writer.commit(&removed).unwrap();
        apply(&mut model, removed);
        let most = (written - deleted) * 1040 + deleted * 1000 / 5 + 2 * TABLE_BYTES;
        wait_until("the space is back", || {
            let sizes = files_below(dir.path()).into_iter().flat_map(|it| it.metadata());
            sizes.map(|it| it.len()).sum::<u64>() < most && writer.look().unwrap().disk_bytes < most
        });
        assert!(scanned(&mut reader, &[], &[0xFF], usize::MAX) == model);
        writer.close();
        let (mut reader, _writer) = open(dir.path()).unwrap();
        assert_eq!(damage_of(&mut reader), None);
        for (key, _) in records(0..written, 0) {
            assert_eq!(reader.get(&key).unwrap().as_ref(), model.get(&key));
        }
    }
}

/// The last level holds the oldest records, so most dead ones are above it.
#[test]
fn the_space_of_recent_records_comes_back() {
    let (dir, mut model) = (tempfile::tempdir().unwrap(), Model::new());
    let (mut reader, mut writer) = open(dir.path()).unwrap();
    write(&mut writer, &mut model, 0..9000, 1000);

    let removed = Vec::from_iter(records(6000..9000, 0).into_iter().map(|(key, _)| (key, None)));
    writer.commit(&removed).unwrap();
    apply(&mut model, removed);

    let most = 6000 * 1040 + 3000 * 1000 / 2;
    wait_until("half of the space is back", || {
        let files = files_below(dir.path()).into_iter().flat_map(|path| path.metadata());
        files.map(|file| file.len()).sum::<u64>() < most
    });
    assert!(scanned(&mut reader, &[], &[0xFF], usize::MAX) == model);
}

/// Runs a test again in a namespace of its own, after a script has mounted a disk on `$DISK/disk`.
/// Returns `$DISK` in that run.
#[cfg(target_os = "linux")]
fn mounted(test: &str, script: &str) -> Option<std::path::PathBuf> {
    if let Some(disk) = std::env::var_os("DISK") {
        return Some(disk.into());
    }
    let dir = tempfile::tempdir().unwrap();
    let script = format!(r#"mkdir "$DISK/disk" && {script} && exec "$@""#);
    let mut again = std::process::Command::new("unshare");
    again.args(["--mount", "sh", "-c", &script, "sh"]).arg(std::env::current_exe().unwrap());
    assert!(again.args(["--ignored", test]).env("DISK", dir.path()).status().unwrap().success());
    None
}

#[cfg(target_os = "linux")]
fn fill_up(path: &Path) -> File {
    let mut file = File::options().create(true).append(true).open(path).unwrap();
    io::copy(&mut io::repeat(1), &mut file).unwrap_err();
    file
}

#[cfg(target_os = "linux")]
const TMPFS: &str = r#"mount -t tmpfs -o size=4m tmpfs "$DISK/disk""#;

#[cfg(target_os = "linux")]
#[test]
#[ignore = "needs the right to mount a tmpfs"]
fn commits_resume_after_a_full_disk_and_reads_go_on_meanwhile() {
    let Some(disk) = mounted("commits_resume_after_a_full_disk", TMPFS) else { return };
    let (path, filler) = (disk.join("disk/store"), disk.join("disk/filler"));
    let (mut reader, mut writer) = open(&path).unwrap();
    let (mut model, mut batches) = (Model::new(), (0..).map(|number| batch(number, 100, 104)));
    // The room that is left decides whether the journal, a flush or a compaction meets the end.
    for room in (0..12).map(|step| step * 20_000) {
        let file = fill_up(&filler);
        file.set_len(file.metadata().unwrap().len() - room).unwrap();
        drop(file);
        let refused = loop {
            let changes = batches.next().unwrap();
            match writer.commit(&changes) {
                Ok(()) => apply(&mut model, changes),
                Err(_) => break changes,
            }
            fill_up(&filler);
        };
        assert!(writer.look().unwrap().is_low);
        assert_holds(&mut reader, &model);
        fs::remove_file(&filler).unwrap();
        wait_until("a commit", || writer.commit(&refused).is_ok());
        apply(&mut model, refused);
        assert_holds(&mut reader, &model);
    }
    writer.close();
    let (mut reader, _writer) = open(&path).unwrap();
    assert_eq!(damage_of(&mut reader), None);
    assert_holds(&mut reader, &model);
}

#[cfg(target_os = "linux")]
#[test]
#[ignore = "needs the right to mount a tmpfs"]
fn a_low_disk_can_be_emptied_even_if_another_program_fills_it() {
    let Some(disk) = mounted("a_low_disk_can_be_emptied", TMPFS) else { return };
    let path = disk.join("disk/store");
    for is_filled in [false, true] {
        // A used store could still be compacting, and so be low again after a few records.
        let (mut reader, mut writer) = open(&path).unwrap();
        let (mut model, mut count) = (Model::new(), 0);
        while !writer.look().unwrap().is_low {
            write(&mut writer, &mut model, count..count + 50, 1000);
            count += 50;
        }
        assert!(count * 1000 > 16 * MEMTABLE_BYTES, "low after {count} records");
        is_filled.then(|| fill_up(&disk.join("disk/filler")));
        write(&mut writer, &mut model, 0..count, 8);
        wait_until("the room is back", || !writer.look().unwrap().is_low);
        assert!(model.iter().all(|(key, value)| reader.get(key).unwrap().as_ref() == Some(value)));
        writer.close();
        drop(reader);
        fs::remove_dir_all(&path).unwrap();
    }
}

/// A thin volume: its file system has room, but the device below it fails when its pool is full.
#[cfg(target_os = "linux")]
#[test]
#[ignore = "needs the right to mount a loop device"]
fn nothing_builds_on_a_commit_whose_flush_has_failed() {
    let script = r#"mkdir "$DISK/pool" && mount -t tmpfs -o size=8m tmpfs "$DISK/pool" &&
        truncate -s 64m "$DISK/pool/image" &&
        mkfs.ext4 -q -b 4096 -O ^has_journal "$DISK/pool/image" &&
        mount -o loop "$DISK/pool/image" "$DISK/disk""#;
    let Some(disk) = mounted("nothing_builds_on_a_commit", script) else { return };
    let (path, filler) = (disk.join("disk/store"), disk.join("pool/filler"));
    let run = |script: &str| {
        assert!(std::process::Command::new("sh").args(["-c", script]).status().unwrap().success());
    };
    let mut model = Model::new();
    for (round, restarts) in [(0, false), (100, true)] {
        let (_, mut writer) = open(&path).unwrap();
        fill(&mut writer, &mut model, round..round + 1);
        run(r#"sync -f "$DISK/disk" && fstrim "$DISK/disk""#);
        fill_up(&filler);
        let failed = batch(round + 1, 100, 104);
        writer.commit(&failed).unwrap_err();
        fs::remove_file(&filler).unwrap();
        if restarts {
            writer.close();
            writer = open(&path).unwrap().1;
        }
        writer.commit(&failed).unwrap();
        apply(&mut model, failed);
        fill(&mut writer, &mut model, round + 2..round + 3);
        writer.close();
        run(r#"umount "$DISK/disk" && mount -o loop "$DISK/pool/image" "$DISK/disk""#);
        let (mut reader, _writer) = open(&path).unwrap();
        assert_eq!(damage_of(&mut reader), None);
        assert_holds(&mut reader, &model);
    }
}
