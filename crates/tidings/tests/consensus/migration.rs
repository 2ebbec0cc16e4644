//! The members make a stored ring linearizable through one commit of the log.

use tidings::store::Change;
use tidings_consensus::model::DecidedRing;
use tidings_store::Wire;

use crate::consensus::cluster::{Cluster, VOTERS, names, pass, until};

impl Cluster {
    /// The log gets a ring without ordering.
    async fn store_old_ring(&self) {
        let mut ring = self.node("x").ring().current().unwrap().advanced();
        (ring.ordered_since.0, ring.linearizable.0) = (None, None);
        let stored = DecidedRing { epoch: 2, encoded: ring.encode().into() };
        self.on("x").decide_ring(1, stored).await.unwrap();
    }

    async fn expect_migration(&self, epoch: u64) {
        until("the migration", async || ["a", "b", "x"].iter().all(|on| self.epoch(on) > 2)).await;
        pass(20).await;

        let ring = self.node("x").ring().current().unwrap();
        assert_eq!((ring.epoch, ring.is_linearizable()), (epoch, true));
        self.check_keys("x").await;
        assert!(self.store("x").compare_and_set("lock", None, "x", None).await.unwrap().outcome);
    }
}

#[tokio::test(start_paused = true)]
async fn it_takes_one_commit() {
    let cluster = Cluster::storing(1).await;
    cluster.store_old_ring().await;
    cluster.expect_migration(3).await;
}

#[tokio::test(start_paused = true)]
async fn it_does_not_wait_for_a_member_that_is_down() {
    let cluster = Cluster::storing(2).await;
    cluster.network.crash("c");
    pass(10).await;
    cluster.store_old_ring().await;
    cluster.expect_migration(3).await;
}

#[tokio::test(start_paused = true)]
async fn a_recovered_log_decides_it_too() {
    let mut cluster = Cluster::storing(3).await;
    // Only members with a store propose the migration, so the backup gets the old ring.
    for name in VOTERS {
        cluster.network.crash(name);
        cluster.start(name).await;
        pass(5).await;
    }
    cluster.store_old_ring().await;
    let backup = cluster.on("x").backup().await.unwrap();
    cluster.on("x").recover(names(&VOTERS), backup, true).await.unwrap();
    pass(10).await;

    for name in ["a", "b"] {
        cluster.network.crash(name);
        cluster.start_store(name).await;
        pass(5).await;
    }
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
