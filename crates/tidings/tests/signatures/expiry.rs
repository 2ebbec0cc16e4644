//! Members whose certificates expire, alone or together, and are renewed.

use std::time::Duration;

use tidings::config::SplitPolicy;
use tidings::signatures::Signatures::Require;
use tidings::{Config, Node, Status};
use tokio::time::sleep;

use crate::signatures::fixture::{Fixture, joined, meet, until};

const SECOND: Duration = Duration::from_secs(1);
const LIFE: Duration = Duration::from_secs(15);

async fn start(fixture: &Fixture, name: &str, seed: &str) -> Node {
    let mut config = Config::lan();
    config.split_policy = SplitPolicy::KeepMajority;
    let builder = fixture.node(name, Require).config(config).data_dir("data");
    joined(builder.join([format!("{seed}:7946")])).await
}

/// Those in `brief` have certificates that end together. The first name is the only seed.
async fn cluster(fixture: &Fixture, names: &[&str], brief: &[&str]) -> Vec<Node> {
    brief.iter().for_each(|name| fixture.issue(name, |terms| terms.lifetime(LIFE)));
    let mut nodes = Vec::new();
    for name in names {
        nodes.push(start(fixture, name, names[0]).await);
    }
    meet(&nodes).await;
    nodes
}

async fn renew(fixture: &Fixture, node: &Node) {
    fixture.issue(node.name(), |terms| terms);
    fixture.reload(node, Require).await;
}

async fn owners<'a>(nodes: impl IntoIterator<Item = &'a Node>) -> Vec<&'a str> {
    let mut names = Vec::new();
    for node in nodes {
        names.extend(node.may_own().await.unwrap().then(|| node.name()));
    }
    names
}

fn failed_at(node: &Node) -> usize {
    node.members().iter().filter(|member| member.status == Status::Failed).count()
}

#[tokio::test(start_paused = true)]
async fn members_that_expire_together_own_nothing_and_meet_without_their_seed_when_renewed() {
    let (fixture, names) = (Fixture::new(1), ["a", "b", "c"]);
    let nodes = cluster(&fixture, &names, &names).await;
    sleep(LIFE).await;
    for _ in 0..90 {
        assert_eq!(owners(&nodes).await, [""; 0]);
        sleep(SECOND).await;
    }
    assert!(nodes.iter().all(|node| failed_at(node) == 2));

    renew(&fixture, &nodes[1]).await;
    sleep(30 * SECOND).await;
    assert_eq!(owners(&nodes).await, [""; 0], "one of three is no majority");
    renew(&fixture, &nodes[2]).await;
    sleep(5 * SECOND).await;
    assert!(nodes[1..].iter().all(|node| failed_at(node) == 1));
    until("the majority owns", async || owners(&nodes).await == ["b", "c"]).await;
    renew(&fixture, &nodes[0]).await;
    until("all own", async || owners(&nodes).await == names).await;
}

#[tokio::test(start_paused = true)]
async fn a_renewal_needs_no_force_while_expired_members_still_count_as_alive() {
    let (fixture, names) = (Fixture::new(2), ["a", "b"]);
    let nodes = cluster(&fixture, &names, &names).await;
    sleep(LIFE).await;
    assert_eq!(failed_at(&nodes[0]), 0);
    for node in &nodes {
        renew(&fixture, node).await;
    }
    sleep(10 * SECOND).await;
    meet(&nodes).await;
}

