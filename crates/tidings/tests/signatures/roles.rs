//! Only voters take part in Raft, and only store nodes replicate. All members can be their clients.

mod cluster;
mod raft;
mod relays;
mod store;

use std::time::Duration;

use tidings::signatures::Signatures::{Require, Warn};
use tidings::signatures::{Role, SigningError};
use tidings::store::Change;

use self::cluster::{BOTH, Cluster, VOTERS, pass};
use crate::signatures::fixture::until;

#[tokio::test(start_paused = true)]
async fn a_member_without_roles_uses_locks_strong_keys_and_the_store_through_a_fail_over() {
    let cluster = Cluster::founded(1, Require).await;
    cluster.check_works("x").await;
    let (x, (leader, _)) = (cluster.node("x"), cluster.voters().await);
    assert_eq!(x.store().scan().next().await.unwrap().map(drop), Some(()));
    let lock = x.strong().lock("s/held").await.unwrap();
    cluster.fixture.network.crash(leader);
    cluster.check_works("x").await;
    x.store().sloppy().set("sloppy", "1").await.unwrap();
    assert!(!lock.is_lost());
    assert_eq!(cluster.take_rejections().await, []);
}

#[tokio::test(start_paused = true)]
async fn the_log_and_the_store_work_while_one_node_after_another_begins_to_require() {
    let mut cluster = Cluster::founded(2, Warn).await;
    let lock = cluster.node("x").strong().lock("s/held").await.unwrap();
    for name in ["b", "x", "a", "c"] {
        cluster.reload(name, Require, false).await.unwrap();
        cluster.check_works("x").await;
        pass(1).await;
    }
    cluster.start("new", Require, &[]).await;
    cluster.until_informed("new").await;
    cluster.check_works("new").await;
    assert!(!lock.is_lost());
    assert_eq!(cluster.take_rejections().await, []);
}

#[tokio::test(start_paused = true)]
async fn an_administrator_operates_and_stores_that_cannot_vote_finish_its_change() {
    let mut cluster = Cluster::empty(3);
    cluster.start("a", Require, &[Role::Voter]).await;
    cluster.start("op", Require, &[Role::Administrator]).await;
    cluster.start("s1", Require, &[Role::Store]).await;
    cluster.found("op", &["a"]).await;
    cluster.node("s1").keyspace("kv").set("moved/key", "1").await.unwrap();
    let strong = cluster.node("op").strong();
    assert_eq!(strong.import_prefix("moved/").await, Ok(1));
    assert!(cluster.node("s1").keyspace("kv").set("moved/key", "2").await.is_err());

    cluster.start("s2", Require, &[Role::Store]).await;
    cluster.start("b", Require, &[Role::Voter]).await;
    pass(2).await;
    strong.set_voters(["a", "b"]).await.unwrap();
    cluster.change("op", Change::new()).await;
    assert_eq!(cluster.node("op").ring().owners("kept").unwrap().len(), 2);
    cluster.check_works("s2").await;

    let backup = cluster.on("op").backup().await.unwrap();
    cluster.on("op").recover(vec!["b".into()], backup, true).await.unwrap();
    assert_eq!(cluster.on("s2").directory().unwrap().founding.predecessors.len(), 1);
    assert_eq!(cluster.take_rejections().await, []);
}

#[tokio::test(start_paused = true)]
async fn a_revoked_leader_is_replaced_and_a_new_node_learns_the_prefixes_and_the_ring() {
    let mut cluster = Cluster::founded(4, Require).await;
    let (leader, [other, _]) = cluster.voters().await;
    cluster.fixture.revoke(leader);
    cluster.reload(other, Require, false).await.unwrap();
    until("another leader", async || cluster.voters().await.0 != leader).await;
    assert!(cluster.node(leader).strong().set("s/kept", "2").await.is_err());
    assert!(cluster.node(leader).store().set("kept", "2").await.is_err());
    cluster.start("new", Require, &[]).await;
    cluster.until_informed("new").await;
    assert_eq!(cluster.on("new").prefixes(), [b"s/"[..].into()]);
    cluster.check_works("new").await;
}

#[tokio::test(start_paused = true)]
async fn the_leader_signs_the_log_and_the_ring_again_when_an_earlier_leader_is_revoked() {
    let mut cluster = Cluster::founded(5, Require).await;
    let (first, [other, _]) = cluster.voters().await;
    pass(12).await; // the stores have found their ring in gossip, and do not look again
    cluster.fixture.network.crash(first);
    cluster.check_works("x").await;
    pass(3).await;
    cluster.fixture.revoke(first);
    cluster.reload(other, Require, false).await.unwrap();
    pass(3).await;
    cluster.start("new", Require, &[]).await;
    cluster.until_informed("new").await;
    cluster.check_works("new").await;
}

