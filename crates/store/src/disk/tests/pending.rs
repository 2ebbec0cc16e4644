//! Pending batches, which reach the memtable only when it is sealed or scanned.

use std::sync::atomic::{AtomicU64, Ordering};

use fjall::AbstractTree;
use tidings_proto::base::rng::Rng;

use super::*;
use crate::disk::sidecars::{Head, Sidecar};
use crate::disk::tree::MEMTABLE_BYTES;
use crate::io::notes::{LEDGER, PENDING};

const PARTITIONS: u8 = 20;

fn key_of(partition: u8) -> Bytes {
    [PENDING, [0, partition]].concat().into()
}

fn batch_with(number: u64) -> Bytes {
    number.to_be_bytes().repeat(40).into()
}

fn engine_of(reader: &Reader) -> Arc<Engine> {
    reader.shared.view().engine.clone().unwrap()
}

fn assert_reads(reader: &mut Reader, model: &Model) {
    for key in (0..PARTITIONS).map(key_of) {
        assert_eq!(reader.get(&key).unwrap().as_ref(), model.get(&key));
    }
}

#[test]
fn each_partition_shows_its_latest_batch_through_scans_flushes_and_restarts() {
    let dir = tempfile::tempdir().unwrap();
    let mut model = Model::new();
    let mut rng = Rng::from_seed([3; 32]);

    for _ in 0..6 {
        let (mut reader, mut writer) = open(dir.path()).unwrap();
        assert_reads(&mut reader, &model);

        for _ in 0..60 {
            let key = key_of((rng.u64() % u64::from(PARTITIONS)) as u8);
            let is_deleted = rng.u64().is_multiple_of(5);
            let changes = vec![(key.clone(), (!is_deleted).then(|| batch_with(rng.u64())))];
            writer.commit(&changes).unwrap();
            apply(&mut model, changes);

            match rng.u64() % 16 {
                0 => assert!(scanned(&mut reader, &[0xFF], &LEDGER, usize::MAX) == model),
                1 => {
                    let rest = model.clone().split_off(&key);
                    assert!(scanned(&mut reader, &key, &LEDGER, usize::MAX) == rest);
                }
                2 => {
                    let tree = &engine_of(&reader).tree;
                    tree.seal().unwrap();
                    wait_until("a flush", || tree.inner().sealed_memtable_count() == 0);
                }
                _ => {}
            }
            assert_reads(&mut reader, &model);
        }
    }
}

#[test]
fn replaced_batches_end_their_journal_although_they_take_no_room_in_the_memtable() {
    let dir = tempfile::tempdir().unwrap();
    let (reader, mut writer) = open(dir.path()).unwrap();
    let engine = engine_of(&reader);
    let batch = Bytes::from(vec![7; MEMTABLE_BYTES as usize / 10]);
    let mut commit = || writer.commit(&[(key_of(0), Some(batch.clone()))]).unwrap();
    let journal = || Head::load(&engine.directory).unwrap().unwrap().journal;
    let first = journal();

    (0..3).for_each(|_| commit());
    assert!(engine.tree.inner().active_memtable().size() < batch.len() as u64);

    (0..8).for_each(|_| commit());
    assert!(journal() > first);
}

#[test]
fn no_read_misses_a_committed_batch_while_others_scan_and_seal() {
    const COMMITS: u64 = 500;
    let dir = tempfile::tempdir().unwrap();
    let (mut reader, mut writer) = open(dir.path()).unwrap();
    let engine = engine_of(&reader);
    let committed = AtomicU64::new(0);
    writer.commit(&[(key_of(0), Some(batch_with(0)))]).unwrap();

    std::thread::scope(|scope| {
        let writing = scope.spawn(|| {
            for number in 1..=COMMITS {
                writer.commit(&[(key_of(0), Some(batch_with(number)))]).unwrap();
                committed.store(number, Ordering::SeqCst);
            }
        });

        for turn in (0_u64..).take_while(|_| !writing.is_finished()) {
            let least = Some(batch_with(committed.load(Ordering::SeqCst)));
            let found = match turn % 1000 {
                999 => engine.tree.seal().and_then(|()| reader.get(&key_of(0))).unwrap(),
                _ if turn % 7 == 0 => scanned(&mut reader, &PENDING, &LEDGER, 1).remove(&key_of(0)),
                _ => reader.get(&key_of(0)).unwrap(),
            };
            assert!(found >= least);
        }
    });
}
