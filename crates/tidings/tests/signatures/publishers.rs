//! Publishers with wrong clocks, and publications that lose.

use std::time::Duration;

use tidings::Node;
use tidings::signatures::Role;
use tokio::time::sleep;

use crate::signatures::fixture::{Alarms, Fixture, joined, meet, until};
use crate::signatures::state::{config_of, protecting};

const DAY_MS: i64 = 86_400_000;
const SETTLED: Duration = Duration::from_secs(10);

/// The first two are publishers.
async fn cluster(fixture: &Fixture) -> [Node; 3] {
    for name in ["a", "b"] {
        fixture.issue(name, |terms| terms.role(Role::Publisher));
    }
    let start = async |name| joined(protecting(fixture, name).data_dir("data")).await;
    let nodes = [start("a").await, start("b").await, start("c").await];
    meet(&nodes).await;
    nodes
}

async fn publish(node: &Node, value: &str) {
    node.keyspace("config").publish([("key", value), ("same", "x")]).await.unwrap();
}

async fn all_show(nodes: &[Node], value: &str) {
    let expected = [("key".to_owned(), value.to_owned()), ("same".to_owned(), "x".to_owned())];
    for node in nodes {
        until(value, async || config_of(node).await == expected).await;
    }
}

async fn lost_at(node: &Node) -> Vec<String> {
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let conflicts = node.conflicts().await.unwrap();
    conflicts
        .iter()
        .map(|it| format!("{}={}", text(&it.key), text(it.value.as_ref().unwrap())))
        .collect()
}

#[tokio::test(start_paused = true)]
async fn a_publisher_works_again_as_soon_as_its_clock_is_corrected() {
    let fixture = Fixture::new(1);
    let nodes = cluster(&fixture).await;
    let alarms = nodes.each_ref().map(Alarms::of);
    publish(&nodes[1], "first").await;
    all_show(&nodes, "first").await;
    fixture.network.set_clock_error("a", DAY_MS);
    publish(&nodes[0], "ahead").await;
    sleep(SETTLED).await;
    all_show(&nodes[1..], "first").await;
    fixture.network.set_clock_error("a", 0);
    publish(&nodes[0], "corrected").await;
    all_show(&nodes, "corrected").await;
    for (node, alarms) in nodes.iter().zip(alarms) {
        assert!(alarms.named("rejected").is_empty() && !alarms.named("clock_ahead").is_empty());
        assert_eq!(
            lost_at(node).await,
            Vec::from_iter((node.name() == "a").then_some("key=ahead"))
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_publisher_gives_up_a_version_that_its_peers_refuse() {
    let fixture = Fixture::new(2);
    let mut nodes = cluster(&fixture).await;
    fixture.network.set_clock_error("a", DAY_MS);
    publish(&nodes[0], "the only one").await;
    fixture.network.set_clock_error("a", 0);
    until("it is dropped", async || config_of(&nodes[0]).await.is_empty()).await;

    publish(&nodes[1], "first").await;
    all_show(&nodes, "first").await;
    fixture.network.set_clock_error("a", DAY_MS);
    publish(&nodes[0], "ahead").await;
    fixture.network.crash("a");
    fixture.network.set_clock_error("a", 0);
    nodes[0] = joined(protecting(&fixture, "a").data_dir("data")).await;
    all_show(&nodes, "first").await;
    assert_eq!(lost_at(&nodes[0]).await, ["key=ahead"]);
}

#[tokio::test(start_paused = true)]
async fn a_publisher_whose_clock_is_behind_keeps_the_version_and_is_refused() {
    let fixture = Fixture::new(3);
    let nodes = cluster(&fixture).await;
    publish(&nodes[0], "first").await;
    sleep(SETTLED).await;
    fixture.network.set_clock_error("a", -DAY_MS);
    for _ in 0..3 {
        let refused = nodes[0].keyspace("config").publish([("key", "behind")]).await.unwrap_err();
        assert!(refused.to_string().contains("correct the clocks"), "{refused}");
        sleep(4 * SETTLED).await;
    }
    all_show(&nodes, "first").await;
    fixture.network.set_clock_error("a", 0);
    publish(&nodes[0], "second").await;
    all_show(&nodes, "second").await;
}

#[tokio::test(start_paused = true)]
async fn a_publication_that_loses_is_a_conflict_and_one_that_was_built_on_is_none() {
    for (ahead_ms, winner, loser) in [(1_800_000, "early", 1), (0, "late", 0)] {
        let fixture = Fixture::new(4);
        let nodes = cluster(&fixture).await;
        fixture.network.set_clock_error("a", ahead_ms);
        publish(&nodes[1], "first").await;
        all_show(&nodes, "first").await;
        // `b` misses versions that build on its own.
        fixture.network.partition(["b"]);
        publish(&nodes[0], "second").await;
        publish(&nodes[0], "third").await;
        sleep(SETTLED).await;
        fixture.network.heal();
        all_show(&nodes, "third").await;

        fixture.network.partition(["a"]);
        sleep(SETTLED).await;
        publish(&nodes[0], "early").await;
        sleep(SETTLED).await;
        publish(&nodes[1], "late").await;
        fixture.network.heal();
        all_show(&nodes, winner).await;
        assert_eq!(lost_at(&nodes[loser]).await, [["key=early", "key=late"][loser]]);
        assert_eq!(lost_at(&nodes[1 - loser]).await, [""; 0]);
        let lost = &nodes[loser].conflicts().await.unwrap()[0];
        assert!(lost.discarded.0.is_from(nodes[loser].id()));
    }
}