#[tokio::test(start_paused = true)]
async fn a_member_that_restarts_or_joins_counts_the_expired_ones_too() {
    let fixture = Fixture::new(3);
    let mut nodes = cluster(&fixture, &["a", "b", "c", "d"], &["b", "c", "d"]).await;
    sleep(LIFE + 60 * SECOND).await;
    fixture.network.crash("a");
    nodes[0] = start(&fixture, "a", "a").await;
    until("it lists those on its disk", async || failed_at(&nodes[0]) == 3).await;
    nodes.push(start(&fixture, "new", "a").await);
    sleep(40 * SECOND).await;
    assert_eq!(failed_at(&nodes[4]), 3);
    assert_eq!(owners(&nodes).await, [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn a_member_that_joins_counts_expired_ones_that_its_seed_still_lists_as_alive() {
    let (fixture, names) = (Fixture::new(8), ["a", "b", "c", "d"]);
    let nodes = cluster(&fixture, &names, &names).await;
    sleep(LIFE).await;
    renew(&fixture, &nodes[0]).await;
    let new = start(&fixture, "new", "a").await;
    assert_eq!((failed_at(&nodes[0]), failed_at(&new)), (0, 3));
    for _ in 0..40 {
        assert_eq!(owners([&new]).await, [""; 0]);
        sleep(SECOND).await;
    }
}

#[tokio::test(start_paused = true)]
async fn members_that_are_renewed_by_a_restart_do_not_wait_for_an_expired_one() {
    let (fixture, names) = (Fixture::new(7), ["a", "b", "c"]);
    let mut nodes = cluster(&fixture, &names, &names).await;
    sleep(LIFE + 60 * SECOND).await;
    for at in [1, 2] {
        fixture.network.crash(names[at]);
        fixture.issue(names[at], |terms| terms);
        nodes[at] = start(&fixture, names[at], "a").await;
    }
    meet(&nodes[1..]).await;
    until("the majority owns", async || owners(&nodes).await == ["b", "c"]).await;
}

#[tokio::test(start_paused = true)]
async fn a_member_that_does_not_know_of_its_expiry_gives_up_before_the_others_take_over() {
    let fixture = Fixture::new(4);
    // It ends just before a review of the certificates.
    fixture.issue("c", |terms| terms.lifetime(29 * SECOND));
    let nodes = cluster(&fixture, &["a", "b", "c"], &[]).await;
    fixture.network.set_clock_error("c", -3_000_000);
    for _ in 0..400 {
        let owners = owners(&nodes).await;
        let has_taken_over = failed_at(&nodes[0]) == 1 && owners.contains(&"a");
        assert!(!(has_taken_over && owners.contains(&"c")));
        sleep(SECOND / 4).await;
    }
    assert_eq!(owners(&nodes).await, ["a", "b"]);
}

#[tokio::test(start_paused = true)]
async fn a_revoked_member_finds_that_nobody_accepts_it_and_owns_nothing() {
    let fixture = Fixture::new(5);
    let mut nodes = cluster(&fixture, &["a", "b"], &[]).await;
    // Of two halves, the one with the lower id would own.
    nodes.sort_by_key(Node::id);
    let is_refused = async |node: &Node| node.query(|view, _| view.refusal()).await.unwrap();
    fixture.revoke(nodes[0].name());
    fixture.reload(&nodes[1], Require).await;
    sleep(5 * SECOND).await;
    assert!(is_refused(&nodes[0]).await.is_some() && is_refused(&nodes[1]).await.is_none());
    sleep(60 * SECOND).await;
    assert_eq!(owners(&nodes).await, [nodes[1].name()]);

    renew(&fixture, &nodes[0]).await;
    assert_eq!(is_refused(&nodes[0]).await, None);
    meet(&nodes).await;
}

#[tokio::test(start_paused = true)]
async fn members_that_are_revoked_together_find_that_they_are_refused() {
    let fixture = Fixture::new(8);
    let nodes = cluster(&fixture, &["a", "b", "c", "d"], &[]).await;
    ["c", "d"].into_iter().for_each(|name| fixture.revoke(name));
    fixture.reload(&nodes[0], Require).await;
    sleep(30 * SECOND).await;
    for node in &nodes {
        let refusal = node.query(|view, _| view.refusal()).await.unwrap();
        assert_eq!(refusal.is_some(), node.name() >= "c", "{}", node.name());
    }
}

#[tokio::test(start_paused = true)]
async fn a_minority_that_restarts_in_a_partition_does_not_own() {
    let (fixture, names) = (Fixture::new(9), ["a", "b", "c", "d", "e"]);
    let mut nodes = cluster(&fixture, &names, &[]).await;
    sleep(40 * SECOND).await;
    fixture.network.partition(["a", "b"]);
    names[..2].iter().for_each(|name| fixture.network.crash(name));
    for at in [0, 1] {
        nodes[at] = start(&fixture, names[at], "a").await;
    }
    for _ in 0..45 {
        assert_eq!(owners(&nodes[..2]).await, [""; 0]);
        sleep(SECOND).await;
    }
    assert_eq!(owners(&nodes).await, ["c", "d", "e"]);
}

#[tokio::test(start_paused = true)]
async fn one_peer_with_a_wrong_clock_does_not_make_a_member_think_that_it_is_shut_out() {
    let fixture = Fixture::new(6);
    fixture.issue("a", |terms| terms.lifetime(3600 * SECOND));
    let nodes = cluster(&fixture, &["a", "b", "c"], &[]).await;
    fixture.network.set_clock_error("c", 86_400_000);
    for _ in 0..240 {
        assert_eq!(nodes[0].query(|view, _| view.refusal()).await.unwrap(), None);
        sleep(SECOND / 4).await;
    }
    fixture.network.set_clock_error("c", 0);
    meet(&nodes).await;
}

#[tokio::test(start_paused = true)]
async fn a_member_that_is_rolled_back_returns_above_its_record_with_an_expired_certificate() {
    let fixture = Fixture::new(1);
    let mut nodes = cluster(&fixture, &["a", "b", "c"], &["c"]).await;
    let snapshot = fixture.network.snapshot("c");
    for _ in 0..3 {
        fixture.network.crash("c");
        nodes[2] = start(&fixture, "c", "a").await;
    }
    sleep(3 * LIFE).await;
    let incarnation_at =
        |node: &Node| node.members().iter().find(|member| member.name == "c").unwrap().incarnation;
    let expired = incarnation_at(&nodes[1]);

    // It meets only a member that has forgotten its later incarnations too.
    fixture.network.pause("b");
    fixture.network.roll_back("c", &snapshot);
    fixture.network.erase_disk("a");
    fixture.issue("c", |terms| terms);
    nodes[0] = start(&fixture, "a", "a").await;
    nodes[2] = start(&fixture, "c", "a").await;
    assert!(incarnation_at(&nodes[2]) < expired);

    fixture.network.resume("b");
    meet(&nodes).await;
    assert!(incarnation_at(&nodes[1]) > expired);
}
