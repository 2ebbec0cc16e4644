//! Tests of replicas whose disks pause.

use futures_util::future::join_all;
use tokio::time::{sleep, timeout};

use super::rig::{HEARTBEAT, Rig, set, until};
use super::*;

const NO_SNAPSHOTS: u64 = 1_000_000;

fn stall(rig: &Rig, numbers: impl IntoIterator<Item = u64>, stalled: bool) {
    numbers.into_iter().for_each(|number| rig.disk(number).set_condition(false, stalled));
}

#[tokio::test(start_paused = true)]
async fn an_early_answer_confirms_the_leader_and_no_entry() {
    let rig = Rig::found(1, NO_SNAPSHOTS).await;
    sleep(HEARTBEAT).await;
    let old = rig.leader().await;
    let (leader, followers) = (rig.replica(old), [(old + 1) % 3, (old + 2) % 3]);
    let before = leader.status();
    // The leader has the entry on its disk, so one wrong answer would commit it.
    stall(&rig, followers, true);
    assert!(timeout(HEARTBEAT * 100, leader.propose(set("key", b"1"))).await.is_err());
    assert_eq!(leader.confirm().await, Some(before.term));
    let status = leader.status();
    assert!(status.progress.iter().all(|it| it.matched == before.last), "{status:?}");
    assert!(status.progress.iter().all(|it| it.silence > Some(HEARTBEAT * 90)), "{status:?}");
    assert_eq!(status.applied, before.applied);

    stall(&rig, followers, false);
    until(|| rig.read(old, "key").is_some()).await;
    assert_eq!(leader.leading(), Some(before.term));
}

#[tokio::test(start_paused = true)]
async fn a_follower_confirms_no_leader_before_its_vote_is_durable() {
    let rig = Rig::found(2, NO_SNAPSHOTS).await;
    let first = rig.leader().await;
    let [second, slow] = [(first + 1) % 3, (first + 2) % 3];
    stall(&rig, [slow], true);
    rig.write("key", b"1").await;
    rig.isolate(slow);
    sleep(HEARTBEAT * 10).await;
    rig.replica(first).hand_over().await;
    until(|| rig.leading() == Some(second)).await;
    rig.heal();
    rig.crash(first);
    sleep(HEARTBEAT * 10).await;
    for _ in 0..5 {
        assert_eq!(rig.replica(second).confirm().await, None);
    }
}

#[tokio::test(start_paused = true)]
async fn a_follower_that_has_voted_again_does_not_confirm_its_former_leader() {
    let rig = Rig::found(3, NO_SNAPSHOTS).await;
    let old = rig.leader().await;
    let [other, slow] = [(old + 1) % 3, (old + 2) % 3];
    stall(&rig, [slow], true);
    rig.write("key", b"1").await;
    let term = rig.replica(old).status().term;
    rig.isolate(old);
    until(|| rig.replica(other).status().term > term).await;
    sleep(HEARTBEAT * 10).await;
    // Now the later vote is in the memory of `slow`, and the earlier one on its disk.
    rig.heal();
    rig.isolate(other);
    for _ in 0..20 {
        assert_eq!(rig.replica(old).confirm().await, None);
        sleep(HEARTBEAT).await;
    }
}

#[tokio::test(start_paused = true)]
async fn disks_that_pause_and_resume_at_slightly_different_times_keep_the_leader() {
    let rig = Rig::found(4, NO_SNAPSHOTS).await;
    let old = rig.leader().await;
    let (term, followers) = (rig.replica(old).leading(), [(old + 1) % 3, (old + 2) % 3]);
    for beats in 40..45 {
        stall(&rig, [old], true);
        rig.write("key", b"").await;
        stall(&rig, followers, true);
        sleep(HEARTBEAT * beats).await;
        stall(&rig, followers, false);
        sleep(HEARTBEAT * 5).await;
        stall(&rig, [old], false);
        sleep(HEARTBEAT * 10).await;
        assert_eq!(rig.replica(old).leading(), term);
    }
}

#[tokio::test(start_paused = true)]
async fn a_flood_of_writes_during_a_pause_is_refused_before_it_stops_the_heartbeats() {
    let rig = Rig::found(5, NO_SNAPSHOTS).await;
    let leader = rig.replica(rig.leader().await);
    let (term, large) = (leader.leading(), set("key", &vec![0; 500_000]));
    stall(&rig, 0..3, true);
    let write = async |at: u32| {
        sleep(HEARTBEAT / 10 * at).await;
        timeout(HEARTBEAT * 10, leader.propose(large.clone())).await.ok()
    };
    let outcomes = join_all((0..80).map(write)).await;
    assert_eq!((&outcomes[0], &outcomes[79]), (&None, &Some(Err(RaftError::NotLeader))));
    assert_eq!(leader.confirm().await, term);
}

#[tokio::test(start_paused = true)]
async fn a_leader_without_a_majority_keeps_no_copy_fresh() {
    let rig = Rig::found(6, NO_SNAPSHOTS).await;
    let old = rig.leader().await;
    let [hears, other] = [(old + 1) % 3, (old + 2) % 3];
    sleep(HEARTBEAT * 5).await;
    assert!(rig.replica(hears).age().is_some_and(|age| age <= HEARTBEAT * 2));
    rig.isolate(other);
    rig.cut(hears, old);
    sleep(HEARTBEAT * 100).await;
    for replica in [old, hears, other].map(|number| rig.replica(number)) {
        assert!(replica.age() > Some(HEARTBEAT * 90) && !replica.knows_leader());
    }
}
