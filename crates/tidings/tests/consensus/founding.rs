//! How a log comes to be, and that a cluster gets only one.

use std::time::Duration;

use tidings::watch::Alarm;
use tidings_consensus::Error;
use tidings_consensus::model::Prefix;
use tokio::time::timeout;

use crate::consensus::cluster::{Cluster, VOTERS, blocked, bytes, conflict, names, pass};

#[tokio::test(start_paused = true)]
async fn init_founds_the_log_and_a_second_one_changes_nothing() {
    let cluster = Cluster::unfounded(1).await;
    assert_eq!(cluster.try_set("x", "s/k", "v").await, Err(Error::NoLog));
    let status = cluster.on("x").init(names(&["c", "a", "b"]), false).await.unwrap();
    assert_eq!(status.prefixes, [Prefix { bytes: bytes("s/"), open: true }]);
    assert!(status.leader.is_some() && status.voters.len() == 3, "{status:?}");
    cluster.set("x", "s/kept", "1").await;
    let before = cluster.on("x").directory();
    for (on, voters) in [("x", &VOTERS[..]), ("b", &VOTERS), ("c", &["c"])] {
        let reason = conflict(cluster.on(on).init(names(voters), false).await);
        assert!(reason.contains(&status.log.to_string()), "{reason}");
    }
    pass(10).await;
    for name in ["a", "b", "c", "x"] {
        assert_eq!(cluster.on(name).directory(), before);
        cluster.check_works(name).await;
    }
    assert_eq!(cluster.alarms(), []);
}

#[tokio::test(start_paused = true)]
async fn init_names_a_member_that_is_absent_or_cannot_vote() {
    let mut cluster = Cluster::unfounded(2).await;
    for (voter, expected) in [("x", "\"x\" cannot vote"), ("nobody", "\"nobody\" is no member")] {
        let refused = cluster.on("a").init(names(&["a", "b", voter]), false).await.unwrap_err();
        assert!(refused.to_string().contains(expected), "{refused}");
    }
    cluster.network.crash("x");
    for expected in ["\"x\" does not answer", "\"x\" has failed"] {
        let reason = blocked(cluster.on("a").init(names(&VOTERS), false).await);
        assert!(reason.contains(expected), "{reason}");
        pass(15).await;
    }
    assert_eq!(cluster.on("a").directory(), None);
    cluster.start("x").await;
    pass(3).await;
    cluster.on("a").init(names(&VOTERS), false).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn an_init_that_is_interrupted_at_any_moment_resumes() {
    let mut interrupted = 0;
    for milliseconds in (10..).step_by(12) {
        let cluster = Cluster::unfounded(milliseconds).await;
        let first = cluster.on("x").init(names(&VOTERS), false);
        if let Ok(finished) = timeout(Duration::from_millis(milliseconds), first).await {
            finished.unwrap();
            break;
        }
        interrupted += 1;
        // Only a call that had opened the prefix was complete.
        if let Err(refused) = cluster.on("b").init(names(&VOTERS), false).await {
            conflict::<()>(Err(refused));
        }
        cluster.set("a", "s/kept", "1").await;
        cluster.check_works("x").await;
        assert_eq!(cluster.alarms(), [], "after {milliseconds} ms");
    }
    assert!(interrupted > 5, "{interrupted}");
}

#[tokio::test(start_paused = true)]
async fn two_inits_at_once_give_at_most_one_log() {
    for (seed, others) in (0..6).zip([&VOTERS[..], &["c", "d", "e"], &["d", "e"]].iter().cycle()) {
        let mut cluster = Cluster::unfounded(seed).await;
        cluster.start("d").await;
        cluster.start("e").await;
        pass(2).await;
        let (first, second) = tokio::join!(
            biased;
            cluster.on("x").init(names(&VOTERS), false),
            cluster.on("e").init(names(others), false),
        );
        let log = match (first, second) {
            (Ok(first), Ok(second)) => Some(first.log).filter(|log| *log == second.log).unwrap(),
            (Ok(status), Err(_)) | (Err(_), Ok(status)) => status.log,
            _ => cluster.on("x").init(names(&VOTERS), false).await.unwrap().log,
        };
        pass(2).await;
        for name in ["a", "b", "c", "d", "e", "x"] {
            assert_eq!(cluster.on(name).directory().unwrap().founding.log, log, "seed {seed}");
        }
        assert_eq!(cluster.alarms(), [], "seed {seed}");
    }
}

#[tokio::test(start_paused = true)]
async fn nodes_keep_their_log_when_they_meet_another() {
    let mut cluster = Cluster::founded(3).await;
    let apart = cluster.network.node("d").join(["d:7946"]).data_dir("data").voter().strong("s/");
    cluster.start_with("d", apart).await;
    cluster.node("d").joined().await.unwrap();
    let foreign = cluster.on("d").init(names(&["d"]), false).await.unwrap().log;
    cluster.set("d", "s/kept", "other").await;
    let own = cluster.status().await.log;

    cluster.node("d").join([cluster.node("a").addr()]).await.unwrap();
    for log in [foreign, own] {
        cluster.until_alarm(Alarm::ConsensusForeignLog { log: log.to_string() }).await;
    }
    // Gossip has both records now, so only the node's own file says which came first.
    for (name, log) in [("x", own), ("d", foreign)] {
        cluster.network.crash(name);
        cluster.start(name).await;
        assert_eq!(cluster.on(name).directory().unwrap().founding.log, log);
    }
    pass(3).await;
    cluster.check_works("x").await;
    assert_eq!(cluster.get("d", "s/kept").await.unwrap().as_deref(), Some("other"));
    let reason = conflict(cluster.on("x").set_voters(names(&["a", "b", "d"])).await);
    assert!(reason.contains("belongs to another Raft log"), "{reason}");
}
