//! A voter that relays a request lends none of its rights.

use tidings::signatures::Role;
use tidings::signatures::Signatures::{Require, Warn};
use tidings_consensus::Error;
use tidings_consensus::model::{Command, DecidedRing};
use tidings_consensus::service::Lie;

use super::cluster::{Cluster, pass};

#[tokio::test(start_paused = true)]
async fn members_keep_their_rights_behind_a_relay() {
    let mut cluster = Cluster::founded(1, Require).await;
    cluster.start("op", Require, &[Role::Administrator]).await;
    cluster.until_informed("op").await;
    let (leader, _) = cluster.voters().await;
    let lock = cluster.node("x").strong().lock("s/held").await.unwrap();
    for name in ["x", "op"] {
        cluster.fixture.network.cut_link(name, leader);
    }
    pass(10).await;
    cluster.node("x").strong().set("s/k", "v").await.unwrap();
    cluster.on("op").backup().await.unwrap();
    assert!(!lock.is_lost());
    assert_eq!(cluster.take_rejections().await, []);
}

#[tokio::test(start_paused = true)]
async fn a_relay_passes_on_only_what_the_leader_would_take_from_the_sender() {
    let mut cluster = Cluster::founded(2, Require).await;
    cluster.start_liar("liar", &[]).await;
    cluster.start_liar("store", &[Role::Store]).await;
    let (leader, [relay, _]) = cluster.voters().await;
    let end = || Box::new(Lie::Propose(Command::EndDelay { began: 1, term: 1 }));
    let lives = |name: &str| Lie::Relay(Box::new(Lie::Lives(name.to_owned())));
    let ring = DecidedRing { epoch: 9, encoded: b"any"[..].into() };
    let decide = Box::new(Lie::Propose(Command::DecideRing { after: 1, ring }));
    for (from, to, lie) in [
        ("liar", relay, Lie::Relay(end())),
        ("liar", relay, lives("x")),
        ("liar", leader, Lie::Relayed(end())),
        // Only the leader can tell that this is no step of a change.
        ("store", relay, Lie::Relay(decide)),
    ] {
        let refused = cluster.on(from).lie(to, lie).await.unwrap_err().to_string();
        assert!(refused.contains("has the role") || refused.contains("is not \"x\""), "{refused}");
    }
    cluster.on("liar").lie(relay, lives("liar")).await.unwrap();

    // A relay in `warn` takes everything, so a leader that requires signatures takes nothing from it.
    cluster.reload(relay, Warn, true).await.unwrap();
    pass(2).await;
    let refused = cluster.on("liar").lie(relay, Lie::Relay(end())).await;
    assert!(matches!(refused, Err(Error::Blocked { .. })), "{refused:?}");
}
