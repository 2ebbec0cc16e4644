//! Signed services, removals and protected keyspaces, and changes of certificates and modes.

use std::time::Duration;

use tidings::errors::CommandError;
use tidings::services::{ExternalNode, Health, Registration};
use tidings::signatures::Signatures::{Off, Require, Warn};
use tidings::signatures::{Authority, Flaw, Role, SigningError, Terms};
use tidings::{Builder, Error, Node, Service, Status};
use tokio::time::sleep;

use crate::signatures::fixture::{Alarms, Fixture, joined, meet, until};

pub(crate) fn external(name: &str) -> Registration {
    Registration::new(ExternalNode::new(format!("{name}-host"), "db.example.com"))
        .service(Service::new(name, 5432))
}

pub(crate) async fn offered<'a>(nodes: impl IntoIterator<Item = &'a Node>, name: &str, by: usize) {
    for node in nodes {
        let what = format!("{} lists {by} of {name}", node.name());
        until(&what, async || node.discover(name).instances().len() == by).await;
    }
}

/// A node that protects the keyspace `config`.
pub(crate) fn protecting(fixture: &Fixture, name: &str) -> Builder {
    fixture.node(name, Require).signatures(fixture.signing(name, Require).protect("config"))
}

pub(crate) async fn config_of(node: &Node) -> Vec<(String, String)> {
    let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).unwrap();
    let entries = node.keyspace("config").list("").await.unwrap();
    entries.iter().map(|it| (text(&it.key), text(it.value.as_ref().unwrap()))).collect()
}

/// A version with many leaves, in which every value names the version.
pub(crate) fn version(number: usize) -> Vec<(String, String)> {
    (0..300 - number).map(|key| (format!("{key:03}"), format!("{number:040}"))).collect()
}

fn status_at(node: &Node, name: &str) -> Option<Status> {
    node.members().get(name).map(|member| member.status)
}

#[tokio::test(start_paused = true)]
async fn a_node_with_many_services_spreads_each_change_and_a_newcomer_has_all_when_it_is_ready() {
    let fixture = Fixture::new(1);
    let [a, b] = fixture.cluster(["a", "b"], Require).await;
    for number in 0..200 {
        let service = Service::new("web", number).id(format!("web-{number}")).check("ready");
        drop(a.services().replace(service));
    }
    a.services().stored().await.unwrap();
    offered([&b], "web", 200).await;
    a.services().set_health("web-7", "ready", Health::Passing).await.unwrap();
    a.services().deregister("web-8").await.unwrap();
    sleep(Duration::from_millis(200)).await;
    assert_eq!(b.discover("web").healthy().instances().len(), 1);
    let c = joined(fixture.node("c", Require)).await;
    offered([&c], "web", 199).await;
}

#[tokio::test(start_paused = true)]
async fn two_administrators_keep_each_others_external_services_across_a_partition() {
    let fixture = Fixture::new(2);
    for name in ["a", "b"] {
        fixture.issue(name, |terms| terms.role(Role::Administrator));
    }
    let [a, b, c] = fixture.cluster(["a", "b", "c"], Require).await;
    a.services().external().register(external("old")).await.unwrap();
    offered([&b], "old", 1).await;
    fixture.network.partition(["a"]);
    a.services().external().register(external("left")).await.unwrap();
    b.services().external().register(external("right")).await.unwrap();
    b.services().external().deregister_node("old-host").await.unwrap();
    sleep(Duration::from_secs(20)).await;
    fixture.network.heal();
    for (name, instances) in [("left", 1), ("right", 1), ("old", 0)] {
        offered([&a, &b, &c], name, instances).await;
    }
}

#[tokio::test(start_paused = true)]
async fn only_an_administrator_removes_a_member_and_a_removed_one_can_return() {
    let fixture = Fixture::new(3);
    fixture.issue("a", |terms| terms.role(Role::Administrator));
    let [a, b, c] = fixture.cluster(["a", "b", "c"], Require).await;
    let d = joined(fixture.node("d", Require).data_dir("data")).await;
    meet([&a, &b, &c, &d]).await;
    fixture.network.crash("d");
    let everywhere = async |status| {
        until("all agree", async || [&a, &b, &c].iter().all(|it| status_at(it, "d") == status))
            .await;
    };
    everywhere(Some(Status::Failed)).await;
    let refused = b.force_leave("d", false).await.unwrap_err().to_string();
    assert!(refused.contains("role administrator may remove a member"), "{refused}");
    a.force_leave("d", false).await.unwrap();
    everywhere(Some(Status::Left)).await;
    a.force_leave("d", true).await.unwrap();
    everywhere(None).await;
    let d = joined(fixture.node("d", Require).data_dir("data")).await;
    meet([&a, &b, &c, &d]).await;
}

