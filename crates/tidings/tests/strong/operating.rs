//! Founding the log, and changing its voters and prefixes.

use tidings::strong::{Error, Role};

use super::*;

#[tokio::test(start_paused = true)]
async fn the_log_is_founded_once_and_only_on_request() {
    let cluster = Cluster::without_log(1).await;
    let x = cluster.on("x");
    assert_eq!(x.get("s/k").await, Err(Error::NoLog));
    assert_eq!(within(1, x.lock("s/k")).await.unwrap_err(), Error::NoLog);

    let status = x.init(VOTERS).await.unwrap();
    assert!(status.voters.iter().map(|voter| &voter.name).eq(VOTERS));
    let leader = status.voters.iter().find(|voter| voter.role == Role::Leader);
    assert_eq!(leader.map(|voter| &voter.name), Some(&status.leader.unwrap()));
    assert!(status.prefixes.iter().map(|it| (&*it.text, it.open)).eq([("s/", true)]));

    cluster.on("y").set("s/k", "kept").await.unwrap();
    assert!(matches!(cluster.on("a").init(["a"]).await, Err(Error::Conflict { .. })));
    assert_eq!(x.status().await.unwrap().log, status.log);
    assert_eq!(x.get("s/k").await.unwrap().unwrap().value, b"kept");
}

#[tokio::test(start_paused = true)]
async fn a_prefix_takes_over_keys_from_gossip_only_on_request() {
    let cluster = Cluster::start(2).await;
    let x = cluster.on("x");
    cluster.node("y").keyspace("kv").set("old/k", "v").await.unwrap();
    x.add_prefix("new/").await.unwrap();
    cluster.on("y").set("new/k", "v").await.unwrap();
    assert!(matches!(x.cancel_prefix("new/").await, Err(Error::Conflict { .. })));

    assert!(x.add_prefix("old/").await.is_err());
    x.cancel_prefix("old/").await.unwrap();
    assert_eq!(x.get("old/k").await, Err(Error::NotStrong { key: "old/k".to_owned() }));
    assert_eq!(x.import_prefix("old/").await, Ok(1));
    assert_eq!(x.get("old/k").await.unwrap().unwrap().value, b"v");
}

#[tokio::test(start_paused = true)]
async fn a_lock_outlasts_a_change_of_voters_and_tokens_rise_after_a_power_cut() {
    let mut cluster = Cluster::start(3).await;
    let (x, (_, follower)) = (cluster.on("x"), cluster.roles().await);
    let lock = x.lock("s/lock").await.unwrap();
    let status = x.set_voters([follower]).await.unwrap();
    assert_eq!(status.leader.as_deref(), Some(follower));
    assert_eq!(status.voters.iter().filter(|voter| voter.role == Role::Spare).count(), 2);
    x.set_voters(VOTERS).await.unwrap();
    x.transaction().holding(&lock).set("s/k", "kept").commit().await.unwrap();
    assert!(waits(3, lock.lost()).await);

    VOTERS.into_iter().for_each(|name| cluster.network.crash(name));
    within(3, lock.lost()).await;
    for name in VOTERS {
        cluster.nodes.push(cluster.builder(name).start().await.unwrap());
    }
    assert!(within(30, cluster.on("y").lock("s/lock")).await.unwrap().token() > lock.token());
    assert_eq!(cluster.on("a").get("s/k").await.unwrap().unwrap().value, b"kept");
}

#[tokio::test(start_paused = true)]
async fn a_node_that_has_just_joined_can_lock() {
    let cluster = Cluster::start(4).await;
    let late = cluster.builder("late").start().await.unwrap();
    late.joined().await.unwrap();
    let lock = within(3, late.strong().lock("s/lock")).await.unwrap();
    assert!(waits(4, lock.lost()).await);
}

#[tokio::test(start_paused = true)]
async fn a_new_node_can_wait_for_a_lock_before_it_has_joined() {
    let cluster = Cluster::start(20).await;
    let new = cluster.builder("new").start().await.unwrap();
    assert!(!within(5, new.strong().lock("s/k")).await.unwrap().is_lost());
}

#[tokio::test(start_paused = true)]
async fn the_first_prefixes_can_take_over_keys_from_gossip() {
    let network = Network::seeded(21);
    let old = network.node("old").start().await.unwrap();
    old.joined().await.unwrap();
    old.keyspace("kv").set("s/k", "v").await.unwrap();
    let voter = network.node("a").voter().data_dir("data").strong("s/").start().await.unwrap();
    assert!(matches!(voter.strong().init(["a"]).await, Err(Error::Conflict { .. })));
    voter.strong().init_and_import(["a"]).await.unwrap();
    assert_eq!(old.strong().get("s/k").await.unwrap().unwrap().value, b"v");
}
