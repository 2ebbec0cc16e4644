//! The index of a listing follows its own keys, on every voter.

use std::time::Duration;

use tidings_consensus::model::{Operation, Scope};
use tidings_consensus::service::{Consistency, Wait};

use crate::consensus::cluster::{Cluster, VOTERS, bytes};

async fn index(cluster: &Cluster, on: &str, consistency: Consistency, seen: Option<u64>) -> u64 {
    let scope = Scope { key: bytes("s/app/"), is_prefix: true };
    let wait = seen.map(|index| Wait { index, limit: Duration::from_secs(2) });
    cluster.on(on).read(scope, consistency, wait).await.unwrap().index
}

#[tokio::test(start_paused = true)]
async fn the_index_of_a_prefix_rises_only_with_its_own_keys_and_outlasts_the_leader() {
    let mut cluster = Cluster::founded(1).await;
    let mut seen = 0;
    let set = |key| Operation::Set { key: bytes(key), value: bytes("v"), flags: 0 };
    let delete = |key| Operation::Delete { key: bytes(key) };
    for change in [set("s/app/a"), set("s/app/b"), delete("s/app/b"), delete("s/app/a")] {
        cluster.on("x").transact(vec![change]).await.unwrap();
        let now = index(&cluster, "x", Consistency::Linearizable, None).await;
        assert!(now > seen);
        seen = now;
        for other in [set("s/other"), delete("s/other")] {
            cluster.on("x").transact(vec![other]).await.unwrap();
            for wait in [None, Some(seen)] {
                assert_eq!(index(&cluster, "x", Consistency::Linearizable, wait).await, seen);
            }
        }
    }
    // An older leader gives its last index, and the watcher must not see that fall.
    assert_eq!(index(&cluster, "x", Consistency::Linearizable, Some(seen + 2)).await, seen + 2);

    let (leader, _) = cluster.roles().await;
    cluster.network.crash(leader);
    cluster.set("x", "s/other", "again").await;
    cluster.start(leader).await;
    cluster.until_healthy(&VOTERS).await;
    for on in VOTERS {
        assert_eq!(index(&cluster, on, Consistency::Stale, None).await, seen);
    }
}
