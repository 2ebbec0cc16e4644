//! Tests of replicas among themselves, in virtual time.

use futures_util::FutureExt;
use futures_util::future::join_all;
use tokio::time::{Instant, sleep, timeout};

use super::rig::{HEARTBEAT, Rig, Sent, set, until, voter};
use super::*;
use crate::cluster::Lane;

const NO_SNAPSHOTS: u64 = 1_000_000;

/// The two other founders.
fn others(leader: u64) -> [u64; 2] {
    [(leader + 1) % 3, (leader + 2) % 3]
}

#[test]
fn one_seed_gives_one_history() {
    let history = |seed| -> Vec<Sent> {
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        runtime.enable_time().start_paused(true).build().unwrap().block_on(async {
            let rig = Rig::found(seed, 8).await;
            for round in 0..4 {
                let leader = rig.leader().await;
                rig.crash(leader);
                join_all((0..12).map(async |value| rig.write("key", &[round, value]).await)).await;
                rig.start(leader).await;
                assert!(rig.replica(rig.leader().await).confirm().await.is_some());
                sleep(HEARTBEAT * 5).await;
            }
            rig.take_sent()
        })
    };
    let first = history(1);
    assert!(first.len() > 100);
    assert!((0..3).all(|_| history(1) == first));
    assert!(history(2) != first);
}

#[tokio::test(start_paused = true)]
async fn a_crashed_leader_is_replaced_in_about_a_second_and_sooner_with_a_hint() {
    let rig = Rig::found(1, NO_SNAPSHOTS).await;
    let mut times = [Vec::new(), Vec::new()];
    for round in 0..20 {
        let (leader, began) = (rig.leader().await, Instant::now());
        rig.crash(leader);
        if round % 2 == 1 {
            sleep(HEARTBEAT * (LEASE + 1)).await;
            rig.replica(others(leader)[0]).campaign().await;
        }
        rig.write("key", &[round]).await;
        times[round as usize % 2].push(began.elapsed());
        rig.start(leader).await;
        sleep(HEARTBEAT * 5).await;
        assert_eq!(rig.read(leader, "key"), Some(vec![round]));
    }
    times.iter_mut().for_each(|times| times.sort());
    assert!(times[0][5] < HEARTBEAT * 12 && times[1][9] < HEARTBEAT * 8, "{times:?}");
}

#[tokio::test(start_paused = true)]
async fn a_false_suspicion_a_returning_follower_and_a_restart_cause_no_election() {
    let rig = Rig::found(2, NO_SNAPSHOTS).await;
    let leader = rig.leader().await;
    let (term, [one, other]) = (rig.replica(leader).leading(), others(leader));
    rig.replica(one).campaign().await;
    rig.isolate(one);
    sleep(HEARTBEAT * 50).await;
    rig.heal();
    sleep(HEARTBEAT * 5).await;
    rig.crash(other);
    sleep(HEARTBEAT * 50).await;
    rig.start(other).await;
    sleep(HEARTBEAT * 20).await;
    assert_eq!(rig.replica(leader).leading(), term);
    assert!([one, other].iter().all(|&at| Some(rig.replica(at).status().term) == term));
}

