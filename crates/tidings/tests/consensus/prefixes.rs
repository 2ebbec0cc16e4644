//! How keys pass from gossip to the log.

use std::time::Duration;

use tidings::errors::CommandError;
use tidings::merge::{Kind, Operation};
use tidings::watch::Alarm;
use tidings_consensus::Error;
use tidings_consensus::model::Scope;
use tidings_consensus::service::{Consistency, Place};
use tokio::time::{sleep, timeout};

use crate::consensus::cluster::{Cluster, VOTERS, blocked, bytes, conflict, names, pass, until};

fn is_refused<T>(result: Result<T, tidings::Error>) -> bool {
    matches!(result, Err(tidings::Error::Refused(CommandError::StrongKey { .. })))
}

async fn strong_keys(cluster: &Cluster, prefix: &str) -> Vec<Vec<u8>> {
    let scope = Scope { key: bytes(prefix), is_prefix: true };
    let listing = cluster.on("x").read(scope, Consistency::Linearizable, None).await.unwrap();
    listing.entries.iter().map(|entry| entry.key.to_vec()).collect()
}

#[tokio::test(start_paused = true)]
async fn gossip_refuses_to_set_strong_keys_even_before_there_is_a_log() {
    let cluster = Cluster::unfounded(1).await;
    let (node, value) = (cluster.node("x"), Some(b"v".to_vec()));
    let kv = node.keyspace("kv");
    let refused = kv.set("s/k", "v").await.unwrap_err().to_string();
    assert!(refused.starts_with("the key \"s/k\" is under a strong prefix"), "{refused}");
    assert!(is_refused(kv.update("s/k", Kind::Counter, Operation::Add(1)).await));
    assert!(is_refused(kv.lease("s/k", "v", Duration::from_secs(9)).await));
    assert!(is_refused(kv.write(vec![(b"k".into(), value.clone()), (b"s/k".into(), value)]).await));
    assert_eq!(kv.list("").await.unwrap(), [], "no part of the group was written");
    kv.delete("s/k").await.unwrap();
    kv.set("s", "v").await.unwrap();
    node.keyspace("other").set("s/k", "v").await.unwrap();

    let records = node.keyspace(".consensus");
    for refused in [records.set("k", "v").await, records.delete("k").await] {
        assert!(refused.unwrap_err().to_string().contains("is reserved"));
    }
}

#[tokio::test(start_paused = true)]
async fn an_import_moves_all_keys_and_raises_no_alarm() {
    let cluster = Cluster::founded(2).await;
    let kv = cluster.node("b").keyspace("kv").patient(Duration::from_secs(60));
    for part in 0..10 {
        let write = |n| (format!("p/{part}/{n}").into_bytes(), Some(b"v".to_vec()));
        kv.write((0..50).map(write).collect()).await.unwrap();
    }
    kv.set("p/flagged", "f").flags(7).await.unwrap();
    kv.set("q", "stays").await.unwrap();
    pass(2).await;
    let reason = conflict(cluster.on("x").add_prefix(bytes("p/"), false).await);
    assert!(reason.contains("(501 in all)") && reason.contains("--import"), "{reason}");
    assert_eq!(cluster.on("b").place(b"p/k", false), Place::Gossip);

    assert_eq!(cluster.on("x").add_prefix(bytes("p/"), true).await, Ok(501));
    assert!(is_refused(kv.set("p/new", "v").await));
    assert_eq!(strong_keys(&cluster, "p/").await.len(), 501);
    let scope = Scope { key: bytes("p/flagged"), is_prefix: false };
    let read = cluster.on("a").read(scope, Consistency::Linearizable, None).await.unwrap();
    assert_eq!((&*read.entries[0].value, read.entries[0].flags), (&b"f"[..], 7));
    assert_eq!(cluster.on("a").add_prefix(bytes("p/"), true).await, Ok(0), "it can be repeated");
    pass(65).await;
    assert_eq!(kv.list("").await.unwrap().len(), 1);
    assert_eq!(cluster.alarms(), []);
}

