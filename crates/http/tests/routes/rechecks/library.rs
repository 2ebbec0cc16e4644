//! What a member reaches when nothing on its own host checks its requests.

use std::fmt::Debug;

use tidings::{Node, store};
use tidings_consensus::model::{Bytes, LockSearch, Operation, Pick, Scope, SessionId};
use tidings_consensus::service::Consistency::{Linearizable, Stale};
use tidings_consensus::service::{SessionScope, Wait};

use super::{Cluster, SECOND, SERVERS};
use crate::support::{block_on, sleep};

#[track_caller]
fn assert_forbidden(result: Result<impl Debug, impl Debug>) {
    let shown = format!("{result:?}");
    assert!(shown.starts_with("Err(Forbidden"), "{shown}");
}

/// A list is refused, or it lacks the item.
#[track_caller]
fn assert_hides(result: Result<impl Debug, impl Debug>, item: &[u8]) {
    match result {
        Ok(list) => assert!(!format!("{list:?}").contains(&format!("{item:?}")), "{list:?}"),
        refusal => assert_forbidden(refusal),
    }
}

fn bytes(text: &str) -> Bytes {
    text.as_bytes().into()
}

async fn the_log_keeps_what_is_foreign(cluster: &Cluster, node: &Node) {
    let (log, strong, key) = (node.consensus(), node.strong(), bytes("s/secret"));
    let id = SessionId::parse(&cluster.session).unwrap();
    for how in [Linearizable, Stale] {
        assert_forbidden(log.read(Scope { key: key.clone(), is_prefix: false }, how, None).await);
        assert_hides(log.read(Scope { key: bytes("s/"), is_prefix: true }, how, None).await, &key);
        assert_hides(log.sessions(SessionScope::All, how, None).await, &id.0);
        assert_forbidden(log.browse(bytes("s/app/"), Pick::Named(vec![key.clone()]), how).await);
        let children = Pick::Children { from: bytes(""), limit: 1 };
        assert_forbidden(log.browse(bytes("s/"), children, how).await);
        let search = LockSearch { from: SessionId([0; 16]), limit: 9, search: String::new() };
        assert_forbidden(log.locks(search, how).await);
    }
    let tree = Operation::GetTree { prefix: bytes("s/") };
    assert_hides(log.transact(vec![tree.clone()]).await, &key);
    assert_hides(log.transact(vec![tree, Operation::Delete { key: bytes("s/app/x") }]).await, &key);
    assert_forbidden(log.transact(vec![Operation::CheckNotExists { key }]).await);
    assert_forbidden(strong.transaction().get("s/secret").commit().await);
    assert_forbidden(strong.transaction().delete_prefix("s/app/").commit().await);
    assert_forbidden(strong.set("s/app/shown", "2").await);
    assert_forbidden(strong.delete("s/secret").await);
    assert_forbidden(log.renew_session(id).await);
    assert_forbidden(log.destroy_session(id).await);
    assert_forbidden(log.backup().await);
    let server = cluster.servers[0].app();
    let foreign = server.node.consensus().renew_session(id).await.unwrap();
    assert_forbidden(log.create_session(foreign.spec.clone()).await);
}

async fn foreign_store_requests(node: &Node) -> Vec<Result<(), store::Error>> {
    let mut results = Vec::new();
    for store in [node.store(), node.store().sloppy()] {
        results.extend([
            store.get("s/secret").await.map(drop),
            store.set("s/app/shown", "2").await.map(drop),
            store.add("s/app/shown", 1).await.map(drop),
            store.expire("s/app/shown", SECOND).await.map(drop),
            store.delete("s/secret").await.map(drop),
        ]);
    }
    results
}