#[tokio::test(start_paused = true)]
async fn a_lost_heartbeat_does_not_hold_up_the_next() {
    let rig = Rig::found(16, NO_SNAPSHOTS).await;
    let leader = rig.leader().await;
    let follower = others(leader)[0];
    rig.cut(leader, follower);
    sleep(HEARTBEAT * 2).await;
    rig.heal();

    for _ in 0..30 {
        assert!(rig.replica(follower).knows_leader());
        sleep(HEARTBEAT).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_restarted_leader_needs_a_new_term() {
    let rig = Rig::found(3, NO_SNAPSHOTS).await;
    let leader = rig.leader().await;
    let term = rig.replica(leader).leading();
    rig.crash(leader);
    rig.start(leader).await;
    let status = rig.replica(leader).status();
    assert_eq!((status.leads, status.leader, status.voters.len()), (false, None, 3));
    assert!(rig.replica(rig.leader().await).leading() > term);
}

#[tokio::test(start_paused = true)]
async fn a_write_is_unknown_once_it_is_in_a_log_and_refused_before() {
    let rig = Rig::found(4, NO_SNAPSHOTS).await;
    let old = rig.leader().await;
    let (replica, follower) = (rig.replica(old), rig.replica(others(old)[0]));
    assert_eq!(follower.propose(set("refused", b"")).await, Err(RaftError::NotLeader));
    assert_eq!(follower.confirm().await, None);
    rig.isolate(old);
    let meanwhile = async {
        assert_eq!(replica.confirm().await, None);
        until(|| replica.leading().is_none()).await;
        assert_eq!(replica.propose(set("refused", b"")).await, Err(RaftError::NotLeader));
        rig.write("new", b"").await;
        rig.heal();
    };
    let (appended, ()) = tokio::join!(biased; replica.propose(set("lost", b"")), meanwhile);
    assert_eq!(appended, Err(RaftError::Unknown));
    until(|| rig.read(old, "new").is_some()).await;
    assert_eq!((rig.read(old, "refused"), rig.read(old, "lost")), (None, None));
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_hears_nobody_lets_the_others_elect() {
    let rig = Rig::found(5, NO_SNAPSHOTS).await;
    let deaf = rig.leader().await;
    others(deaf).into_iter().for_each(|from| rig.cut(from, deaf));
    assert!(until(|| rig.leading().is_some_and(|it| it != deaf)).await < HEARTBEAT * 40);
}

#[tokio::test(start_paused = true)]
async fn concurrent_writes_and_reads_share_their_messages() {
    let rig = Rig::found(6, NO_SNAPSHOTS).await;
    let leader = rig.replica(rig.leader().await);
    rig.take_sent();
    let terms = join_all((0..100).map(|_| leader.confirm())).await;
    assert!(terms.iter().all(|term| term.is_some() && *term == leader.leading()));
    let reads = rig.take_sent();
    assert!(reads.iter().filter(|sent| sent.lane == Lane::Heartbeats).count() <= 6, "{reads:?}");
    join_all((0..100).map(|_| rig.write("key", b""))).await;
    assert!(rig.take_sent().len() <= 10);
}

#[tokio::test(start_paused = true)]
async fn large_entries_and_a_snapshot_arrive_in_parts() {
    for snapshot_entries in [NO_SNAPSHOTS, 2] {
        let rig = Rig::found(7, snapshot_entries).await;
        let absent = others(rig.leader().await)[0];
        rig.crash(absent);
        let value = vec![7; 200_000];
        for key in 0..12 {
            rig.write(&key.to_string(), &value).await;
        }
        sleep(HEARTBEAT * 20).await;
        let wasted = rig.take_sent().into_iter().filter(|sent| sent.to == absent);
        assert!(wasted.filter(|sent| sent.message.len() > 1000).count() <= 2);
        rig.start(absent).await;
        until(|| (0..12).all(|key| rig.read(absent, &key.to_string()).as_ref() == Some(&value)))
            .await;
        let parts = rig.take_sent().into_iter().filter(|sent| sent.message[0] == 4).count();
        assert_eq!(parts >= 4, snapshot_entries == 2);
    }
}

#[tokio::test(start_paused = true)]
async fn a_snapshot_resumes_at_the_part_whose_reply_was_lost() {
    let rig = Rig::found(7, 2).await;
    let leader = rig.leader().await;
    let absent = others(leader)[0];
    rig.crash(absent);
    for key in 0..12 {
        rig.write(&key.to_string(), &vec![7; 200_000]).await;
    }
    sleep(HEARTBEAT * 20).await;
    rig.take_sent();

    let new_parts = || rig.take_sent().into_iter().filter(|sent| sent.message[0] == 4).count();
    let mut parts = 0;
    rig.start(absent).await;
    for _ in 0..10_000 {
        parts += new_parts();
        if parts >= 3 {
            break;
        }
        sleep(HEARTBEAT / 100).await;
    }
    rig.cut(absent, leader);
    sleep(HEARTBEAT * 100).await;
    rig.heal();

    until(|| rig.read(absent, "11").is_some()).await;
    assert_eq!((parts, new_parts()), (3, 3), "of five parts, only the third is repeated");
}

#[tokio::test(start_paused = true)]
async fn a_command_that_fits_in_no_message_is_refused() {
    let rig = Rig::found(8, NO_SNAPSHOTS).await;
    let refused = rig.replica(rig.leader().await).propose(set("key", &[0; 3_000_000])).await;
    assert!(matches!(refused, Ok(Err(Error::Invalid { .. }))));
    rig.write("key", b"small").await;
}

#[tokio::test(start_paused = true)]
async fn entries_are_not_sent_again_and_again_to_a_stalled_disk() {
    let rig = Rig::found(9, NO_SNAPSHOTS).await;
    let slow = others(rig.leader().await)[0];
    rig.disk(slow).set_condition(false, true);
    rig.write("key", &[1; 10_000]).await;
    sleep(HEARTBEAT * 200).await;
    rig.disk(slow).set_condition(false, false);
    rig.write("later", b"").await;
    until(|| rig.read(slow, "later").is_some()).await;
    let large = |sent: &&Sent| sent.to == slow && sent.message.len() > 10_000;
    assert!(rig.take_sent().iter().filter(large).count() <= 2);
}

#[tokio::test(start_paused = true)]
async fn a_follower_whose_log_has_shrunk_is_reported_and_does_not_count() {
    let rig = Rig::found(10, NO_SNAPSHOTS).await;
    let leader = rig.leader().await;
    let (replica, [shrunk, other]) = (rig.replica(leader), others(leader));
    let copy = rig.disk(shrunk).copy();
    rig.write("key", b"1").await;
    until(|| rig.read(shrunk, "key").is_some()).await;
    rig.crash(shrunk);
    rig.disk(shrunk).roll_back(&copy);
    rig.start(shrunk).await;
    until(|| replica.status().progress.iter().any(|it| it.rolled_back)).await;
    assert!(replica.status().progress.iter().all(|it| it.rolled_back == (it.id.0 == shrunk)));
    rig.write("key", b"2").await;
    rig.crash(other);
    assert!(timeout(HEARTBEAT * 10, replica.propose(set("key", b"3"))).await.is_err());
    assert_eq!((replica.leading(), replica.status().failure), (None, None));
}

#[tokio::test(start_paused = true)]
async fn learners_take_the_place_of_voters_even_of_the_leader() {
    let rig = Rig::found(11, 4).await;
    let old = rig.leader().await;
    let (leader, kept) = (rig.replica(old), others(old)[0]);
    rig.write("key", b"1").await;
    assert_eq!(rig.replica(kept).add_learner(&voter(3)).await, Err(RaftError::NotLeader));
    let change = leader.next_change();
    leader.add_learner(&voter(3)).await.unwrap();
    leader.add_learner(&voter(4)).await.unwrap();
    assert_eq!(change.now_or_never(), Some(()));
    leader.remove_learner(VoterId(4)).await.unwrap();
    assert_eq!(leader.status().learners, [voter(3)]);
    rig.start(3).await;
    leader.set_voters(&[VoterId(kept), VoterId(3)]).await.unwrap();
    assert_eq!(leader.status().applied, leader.status().voters_position);
    assert_eq!(leader.add_learner(&voter(4)).await, Err(RaftError::NotLeader));
    assert!(until(|| rig.leading().is_some_and(|it| it != old)).await < HEARTBEAT * 3);
    rig.write("key", b"2").await;
    until(|| rig.read(3, "key") == Some(b"2".to_vec())).await;
    let status = rig.replica(3).status();
    assert_eq!((status.voters, status.learners), (vec![voter(kept), voter(3)], vec![]));
}

#[tokio::test(start_paused = true)]
async fn a_later_leader_finishes_a_joint_change() {
    let rig = Rig::found(12, NO_SNAPSHOTS).await;
    let old = rig.leader().await;
    rig.replica(old).add_learner(&voter(3)).await.unwrap();
    rig.start(3).await;
    // The old and the new voters have majorities without a common voter, so this takes two steps.
    let [one, other] = others(old);
    let goal = [one, other, 3].map(VoterId);
    assert_eq!(rig.replica(old).set_voters(&goal).now_or_never(), None);
    sleep(HEARTBEAT).await;
    rig.crash(old);
    let leader = rig.replica(rig.leader().await);
    assert!(leader.confirm().await.is_some());
    assert!(leader.status().is_joint);
    leader.finish_joint().await.unwrap();
    until(|| !leader.status().is_joint && leader.status().voters.len() == 3).await;
}

#[tokio::test(start_paused = true)]
async fn a_leader_hands_over_to_a_voter_that_answers_and_stops() {
    let rig = Rig::found(13, NO_SNAPSHOTS).await;
    let old = rig.leader().await;
    let (leader, [dead, next]) = (rig.replica(old), others(old));
    rig.crash(dead);
    sleep(HEARTBEAT * 10).await;
    leader.hand_over().await;
    assert!(until(|| rig.leading() == Some(next)).await < HEARTBEAT);
    leader.stop().await;
    assert_eq!(leader.propose(set("key", b"")).await, Err(RaftError::NotLeader));
    assert_eq!((leader.confirm().await, leader.status().failure), (None, None));
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_retires_does_not_campaign_when_its_invitation_is_lost() {
    let rig = Rig::found(17, NO_SNAPSHOTS).await;
    let old = rig.leader().await;
    let term = rig.replica(old).status().term;
    rig.isolate(old);
    rig.replica(old).retire().await;
    sleep(HEARTBEAT * 30).await;

    assert_eq!(rig.replica(old).status().term, term);
    assert!(rig.leading().is_some_and(|leader| leader != old));
}

#[tokio::test(start_paused = true)]
async fn an_error_of_the_disk_stops_one_replica_and_is_reported() {
    let rig = Rig::found(14, NO_SNAPSHOTS).await;
    let old = rig.leader().await;
    let leader = rig.replica(old);
    sleep(HEARTBEAT).await;
    let change = leader.next_change();
    rig.disk(old).set_condition(true, false);
    assert_eq!(leader.propose(set("key", b"")).await, Err(RaftError::Unknown));
    change.await;
    let status = leader.status();
    assert!(status.failure.as_ref().is_some_and(|it| !it.contains("LogId")), "{status:?}");
    assert!(!status.leads && status.leader.is_none(), "{status:?}");
    rig.write("key", b"").await;
    leader.stop().await;
}

/// Such a message may be well formed and do harm, but must not crash the process.
#[tokio::test(start_paused = true)]
async fn no_message_with_one_wrong_byte_stops_a_replica() {
    let rig = Rig::found(15, 4).await;
    let old = rig.leader().await;
    let target = others(old)[0];
    let early = rig.disk(target).copy();
    rig.isolate(target);
    join_all((0..8).map(|_| rig.write("k", b""))).await;
    sleep(HEARTBEAT * 30).await;
    rig.heal();
    until(|| rig.read(target, "k").is_some()).await;
    rig.replica(old).hand_over().await;
    sleep(HEARTBEAT * 2).await;
    let sent = rig.take_sent().into_iter().filter(|sent| sent.to == target);
    let kinds: BTreeMap<_, _> = sent.map(|it| ((it.message[0], it.message.len()), it)).collect();
    let late = rig.disk(target).copy();
    rig.isolate(target);
    let mut answered = 0;
    for (disk, Sent { message, .. }) in kinds.values().flat_map(|it| [(&early, it), (&late, it)]) {
        rig.crash(target);
        rig.disk(target).roll_back(disk);
        rig.start(target).await;
        let replica = rig.replica(target);
        for (at, change) in (0..message.len()).rev().flat_map(|at| [(at, 1), (at, 255)]) {
            let mut wrong = message.clone();
            wrong[at] = wrong[at].wrapping_add(change);
            let answer = timeout(HEARTBEAT * 100, replica.answer(&wrong, |_| true)).await;
            let answer =
                answer.unwrap_or_else(|_| panic!("no answer after byte {at} of {wrong:?}"));
            answered += usize::from(answer.is_some());
            let running = replica.shared.raft.is_initialized().await;
            assert!(running.is_ok(), "{running:?} after byte {at} of {wrong:?}");
        }
    }
    assert!(answered > 100);
}
