//! Links that break between some nodes only: requests through another voter, and stale reads.

use std::time::Duration;

use tidings_consensus::Error;
use tidings_consensus::model::{Age, Role, Scope};
use tidings_consensus::service::{Consistency, SessionScope, Wait};
use tokio::time::{Instant, sleep, timeout};

use crate::consensus::cluster::{Cluster, VOTERS, bytes, pass, until};

impl Cluster {
    fn sever(&self, one: &str, other: &str) {
        self.network.cut_link(one, other);
        self.network.cut_link(other, one);
    }

    async fn read_stale(&self, on: &str) -> (String, Age) {
        let listing = self.on(on).read(kept(), Consistency::Stale, None).await.unwrap();
        (String::from_utf8_lossy(&listing.entries[0].value).into_owned(), listing.age.0.unwrap())
    }
}

fn kept() -> Scope {
    Scope { key: bytes("s/kept"), is_prefix: false }
}

#[tokio::test(start_paused = true)]
async fn a_node_that_cannot_reach_the_leader_keeps_its_lock_and_works_through_a_follower() {
    for is_voter in [false, true] {
        let cluster = Cluster::founded(1).await;
        let (leader, [follower, _]) = cluster.roles().await;
        let on = if is_voter { follower } else { "x" };
        let lock = cluster.node(on).strong().lock("s/held").await.unwrap();
        let term = cluster.status().await.term;
        cluster.sever(on, leader);
        pass(2).await;
        for round in 0..10 {
            cluster.try_set(on, "s/k", &round.to_string()).await.unwrap();
            assert_eq!(cluster.get(on, "s/k").await, Ok(Some(round.to_string())));
            pass(1).await;
        }
        assert!(!lock.is_lost());

        let status = cluster.on(on).status().await.unwrap();
        assert_eq!((status.leader.as_deref(), status.term), (Some(leader), term));
        assert_eq!(status.remedy, None);
        let row = status.voters.iter().find(|row| row.role == Role::Leader).unwrap();
        let trouble = row.trouble.as_ref().unwrap().to_string();
        assert!(
            trouble.starts_with("answers only through") && trouble.ends_with(&format!("{on:?}"))
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_waiting_read_moves_to_a_relay_and_back() {
    let cluster = Cluster::founded(2).await;
    let (leader, followers) = cluster.roles().await;
    let breaks: [&dyn Fn(); 2] = [&|| cluster.sever("x", leader), &|| {
        cluster.network.heal();
        followers.iter().for_each(|follower| cluster.sever("x", follower));
    }];
    for (round, break_links) in breaks.into_iter().enumerate() {
        let read = |wait| cluster.on("x").read(kept(), Consistency::Linearizable, wait);
        let wait = Wait { index: read(None).await.unwrap().index, limit: Duration::from_secs(60) };
        let change = async {
            pass(1).await;
            break_links();
            cluster.set(leader, "s/kept", &format!("round {round}")).await;
            Instant::now()
        };
        let (woken, changed) = tokio::join!(biased; read(Some(wait)), change);
        assert!(woken.unwrap().index > wait.index);
        assert!(changed.elapsed() < Duration::from_millis(2500), "{:?}", changed.elapsed());
    }
}

#[tokio::test(start_paused = true)]
async fn a_busy_node_goes_back_to_the_leader_when_the_link_works_again() {
    let cluster = Cluster::founded(3).await;
    let (leader, followers) = cluster.roles().await;
    cluster.sever("x", leader);
    cluster.set("x", "s/k", "v").await;
    cluster.network.heal();
    for _ in 0..20 {
        cluster.try_set("x", "s/k", "v").await.unwrap();
        sleep(Duration::from_millis(250)).await;
    }
    followers.iter().for_each(|follower| cluster.sever("x", follower));
    cluster.try_set("x", "s/k", "w").await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_relayed_command_whose_answer_is_lost_is_not_sent_again() {
    for loses_at_relay in [false, true] {
        let cluster = Cluster::founded(4).await;
        let (leader, [relay, other]) = cluster.roles().await;
        cluster.sever("x", leader);
        cluster.sever("x", other);
        cluster.set("x", "s/k", "v").await;
        let index = async || cluster.on(other).status().await.unwrap().index;
        let before = index().await;
        match loses_at_relay {
            true => cluster.network.cut_link(leader, relay),
            false => cluster.network.cut_link(relay, "x"),
        }
        let failed = cluster.try_set("x", "s/k", "w").await;
        assert!(matches!(failed, Err(Error::OutcomeUnknown { .. })), "{failed:?}");
        cluster.network.heal();
        pass(5).await;
        assert_eq!(index().await, before + 1);
    }
}

#[tokio::test(start_paused = true)]
async fn a_holder_behind_a_relay_learns_first_when_that_path_breaks_too() {
    let cluster = Cluster::founded(5).await;
    let (leader, _) = cluster.roles().await;
    cluster.sever("x", leader);
    cluster.set("x", "s/k", "v").await;
    let lock = cluster.node("x").strong().lock("s/held").await.unwrap();
    cluster.network.partition(["x"]);
    let next = cluster.node(leader).strong().lock("s/held").await.unwrap();
    assert!(lock.is_lost() && next.token() > lock.token());
}

#[tokio::test(start_paused = true)]
async fn a_stale_read_gives_the_age_of_its_copy() {
    let mut cluster = Cluster::founded(6).await;
    for on in ["a", "b", "c", "x"] {
        let (_, age) = cluster.read_stale(on).await;
        assert!(age.knows_leader && age.behind < Duration::from_millis(250), "{age:?}");
    }
    let confirmed = cluster.on("x").read(kept(), Consistency::Linearizable, None).await;
    assert_eq!(confirmed.unwrap().age.0, None);

    let (_, [follower, _]) = cluster.roles().await;
    cluster.network.partition([follower]);
    cluster.set("x", "s/kept", "2").await;
    pass(4).await;
    let (value, age) = cluster.read_stale(follower).await;
    assert_eq!((&*value, age.behind.as_secs(), age.knows_leader), ("1", 4, false));
    let sessions = cluster.on(follower).sessions(SessionScope::All, Consistency::Stale, None);
    assert_eq!(sessions.await.unwrap().age.0, Some(age));

    cluster.network.crash(follower);
    cluster.start(follower).await;
    pass(1).await;
    let (value, age) = cluster.read_stale(follower).await;
    assert!(value == "1" && age.behind.as_secs() >= 5 && !age.knows_leader, "{age:?}");

    cluster.network.heal();
    until("a fresh copy", async || cluster.read_stale(follower).await.1.behind.as_secs() == 0)
        .await;
    assert_eq!(cluster.read_stale(follower).await.0, "2");
}

#[tokio::test(start_paused = true)]
async fn a_copy_that_hears_the_leader_but_gets_no_entries_grows_old() {
    let cluster = Cluster::founded(7).await;
    let (leader, [slow, _]) = cluster.roles().await;
    cluster.network.stall_disk(slow);
    cluster.set("x", "s/kept", "2").await;
    cluster.set("x", "s/kept", "3").await;
    pass(4).await;
    let (value, age) = cluster.read_stale(slow).await;
    assert!(value != "3" && age.behind.as_secs() >= 4 && age.knows_leader, "{age:?}");

    // The leader itself is no better off once it is alone.
    VOTERS.iter().filter(|name| **name != leader).for_each(|name| cluster.sever(name, leader));
    pass(4).await;
    let preferred = cluster.on(leader).read(kept(), Consistency::Preferred, None);
    let age = timeout(Duration::from_secs(5), preferred).await.unwrap().unwrap().age.0.unwrap();
    assert!(age.behind.as_secs() >= 3 && !age.knows_leader, "{age:?}");
}
