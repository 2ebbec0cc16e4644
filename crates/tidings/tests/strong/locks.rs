//! Locks and elections, with and without faults.

use tidings::strong::{Error, Lock};
use tidings_consensus::model::{Behavior, Operation, SessionSpec};
use tokio::time::Instant;

use super::*;

const KEY: &str = "s/lock";

#[tokio::test(start_paused = true)]
async fn a_lock_has_one_holder_and_outlasts_its_ttl_and_the_leader() {
    let cluster = Cluster::start(1).await;
    let (x, y) = (cluster.on("x"), cluster.on("y"));
    let lock = x.lock(KEY).value("mine").await.unwrap();
    assert!(x.try_lock(KEY).await.unwrap().is_none() && y.try_lock(KEY).await.unwrap().is_none());
    let entry = y.get(KEY).await.unwrap().unwrap();
    assert_eq!((&*entry.value, entry.token), (&b"mine"[..], Some(lock.token())));

    let waiting = tokio::spawn(y.lock(KEY).into_future());
    y.set(KEY, "a write is no release").await.unwrap();
    assert!(waits(22, lock.lost()).await);
    cluster.network.crash(cluster.roles().await.0);
    assert!(waits(5, lock.lost()).await && !waiting.is_finished());

    let token = lock.token();
    lock.release().await.unwrap();
    assert!(within(1, waiting).await.unwrap().unwrap().token() > token);
}

#[tokio::test(start_paused = true)]
async fn a_lock_passes_on_at_once_when_it_is_dropped_or_its_node_leaves() {
    let cluster = Cluster::start(2).await;
    drop(cluster.on("y").lock(KEY).await.unwrap());
    let lock = within(1, cluster.on("x").lock(KEY)).await.unwrap();
    let waiting = tokio::spawn(cluster.on("x").lock(KEY).into_future());
    sleep(seconds(1)).await;

    cluster.node("x").leave().await.unwrap();
    assert!(lock.is_lost());
    assert_eq!(waiting.await.unwrap().unwrap_err(), Error::Stopped);
    assert_eq!(cluster.sessions().await, 0);
    assert!(cluster.on("y").try_lock(KEY).await.unwrap().is_some());
    assert_eq!(cluster.on("x").lock("s/late").await.unwrap_err(), Error::Stopped);
}

#[tokio::test(start_paused = true)]
async fn a_lock_is_lost_when_its_key_is_deleted_or_its_node_stops() {
    let cluster = Cluster::start(3).await;
    let (x, y) = (cluster.on("x"), cluster.on("y"));
    let deleted = x.lock(KEY).await.unwrap();
    y.delete(KEY).await.unwrap();
    within(1, deleted.lost()).await;

    let next = x.lock(KEY).await.unwrap();
    let write = x.transaction().expect("s/k", Some(1)).holding(&deleted).set("s/k", "late");
    assert_eq!(write.commit().await, Err(Error::LockLost { key: KEY.to_owned() }));
    deleted.release().await.unwrap();
    x.transaction().holding(&next).set("s/k", "in time").commit().await.unwrap();

    cluster.node("x").stop().await;
    within(1, next.lost()).await;
    assert_eq!(x.lock(KEY).await.unwrap_err(), Error::Stopped);
    assert_eq!(next.release().await, Err(Error::Stopped));
}

/// Returns the new token, and when it was given out.
async fn fail_over(seed: u64, place: usize, fault: fn(&Network, &str)) -> (u64, Duration) {
    let cluster = Cluster::start(seed).await;
    let (leader, follower) = cluster.roles().await;
    let holder = [leader, follower, "x"][place];
    let old = cluster.on(holder).lock(KEY).await.unwrap();
    let waiting = tokio::spawn(cluster.on("y").lock(KEY).into_future());
    sleep(Duration::from_millis(seed * 137 % 1000)).await;

    let began = Instant::now();
    fault(&cluster.network, holder);
    within(3, old.lost()).await;
    assert!(!waiting.is_finished(), "seed {seed}: two holders, one of them {holder}");
    let new = within(15, waiting).await.unwrap().unwrap();
    assert!(new.token() > old.token());
    (new.token(), began.elapsed())
}

#[tokio::test(start_paused = true)]
async fn a_holder_that_crashes_or_is_cut_off_learns_of_the_loss_before_the_lock_passes_on() {
    for seed in seeds(1) {
        for place in 0..3 {
            let seed = 3 * seed + place as u64;
            fail_over(seed, place, |network, holder| network.crash(holder)).await;
            fail_over(seed, place, |network, holder| network.partition([holder])).await;
        }
    }
}

#[test]
fn one_seed_gives_one_fail_over() {
    let run = || {
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        let runtime = runtime.enable_time().start_paused(true).build().unwrap();
        runtime.block_on(fail_over(7, 0, |network, holder| network.partition([holder])))
    };
    assert_eq!(run(), run());
}

#[tokio::test(start_paused = true)]
async fn a_paused_holder_is_fenced_off() {
    let cluster = Cluster::start(4).await;
    let old = cluster.on("x").lock(KEY).await.unwrap();
    cluster.network.pause("x");
    let new = within(15, cluster.on("y").lock(KEY)).await.unwrap();
    assert!(new.token() > old.token());

    cluster.network.resume("x");
    let write = cluster.on("x").transaction().holding(&old).set("s/k", "late").commit();
    let (written, ()) = tokio::join!(biased; write, within(1, old.lost()));
    assert!(written.is_err());
    assert_eq!(cluster.on("y").get("s/k").await, Ok(None));
    assert!(waits(3, new.lost()).await);
}

