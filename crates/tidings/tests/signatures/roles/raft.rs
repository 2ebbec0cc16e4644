//! What the log refuses from a member without the role voter, and what a voter can still do to it.

use std::fmt::Debug;
use std::time::Duration;

use tidings::signatures::Role;
use tidings::signatures::Signatures::Require;
use tidings::store::{Change, RingError};
use tidings_consensus::Error;
use tidings_consensus::cluster::Lane;
use tidings_consensus::model::{Bytes, Command, Directory, Prefix, SessionId, VoterId};
use tidings_consensus::service::{Consistency, Lie, SessionScope};

use super::cluster::{Cluster, VOTERS, pass};
use crate::signatures::fixture::until;

#[track_caller]
fn check_forbidden<T: Debug>(result: Result<T, Error>, roles: &str) {
    match result {
        Err(Error::Forbidden { reason }) if reason.contains(&format!("the role {roles}:")) => {}
        other => panic!("expected that it needs {roles}: {other:?}"),
    }
}

fn with_prefix(mut directory: Directory, prefix: &str) -> Directory {
    directory.position += 100;
    directory.prefixes.push(Prefix { bytes: prefix.as_bytes().into(), open: true });
    directory
}

#[tokio::test(start_paused = true)]
async fn operating_commands_name_the_role_that_they_need() {
    let mut cluster = Cluster::founded(1, Require).await;
    cluster.start_liar("liar", &[]).await;
    let before = cluster.on("a").directory();
    let (backup, prefix) = (cluster.on("a").backup().await.unwrap(), || Bytes::from(&b"p/"[..]));
    let (voters, roles) = (|| vec!["a".to_owned()], "voter or administrator");
    // The node `x` refuses by itself, and the liar is refused by the voters.
    for on in [cluster.on("x"), cluster.on("liar")] {
        check_forbidden(on.add_prefix(prefix(), false).await, roles);
        check_forbidden(on.cancel_prefix(prefix()).await, roles);
        check_forbidden(on.set_voters(voters()).await, roles);
        check_forbidden(on.backup().await, roles);
        check_forbidden(on.salvage().await, roles);
        check_forbidden(on.recover(voters(), backup.clone(), true).await, roles);
    }
    check_forbidden(cluster.on("x").init(voters(), false).await, roles);
    for ring in ["x", "liar"].map(|name| cluster.node(name).ring()) {
        let refused = ring.commit(&ring.plan(Change::new().copies(2)).await.unwrap()).await;
        assert!(
            matches!(&refused, Err(RingError::Forbidden(it)) if it.contains(roles)),
            "{refused:?}"
        );
    }
    assert_eq!((cluster.on("a").directory(), cluster.epoch("a")), (before, Some(1)));
    cluster.check_works("liar").await;
}

#[tokio::test(start_paused = true)]
async fn a_member_without_roles_takes_no_part_in_raft() {
    let mut cluster = Cluster::founded(2, Require).await;
    cluster.start_liar("liar", &[]).await;
    let (liar, (leader, [follower, _])) = (cluster.on("liar"), cluster.voters().await);
    let (directory, term) = (liar.directory().unwrap(), liar.status().await.unwrap().term);
    let (prefix, operator) = (Bytes::from(&b"s/"[..]), "voter or administrator");
    let unknown = VoterId(7);
    for (to, lie, roles) in [
        (follower, Lie::Leads(unknown, term + 5), "voter"),
        (follower, Lie::Accept, operator),
        (follower, Lie::Initialize, operator),
        (follower, Lie::Discard, operator),
        ("x", Lie::Learn(with_prefix(directory.clone(), "p/")), operator),
        (leader, Lie::Propose(Command::ExpireSession { id: SessionId([1; 16]), term }), "voter"),
        (leader, Lie::Propose(Command::EndDelay { began: 1, term }), "voter"),
        (leader, Lie::Propose(Command::Import { entries: Vec::new() }), operator),
        (leader, Lie::Propose(Command::OpenPrefix { prefix, withhold: None }), operator),
    ] {
        check_forbidden(liar.lie(to, lie).await, roles);
        let rejections = cluster.take_rejections().await;
        assert!(matches!(&rejections[..], [(by, _, from)] if by == to && from == "liar"));
    }
    assert!(liar.lie(leader, Lie::Lives("x".to_owned())).await.is_err());
    cluster.check_rejected(leader, "a sign of life", "liar").await;
    for lane in [Lane::Heartbeats, Lane::Replication] {
        assert!(
            !liar.can_open(leader, lane).await && cluster.on(follower).can_open(leader, lane).await
        );
    }
    assert_eq!(cluster.on("x").status().await.unwrap().term, term);
    assert_eq!(cluster.on("x").directory(), Some(directory));
}

