//! Services of real nodes: what others see when a service is registered, and when its node fails,
//! returns or leaves.

use std::sync::Arc;

use tidings::services::{Health, Instance, InstanceWatch};
use tidings::{Error, Node, Service};
use tokio::time::timeout;

use crate::support::{LIMIT, meet, node, pair, started, until};

/// Waits until the watch returns what is expected, as `node health`.
async fn follow(watch: &mut InstanceWatch, expected: &[&str]) {
    let text = |i: &Arc<Instance>| format!("{} {}", i.host.name, i.health().as_str());
    let mut seen = None;
    let expected: Vec<String> = expected.iter().map(|&text| text.to_owned()).collect();
    let search = async {
        while seen.as_ref() != Some(&expected) {
            let instances = watch.next().await.expect("the node runs");
            seen = Some(instances.iter().map(text).collect());
        }
    };
    if timeout(LIMIT, search).await.is_err() {
        panic!("expected {expected:?}, the last change was {seen:?}");
    }
}

async fn returned(name: &str, dir: &tempfile::TempDir, seed: &Node) -> Node {
    started(node(name).data_dir(dir.path()).join([seed.addr().to_string()])).await
}

#[tokio::test]
async fn a_service_is_seen_everywhere_and_shares_the_fate_of_its_node() {
    let (dir, a) = (tempfile::tempdir().unwrap(), started(node("a")).await);
    let mut all = a.discover("web").watch();
    let mut healthy = a.discover("web").healthy().watch();
    follow(&mut all, &[]).await;

    let b = returned("b", &dir, &a).await;
    b.services().register(Service::new("web", 80).tag("v1").check("alive")).await.unwrap();
    follow(&mut all, &["b critical"]).await;
    b.services().set_health("web", "alive", Health::Passing).await.unwrap();
    follow(&mut healthy, &["b passing"]).await;
    let instance = a.discover("web").instances().remove(0);
    assert_eq!(instance.target(), ("127.0.0.1".to_owned(), 80));
    assert_eq!(instance.service.tags, ["v1"]);

    b.stop().await; // without a word
    follow(&mut healthy, &[]).await;
    follow(&mut all, &["b critical"]).await;

    let b = returned("b", &dir, &a).await;
    b.services().set_health("web", "alive", Health::Passing).await.unwrap();
    assert_eq!(b.services().list()[0].health(), Health::Critical, "it is not registered yet");
    b.services().register(Service::new("web", 80)).await.unwrap();
    follow(&mut healthy, &["b passing"]).await;
    timeout(LIMIT, b.leave()).await.unwrap().unwrap();
    b.stop().await;
    follow(&mut all, &[]).await;

    let b = returned("b", &dir, &a).await;
    follow(&mut all, &["b critical"]).await;
    assert!(b.services().deregister("web").await.unwrap());
    follow(&mut all, &[]).await;
    assert!(!b.services().deregister("web").await.unwrap());
    a.stop().await;
    assert_eq!(all.next().await, None);
    b.stop().await;
}

#[tokio::test]
async fn a_change_raises_the_index_of_its_service_only() {
    let (a, b) = pair().await;
    let (web, db) = (a.catalog().follow("web"), a.catalog().follow("db"));
    let before = (web.borrow().index, db.borrow().index);
    assert!(before.0 > 0 && before.1 > 0);
    for port in [80, 81] {
        b.services().register(Service::new("web", port)).await.unwrap();
        let arrived = || async { web.borrow().instances.iter().any(|i| i.service.port == port) };
        until("the service arrives", arrived).await;
    }
    assert!(web.borrow().index > before.0);
    assert_eq!(db.borrow().index, before.1);
    assert!(!db.has_changed().unwrap());
    a.stop().await;
    b.stop().await;
}

#[tokio::test]
async fn registering_again_keeps_the_results_of_checks() {
    let a = started(node("a")).await;
    let services = a.services();
    let web = || Service::new("web", 80).check("alive");
    services.register(web()).await.unwrap();
    services.set_health("web", "alive", Health::Passing).await.unwrap();
    services.register(web().check("disk")).await.unwrap();
    let healths: Vec<Health> = services.list()[0].checks.iter().map(|c| c.health).collect();
    assert_eq!(healths, [Health::Passing, Health::Critical]);
    let unknown = services.set_health("web", "cpu", Health::Passing).await.unwrap_err();
    assert!(matches!(unknown, Error::Service { .. }), "{unknown}");
    a.stop().await;
}

#[tokio::test]
async fn a_node_without_a_disk_withdraws_its_services_when_it_leaves() {
    let (a, b) = pair().await;
    meet(&a, "b").await;
    b.services().register(Service::new("web", 80)).await.unwrap();
    let entries = || async { a.keyspace(".services").list("").await.unwrap().len() };
    until("the entry arrives", || async { entries().await == 1 }).await;
    timeout(LIMIT, b.leave()).await.unwrap().unwrap();
    until("the entry is deleted", || async { entries().await == 0 }).await;
    a.stop().await;
    b.stop().await;
}