#[tokio::test(start_paused = true)]
async fn a_request_that_is_dropped_at_any_moment_leaves_no_lock_and_no_session() {
    let cluster = Cluster::start(5).await;
    let (x, y) = (cluster.on("x"), cluster.on("y"));
    let mut granted = 0;
    for after in 0..30 {
        let request = timeout(Duration::from_millis(after), x.lock(KEY)).await;
        granted += u64::from(request.is_ok());
        drop(request);
        sleep(Duration::from_millis(100)).await;
        assert_eq!((y.get(KEY).await, cluster.sessions().await), (Ok(None), 0), "{after} ms");
    }
    assert!((1..25).contains(&granted), "the moments span the whole request: {granted}");

    let _held = y.lock(KEY).await.unwrap();
    assert!(waits(1, x.lock(KEY)).await);
    sleep(seconds(1)).await;
    assert_eq!(cluster.sessions().await, 1);
}

#[tokio::test(start_paused = true)]
async fn an_acquisition_whose_answer_is_lost_leaves_nothing_locked() {
    let cluster = Cluster::start(6).await;
    let (x, (leader, _)) = (cluster.on("x"), cluster.roles().await);
    // The delay leaves time to cut the node off between the request and its answer.
    cluster.network.set_delay(Duration::from_millis(20)..=Duration::from_millis(20));
    let request = tokio::spawn(x.try_lock(KEY).into_future());
    let counters = || cluster.node(leader).consensus().counters().voter.unwrap();
    while counters().sessions == 0 {
        sleep(Duration::from_millis(1)).await;
    }
    let created = counters().last;
    while counters().last == created {
        sleep(Duration::from_millis(1)).await;
    }
    cluster.network.partition(["x"]);
    let answer = within(3, request).await.unwrap();
    assert!(matches!(answer, Err(Error::OutcomeUnknown { .. })), "{answer:?}");
    assert_eq!(counters().keys, 1);

    cluster.network.heal();
    drop(within(5, cluster.on("y").lock(KEY)).await.unwrap());
}

#[tokio::test(start_paused = true)]
async fn a_waiting_request_outlasts_a_time_without_a_quorum() {
    let cluster = Cluster::start(7).await;
    let old = cluster.on("x").lock(KEY).await.unwrap();
    let waiting = tokio::spawn(cluster.on("y").lock(KEY).into_future());
    cluster.network.partition(["a"]);
    cluster.network.partition(["b"]);
    within(3, old.lost()).await;
    assert!(within(3, old.release()).await.is_err());
    sleep(seconds(15)).await;
    assert!(!waiting.is_finished());

    cluster.network.heal();
    let new: Lock = within(40, waiting).await.unwrap().unwrap();
    assert!(waits(5, new.lost()).await);
}

/// Holds the lock as one of Consul's clients does, and never renews its session.
async fn hold_as_client(node: &Node, lock_delay: Duration) {
    let spec = SessionSpec {
        name: String::new(),
        node: node.name().to_owned(),
        follows_node: false,
        node_checks: Vec::new(),
        service_checks: Vec::new(),
        ttl: Some(seconds(10)),
        ttl_text: "10s".to_owned(),
        lock_delay,
        behavior: Behavior::Release,
    };
    let session = node.consensus().create_session(spec).await.unwrap().id;
    let (key, value) = (KEY.as_bytes().into(), Default::default());
    let lock = Operation::Lock { key, value, flags: 0, session };
    node.consensus().transact(vec![lock]).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_request_waits_for_twice_the_ttl_of_a_silent_client_and_for_its_lock_delay() {
    let cluster = Cluster::start(8).await;
    hold_as_client(cluster.node("x"), seconds(4)).await;
    let (y, began) = (cluster.on("y"), Instant::now());
    let waiting = tokio::spawn(y.lock(KEY).into_future());
    sleep(seconds(19)).await;
    assert!(y.get(KEY).await.unwrap().unwrap().token.is_some());
    sleep(seconds(2)).await;
    assert!(y.get(KEY).await.unwrap().unwrap().token.is_none());
    assert!(y.try_lock(KEY).await.unwrap().is_none());
    drop(within(4, waiting).await.unwrap().unwrap());
    assert!(began.elapsed() >= seconds(24));
}

#[tokio::test(start_paused = true)]
async fn observers_follow_the_leader_of_an_election() {
    let cluster = Cluster::start(9).await;
    let election = |name| cluster.on(name).election("s/leader");
    let mut leaders = election("a").watch();
    assert_eq!((leaders.next().await, election("b").leader().await), (Ok(None), Ok(None)));
    cluster.on("y").set("s/leader", "a value without a lock").await.unwrap();
    assert!(waits(1, leaders.next()).await);

    let first = election("x").campaign("x").await.unwrap();
    let seen = leaders.next().await.unwrap().unwrap();
    assert_eq!((&*seen.value, seen.token), (&b"x"[..], first.token()));
    assert_eq!(election("b").leader().await, Ok(Some(seen)));

    cluster.network.crash("x");
    let second = within(15, election("y").campaign("y")).await.unwrap();
    let seen = leaders.next().await.unwrap().unwrap();
    assert_eq!((&*seen.value, seen.token), (&b"y"[..], second.token()));
}