#[tokio::test(start_paused = true)]
async fn every_rejection_is_counted_and_few_raise_an_alarm() {
    let mut cluster = Cluster::founded(3, Require).await;
    cluster.start_liar("liar", &[]).await;
    for _ in 0..50 {
        assert!(cluster.on("liar").lie("a", Lie::Salvage).await.is_err());
    }
    assert_eq!(cluster.node("a").stats().await.unwrap().signatures_rejected, 50);
    assert_eq!(cluster.take_rejections().await.len(), 1);
}

#[tokio::test(start_paused = true)]
async fn prefixes_are_not_taken_from_an_administrator_or_from_a_member_that_is_asked() {
    let mut cluster = Cluster::founded(4, Require).await;
    cluster.start_liar("op", &[Role::Administrator]).await;
    let (op, before) = (cluster.on("op"), cluster.on("x").directory().unwrap());
    let forged = with_prefix(before.clone(), "p/");
    let refused = op.lie("x", Lie::Learn(forged.clone())).await.unwrap_err().to_string();
    assert!(refused.contains("no voter has announced"), "{refused}");
    assert_eq!(cluster.on("x").directory(), Some(before));
    // A recovery collects the prefixes of all members.
    op.believe(&forged);
    let (a, voters) = (cluster.on("a"), VOTERS.map(String::from).to_vec());
    a.recover(voters, a.backup().await.unwrap(), true).await.unwrap();
    assert_eq!(cluster.on("x").prefixes(), [b"s/"[..].into()]);
}

#[tokio::test(start_paused = true)]
async fn a_member_without_roles_can_end_the_sessions_and_change_the_keys_of_others() {
    let cluster = Cluster::founded(5, Require).await;
    let (lock, x) = (cluster.node("a").strong().lock("s/held").await.unwrap(), cluster.on("x"));
    let all = x.sessions(SessionScope::All, Consistency::Linearizable, None).await.unwrap();
    x.destroy_session(all.sessions[0].id).await.unwrap();
    tokio::time::timeout(Duration::from_secs(10), lock.lost()).await.unwrap();
    cluster.node("x").strong().delete("s/kept").await.unwrap();
    cluster.node("x").store().delete("kept").await.unwrap();
    assert_eq!(cluster.node("a").strong().get("s/kept").await, Ok(None));
    assert_eq!(cluster.node("a").store().get("kept").await, Ok(None));
}

#[tokio::test(start_paused = true)]
async fn a_voter_cannot_speak_for_another_one_but_can_disturb_and_destroy_the_log() {
    let mut cluster = Cluster::founded(6, Require).await;
    cluster.start_liar("liar", &[Role::Voter]).await;
    let (liar, (leader, [follower, _])) = (cluster.on("liar"), cluster.voters().await);
    let (directory, term) = (liar.directory().unwrap(), liar.status().await.unwrap().term);
    let id = directory.voters.iter().find(|voter| voter.name == leader).unwrap().id;
    assert!(liar.lie(follower, Lie::Leads(id, term + 5)).await.is_err());
    cluster.check_rejected(follower, "a message of Raft", "liar").await;
    assert_eq!(liar.status().await.unwrap().term, term);

    liar.lie(follower, Lie::Leads(VoterId(7), term + 5)).await.unwrap();
    until("a later term", async || liar.status().await.unwrap().term >= term + 5).await;
    liar.lie("x", Lie::Learn(with_prefix(directory, "p/"))).await.unwrap();
    assert!(cluster.node("x").keyspace("kv").set("p/key", "1").await.is_err());
    for voter in VOTERS {
        liar.lie(voter, Lie::Discard).await.unwrap();
    }
    pass(1).await;
    assert!(cluster.node("x").strong().get("s/kept").await.is_err());
}