#[test]
fn a_member_without_a_valid_token_reaches_no_strong_key_no_session_and_no_key_of_the_store() {
    let cluster = Cluster::start("require");
    let hash = blake3::hash(cluster.narrow.as_bytes()).to_hex();
    for (name, token) in [("none", None), ("anonymous", Some("")), ("hash", Some(hash.as_str()))] {
        let node = cluster.node(name, token);
        block_on(async {
            the_log_keeps_what_is_foreign(&cluster, &node).await;
            assert_forbidden(node.strong().lock("s/app/lock").await);
            let scanned = node.store().scan().next().await.map(drop);
            for result in foreign_store_requests(&node).await.into_iter().chain([scanned]) {
                match token {
                    Some(_) => assert_forbidden(result),
                    None => assert!(format!("{result:?}").contains("cannot accept"), "{result:?}"),
                }
            }
            assert_eq!(node.strong().status().await.unwrap().voters.len(), 3);
        });
    }
    cluster.assert_unchanged();
}

#[test]
#[ignore = "costly"]
fn a_token_gives_a_member_its_rights_and_no_more_also_through_a_relay() {
    let cluster = Cluster::start("require");
    let (node, network) =
        (cluster.node("web", Some(&cluster.narrow)), cluster.servers[0].network());
    block_on(async {
        foreign_store_requests(&node).await.into_iter().for_each(assert_forbidden);
        let mut scan = node.store().scan();
        assert_eq!(scan.next().await.unwrap().unwrap().0, b"s/app/shown");
        assert!(scan.next().await.unwrap().is_none());
    });
    // One of them is the leader, and one is the first owner of the key.
    for (count, server) in (1..).zip(SERVERS) {
        network.cut_link("web", server);
        network.cut_link(server, "web");
        sleep(5 * SECOND);
        block_on(async {
            assert_eq!(node.strong().list("s/app/s").await.unwrap().len(), 1);
            the_log_keeps_what_is_foreign(&cluster, &node).await;
            let lock = node.strong().lock(format!("s/app/lock-{server}")).await.unwrap();
            tokio::time::sleep(20 * SECOND).await;
            assert!(!lock.is_lost());
            assert_eq!(node.store().counter("s/app/n").await, Ok(count - 1));
            assert_eq!(node.store().add("s/app/n", 1).await.unwrap().outcome, count);
        });
        sleep(SECOND);
        assert_eq!(cluster.servers[0].get("/v1/session/node/web").text().trim(), "[]");
        network.heal();
    }
    cluster.assert_unchanged();
}

#[test]
fn a_read_that_waits_gets_nothing_after_its_token_is_deleted() {
    let cluster = Cluster::start("require");
    let (node, a) = (cluster.node("web", Some(&cluster.narrow)), &cluster.servers[0]);
    let (log, scope) = (node.consensus(), Scope { key: bytes("s/app/"), is_prefix: true });
    let index = block_on(log.read(scope.clone(), Linearizable, None)).unwrap().index;
    let mut waiting =
        Box::pin(log.read(scope, Linearizable, Some(Wait { index, limit: 60 * SECOND })));
    assert!(block_on(async { tokio::time::timeout(SECOND, &mut waiting).await }).is_err());
    let own = a.request_as(&cluster.narrow, "GET", "/v1/acl/token/self", b"").json();
    let token = format!("/v1/acl/token/{}", own["AccessorID"].as_str().unwrap());
    assert_eq!(a.request("DELETE", &token, b"").status, 200);
    sleep(SECOND);
    assert_eq!(a.put("/v1/kv/s/app/shown", b"2").status, 200);
    assert_forbidden(block_on(waiting));
    assert_forbidden(block_on(node.store().get("s/app/shown")));
}

#[test]
fn with_send_members_are_served_with_and_without_a_token() {
    let cluster = Cluster::start("send");
    for (name, token) in [("none", None), ("web", Some(&*cluster.narrow))] {
        let node = cluster.node(name, token);
        assert!(block_on(node.strong().get("s/secret")).unwrap().is_some());
        assert!(block_on(node.store().get("s/secret")).unwrap().is_some());
    }
}
