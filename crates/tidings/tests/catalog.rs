//! The catalog on a network in memory: letter case, outputs of checks, and external services.

use std::time::Duration;

use tidings::services::{Check, EXTERNAL_KEYSPACE, ExternalNode, Health, Listing, Registration};
use tidings::testing::Network;
use tidings::{Node, Service};
use tokio::time::sleep;

async fn start(network: &Network, name: &str) -> Node {
    let node = network.node(name).start().await.unwrap();
    node.joined().await.unwrap();
    node
}

async fn settle() {
    sleep(Duration::from_secs(20)).await;
}

/// Each instance as `node/id health`.
fn shown(listing: &Listing) -> Vec<String> {
    let instances = listing.instances.iter();
    instances.map(|i| format!("{}/{} {}", i.host.name, i.service.id, i.health().as_str())).collect()
}

fn db(id: &str) -> Registration {
    Registration::new(ExternalNode::new("Db-Host", "db.test")).service(Service::new("db", 1).id(id))
}

#[tokio::test(start_paused = true)]
async fn names_are_found_exactly_or_in_any_case() {
    let node = start(&Network::seeded(1), "a").await;
    let (services, catalog) = (node.services(), node.catalog());
    let (exact, any) = (catalog.follow("mixed"), catalog.follow_in_any_case("MIXED"));
    services.register(Service::new("Mixed", 1).id("One")).await.unwrap();
    assert!(any.has_changed().unwrap() && !exact.has_changed().unwrap());
    services.register(Service::new("mixed", 1).id("another")).await.unwrap();
    assert_eq!(shown(&any.borrow()), ["a/another passing", "a/One passing"]);
    assert_eq!(shown(&catalog.service("Mixed")), ["a/One passing"]);
    services.register(Service::new("Ünï", 1).tag("t").id("One")).await.unwrap();
    assert_eq!(shown(&catalog.service_in_any_case("miXed")), ["a/another passing"]);
    assert_eq!(shown(&catalog.service_in_any_case("üNÏ")), ["a/One passing"]);
    assert_eq!(format!("{:?}", catalog.names().borrow().tags), r#"{"mixed": {}, "Ünï": {"t"}}"#);
}

#[tokio::test(start_paused = true)]
async fn a_listing_is_the_same_whenever_it_is_first_asked_for() {
    let network = Network::seeded(6);
    let (early, late) = (start(&network, "a").await, start(&network, "B").await);
    let both =
        |node: &Node| [node.catalog().service("web"), node.catalog().service_in_any_case("WEB")];
    assert!(both(&early).iter().all(|listing| listing.instances.is_empty()));
    let index = late.catalog().follow_index("WEB");
    for (name, id) in [("web", "x"), ("web", "Y"), ("Web", "z"), ("web", "gone")] {
        for node in [&early, &late] {
            node.services().register(Service::new(name, 1).id(id).check(id)).await.unwrap();
        }
    }
    for node in [&early, &late] {
        node.services().deregister("gone").await.unwrap();
    }
    late.services().set_health("x", "x", Health::Passing).await.unwrap();
    settle().await;
    // So many unknown names make the catalog remove what is unused.
    (0..2000).for_each(|name| drop(late.catalog().service(&name.to_string())));
    let [exact, any] = both(&late);
    assert_eq!(shown(&exact), ["B/Y critical", "B/x passing", "a/Y critical", "a/x critical"]);
    assert_eq!(shown(&any)[..3], ["a/x critical", "a/Y critical", "a/z critical"]);
    assert_eq!(both(&early).map(|listing| shown(&listing)), [shown(&exact), shown(&any)]);
    assert!(index.has_changed().unwrap() && *index.borrow() == any.index);
}

#[tokio::test(start_paused = true)]
async fn an_output_appears_with_its_health_and_only_on_its_own_node() {
    let network = Network::seeded(2);
    let (a, b) = (start(&network, "a").await, start(&network, "b").await);
    let services = a.services();
    let output = |node: &Node| node.discover("web").instances()[0].service.checks[0].output.clone();
    services.register(Service::new("web", 1).check("disk")).await.unwrap();
    services.set_output(Some("web"), "disk", Health::Critical, "full");
    assert_eq!(output(&a), "full");

    let mut changes = a.catalog().follow("web");
    services.set_output(Some("web"), "disk", Health::Critical, "still full");
    services.set_output(Some("web"), "disk", Health::Passing, "half full");
    assert!(!changes.has_changed().unwrap());
    services.set_health("web", "disk", Health::Passing).await.unwrap();
    changes.changed().await.unwrap();
    assert_eq!(output(&a), "half full");

    sleep(Duration::from_secs(61)).await;
    services.set_output(Some("web"), "disk", Health::Passing, "empty");
    assert_eq!((output(&a), output(&b)), ("empty".to_owned(), String::new()));
}

#[tokio::test(start_paused = true)]
async fn an_external_service_outlives_the_node_that_registered_it() {
    let network = Network::seeded(3);
    let (a, b) = (start(&network, "a").await, start(&network, "b").await);
    b.services().external().register(db("1").check(Some("1"), Check::new("up"))).await.unwrap();
    assert_eq!(shown(&b.catalog().service("db")), ["Db-Host/1 critical"]);
    settle().await;
    b.leave().await.unwrap();
    b.stop().await;
    sleep(Duration::from_secs(300)).await; // longer than the sweep of absent owners takes

    let c = start(&network, "c").await;
    let mut up = Check::new("up");
    up.health = Health::Passing;
    let update = Registration::new(ExternalNode::new("db-host", "")).keep_node();
    c.services().external().register(update.check(Some("1"), up)).await.unwrap();
    settle().await;
    assert_eq!(shown(&a.catalog().service("db")), ["Db-Host/1 passing"]);
    assert_eq!(a.discover("db").healthy().instances()[0].target(), ("db.test".to_owned(), 1));

    a.services().external().deregister_node("DB-HOST").await.unwrap();
    settle().await;
    assert!(c.catalog().external_hosts().is_empty() && c.discover("db").instances().is_empty());
    assert!(c.keyspace(EXTERNAL_KEYSPACE).list("").await.unwrap().is_empty());
}

#[tokio::test(start_paused = true)]
async fn concurrent_registrations_merge_and_a_later_deregistration_wins() {
    let network = Network::seeded(4);
    let (a, b) = (start(&network, "a").await, start(&network, "b").await);
    let (at_a, at_b) = (a.services().external(), b.services().external());
    network.partition(["a"]);
    at_a.register(db("1")).await.unwrap();
    at_b.register(db("2")).await.unwrap();
    network.heal();
    settle().await;
    assert_eq!(shown(&a.catalog().service("db")), ["Db-Host/1 passing", "Db-Host/2 passing"]);

    network.partition(["a"]);
    at_a.register(db("3")).await.unwrap();
    sleep(Duration::from_millis(10)).await;
    at_b.deregister_node("db-host").await.unwrap();
    network.heal();
    settle().await;
    assert!(a.discover("db").instances().is_empty());
    at_a.register(db("4")).await.unwrap();
    settle().await;
    assert_eq!(shown(&b.catalog().service("db")), ["Db-Host/4 passing"]);
}

#[tokio::test(start_paused = true)]
async fn a_refused_registration_stores_nothing() {
    let node = start(&Network::seeded(5), "a").await;
    let external = node.services().external();
    let host = |name: &str, address: &str| Registration::new(ExternalNode::new(name, address));
    let with_checks = |ids: std::ops::Range<u8>| {
        ids.fold(db("1"), |it, id| it.check(Some("1"), Check::new(id.to_string())))
    };
    for (registration, expected) in [
        (host("", "h"), "1 to 128 bytes"),
        (host("x\ty", "h"), "control characters"),
        (host("x", ""), "an address"),
        (host("A", "h"), "no member"),
        (db("1").check(Some("2"), Check::new("c")), "the service \"2\""),
        (db("1").check(None, Check::new("")), "a check id"),
        (db(&"x".repeat(257)), "256 bytes"),
        (with_checks(0..63), "62 checks"),
    ] {
        let error = external.register(registration).await.unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    }
    assert!(node.keyspace(EXTERNAL_KEYSPACE).list("").await.unwrap().is_empty());
    assert!(external.deregister_node("a").await.is_err());

    external.register(with_checks(0..62)).await.unwrap();
    external.register(with_checks(60..64)).await.unwrap();
    assert!(external.register(with_checks(64..65)).await.is_err());
    external.deregister_service("db-host", "1").await.unwrap();
    assert_eq!(node.keyspace(EXTERNAL_KEYSPACE).list("").await.unwrap().len(), 1);
}