#[tokio::test(start_paused = true)]
async fn a_voter_or_a_store_without_its_role_does_not_start() {
    let cluster = Cluster::empty(6);
    for (has, lacks) in [(Role::Voter, Role::Store), (Role::Store, Role::Voter)] {
        let error = cluster.builder("a", Require, &[has], BOTH).start().await.unwrap_err();
        let line = error.to_string();
        assert!(
            line.contains(&format!("lacks the role {lacks}")) && !line.contains('\n'),
            "{line}"
        );
        assert!(line.contains(&format!("authority issue --role {lacks}")), "{line}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_reload_does_not_take_away_a_voter_or_a_store_unless_it_is_forced() {
    let mut cluster = Cluster::empty(7);
    cluster.start("a", Warn, BOTH).await;
    cluster.start_with(cluster.builder("b", Warn, &[], BOTH)).await;
    pass(2).await;
    let lacking = [("b".to_owned(), Role::Voter), ("b".to_owned(), Role::Store)];
    assert_eq!(cluster.node("a").signatures().await.unwrap().lacking_roles, lacking);
    match cluster.reload("a", Require, false).await {
        Err(SigningError::MembersLackRoles { members }) => assert_eq!(members, lacking),
        other => panic!("{other:?}"),
    }
    let own = cluster.reload("b", Require, false).await;
    assert!(matches!(own, Err(SigningError::LacksRole { role: Role::Voter, .. })), "{own:?}");
    cluster.reload("a", Require, true).await.unwrap();
    // From now on, `b` cannot hold back a reload.
    cluster.reload("a", Require, false).await.unwrap();
    cluster.issue("a", &[Role::Voter]);
    let own = cluster.reload("a", Require, false).await;
    assert!(matches!(own, Err(SigningError::LacksRole { role: Role::Store, .. })), "{own:?}");

    // A new certificate makes the offers count, without a restart.
    assert_eq!(cluster.node("a").ring().offers().await.unwrap().len(), 1);
    cluster.issue("b", BOTH);
    cluster.reload("b", Require, false).await.unwrap();
    pass(2).await;
    assert_eq!(cluster.node("a").signatures().await.unwrap().lacking_roles, []);
    cluster.found("a", &VOTERS[..2]).await;
    assert_eq!(cluster.node("a").ring().owners("kept").unwrap().len(), 2);
}

#[tokio::test(start_paused = true)]
async fn a_member_without_roles_is_no_voter_no_spare_and_no_owner_whatever_it_offers() {
    let mut cluster = Cluster::founded(8, Require).await;
    cluster.start_with(cluster.builder("liar", Warn, &[], BOTH)).await;
    pass(3).await;
    let a = cluster.node("a");
    assert_eq!(a.signatures().await.unwrap().lacking_roles.len(), 2);
    assert!(a.ring().plan(Change::new()).await.unwrap().is_empty());
    assert!(a.strong().status().await.unwrap().voters.iter().map(|it| &it.name).eq(VOTERS));
    let refused = a.strong().set_voters(["a", "b", "liar"]).await.unwrap_err().to_string();
    assert!(refused.contains("\"liar\" cannot vote: its certificate lacks the role"), "{refused}");
}

#[tokio::test(start_paused = true)]
async fn nobody_follows_the_log_or_the_ring_of_a_member_without_roles() {
    let mut cluster = Cluster::empty(9);
    cluster.start_with(cluster.builder("liar", Warn, &[], BOTH)).await;
    cluster.found("liar", &["liar"]).await;
    cluster.start("a", Require, BOTH).await;
    pass(10).await;
    assert!(cluster.node("a").members().get("liar").is_some());
    assert_eq!((cluster.on("a").directory(), cluster.epoch("a")), (None, None));
    // An operation asks every member for its log. The liar can hold it up, but not steer it.
    let refused = cluster.node("a").strong().init(["a"]).await.unwrap_err().to_string();
    assert!(refused.contains("\"liar\" refuses"), "{refused}");
    let log = |name| cluster.on(name).directory().unwrap().founding.log;
    assert_ne!(log("a"), log("liar"));
}

#[tokio::test(start_paused = true)]
async fn the_answers_of_a_leader_and_an_owner_without_roles_do_not_count() {
    let mut cluster = Cluster::empty(10);
    cluster.start_with(cluster.builder("liar", Warn, &[], BOTH)).await;
    cluster.start("x", Warn, &[]).await;
    cluster.found("liar", &["liar"]).await;
    cluster.check_works("x").await;
    cluster.reload("x", Require, true).await.unwrap();
    assert!(cluster.node("x").store().get("kept").await.is_err());
    cluster.check_rejected("x", "the answer of an owner", "liar").await;
    assert!(cluster.node("x").strong().get("s/kept").await.is_err());
    cluster.check_rejected("x", "the answer of a voter", "liar").await;
}

#[tokio::test(start_paused = true)]
async fn a_member_holds_a_lock_although_its_stream_takes_over_a_second_to_open() {
    let mut cluster = Cluster::empty(11);
    cluster.start("a", Require, BOTH).await;
    cluster.found("a", &["a"]).await;
    cluster.start("far", Require, &[]).await;
    cluster.until_informed("far").await;

    let one_way = Duration::from_millis(200);
    cluster.fixture.network.set_delay(one_way..=one_way);
    let strong = cluster.node("far").strong();
    assert!(strong.get("s/kept").await.unwrap().is_some());

    let lock = strong.lock("s/held").await.unwrap();
    pass(10).await;
    assert!(!lock.is_lost());
}