#[tokio::test(start_paused = true)]
async fn every_write_that_gossip_accepts_during_the_addition_is_imported() {
    for seed in 0..3 {
        let cluster = Cluster::founded(seed).await;
        cluster.network.set_loss(0.1);
        let write = async |name: &str| {
            let (kv, mut accepted) = (cluster.node(name).keyspace("kv"), Vec::new());
            loop {
                let key = format!("p/{name}/{:04}", accepted.len());
                match kv.set(&key, "v").await {
                    Ok(_) => accepted.push(key.into_bytes()),
                    refused => return is_refused(refused).then_some(accepted).unwrap(),
                }
                sleep(Duration::from_millis(10)).await;
            }
        };
        let add = until("the prefix", async || {
            sleep(Duration::from_millis(100)).await;
            cluster.on("x").add_prefix(bytes("p/"), true).await.is_ok()
        });
        let (b, c, ()) = tokio::join!(biased; write("b"), write("c"), add);
        cluster.network.set_loss(0.0);
        pass(3).await;
        assert_eq!(strong_keys(&cluster, "p/").await, [b, c].concat(), "seed {seed}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_write_that_waits_for_the_disk_is_imported() {
    let cluster = Cluster::founded(3).await;
    cluster.network.stall_disk("x");
    let repair = async {
        pass(2).await;
        cluster.network.repair_disk("x");
    };
    let write = cluster.node("x").keyspace("kv").set("p/late", "v").into_future();
    let (written, imported, ()) =
        tokio::join!(biased; write, cluster.on("a").add_prefix(bytes("p/"), true), repair);
    assert_eq!((written.is_ok(), imported), (true, Ok(1)));
}

#[tokio::test(start_paused = true)]
async fn keys_that_expire_or_merge_and_absent_members_are_named() {
    let cluster = Cluster::founded(4).await;
    let kv = cluster.node("x").keyspace("kv");
    kv.set("e/k", "v").ttl(Duration::from_secs(900)).await.unwrap();
    kv.update("m/k", Kind::Counter, Operation::Add(1)).await.unwrap();
    for (prefix, expected) in [("e/", "\"e/k\" expires"), ("m/", "\"m/k\" holds a value that")] {
        let reason = conflict(cluster.on("x").add_prefix(bytes(prefix), true).await);
        assert!(reason.contains(expected), "{reason}");
    }
    let (_, [absent, _]) = cluster.roles().await;
    cluster.network.crash(absent);
    let reason = blocked(cluster.on("x").add_prefix(bytes("p/"), false).await);
    assert!(reason.contains(&format!("{absent:?}")), "{reason}");
    assert_eq!(cluster.status().await.prefixes.len(), 1, "nothing was closed");
}

#[tokio::test(start_paused = true)]
async fn an_addition_that_is_stuck_can_be_cancelled_and_an_open_prefix_cannot() {
    let cluster = Cluster::founded(5).await;
    let kv = cluster.node("b").keyspace("kv");
    kv.set("p/k", "v").await.unwrap();
    cluster.network.fill_disk("x");
    let reason = blocked(cluster.on("a").add_prefix(bytes("p/"), true).await);
    assert!(reason.contains("\"x\" refuses: consensus.known"), "{reason}");
    assert!(is_refused(kv.set("p/k", "w").await));
    let closing = Err(Error::NotOpen { prefix: "p/".to_owned() });
    assert_eq!(cluster.try_set("b", "p/k", "w").await, closing);

    cluster.network.repair_disk("x");
    cluster.on("a").cancel_prefix(bytes("p/")).await.unwrap();
    assert_eq!(kv.get("p/k").await.unwrap().as_deref(), Some(&b"v"[..]));
    kv.set("p/k", "w").await.unwrap();
    conflict(cluster.on("a").cancel_prefix(bytes("s/")).await);
}

#[tokio::test(start_paused = true)]
async fn an_import_that_is_interrupted_at_any_moment_resumes() {
    let cluster = Cluster::founded(6).await;
    let (kv, mut interrupted) = (cluster.node("x").keyspace("kv"), 0);
    for milliseconds in (5..).step_by(4) {
        let prefix = format!("p{milliseconds}/");
        let keys = ["one", "two"].map(|key| format!("{prefix}{key}").into_bytes());
        kv.write(keys.clone().map(|key| (key, Some(vec![1]))).into()).await.unwrap();
        let first = cluster.on("x").add_prefix(bytes(&prefix), true);
        if timeout(Duration::from_millis(milliseconds), first).await.is_ok() {
            break;
        }
        interrupted += 1;
        sleep(Duration::from_millis(100)).await;
        cluster.on("x").add_prefix(bytes(&prefix), true).await.unwrap();
        assert_eq!(strong_keys(&cluster, &prefix).await, keys, "after {milliseconds} ms");
        let left = kv.list("p").await.unwrap();
        assert!(left.iter().all(|entry| !entry.key.starts_with(prefix.as_bytes())), "{left:?}");
    }
    assert!(interrupted > 5, "{interrupted}");
}

#[tokio::test(start_paused = true)]
async fn init_imports_the_keys_of_a_cluster_that_ran_without_consensus() {
    let mut cluster = Cluster::empty(7);
    cluster.start_with("x", cluster.network.node("x")).await;
    cluster.node("x").joined().await.unwrap();
    cluster.node("x").keyspace("kv").set("s/kept", "1").await.unwrap();
    for name in VOTERS {
        cluster.start(name).await;
    }
    pass(2).await;
    conflict(cluster.on("a").init(names(&VOTERS), false).await);
    assert_eq!(cluster.on("a").directory(), None);
    cluster.on("a").init(names(&VOTERS), true).await.unwrap();
    pass(1).await;
    cluster.check_works("x").await;
}

#[tokio::test(start_paused = true)]
async fn a_key_that_an_uninformed_node_has_written_is_reported_until_it_is_deleted() {
    let mut cluster = Cluster::founded(8).await;
    cluster.start_with("y", cluster.network.node("y").join(["y:7946"])).await;
    cluster.node("y").joined().await.unwrap();
    let kv = cluster.node("y").keyspace("kv");
    kv.set("s/kept", "from gossip").await.unwrap();
    cluster.node("y").join([cluster.node("a").addr()]).await.unwrap();
    cluster.until_alarm(Alarm::ConsensusHiddenKey { key: bytes("s/kept") }).await;
    cluster.check_works("y").await;
    assert!(is_refused(kv.set("s/kept", "again").await), "it has learned the prefix");

    kv.delete("s/kept").await.unwrap();
    pass(2).await;
    let raised = cluster.alarms().len();
    pass(35).await;
    assert_eq!(cluster.alarms().len(), raised);
}
