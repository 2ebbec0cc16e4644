//! Crashes, and disks that are full, slow or rolled back.

use std::time::Duration;

use openraft::storage::{IOFlushed, RaftLogStorage};
use tokio::time::{sleep, timeout};

use super::*;
use crate::raft::format::Vote;

async fn start(disk: &MemoryDisk, fresh: u64) -> Running {
    Running::start(&Location::Memory(disk.clone()), fresh).await
}

#[tokio::test(start_paused = true)]
async fn a_crash_keeps_what_was_acknowledged_and_loses_the_rest() {
    let disk = MemoryDisk::default();
    let mut before = start(&disk, 1).await;
    before.append(history(5)).await;
    before.log.save_committed(Some(id(1, 3))).await.unwrap();
    sleep(Duration::from_secs(2)).await;
    before.log.append([set(1, 5, 1)], IOFlushed::noop()).await.unwrap();
    assert_eq!(before.entries().await.len(), 6);
    disk.crash();

    let mut after = start(&disk, 2).await;
    assert!(before.log.save_vote(&Vote::new(9, VoterId(1))).await.is_err());
    before.store.close().await;
    assert_eq!((after.store.id(), after.entries().await), (VoterId(1), history(5)));
    assert_eq!(after.log.read_committed().await.unwrap(), Some(id(1, 3)));
    after.append([set(2, 5, 1)]).await;
}

#[tokio::test(start_paused = true)]
async fn a_stalled_disk_acknowledges_nothing_and_limits_what_waits_for_it() {
    let disk = MemoryDisk::default();
    let mut voter = start(&disk, 1).await;
    disk.set_condition(false, true);
    let (minute, vote) = (Duration::from_secs(60), Vote::new(1, VoterId(1)));
    assert!(timeout(minute, voter.log.save_vote(&vote)).await.is_err());
    for position in 0..32 {
        let append = voter.log.append([set(1, position, 1 << 20)], IOFlushed::noop());
        assert_eq!(timeout(minute, append).await.is_ok(), position < 31, "{position}");
    }
    disk.set_condition(false, false);
    voter.append([set(1, 32, 1)]).await;
    disk.crash();
    assert_eq!(start(&disk, 2).await.log.last(), Some(id(1, 32)));
}

#[tokio::test(start_paused = true)]
async fn after_a_failed_write_nothing_is_written_until_a_restart() {
    let disk = MemoryDisk::default();
    let mut voter = start(&disk, 1).await;
    voter.append(history(4)).await;
    for (position, is_full) in [(4, true), (5, false)] {
        disk.set_condition(is_full, false);
        let error = voter.log.blocking_append([set(1, position, 1)]).await.unwrap_err();
        assert!(error.to_string().contains("consensus.redb: the disk is full"), "{error}");
    }
    assert_eq!(voter.restart().await.entries().await, history(4));
}

#[tokio::test(start_paused = true)]
async fn skipped_flushes_lose_only_the_last_seconds() {
    let disk = MemoryDisk::default();
    disk.skip_flushes();
    let mut voter = start(&disk, 1).await;
    voter.append(history(5)).await;
    sleep(Duration::from_secs(10)).await;
    voter.append([set(1, 5, 1)]).await;
    disk.crash();
    assert_eq!(start(&disk, 2).await.entries().await, history(5));
}

#[tokio::test(start_paused = true)]
async fn a_copy_is_noticed_and_a_rollback_is_not() {
    let disk = MemoryDisk::default();
    let mut voter = start(&disk, 1).await;
    voter.append(history(5)).await;
    let copy = disk.copy();
    voter.append([set(1, 5, 1)]).await;
    disk.roll_back(&copy);
    let mut voter = start(&disk, 2).await;
    assert_eq!((voter.store.id(), voter.entries().await), (VoterId(1), history(5)));
    let other = open(&Location::Memory(copy), 3).await.unwrap();
    assert_eq!((other.id(), other.founding()), (VoterId(3), None));
}

#[tokio::test(start_paused = true)]
async fn a_snapshot_is_wanted_after_64_mib_of_entries() {
    let mut voter = start(&MemoryDisk::default(), 1).await;
    for position in 0..64 {
        assert!(!voter.store.wants_snapshot());
        voter.append([set(1, position, 1 << 20)]).await;
    }
    let mut voter = voter.restart().await;
    assert!(voter.store.wants_snapshot());
    voter.snapshot(&[set(1, 63, 1)]).await;
    assert!(!voter.store.wants_snapshot());
}
