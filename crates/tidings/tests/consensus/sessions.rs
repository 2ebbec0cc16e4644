//! Sessions whose node leaves, and locks after a recovery.

use std::time::Duration;

use tidings_consensus::model::{SessionId, SessionSpec};
use tidings_consensus::service::{Consistency, SessionScope};

use crate::consensus::cluster::{Cluster, VOTERS, names, pass, session};

impl Cluster {
    /// Starts a node, and gives it a session without any check.
    async fn start_with_session(&mut self, name: &str, ttl: Option<Duration>) -> SessionId {
        self.start(name).await;
        pass(2).await;
        let spec = SessionSpec { follows_node: false, ttl, ..session(name) };
        self.on(name).create_session(spec).await.unwrap().id
    }

    async fn has_session(&self, id: SessionId) -> bool {
        let found = self.on("x").sessions(SessionScope::One(id), Consistency::Linearizable, None);
        !found.await.unwrap().sessions.is_empty()
    }
}

#[tokio::test(start_paused = true)]
async fn a_session_without_checks_ends_once_its_node_is_no_member() {
    let (mut cluster, day) = (Cluster::founded(1).await, Some(Duration::from_secs(86_400)));
    cluster.on("x").set_voters(names(&["a"])).await.unwrap(); // a minute of heartbeats is slow
    let retired = cluster.start_with_session("x-retired", day).await;
    let restarted = cluster.start_with_session("x-restarted", None).await;
    let stopped = cluster.start_with_session("x-stopped", None).await;
    let failed = cluster.start_with_session("x-failed", None).await;
    cluster.network.crash("x-failed");
    cluster.node("x-retired").retire().await.unwrap();
    assert!(cluster.has_session(retired).await, "its holders notice first");
    for name in ["x-restarted", "x-stopped"] {
        cluster.node(name).leave().await.unwrap();
        cluster.node(name).stop().await;
    }
    pass(7).await;
    assert!(!cluster.has_session(retired).await && cluster.has_session(stopped).await);
    cluster.start("x-restarted").await;
    pass(60).await;
    assert!(!cluster.has_session(stopped).await && cluster.has_session(failed).await);
    cluster.node("x").force_leave("x-failed", true).await.unwrap();
    pass(2).await;
    assert!(!cluster.has_session(failed).await && cluster.has_session(restarted).await);
}

#[tokio::test(start_paused = true)]
async fn an_operator_can_end_the_wait_that_a_long_session_causes_after_a_recovery() {
    let mut cluster = Cluster::founded(2).await;
    cluster.start_with_session("y", Some(Duration::from_secs(86_400))).await;
    let backup = cluster.on("x").backup().await.unwrap();
    let recovered = cluster.on("x").recover(names(&VOTERS), backup, true).await.unwrap();
    assert_eq!(recovered.locks_withheld.as_secs(), 2 * 86_400);
    assert!(cluster.acquire("s/lock").await.is_err());
    for _ in 0..2 {
        cluster.on("x").allow_locks().await.unwrap();
        assert!(!cluster.status().await.withholds_locks);
    }
    cluster.acquire("s/lock").await.unwrap();
}

/// A node with a session keeps asking for the leader, so its lease has long run out.
#[tokio::test(start_paused = true)]
async fn a_recovery_waits_for_a_slow_first_election() {
    for stall in [1, 5] {
        let mut cluster = Cluster::founded(3).await;
        cluster.acquire("s/lock").await.unwrap();
        let (backup, old) = (cluster.on("x").backup().await.unwrap(), cluster.status().await.log);
        VOTERS.iter().for_each(|name| cluster.network.crash(name));
        cluster.start("d").await;
        cluster.start("e").await;
        pass(15).await;
        let delay_election = async {
            while cluster.on("x").directory().unwrap().founding.log == old {
                cluster.on("x").next_places().await;
            }
            cluster.network.pause("e");
            pass(stall).await;
            cluster.network.resume("e");
        };
        let recovery = cluster.on("x").recover(names(&["d", "e"]), backup, false);
        let ((), recovered) = tokio::join!(biased; delay_election, recovery);
        recovered.unwrap();
        cluster.check_works("x").await;
    }
}