#[tokio::test(start_paused = true)]
async fn a_protected_keyspace_shows_whole_versions_in_order_and_a_lagging_member_stays_one() {
    let fixture = Fixture::new(4);
    fixture.issue("a", |terms| terms.role(Role::Publisher));
    let a = joined(protecting(&fixture, "a")).await;
    let b = joined(protecting(&fixture, "b").data_dir("data")).await;
    let c = joined(protecting(&fixture, "c")).await;
    let alarms = [&a, &b, &c].map(Alarms::of);
    fixture.network.set_loss(0.05);
    fixture.network.pause("c");
    let mut shown = 0;
    for number in 1..=5 {
        a.keyspace("config").publish(version(number)).await.unwrap();
        for _ in 0..20 {
            let config = config_of(&b).await;
            let now = config.first().map_or(0, |(_, value)| value.parse().unwrap());
            assert!(now >= shown && (now == 0 || config == version(now)), "{shown}, then {now}");
            shown = now;
            sleep(Duration::from_millis(3)).await;
        }
    }
    fixture.network.resume("c");
    for node in [&b, &c] {
        until("the last version arrives", async || config_of(node).await == version(5)).await;
    }
    meet([&a, &b, &c]).await;
    assert!(alarms.iter().all(|alarms| alarms.named("rejected").is_empty()));

    for name in ["a", "b", "c"] {
        fixture.network.crash(name);
    }
    let b = joined(protecting(&fixture, "b").data_dir("data")).await;
    assert_eq!(config_of(&b).await, version(5), "it was stored before it was shown");
}

#[tokio::test(start_paused = true)]
async fn a_version_beyond_a_limit_or_in_an_ordinary_keyspace_is_refused_and_changes_nothing() {
    let fixture = Fixture::new(5);
    fixture.issue("a", |terms| terms.role(Role::Publisher));
    let a = joined(protecting(&fixture, "a")).await;
    let config = a.keyspace("config");
    config.publish(version(1)).await.unwrap();
    let large = (0..33).map(|key: u8| ([key], vec![key; 512 * 1024]));
    for (refused, expected) in [
        (config.publish(large).await, "limit of 16777216 bytes"),
        (config.publish([("", "")]).await, "key of 0 bytes"),
        (a.keyspace("kv").publish(version(2)).await, "\"kv\" is not protected"),
        (config.set("000", "x").await.map(|_| 0), "\"config\" is protected"),
    ] {
        let refused = refused.unwrap_err().to_string();
        assert!(refused.contains(expected), "{refused}");
    }
    assert_eq!(config_of(&a).await, version(1));
}

#[tokio::test(start_paused = true)]
async fn signed_data_outlasts_a_change_of_the_authority() {
    let mut fixture = Fixture::new(6);
    let all_roles =
        |terms: Terms| terms.service("*").role(Role::Publisher).role(Role::Administrator);
    fixture.issue("a", all_roles);
    let (a, b) = (joined(protecting(&fixture, "a")).await, joined(protecting(&fixture, "b")).await);
    a.keyspace("config").publish(version(1)).await.unwrap();
    a.services().register(Service::new("web", 80)).await.unwrap();
    a.services().external().register(external("db")).await.unwrap();
    let alarms = [&a, &b].map(Alarms::of);
    let reload = async |fixture: &Fixture, node: &Node| {
        let signing = fixture.signing(node.name(), Require).protect("config");
        let reloaded = node.reload_signatures(&signing, false).await;
        sleep(Duration::from_secs(1)).await;
        reloaded
    };

    let file = fixture.path("authorities");
    fixture.authority = Authority::create(&fixture.path("second"), &file).unwrap();
    for node in [&a, &b] {
        reload(&fixture, node).await.unwrap();
    }
    let both = std::fs::read_to_string(&file).unwrap();
    fixture.issue("a", all_roles);
    std::fs::write(&file, both.lines().last().unwrap()).unwrap();
    let Err(SigningError::CutsOff { members }) = reload(&fixture, &a).await else {
        panic!("too early")
    };
    assert_eq!((&*members[0].name, members[0].flaw), ("b", Flaw::Foreign));
    std::fs::write(&file, &both).unwrap();
    fixture.issue("b", |terms| terms);
    for text in [&both, both.lines().last().unwrap()] {
        std::fs::write(&file, text).unwrap();
        for node in [&a, &b] {
            reload(&fixture, node).await.unwrap();
        }
    }

    let c = joined(protecting(&fixture, "c")).await;
    assert_eq!(config_of(&c).await, version(1));
    offered([&a, &b, &c], "web", 1).await;
    offered([&a, &b, &c], "db", 1).await;
    assert_eq!(alarms.map(|alarms| alarms.all()), [[], []]);
}

