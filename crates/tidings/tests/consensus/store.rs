//! Requests to the store, and its place in a node.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tidings::store::{Change, Error, Store, Value};
use tidings::{Node, StartError};
use tokio::time::Instant;

use crate::consensus::cluster::{Cluster, VOTERS, names, pass, until};

const KEYS: usize = 40;

impl Cluster {
    /// Three voters with a store each, and the node `x`, which has neither. There is no log yet.
    pub(crate) async fn offering(seed: u64) -> Cluster {
        let mut cluster = Cluster::empty(seed);
        for name in VOTERS {
            cluster.start_store(name).await;
        }
        cluster.start("x").await;
        pass(2).await;
        cluster
    }

    /// The same with a layout, and with the keys that [`Cluster::check_keys`] expects.
    pub(crate) async fn storing(seed: u64) -> Cluster {
        let cluster = Cluster::offering(seed).await;
        cluster.on("x").init(names(&VOTERS), false).await.unwrap();
        cluster.change(Change::new()).await;
        for n in 0..KEYS {
            cluster.store("a").set(format!("k{n}"), n.to_string()).await.unwrap();
        }
        cluster
    }

    /// Only the nodes of [`VOTERS`] can vote.
    pub(crate) async fn start_store(&mut self, name: &str) {
        let builder = self.network.node(name).data_dir("data").strong("s/").store();
        self.start_with(name, if VOTERS.contains(&name) { builder.voter() } else { builder }).await;
    }

    pub(crate) fn store(&self, name: &str) -> Store {
        self.node(name).store()
    }

    /// Plans and commits on `x`, and waits for the end of the change.
    pub(crate) async fn change(&self, change: Change) {
        let ring = self.node("x").ring();
        ring.commit(&ring.plan(change).await.unwrap()).await.unwrap();
        self.until_settled().await;
    }

    pub(crate) async fn until_settled(&self) {
        until("the end of the change", async || {
            let Ok(status) = self.node("x").ring().status().await else { return false };
            let mut reports = status.members.iter().flat_map(|member| &member.report);
            status.step.is_none() && reports.all(|it| it.epoch == status.epoch && it.is_ready)
        })
        .await;
    }

