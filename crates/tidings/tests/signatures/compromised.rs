//! What a member with a valid certificate and no role can do, and what it cannot. It runs in `warn`,
//! so that it does not hold itself to the rules.

use std::time::Duration;

use tidings::signatures::Role;
use tidings::signatures::Signatures::{Require, Warn};
use tidings::{Event, Node, Service, Status};
use tokio::time::sleep;

use crate::signatures::fixture::{Fixture, joined, meet, until};
use crate::signatures::state::{config_of, external, offered, protecting, version};

/// A publisher and administrator, another honest member, and the compromised one.
async fn cluster(fixture: &Fixture) -> [Node; 3] {
    fixture.issue("a", |it| it.service("web").role(Role::Publisher).role(Role::Administrator));
    fixture.issue("mallory", |terms| terms.service("batch"));
    let (a, b) = (joined(protecting(fixture, "a")).await, joined(protecting(fixture, "b")).await);
    let mallory = joined(fixture.node("mallory", Warn)).await;
    meet([&a, &b, &mallory]).await;
    [a, b, mallory]
}

async fn value_at(node: &Node, keyspace: &str, key: &str) -> Option<Vec<u8>> {
    node.keyspace(keyspace).get(key).await.unwrap()
}

#[tokio::test(start_paused = true)]
async fn a_compromised_member_reads_everything() {
    let fixture = Fixture::new(1);
    let [a, _b, mallory] = cluster(&fixture).await;
    a.keyspace("kv").set("password", "secret").await.unwrap();
    a.keyspace("config").publish(version(1)).await.unwrap();
    a.services().register(Service::new("web", 80)).await.unwrap();
    let signing = fixture.signing("mallory", Warn).protect("config");
    mallory.reload_signatures(&signing, false).await.unwrap();
    until("the key arrives", async || value_at(&mallory, "kv", "password").await.is_some()).await;
    until("the version arrives", async || config_of(&mallory).await == version(1)).await;
    offered([&mallory], "web", 1).await;
}

#[tokio::test(start_paused = true)]
async fn a_compromised_member_changes_unprotected_keys_events_and_its_own_tags_and_services() {
    let fixture = Fixture::new(2);
    let [a, _b, mallory] = cluster(&fixture).await;
    let mut watch = a.watch();
    a.keyspace("kv").set("key", "honest").await.unwrap();
    until("the key arrives", async || value_at(&mallory, "kv", "key").await.is_some()).await;
    mallory.keyspace("kv").delete("key").await.unwrap();
    mallory.set_tags(vec![("role".into(), "database".into())], Vec::new()).await.unwrap();
    mallory.flags().set("checkout", tidings::flags::ValueType::Bool, true).await.unwrap();
    mallory.emit("deploy", "now").await.unwrap();
    let mut elsewhere = Service::new("batch", 80);
    elsewhere.address = "203.0.113.9".to_owned();
    mallory.services().register(elsewhere).await.unwrap();

    until("the delete arrives", async || value_at(&a, "kv", "key").await.is_none()).await;
    offered([&a], "batch", 1).await;
    until("the flag arrives", async || a.flags().get("checkout").is_some()).await;
    assert_eq!(a.discover("batch").instances()[0].target().0, "203.0.113.9");
    assert_eq!(a.members().get("mallory").unwrap().tag("role"), Some("database"));
    let event = async {
        while let Some(change) = watch.next().await {
            if let tidings::watch::What::Event(Event::User(event)) = change.what {
                return event.name.clone();
            }
        }
        String::new()
    };
    assert_eq!(tokio::time::timeout(Duration::from_secs(10), event).await.unwrap(), "deploy");
}

#[tokio::test(start_paused = true)]
async fn a_compromised_member_changes_no_protected_key_and_offers_no_other_service() {
    let fixture = Fixture::new(3);
    let [a, b, mallory] = cluster(&fixture).await;
    a.keyspace("config").publish(version(1)).await.unwrap();
    a.services().external().register(external("db")).await.unwrap();
    offered([&mallory], "db", 1).await;

    mallory.keyspace("config").set("000", "forged").await.unwrap();
    mallory.keyspace("config").set("new", "forged").await.unwrap();
    mallory.keyspace("config").delete("001").await.unwrap();
    mallory.services().register(Service::new("web", 80)).await.unwrap();
    mallory.services().external().register(external("web")).await.unwrap();
    mallory.services().external().deregister_node("db-host").await.unwrap();
    // By then the tombstones have been collected.
    sleep(Duration::from_secs(150)).await;
    for node in [&a, &b, &joined(protecting(&fixture, "new")).await] {
        assert_eq!(config_of(node).await, version(1));
        offered([node], "db", 1).await;
        assert_eq!(node.discover("web").instances(), []);
    }
}

#[tokio::test(start_paused = true)]
async fn a_compromised_member_removes_no_member() {
    let fixture = Fixture::new(4);
    let [a, b, mallory] = cluster(&fixture).await;
    fixture.network.crash(b.name());
    let status = |node: &Node| node.members().get("b").map(|member| member.status);
    until("it fails", async || [&a, &mallory].map(status) == [Some(Status::Failed); 2]).await;
    mallory.force_leave("b", true).await.unwrap();
    sleep(Duration::from_secs(30)).await;
    assert_eq!(status(&a), Some(Status::Failed));
}

#[tokio::test(start_paused = true)]
async fn what_a_revoked_publisher_and_administrator_has_signed_reaches_no_new_member() {
    let fixture = Fixture::new(5);
    let [a, b, _mallory] = cluster(&fixture).await;
    a.keyspace("config").publish(version(1)).await.unwrap();
    a.services().external().register(external("db")).await.unwrap();
    offered([&b], "db", 1).await;
    until("the version arrives", async || config_of(&b).await == version(1)).await;

    fixture.revoke("a");
    b.reload_signatures(&fixture.signing("b", Require).protect("config"), false).await.unwrap();
    offered([&b], "db", 0).await;
    assert_eq!(config_of(&b).await, version(1), "a node never goes back");
    assert!(b.signatures().await.unwrap().protected[0].1.as_ref().unwrap().is_withdrawn);
    fixture.issue("new", |terms| terms.role(Role::Publisher));
    let new = joined(protecting(&fixture, "new")).await;
    assert_eq!(config_of(&new).await, []);
    new.keyspace("config").publish(version(2)).await.unwrap();
    until("the next version arrives", async || config_of(&b).await == version(2)).await;
}
