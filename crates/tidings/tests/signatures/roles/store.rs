//! What the store refuses from a member without the role store, and what a store node can still do.

use std::io;
use std::sync::Arc;

use tidings::signatures::Role;
use tidings::signatures::Signatures::Require;
use tidings::store::Change;
use tidings_consensus::Error;
use tidings_consensus::model::DecidedRing;
use tidings_store::ring::Ring;
use tidings_store::{Lie, Wire};

use super::cluster::{Cluster, VOTERS, pass};

impl Cluster {
    /// Whether a member serves a call about the key `kept`, which the liar sends under a name.
    async fn is_served(&self, to: &str, name: &str, lie: Lie) -> io::Result<bool> {
        let (liar, ring) = (self.node("liar").ring(), self.node(to).ring().current().unwrap());
        let id = ring.members().find(|member| *member.name == *to).unwrap().id;
        let answer = liar.exchange(to, lie.packet(name, (id, ring.epoch), b"kept")).await?;
        Ok(Lie::is_served(&answer))
    }

    fn forged_ring(&self) -> Ring {
        Ring { epoch: 2, ..Ring::clone(&self.node("a").ring().current().unwrap()) }
    }
}

fn decided(ring: &Ring) -> DecidedRing {
    DecidedRing { epoch: ring.epoch, encoded: ring.encode().into() }
}

#[tokio::test(start_paused = true)]
async fn a_member_without_roles_does_not_replicate_and_forges_no_ring_and_no_fence() {
    let mut cluster = Cluster::founded(1, Require).await;
    cluster.start_liar("liar", &[]).await;
    let upkeep = "a call for the upkeep of the store";
    for (lie, is_served, what) in [
        (Lie::Hand, false, upkeep),
        (Lie::DropShadow, false, upkeep),
        (Lie::Sums, false, upkeep),
        (Lie::Digests, false, upkeep),
        (Lie::Check, false, upkeep),
        (Lie::Prepare, false, upkeep),
        (Lie::Pending, false, upkeep),
        (Lie::LastDelete, false, "a write to the store"),
        (Lie::Ring(Arc::new(cluster.forged_ring())), true, "a ring"),
    ] {
        assert_eq!(cluster.is_served("a", "liar", lie).await.unwrap(), is_served, "{what}");
        cluster.check_rejected("a", what, "liar").await;
    }
    assert!(cluster.is_served("a", "b", Lie::Sums).await.is_err());
    cluster.check_rejected("a", "a packet of the store", "liar").await;
    for owner in VOTERS {
        assert!(cluster.is_served(owner, "liar", Lie::Fence).await.unwrap());
    }
    pass(3).await;
    assert_eq!(cluster.epoch("a"), Some(1));
    cluster.check_works("x").await;
}

#[tokio::test(start_paused = true)]
async fn a_store_node_chooses_no_ring_and_erases_nothing_by_a_false_fence() {
    let mut cluster = Cluster::founded(2, Require).await;
    cluster.start_liar("liar", &[Role::Store]).await;
    let forged = cluster.forged_ring();
    let refused = cluster.on("liar").decide_ring(1, decided(&forged)).await;
    assert!(matches!(refused, Err(Error::Forbidden { .. })), "{refused:?}");
    cluster.check_rejected(cluster.voters().await.0, "a change of the ring", "liar").await;
    cluster.is_served("a", "liar", Lie::Ring(Arc::new(forged))).await.unwrap();
    cluster.check_rejected("a", "a ring", "liar").await;
    assert_eq!(cluster.epoch("a"), Some(1));

    for owner in VOTERS {
        cluster.is_served(owner, "liar", Lie::Fence).await.unwrap();
    }
    pass(5).await;
    assert_eq!(cluster.node("x").store().get("kept").await, Ok(Some(b"1".to_vec())));
}

#[tokio::test(start_paused = true)]
async fn a_store_node_can_end_a_step_of_a_change_too_early() {
    let mut cluster = Cluster::founded(3, Require).await;
    cluster.start_liar("liar", &[Role::Store]).await;
    cluster.start("new", Require, &[Role::Store]).await;
    pass(2).await;
    let ring = cluster.node("a").ring();
    let plan = ring.plan(Change::new()).await.unwrap();
    cluster.fixture.network.crash("new"); // so it never copies its partitions
    ring.commit(&plan).await.unwrap();
    let (copying, liar) = (ring.current().unwrap(), cluster.on("liar"));
    let skipping = decided(&Ring { epoch: 3, ..copying.advanced().advanced() });
    assert!(matches!(liar.decide_ring(2, skipping).await, Err(Error::Forbidden { .. })));
    let next = decided(&copying.advanced());
    assert_eq!(liar.decide_ring(2, next.clone()).await, Ok(Some(next)));
}

#[tokio::test(start_paused = true)]
async fn a_store_node_can_make_a_stored_ring_linearizable() {
    let mut cluster = Cluster::founded(3, Require).await;
    cluster.start_liar("liar", &[Role::Store]).await;
    let mut stored = cluster.node("a").ring().current().unwrap().advanced();
    stored.linearizable.0 = None;
    cluster.on("a").decide_ring(1, decided(&stored)).await.unwrap();

    let next = decided(&stored.advanced());
    assert_eq!(cluster.on("liar").decide_ring(2, next.clone()).await, Ok(Some(next)));
}

#[tokio::test(start_paused = true)]
async fn a_voter_can_give_a_store_any_ring() {
    let mut cluster = Cluster::founded(4, Require).await;
    cluster.start_liar("liar", &[Role::Voter]).await;
    cluster.is_served("a", "liar", Lie::Ring(Arc::new(cluster.forged_ring()))).await.unwrap();
    assert_eq!(cluster.epoch("a"), Some(2));
}