#[tokio::test(start_paused = true)]
async fn a_node_warns_before_its_certificate_expires_and_returns_with_a_new_one() {
    let fixture = Fixture::new(7);
    fixture.issue("c", |terms| terms.service("web").lifetime(Duration::from_secs(200)));
    let [a, b, c] = fixture.cluster(["a", "b", "c"], Require).await;
    let alarms = Alarms::of(&c);
    c.services().register(Service::new("web", 80)).await.unwrap();
    sleep(Duration::from_secs(140)).await;
    assert_eq!(alarms.all(), []);
    sleep(Duration::from_secs(50)).await;
    assert!(alarms.named("certificate_expires")[0].contains("renew it"));
    offered([&a, &b], "web", 1).await;
    offered([&a, &b], "web", 0).await;
    until("it has failed", async || status_at(&a, "c") == Some(Status::Failed)).await;
    assert_eq!(a.signatures().await.unwrap().refused[0].flaw, Flaw::Expired);

    fixture.issue("c", |terms| terms.service("web"));
    fixture.reload(&c, Require).await;
    meet([&a, &b, &c]).await;
    offered([&a, &b, &c], "web", 1).await;
}

#[tokio::test(start_paused = true)]
async fn keys_and_services_stay_on_the_way_to_require_and_back() {
    let fixture = Fixture::new(8);
    fixture.issue("a", |terms| terms.service("web").role(Role::Administrator));
    let start = async |name, mode| joined(fixture.node(name, mode).data_dir("data")).await;
    let mut nodes = [start("a", Off).await, start("b", Off).await, start("c", Off).await];
    for node in &nodes {
        node.services().register(Service::new("web", 80)).await.unwrap();
    }
    nodes[1].keyspace("kv").set("key", "value").await.unwrap();
    nodes[1].services().external().register(external("db")).await.unwrap();
    for (at, name) in ["a", "b", "c"].into_iter().enumerate() {
        nodes[at].leave().await.unwrap();
        nodes[at].stop().await;
        nodes[at] = start(name, Warn).await;
        meet(&nodes).await;
        let refused = nodes[0].signatures().await.unwrap().refused;
        assert_eq!(refused.iter().map(|it| &*it.name).collect::<Vec<_>>(), ["b", "c"][at..]);
        offered(&nodes, "web", 3).await;
    }
    for (step, at) in [2, 1, 0].into_iter().enumerate() {
        sleep(Duration::from_secs(1)).await;
        fixture.reload(&nodes[at], Require).await;
        sleep(Duration::from_millis(1)).await;
        assert_eq!(nodes[at].discover("web").instances().len(), 3, "no gap");
        assert_eq!(nodes[at].discover("db").instances().len(), 1, "no gap");
        nodes[2].services().register(Service::new("late", 80).id(format!("{step}"))).await.unwrap();
        offered(&nodes, "late", step + 1).await;
    }
    let refused = nodes[1].services().external().register(external("no")).await.unwrap_err();
    assert!(matches!(refused, Error::Refused(CommandError::Role { .. })), "{refused}");
    nodes[0].services().external().register(external("cache")).await.unwrap();
    nodes[0].services().external().deregister_node("db-host").await.unwrap();
    nodes[2].services().deregister("web").await.unwrap();

    for node in &nodes {
        fixture.reload(node, Warn).await;
        sleep(Duration::from_secs(1)).await;
        for (name, instances) in [("web", 2), ("late", 3), ("cache", 1), ("db", 0)] {
            offered(&nodes, name, instances).await;
        }
        assert_eq!(node.keyspace("kv").get("key").await.unwrap().unwrap(), b"value");
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_reports_unsigned_external_services_and_a_keyspace_that_it_does_not_protect() {
    let fixture = Fixture::new(9);
    fixture.issue("a", |terms| terms.role(Role::Publisher));
    let (a, b) = (joined(protecting(&fixture, "a")).await, joined(fixture.node("b", Warn)).await);
    a.keyspace("config").publish(version(1)).await.unwrap();
    b.services().external().register(external("db")).await.unwrap();
    sleep(Duration::from_secs(1)).await;
    let status = b.signatures().await.unwrap();
    assert_eq!((status.unprotected, status.has_unsigned_externals), (vec!["config".into()], true));
    let refused = b.reload_signatures(&fixture.signing("b", Require), false).await;
    assert!(matches!(refused, Err(SigningError::HidesExternals)), "{refused:?}");

    fixture.issue("b", |terms| terms.role(Role::Administrator));
    fixture.reload(&b, Warn).await;
    offered([&a], "db", 1).await;
    fixture.reload(&b, Require).await;
    offered([&b], "db", 1).await;
}

#[tokio::test(start_paused = true)]
async fn accusations_that_were_signed_before_a_renewal_are_not_taken_for_forgeries() {
    let fixture = Fixture::new(10);
    let [a, b, c, d] = fixture.cluster(["a", "b", "c", "d"], Require).await;
    let alarms = [&a, &b, &c, &d].map(Alarms::of);
    fixture.network.partition(["a", "b"]);
    sleep(Duration::from_secs(30)).await;
    for node in [&a, &b] {
        fixture.issue(node.name(), |terms| terms);
        fixture.reload(node, Require).await;
    }
    let e = joined(fixture.node("e", Require)).await;
    let joiner = Alarms::of(&e);
    fixture.network.heal();
    meet([&a, &b, &c, &d, &e]).await;
    assert_eq!(alarms.iter().chain([&joiner]).flat_map(|it| it.named("rejected")).next(), None);
}
