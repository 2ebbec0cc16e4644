//! The members make a stored ring linearizable through one commit of the log.

use tidings::store::{Change, Error, migration_obstacle};
use tidings_consensus::model::DecidedRing;
use tidings_store::Wire;

use crate::consensus::cluster::{Cluster, VOTERS, names, pass, until};

impl Cluster {
    async fn restart_as(&mut self, name: &str, release: &str) {
        self.network.crash(name);
        let builder = self.network.node(name).data_dir("data").strong("s/").store().voter();
        self.start_with(name, builder.release_tag(release.to_owned())).await;
        pass(5).await;
    }

    /// The log gets a ring without ordering, while `c` passes for a member of release 0.8.
    async fn with_stored_ring(seed: u64) -> Cluster {
        let mut cluster = Cluster::storing(seed).await;
        cluster.restart_as("c", "0.8.0").await;

        let mut ring = cluster.node("x").ring().current().unwrap().advanced();
        (ring.ordered_since.0, ring.linearizable.0) = (None, None);
        let stored = DecidedRing { epoch: 2, encoded: ring.encode().into() };
        cluster.on("x").decide_ring(1, stored).await.unwrap();
        pass(30).await;
        cluster
    }

    async fn obstacle(&self) -> Option<String> {
        self.node("x").query(|view, _| migration_obstacle(view)).await.unwrap()
    }

    async fn expect_migration(&self, epoch: u64) {
        until("the migration", async || ["a", "b", "x"].iter().all(|on| self.epoch(on) > 2)).await;
        pass(20).await;

        let ring = self.node("x").ring().current().unwrap();
        assert_eq!((ring.epoch, ring.is_linearizable()), (epoch, true));
        assert_eq!(self.obstacle().await, None);
        self.check_keys("x").await;
        assert!(self.store("x").compare_and_set("lock", None, "x", None).await.unwrap().outcome);
    }
}

#[tokio::test(start_paused = true)]
async fn it_waits_for_the_last_member_of_release_0_8() {
    let mut cluster = Cluster::with_stored_ring(1).await;
    assert_eq!(cluster.epoch("a"), 2);
    assert_eq!(cluster.store("x").get("k1").await, Err(Error::OrderingOff));
    assert!(cluster.obstacle().await.unwrap().contains("`tidings ring commit --linearizable`"));

    cluster.restart_as("c", "0.9.0").await;
    cluster.expect_migration(3).await;
}

#[tokio::test(start_paused = true)]
async fn it_does_not_wait_for_a_member_that_is_down() {
    let cluster = Cluster::with_stored_ring(2).await;
    cluster.network.crash("c");
    cluster.expect_migration(3).await;
}

#[tokio::test(start_paused = true)]
async fn a_recovered_log_decides_it_too() {
    let cluster = Cluster::with_stored_ring(3).await;
    let backup = cluster.on("x").backup().await.unwrap();
    cluster.on("x").recover(names(&VOTERS), backup, true).await.unwrap();
    pass(10).await;

    cluster.network.crash("c");
    cluster.expect_migration(1003).await;
}

#[tokio::test(start_paused = true)]
async fn a_first_ring_is_linearizable_even_if_a_voter_was_pruned() {
    let cluster = Cluster::offering(4).await;
    cluster.on("x").init(names(&VOTERS), false).await.unwrap();
    cluster.network.crash("c");
    pass(60).await;
    cluster.node("x").force_leave("c", true).await.unwrap();
    pass(5).await;
    assert!(cluster.node("x").members().get("c").is_none());

    cluster.change(Change::new().copies(2)).await;
    assert!(cluster.node("x").ring().current().unwrap().is_linearizable());
}
