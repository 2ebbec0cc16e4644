//! Cuts, restarts and replaces nodes on a network in memory, while a client keeps asking.

use std::time::Duration;

use tidings::Node;
use tidings::testing::Network;
use tokio::time::{Instant, sleep};

use crate::cluster::{COPIES, hold_shards, key_of, route};
use crate::shard::SHARDS;

/// One number of each shard.
const PRIMES: [u16; SHARDS as usize] = [
    2, 4099, 8209, 12289, 16411, 20483, 24593, 28687, 32771, 36871, 40961, 45061, 49157, 53267,
    57347, 65521,
];

/// Enough for a node to load all shards, one after the other.
const LOADING_SECONDS: u64 = 90;

async fn start(network: &Network, name: &str) -> Node {
    start_until(network, name, std::future::pending()).await
}

/// The first letter of the name is the zone.
async fn start_until(
    network: &Network,
    name: &str,
    shutdown: impl Future<Output = ()> + Send + 'static,
) -> Node {
    let node = network.node(name).tag("zone", &name[..1]).data_dir("data").start().await.unwrap();
    node.joined().await.unwrap();

    let holder = node.clone();
    tokio::spawn(async move {
        hold_shards(&holder, shutdown).await?;
        holder.leave().await?;
        holder.stop().await;
        Ok::<_, tidings::Error>(())
    });
    node
}

async fn four_nodes(network: &Network) -> Vec<Node> {
    let mut nodes = Vec::new();
    for name in ["e1", "e2", "w1", "w2"] {
        nodes.push(start(network, name).await);
    }
    sleep(Duration::from_secs(LOADING_SECONDS)).await;
    nodes
}

async fn assert_answers_for(seconds: u64, node: &Node) {
    let end = Instant::now() + Duration::from_secs(seconds);
    while Instant::now() < end {
        for prime in PRIMES {
            assert_eq!(route(node, prime).await, Ok(format!("{prime} is prime")));
            sleep(Duration::from_millis(50)).await;
        }
    }
}

/// The holders of each shard, as this node sees them.
fn holders(node: &Node) -> Vec<Vec<String>> {
    let keys = node.member_keys().snapshot();
    let names = |shard| keys.having(key_of(shard)).map(|(member, _)| member.name.clone()).collect();
    (0..SHARDS).map(names).collect()
}

#[tokio::test(start_paused = true)]
async fn both_sides_of_a_cut_answer_and_the_shards_return_afterwards() {
    let network = Network::seeded(1);
    let nodes = four_nodes(&network).await;
    let before = holders(&nodes[0]);

    // Each zone has a copy of every shard, so no request has to fail.
    network.partition(["e1", "e2"]);
    tokio::join!(
        assert_answers_for(LOADING_SECONDS, &nodes[0]),
        assert_answers_for(LOADING_SECONDS, &nodes[2])
    );
    assert!(holders(&nodes[0]).iter().all(|names| names == &["e1", "e2"]));

    network.heal();
    assert_answers_for(30, &nodes[0]).await;
    assert!(nodes.iter().all(|node| holders(node) == before));
}

#[tokio::test(start_paused = true)]
async fn a_restarted_node_is_not_ready_before_it_has_its_shards_again() {
    let network = Network::seeded(2);
    let nodes = four_nodes(&network).await;
    let before = holders(&nodes[0]);
    let is_ready = || nodes[0].member_keys().snapshot().get("w1", "ready").is_some();

    network.crash("w1");
    let _restarted = start(&network, "w1").await;
    sleep(Duration::from_millis(200)).await;
    assert!(!is_ready());

    assert_answers_for(LOADING_SECONDS, &nodes[0]).await;
    assert!(is_ready());
    assert_eq!(holders(&nodes[0]), before);
}

#[tokio::test(start_paused = true)]
async fn no_request_fails_while_every_node_is_replaced() {
    let network = Network::seeded(3);
    let old_nodes = four_nodes(&network).await;
    let client = network.node("client").start().await.unwrap();
    client.joined().await.unwrap();

    for old in &old_nodes {
        if old.name().starts_with('e') {
            old.leave().await.unwrap();
        }
        network.crash(old.name());
        let _new = start(&network, &format!("{}-new", old.name())).await;
        assert_answers_for(LOADING_SECONDS, &client).await;
    }

    for names in holders(&client) {
        assert!(names.len() == COPIES && names.iter().all(|name| name.ends_with("-new")));
    }
    assert_eq!(route(&client, 65535).await.unwrap(), "65535 is not prime");
}

#[tokio::test(start_paused = true)]
async fn no_request_fails_while_nodes_are_replaced_in_pairs() {
    let network = Network::seeded(4);
    let mut old_nodes = Vec::new();
    for name in ["e1", "w1", "e2", "w2", "e3", "w3", "e4", "w4"] {
        let (shutdown, signal) = tokio::sync::oneshot::channel();
        let node = start_until(&network, name, async { signal.await.unwrap() }).await;
        old_nodes.push((node, shutdown));
    }
    let client = network.node("client").start().await.unwrap();
    sleep(Duration::from_secs(LOADING_SECONDS)).await;

    let deployment = async {
        while !old_nodes.is_empty() {
            let pair = old_nodes.split_off(old_nodes.len() - 2);
            for (old, _) in &pair {
                let new = start(&network, &format!("{}-new", old.name())).await;
                while client.member_keys().snapshot().get(new.name(), "ready").is_none() {
                    sleep(Duration::from_millis(100)).await;
                }
            }

            let stopping = pair.into_iter().map(|(old, shutdown)| shutdown.send(()).map(|()| old));
            for old in Vec::from_iter(stopping) {
                old.unwrap().stopped().await;
            }
        }
    };
    tokio::select! {
        biased;
        () = deployment => {}
        () = assert_answers_for(10 * LOADING_SECONDS, &client) => panic!("the deployment hangs"),
    }
    assert!(holders(&client).iter().all(|names| names.len() == COPIES));
}

#[tokio::test(start_paused = true)]
async fn a_draining_node_answers_for_as_long_as_a_distant_client_sees_its_shard() {
    let network = Network::seeded(5);
    network.set_delay(Duration::from_millis(35)..=Duration::from_millis(35));
    let _staying = start(&network, "e1").await;
    let (shutdown, signal) = tokio::sync::oneshot::channel();
    let draining = start_until(&network, "w1", async { signal.await.unwrap() }).await;
    let client = network.node("client").start().await.unwrap();
    sleep(Duration::from_secs(LOADING_SECONDS)).await;

    shutdown.send(()).unwrap();
    let mut answers = 0;
    while client.member_keys().snapshot().get("w1", key_of(0)).is_some() {
        let question = PRIMES[0].to_be_bytes();
        client.ask_member(draining.id(), question, Duration::from_secs(1)).await.unwrap();
        answers += 1;
    }
    assert!(answers > 0);
}