    pub(crate) async fn check_keys(&self, on: &str) {
        for n in 0..KEYS {
            let value = self.store(on).get(format!("k{n}")).await.unwrap();
            assert_eq!(value, Some(n.to_string().into_bytes()));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_without_a_store_uses_all_kinds_of_values() {
    let cluster = Cluster::storing(1).await;
    let (store, second) = (cluster.store("x"), Duration::from_secs(1));
    cluster.check_keys("x").await;
    assert_eq!(store.write_quorum(3).set("k", "v").await.unwrap().copies.owners, 3);
    assert_eq!(store.read_quorum(1).get("k").await.unwrap().unwrap(), b"v");
    assert!(matches!(store.read_quorum(4).get("k").await, Err(Error::Invalid(_))));
    assert_eq!(store.add("k", 1).await, Err(Error::NotInteger));
    assert!(store.delete("k").await.unwrap().outcome && !store.delete("k").await.unwrap().outcome);

    store.add("n", 5).await.unwrap();
    assert_eq!(store.add("n", -2).await.unwrap().outcome, 3);
    assert_eq!(store.counter("n").await, Ok(3));
    assert_eq!(store.insert("s", ["p", "q"]).await.unwrap().outcome, 2);
    assert_eq!(store.remove("s", ["q", "r"]).await.unwrap().outcome, 1);
    assert_eq!(store.elements("s").await.unwrap(), BTreeSet::from([b"p".to_vec()]));
    assert_eq!(store.get("s").await, Err(Error::WrongKind));
    assert_eq!(store.set_fields("h", [("f", "1"), ("g", "2")]).await.unwrap().outcome, 2);
    assert_eq!(store.remove_fields("h", ["g"]).await.unwrap().outcome, 1);
    let hash = BTreeMap::from([(b"f".to_vec(), b"1".to_vec())]);
    assert_eq!(store.fields("h").await.unwrap(), hash);

    store.set_for("brief", "v", second).await.unwrap();
    assert!(store.entry("brief").await.unwrap().unwrap().lifetime.unwrap() <= second);
    for key in ["n", "h"] {
        assert!(store.expire(key, second).await.unwrap().outcome);
    }
    assert!(store.persist("h").await.unwrap().outcome);
    pass(2).await;
    let (mut scan, mut found) = (store.scan(), BTreeMap::new());
    while let Some((key, entry)) = scan.next().await.unwrap() {
        assert!(found.insert(key, entry.value).is_none());
    }
    assert_eq!((found.len(), &found[&b"h"[..]]), (KEYS + 2, &Value::Hash(hash)));
}

#[tokio::test(start_paused = true)]
async fn no_request_stalls_after_a_crash_and_the_disks_outlast_it() {
    let mut cluster = Cluster::storing(2).await;
    cluster.check_keys("x").await;
    cluster.network.crash("a");
    for (n, on) in ["b", "c", "x"].into_iter().cycle().take(60).enumerate() {
        let began = Instant::now();
        cluster.store(on).set("later", n.to_string()).await.unwrap();
        assert!(cluster.store(on).get(format!("k{}", n % KEYS)).await.unwrap().is_some());
        assert!(began.elapsed() < Duration::from_millis(100), "{:?}", began.elapsed());
    }
    assert_eq!(cluster.store("a").get("k0").await, Err(Error::Stopped));

    cluster.network.crash("b");
    let Err(Error::NoQuorum(text)) = cluster.store("c").get("k0").await else { panic!() };
    assert!(text.contains("a does not answer") && text.contains("b does not answer"), "{text}");
    cluster.network.crash("c");
    for name in ["a", "b"] {
        cluster.start_store(name).await;
    }
    pass(5).await;
    cluster.check_keys("x").await;
    assert_eq!(cluster.store("a").get("later").await.unwrap().unwrap(), b"59");
}

#[tokio::test(start_paused = true)]
async fn a_full_disk_a_pause_or_a_new_address_of_one_owner_fails_no_request() {
    let cluster = Cluster::storing(3).await;
    cluster.network.fill_disk("a");
    cluster.store("a").set("k", "1").await.unwrap();
    until("the alarm", async || cluster.has_raised("a", "store_disk")).await;
    cluster.network.repair_disk("a");
    let reaches_all = async || cluster.store("x").write_quorum(3).set("k", "2").await.is_ok();
    until("the repaired disk", reaches_all).await;

    cluster.network.pause("b");
    cluster.check_keys("x").await;
    cluster.network.resume("b");
    cluster.network.change_address("c");
    cluster.check_keys("x").await;
    pass(15).await;
    until("the new address", reaches_all).await;
}

#[tokio::test(start_paused = true)]
async fn the_store_runs_only_where_it_is_offered_or_used() {
    let cluster = Cluster::offering(4).await;
    let (x, a) = (cluster.node("x"), cluster.node("a"));
    assert_eq!(x.ring().owners("k"), Err(Error::NoRing));
    assert!(x.store().stats().is_none() && a.store().report().is_some());
    assert_eq!(x.store().get("k").await, Err(Error::NoRing));
    assert_eq!(x.store().stats().unwrap().requests, 1);
    assert!(x.members().iter().all(|member| member.tags.is_empty()));
    assert!(x.keyspace(".ring").set("k", "v").await.is_err());

    let start = |builder: tidings::Builder| async { builder.start().await.unwrap_err() };
    let refused = start(cluster.network.node("y").store()).await;
    assert!(matches!(refused, StartError::StoreWithoutDataDir));
    assert!(start(cluster.network.node("y").store_weight(0)).await.misuse());
}

#[tokio::test]
async fn real_nodes_serve_each_other_and_free_their_files_when_they_stop() {
    let dir = tempfile::tempdir().unwrap();
    let builder = |name: &str| Node::builder(name).store().data_dir(dir.path().join(name));
    let a = builder("a").voter().start().await.unwrap();
    let b = builder("b").join([a.addr()]).start().await.unwrap();
    let plan = async || a.ring().plan(Change::new()).await;
    until("both offers", async || plan().await.is_ok_and(|plan| plan.members.len() == 2)).await;
    until("the log", async || {
        a.strong().init(["a"]).await.is_ok() || a.consensus().directory().is_some()
    })
    .await;
    until("the layout", async || a.ring().commit(&plan().await.unwrap()).await.is_ok()).await;
    let large = vec![7; 400_000];
    until("a write", async || b.store().set("k", &large).await.is_ok()).await;
    let on_thread =
        a.store().runtime().spawn(async { std::thread::current().name().map(Box::from) });
    assert_eq!(on_thread.await.unwrap(), Some::<Box<str>>("tidings-store".into()));

    a.stop().await;
    b.stop().await;
    assert_eq!(b.store().get("k").await, Err(Error::Stopped));
    let b = builder("b").start().await.unwrap();
    let alone = b.store().read_quorum(1);
    until("a read", async || alone.get("k").await.is_ok_and(|it| it.unwrap() == large)).await;
    b.stop().await;
}

#[tokio::test(start_paused = true)]
async fn of_two_concurrent_conditions_one_holds() {
    let cluster = Cluster::storing(1).await;
    let (a, x) = (cluster.node("a").store(), cluster.node("x").store());
    let (first, second) = tokio::join!(biased; a.compare_and_set("lock", None, "a", None), x.compare_and_set("lock", None, "x", None));
    let has_won = first.unwrap().outcome;
    assert_ne!(has_won, second.unwrap().outcome);
    let holder = if has_won { b"a" } else { b"x" };
    let minute = Some(Duration::from_secs(60));
    assert!(x.compare_and_set("lock", Some(holder), "next", minute).await.unwrap().outcome);
    assert!(a.entry("lock").await.unwrap().unwrap().lifetime.is_some());
    assert!(!a.compare_and_delete("lock", holder).await.unwrap().outcome);
    assert!(matches!(a.sloppy().compare_and_delete("lock", "next").await, Err(Error::Invalid(_))));
    assert!(a.compare_and_delete("lock", "next").await.unwrap().outcome);
}

#[tokio::test(start_paused = true)]
async fn a_large_hash_is_read_by_field_as_a_whole_and_in_a_scan() {
    let cluster = Cluster::storing(1).await;
    let store = cluster.store("x");
    let fields = BTreeMap::from_iter((0..200).map(|n| (vec![n], vec![n; 5000])));
    for some in Vec::from_iter(&fields).chunks(50) {
        assert_eq!(store.set_fields("hash", some.iter().copied()).await.unwrap().outcome, 50);
    }
    assert_eq!(store.field("hash", [7]).await, Ok(Some(vec![7; 5000])));
    assert_eq!(store.field("hash", "absent").await, Ok(None));
    assert!(store.fields("hash").await.unwrap() == fields);

    let (mut scan, mut found) = (store.scan(), BTreeMap::new());
    while let Some((key, entry)) = scan.next().await.unwrap() {
        found.insert(key, entry.value);
    }
    assert_eq!(found.len(), KEYS + 1);
    assert!(found[&b"hash"[..]] == Value::Hash(fields));

    store.insert("set", (0..100).map(|n| [n; 1000])).await.unwrap();
    assert_eq!(store.contains("set", [99; 1000]).await, Ok(true));
    assert_eq!(store.contains("set", [100; 1000]).await, Ok(false));
}
