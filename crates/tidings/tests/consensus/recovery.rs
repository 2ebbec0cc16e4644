//! Backups, and the successor of a log that has lost its quorum.

use std::pin::pin;
use std::task::{Context, Waker};

use tidings_consensus::Error;
use tidings_consensus::model::{Failure, Transacted};

use crate::consensus::cluster::{Cluster, VOTERS, bytes, conflict, names, pass, until};

#[tokio::test(start_paused = true)]
async fn a_backup_replaces_a_working_log_only_by_force_and_a_damaged_one_never() {
    let cluster = Cluster::founded(1).await;
    let (backup, old) = (cluster.on("x").backup().await.unwrap(), cluster.status().await.log);
    cluster.set("x", "s/late", "v").await;
    let recover = |file: &[u8], force| cluster.on("x").recover(names(&VOTERS), file.into(), force);
    assert!(conflict(recover(&backup, false).await).contains("has a quorum"));
    for damaged in [&backup[..backup.len() - 1], &[], b"{}"] {
        assert!(matches!(recover(damaged, true).await, Err(Error::Invalid { .. })));
    }
    assert_eq!(cluster.get("x", "s/late").await.unwrap().as_deref(), Some("v"));

    assert_eq!(recover(&backup, true).await.unwrap().status.predecessors, [old]);
    cluster.until_healthy(&VOTERS).await;
    cluster.check_works("a").await;
    assert_eq!(cluster.get("x", "s/late").await, Ok(None));
}

#[tokio::test(start_paused = true)]
async fn a_slow_recovery_succeeds_although_the_old_leader_takes_a_voter_back() {
    let cluster = Cluster::founded(1).await;
    let backup = cluster.on("x").backup().await.unwrap();
    let first = cluster.voters()["a"];
    let mut recover = pin!(cluster.on("x").recover(names(&VOTERS), backup.to_vec(), true));
    // It takes one step at a time, until the old log has a new id for the first voter.
    while cluster.voters()["a"] == first {
        assert!(recover.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());
        pass(3).await;
    }
    assert!(cluster.on("x").directory().unwrap().founding.predecessors.is_empty());
    recover.await.unwrap();
    cluster.until_healthy(&VOTERS).await;
    cluster.check_works("a").await;
}

#[tokio::test(start_paused = true)]
async fn a_survivor_is_salvaged_and_tokens_rise_once_locks_are_granted_again() {
    let mut cluster = Cluster::founded(2).await;
    let token = cluster.acquire("s/lock").await.unwrap();
    let (survivor, lost) = cluster.roles().await;
    lost.iter().for_each(|name| cluster.network.crash(name));
    cluster.start("d").await;
    pass(15).await;
    assert!(matches!(cluster.on("x").backup().await, Err(Error::NoQuorum { .. })));
    let (source, file) = cluster.on("x").salvage().await.unwrap();
    assert_eq!(source, survivor);
    let recovered = cluster.on("x").recover(names(&[survivor, "d"]), file, false).await.unwrap();
    assert!(recovered.sessions_ended == 1 && recovered.kept_until >= token, "{recovered:?}");
    cluster.check_works("x").await;

    let Err(Transacted::Failed(failed)) = cluster.acquire("s/lock").await else {
        panic!("the old holder may still be at work");
    };
    assert_eq!(failed[0].why, Failure::Delayed);
    pass(recovered.locks_withheld.as_secs() + 1).await;
    assert!(cluster.acquire("s/lock").await.unwrap() > token);
}

#[tokio::test(start_paused = true)]
async fn old_voters_that_return_abandon_their_log() {
    let mut cluster = Cluster::founded(3).await;
    let backup = cluster.on("x").backup().await.unwrap();
    VOTERS.iter().for_each(|name| cluster.network.crash(name));
    cluster.start("d").await;
    pass(15).await;
    let log = cluster.on("x").recover(names(&["d"]), backup, false).await.unwrap().status.log;
    cluster.set("x", "s/new", "v").await;

    for name in VOTERS {
        cluster.start(name).await;
    }
    for name in VOTERS {
        let follows = async || cluster.on(name).directory().unwrap().founding.log == log;
        until("it follows the successor", follows).await;
        assert_eq!(cluster.get(name, "s/new").await.unwrap().as_deref(), Some("v"));
        until("it has no copy", async || cluster.on(name).counters().voter.is_none()).await;
    }
    cluster.on("x").set_voters(names(&VOTERS)).await.unwrap();
    cluster.until_healthy(&VOTERS).await;
    cluster.check_works("a").await;
    assert!(cluster.alarms().iter().all(|alarm| alarm.name() != "consensus_foreign_log"));
}

#[tokio::test(start_paused = true)]
async fn only_another_recovery_finishes_one_that_was_interrupted() {
    let cluster = Cluster::founded(30).await;
    cluster.set("x", "s/k", "saved").await;
    let backup = cluster.on("x").backup().await.unwrap();
    let is_closing = |on: &str| {
        let directory = cluster.on(on).directory().unwrap();
        directory.prefixes.first().is_some_and(|prefix| !prefix.open)
    };
    let closed = async {
        while !is_closing("x") {
            cluster.on("x").next_places().await;
        }
    };
    tokio::select! {
        biased;
        () = closed => {}
        ended = cluster.on("x").recover(names(&VOTERS), backup.clone(), true) => panic!("{ended:?}"),
    }
    pass(2).await;
    for refused in [
        cluster.on("a").add_prefix(bytes("s/"), false).await.map(drop),
        cluster.on("a").cancel_prefix(bytes("s/")).await,
        cluster.on("a").backup().await.map(drop),
        cluster.on("a").salvage().await.map(drop),
        cluster.get("b", "s/k").await.map(drop),
    ] {
        let reason = refused.unwrap_err().to_string();
        assert!(reason.starts_with("a recovery is unfinished"), "{reason}");
    }
    cluster.on("a").recover(names(&VOTERS), backup, false).await.unwrap();
    assert_eq!(cluster.get("b", "s/k").await.unwrap().as_deref(), Some("saved"));
}
