//! Addresses of nodes and seeds that change, on the network in memory.

use std::time::Duration;

use tidings::testing::Network;
use tidings::{Config, Node, Status};
use tokio::time::{sleep, timeout};

const WITHIN: Duration = Duration::from_secs(30);

fn sees(node: &Node, other: &Node) -> bool {
    let expected = (other.id(), other.addr(), Status::Alive);
    node.members().iter().any(|member| (member.id, member.addr, member.status) == expected)
}

#[tokio::test(start_paused = true)]
async fn a_seed_that_returns_empty_at_another_address_is_found_by_its_name() {
    let network = Network::seeded(1);
    let start = |name| network.node(name).join(["seed:7946"]).start();
    let (_first, b) = (start("seed").await.unwrap(), start("b").await.unwrap());
    b.joined().await.unwrap();
    b.keyspace("kv").set("k", "v").await.unwrap();
    sleep(WITHIN * 10).await;
    network.crash("seed");
    network.change_address("seed");
    let second = start("seed").await.unwrap();
    sleep(WITHIN).await;
    assert!(sees(&b, &second) && sees(&second, &b));
    assert_eq!(second.keyspace("kv").get("k").await.unwrap(), Some(b"v".to_vec()));
}

#[tokio::test(start_paused = true)]
async fn a_running_node_announces_its_new_address_and_members_remember_it() {
    for (seed, offline) in (0..5).flat_map(|seed| [(seed, Duration::ZERO), (seed, WITHIN * 2)]) {
        let network = Network::seeded(seed);
        let first = network.node("a").data_dir("a").join(["a:7946"]);
        let a = first.clone().start().await.unwrap();
        let b = network.node("b").start().await.unwrap();
        sleep(WITHIN).await;
        let (id, old) = (b.id(), b.addr());
        network.partition(["b"]);
        network.change_address("b");
        sleep(offline).await;
        network.heal();
        sleep(WITHIN).await;
        assert!(b.addr() != old && b.id() == id && sees(&a, &b) && sees(&b, &a), "seed {seed}");
        // Only the disk of `a` leads from one to the other now.
        network.crash("a");
        network.change_address("a");
        let a = first.start().await.unwrap();
        sleep(WITHIN).await;
        assert!(sees(&a, &b) && sees(&b, &a), "seed {seed}");
    }
}

#[tokio::test(start_paused = true)]
async fn names_without_an_address_count_as_seeds_that_do_not_answer() {
    let (network, mut config) = (Network::seeded(2), Config::lan());
    config.seed_majority = true;
    let seeds = ["a", "b", "c", "d", "e"].map(|name| format!("{name}:7946"));
    let mut nodes = Vec::new();
    for name in ["a", "b", "c"] {
        nodes.push(network.node(name).config(config.clone()).join(&seeds).start().await.unwrap());
        for node in &nodes {
            assert_eq!(timeout(WITHIN * 2, node.joined()).await.is_ok(), name == "c", "{name}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn only_the_latest_seeds_are_resolved() {
    let network = Network::seeded(3);
    let alone = |name: &str| network.node(name).join([format!("{name}:7946")]).start();
    let a = network.node("a").join(["a:7946", "old:7946"]).start().await.unwrap();
    a.set_seeds(Vec::new()).await.unwrap();
    let old = alone("old").await.unwrap();
    sleep(WITHIN).await;
    a.set_seed_names(vec!["new:7946".to_owned()]).await.unwrap();
    let new = alone("new").await.unwrap();
    sleep(WITHIN).await;
    assert!(sees(&a, &new) && !sees(&a, &old));
}
