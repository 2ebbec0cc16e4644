//! All nodes agree on the creation index of an instance.

use std::time::Duration;

use tidings::services::{ExternalNode, Health, Registration};
use tidings::testing::Network;
use tidings::{Node, Service};
use tokio::time::sleep;

const DAY_MS: i64 = 86_400_000;

#[tokio::test(start_paused = true)]
async fn the_index_survives_changes_and_restarts_and_a_later_instance_has_a_higher_one() {
    let network = Network::seeded(1);
    let a = start(&network, "a").await;
    let b = start(&network, "b").await;
    network.set_clock_error("b", -DAY_MS);

    a.services().register(queue()).await.unwrap();
    agreed(&a, &b).await;
    b.services().register(queue()).await.unwrap();
    let first = agreed(&a, &b).await;
    assert!(first[0] < first[1], "{first:?}");

    a.services().set_health("queue", "up", Health::Passing).await.unwrap();
    a.services().register(queue().tag("v2")).await.unwrap();
    assert_eq!(agreed(&a, &b).await, first);

    network.crash("b");
    drop(b);
    let b = start(&network, "b").await;
    assert_eq!(agreed(&a, &b).await, first);
    b.services().register(queue()).await.unwrap();
    assert_eq!(agreed(&a, &b).await, first);

    // The publisher sees both as one change.
    assert!(a.services().withdraw("queue"));
    a.services().replace(queue().tag("v2")).await.unwrap();
    let second = agreed(&a, &b).await;
    assert!(second[0] > second[1] && second[1] == first[1], "{second:?}");
}

#[tokio::test(start_paused = true)]
async fn an_external_instance_keeps_its_index_until_it_is_deregistered() {
    let network = Network::seeded(2);
    let a = start(&network, "a").await;
    let b = start(&network, "b").await;
    let register = async |node: &Node, service: Service| {
        let registration = Registration::new(ExternalNode::new("x", "x.test")).service(service);
        node.services().external().register(registration).await.unwrap();
    };

    register(&a, queue()).await;
    let first = agreed(&a, &b).await;
    register(&b, queue().tag("v2")).await;
    b.stop().await;
    let b = start(&network, "b").await;
    assert_eq!(agreed(&a, &b).await, first);

    b.services().external().deregister_node("x").await.unwrap();
    register(&b, queue()).await;
    assert!(agreed(&a, &b).await[0] > first[0]);
}

fn queue() -> Service {
    Service::new("queue", 5672).check("up")
}

async fn start(network: &Network, name: &str) -> Node {
    let node = network.node(name).data_dir("data").start().await.unwrap();
    node.joined().await.unwrap();
    node
}

/// The indexes by the name of the host, once all changes have spread.
async fn agreed(a: &Node, b: &Node) -> Vec<u64> {
    sleep(Duration::from_secs(10)).await;
    let [at_a, at_b] = [a, b].map(|node| {
        Vec::from_iter(node.discover("queue").instances().iter().map(|instance| instance.created))
    });
    assert_eq!(at_a, at_b);
    at_a
}
