//! What holds on both disks.

use futures_util::TryStreamExt;
use openraft::storage::{IOFlushed, RaftLogStorage};
use rand::rngs::ChaCha8Rng;
use rand::{RngExt, SeedableRng};

use super::*;
use crate::raft::format::{Format, SnapshotData, Vote};

#[tokio::test(start_paused = true)]
async fn everything_survives_a_restart() {
    on_both_disks(async |location| {
        let (mut voter, entries) = (Running::start(&location, 1).await, history(8));
        let vote = Vote::new_committed(1, VoterId(1));
        voter.log.save_vote(&vote).await.unwrap();
        voter.append(entries.clone()).await;
        let snapshot = voter.snapshot(&entries[..6]).await;
        voter.log.purge(id(1, 3)).await.unwrap();
        voter.log.save_committed(Some(id(1, 6))).await.unwrap();

        let mut voter = voter.restart().await;
        assert_eq!((voter.store.id(), voter.store.founding()), (VoterId(1), Some(founding())));
        assert_eq!(voter.log.read_vote().await.unwrap(), Some(vote));
        assert_eq!(voter.log.read_committed().await.unwrap(), Some(id(1, 6)));
        assert_eq!(voter.entries().await, entries[4..]);
        assert_eq!(voter.machine.read(keys), ["k4", "k5"]);
        let applied = voter.applier.applied_state().await.unwrap();
        assert_eq!(applied, (Some(id(1, 5)), snapshot.meta.last_membership));
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_second_user_is_refused_until_the_first_has_closed() {
    on_both_disks(async |location| {
        let first = open(&location, 1).await.unwrap();
        let refusal = open(&location, 2).await.err().unwrap();
        assert!(refusal.contains("another process"), "{refusal}");
        let stale = first.clone();
        first.close().await;
        assert_eq!(open(&location, 3).await.unwrap().id(), VoterId(1));
        assert!(stale.accept(founding()).await.is_err());
    })
    .await;
}

/// The values are large enough that most reads span the disk and the memory.
#[tokio::test(start_paused = true)]
async fn random_changes_and_reads_agree_with_a_list() {
    on_both_disks(async |location| {
        let mut random = ChaCha8Rng::seed_from_u64(1);
        let mut voter = Running::start(&location, 1).await;
        let (mut list, mut next, mut term) = (Vec::<Entry>::new(), 0, 1);
        for _ in 0..120 {
            let some = random.random_range(0..list.len().max(1));
            match random.random_range(0..16) {
                0 if !list.is_empty() => {
                    list.truncate(some + 1);
                    voter.log.truncate_after(Some(list[some].log_id)).await.unwrap();
                    (next, term) = (list[some].log_id.index + 1, term + 1);
                }
                1 if !list.is_empty() => {
                    let last = list.drain(..=some).next_back().unwrap();
                    voter.snapshot(std::slice::from_ref(&last)).await;
                    voter.log.purge(last.log_id).await.unwrap();
                }
                2 => voter = voter.restart().await,
                3..6 => voter.store.disk.store(Vec::new()).await.unwrap(),
                _ => {
                    list.push(set(term, next, random.random_range(0..200_000)));
                    voter.log.append(list.last().cloned(), IOFlushed::noop()).await.unwrap();
                    next += 1;
                }
            }
            let range = random.random_range(0..=next)..random.random_range(next / 2..next + 3);
            let expected = list.iter().filter(|entry| range.contains(&entry.log_id.index));
            let found: Vec<Entry> =
                voter.log.entries_stream(range.clone()).await.try_collect().await.unwrap();
            assert!(found.iter().eq(expected), "{range:?}");
            assert!(voter.entries().await == list);
        }
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_batch_is_limited_by_bytes_and_has_at_least_one_entry() {
    on_both_disks(async |location| {
        let mut voter = Running::start(&location, 1).await;
        let sizes = [2_000_000, 500_000, 500_000, 500_000, 500_000, 10, 400_000, 400_000, 400_000];
        voter.append((0..).zip(sizes).map(|(position, bytes)| set(1, position, bytes))).await;
        for _ in ["partly from memory", "from the disk"] {
            for (start, count) in [(0, 1), (1, 3), (3, 4), (4, 4), (7, 2)] {
                let batch = voter.log.limited_get_log_entries(start, 9).await.unwrap();
                assert_eq!((batch[0].log_id.index, batch.len()), (start, count));
                assert!(count == 1 || batch.encode().len() < 1536 * 1024);
            }
            voter = voter.restart().await;
        }
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn salvage_applies_all_entries_to_the_snapshot() {
    on_both_disks(async |location| {
        let store = open(&location, 1).await.unwrap();
        assert!(store.salvage().await.unwrap().is_none());
        store.close().await;
        let (mut voter, entries) = (Running::start(&location, 1).await, history(8));
        assert_eq!(voter.store.salvage().await.unwrap().unwrap().0, (0, 0));
        voter.append(entries.iter().cloned().chain([set(2, 8, 1)])).await;
        voter.snapshot(&entries[..6]).await;
        voter.log.purge(id(1, 4)).await.unwrap();
        let (last, state) = voter.store.salvage().await.unwrap().unwrap();
        assert_eq!((last, state.index()), ((2, 8), 1008));
        assert_eq!(keys(&state), ["k4", "k5", "k6", "k7", "k8"]);
        assert_eq!(voter.machine.read(keys), ["k4", "k5"]);
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_reset_forgets_everything_for_good() {
    on_both_disks(async |location| {
        let mut voter = Running::start(&location, 1).await;
        voter.append(history(6)).await;
        voter.snapshot(&history(6)).await;
        let store = voter.store.reset(VoterId(2)).await.unwrap();
        assert_eq!((store.id(), store.founding()), (VoterId(2), None));
        store.close().await;
        let mut voter = Running::start(&location, 3).await;
        assert_eq!((voter.store.id(), voter.entries().await), (VoterId(2), vec![]));
        assert!(voter.applier.get_current_snapshot().await.unwrap().is_none());
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn an_installed_snapshot_outlasts_an_older_one_and_the_entries_before_it() {
    let mut leader = Running::start(&Location::Memory(MemoryDisk::default()), 2).await;
    let newer = leader.snapshot(&history(7)).await;
    on_both_disks(async |location| {
        let mut voter = Running::start(&location, 1).await;
        voter.append(history(4).into_iter().chain([set(5, 4, 1)])).await;
        voter.apply(&history(4)).await;
        let mut older = voter.applier.get_snapshot_builder().await;
        voter.applier.install_snapshot(&newer.meta, newer.snapshot.clone()).await.unwrap();
        older.build_snapshot().await.unwrap();
        let unreadable = SnapshotData::new(vec![0xff; 3]);
        assert!(voter.applier.install_snapshot(&newer.meta, unreadable).await.is_err());

        let mut voter = voter.restart().await;
        assert_eq!(voter.machine.read(keys), ["k4", "k5", "k6"]);
        assert_eq!((voter.log.last(), voter.entries().await), (Some(id(1, 6)), vec![]));
        voter.append([set(6, 7, 1)]).await;
    })
    .await;
}
