//! Disks that pause: all at once, as shared storage does, or one alone.

use std::time::Duration;

use tidings::watch::Alarm;
use tidings_consensus::Error;
use tokio::time::{Instant, sleep};

use crate::consensus::cluster::{Cluster, VOTERS, pass, session, until};

#[tokio::test(start_paused = true)]
async fn while_all_disks_pause_only_writes_fail() {
    let cluster = Cluster::founded(1).await;
    let lock = cluster.node("x").strong().lock("s/held").await.unwrap();
    let id = cluster.on("x").create_session(session("x")).await.unwrap().id;
    let before = cluster.status().await;
    VOTERS.iter().for_each(|name| cluster.network.stall_disk(name));
    let writing = async {
        for on in ["x", "a", "b", "c"] {
            let began = Instant::now();
            let failed = cluster.try_set(on, "s/kept", "2").await;
            assert!(matches!(failed, Err(Error::OutcomeUnknown { .. })), "{failed:?}");
            assert!(began.elapsed() < Duration::from_secs(3));
        }
    };
    let reading = async {
        for on in ["x", "a", "b", "c"].repeat(10) {
            let began = Instant::now();
            assert_eq!(cluster.get(on, "s/kept").await.unwrap().as_deref(), Some("1"));
            cluster.on(on).renew_session(id).await.unwrap();
            assert!(began.elapsed() < Duration::from_millis(250));
            sleep(Duration::from_millis(250)).await;
        }
    };
    tokio::join!(biased; writing, reading);
    let during = cluster.status().await;
    let troubles = during.voters.iter().filter_map(|row| Some(row.trouble.as_ref()?.to_string()));
    assert_eq!(troubles.filter(|it| it.ends_with("s for its disk")).count(), 3, "{during:?}");
    assert!(during.remedy.unwrap().ends_with(r#"check the disks of "a", "b", "c""#));

    VOTERS.iter().for_each(|name| cluster.network.repair_disk(name));
    cluster.set("x", "s/kept", "3").await;
    cluster.until_healthy(&VOTERS).await;
    let after = cluster.status().await;
    assert_eq!((after.leader, after.term, after.remedy), (before.leader, before.term, None));
    assert!(!lock.is_lost());
}

#[tokio::test(start_paused = true)]
async fn a_power_cut_during_a_pause_loses_nothing_that_was_acknowledged_or_read() {
    for leader_flushes in [false, true] {
        let mut cluster = Cluster::founded(2).await;
        let lock = cluster.node("x").strong().lock("s/held").await.unwrap();
        let (leader, followers) = cluster.roles().await;
        let paused = VOTERS.into_iter().filter(|name| !leader_flushes || *name != leader);
        paused.for_each(|name| cluster.network.stall_disk(name));
        for _ in 0..2 {
            assert!(cluster.try_set("x", "s/kept", "2").await.is_err());
            assert_eq!(cluster.get("x", "s/kept").await.unwrap().as_deref(), Some("1"));
        }
        for name in VOTERS {
            cluster.network.crash(name);
            cluster.network.repair_disk(name);
        }
        for name in followers {
            cluster.start(name).await;
        }
        until("a read", async || cluster.get("x", "s/kept").await.is_ok()).await;
        let held = cluster.node("x").strong().get("s/held").await.unwrap();
        assert!(held.is_none_or(|held| held.token == Some(lock.token())));
        cluster.check_works("x").await;
        cluster.start(leader).await;
        cluster.until_healthy(&VOTERS).await;
        cluster.check_works(leader).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_leader_whose_disk_alone_hangs_is_replaced() {
    let cluster = Cluster::founded(3).await;
    let lock = cluster.node("x").strong().lock("s/held").await.unwrap();
    let (old, _) = cluster.roles().await;
    cluster.network.stall_disk(old);
    cluster.try_set("x", "s/k", "v").await.unwrap();
    pass(4).await;
    assert!(cluster.status().await.leader.is_some_and(|leader| leader != old));
    cluster.try_set(old, "s/k", "w").await.unwrap();
    cluster.until_alarm(Alarm::ConsensusVoterSilent { name: old.to_owned() }).await;
    assert!(!lock.is_lost());
    cluster.network.repair_disk(old);
    cluster.until_healthy(&VOTERS).await;
}

#[tokio::test(start_paused = true)]
async fn a_follower_whose_disk_hangs_is_reported_although_it_answers_heartbeats() {
    let cluster = Cluster::founded(4).await;
    let (_, [slow, _]) = cluster.roles().await;
    cluster.network.stall_disk(slow);
    cluster.try_set("x", "s/k", "v").await.unwrap();
    cluster.until_alarm(Alarm::ConsensusVoterSilent { name: slow.to_owned() }).await;
    let status = cluster.status().await;
    let troubled = status.voters.iter().filter(|row| row.trouble.is_some());
    assert_eq!(troubled.map(|row| &row.voter.name).collect::<Vec<_>>(), [slow]);
    assert_eq!(status.remedy, None);
}

#[tokio::test(start_paused = true)]
async fn an_election_that_waits_for_the_disks_is_no_reason_for_a_recovery() {
    let cluster = Cluster::founded(5).await;
    let (leader, followers) = cluster.roles().await;
    pass(2).await;
    followers.iter().for_each(|name| cluster.network.stall_disk(name));
    cluster.network.crash(leader);
    pass(6).await;
    let status = cluster.status().await;
    assert_eq!(status.leader, None);
    assert!(status.remedy.as_ref().unwrap().contains("check the disks of"), "{status:?}");
    followers.iter().for_each(|name| cluster.network.repair_disk(name));
    cluster.check_works("x").await;
}
