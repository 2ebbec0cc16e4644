//! A voter or an owner behind a link of 512 kbit/s gets its data.

use tidings::store::Change;

use crate::consensus::cluster::{Cluster, VOTERS, pass};

const RATE: u32 = 64_000;
const LARGE: usize = 500_000;

#[tokio::test(start_paused = true)]
async fn a_follower_gets_large_entries_and_holds_up_no_write() {
    let cluster = Cluster::founded(1).await;
    let (leader, [slow, _]) = cluster.roles().await;
    cluster.network.set_bandwidth(slow, RATE);

    for key in ["s/1", "s/2"] {
        cluster.try_set("x", key, &"v".repeat(LARGE)).await.unwrap();
    }
    pass(16).await;
    cluster.until_healthy(&VOTERS).await;

    assert_received(&cluster, slow, 2 * LARGE).await;
    assert_eq!(cluster.roles().await.0, leader);
}

#[tokio::test(start_paused = true)]
async fn a_new_owner_copies_large_records() {
    let mut cluster = Cluster::storing(2).await;
    cluster.store("a").set("large", vec![1; LARGE]).await.unwrap();

    cluster.start_store("d").await;
    cluster.network.set_bandwidth("d", RATE);
    pass(2).await;
    let ring = cluster.node("x").ring();
    ring.commit(&ring.plan(Change::new().remove("c")).await.unwrap()).await.unwrap();
    pass(25).await;
    cluster.until_settled().await;

    assert_received(&cluster, "d", LARGE).await;
}

#[tokio::test(start_paused = true)]
async fn a_write_that_has_reached_an_owner_late_is_not_sent_without_end() {
    let cluster = Cluster::storing(3).await;
    cluster.network.set_bandwidth("c", RATE);
    cluster.store("a").write_quorum(1).set("large", vec![1; LARGE]).await.unwrap();
    pass(30).await;

    let before = received(&cluster, "c").await;
    pass(8).await;
    let further = received(&cluster, "c").await - before;
    assert!(before > LARGE && further < LARGE / 5, "{before}, then {further}");
}

async fn received(cluster: &Cluster, name: &str) -> usize {
    cluster.node(name).stats().await.unwrap().stream_bytes_received as usize
}

async fn assert_received(cluster: &Cluster, name: &str, bytes: usize) {
    let received = received(cluster, name).await;
    assert!((bytes..bytes + LARGE).contains(&received), "{received} for {bytes}");
}
