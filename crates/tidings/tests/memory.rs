//! A node that is near the end of its memory refuses keys, and goes on with deletes and services.

use std::time::Duration;

use tidings::flags::ValueType;
use tidings::testing::Network;
use tidings::{Node, Service};
use tidings_proto::state::memory::ProcessMemory;
use tokio::time::sleep;

const LIMIT: usize = 256 * 1024;
const SECOND: Duration = Duration::from_secs(1);

async fn start(network: &Network, name: &str, limit: usize) -> Node {
    let node = network.node(name).start().await.unwrap();
    node.set_memory(ProcessMemory { limit, used: 0, reserved: 0 }).await.unwrap();
    node
}

/// Returns how many tiny keys the node accepts.
async fn fill(node: &Node) -> usize {
    for number in 0..2000 {
        if let Err(error) = node.keyspace("kv").set(number.to_string(), "v").await {
            assert!(error.to_string().contains("bytes of memory"), "{error}");
            return number;
        }
    }
    panic!("no key was refused");
}

async fn keys(node: &Node) -> usize {
    node.query(|view, _| view.entries("kv", b"").count()).await.unwrap()
}

#[tokio::test(start_paused = true)]
async fn clients_and_peers_are_refused_until_deletes_make_room() {
    let network = Network::seeded(1);
    let writer = start(&network, "writer", 4 * LIMIT).await;
    let equal = start(&network, "equal", 4 * LIMIT).await;
    let small = start(&network, "small", LIMIT).await;

    let written = fill(&writer).await;
    writer.keyspace("kv").set("0", "w").await.expect("an overwrite needs no room");
    writer.services().replace(Service::new("web", 80)).await.unwrap();
    sleep(SECOND).await;
    assert_eq!(small.discover("web").instances().len(), 1);
    assert_eq!(keys(&equal).await, written);
    assert!((written / 5..written / 3).contains(&keys(&small).await));

    for number in 0..written - 10 {
        writer.keyspace("kv").delete(number.to_string()).await.unwrap();
    }
    sleep(600 * SECOND).await;
    assert_eq!(keys(&small).await, 10);
    assert!(fill(&writer).await > written - 20);
}

#[tokio::test(start_paused = true)]
async fn deletes_of_keys_that_never_existed_cannot_take_all_memory() {
    let network = Network::seeded(1);
    let node = start(&network, "a", LIMIT).await;
    let keyspace = node.keyspace("kv");
    keyspace.set("real", "v").await.unwrap();

    let mut accepted = 0;
    for number in 0..1000 {
        accepted += usize::from(keyspace.delete(number.to_string()).await.is_ok());
    }
    assert!((100..500).contains(&accepted), "{accepted}");
    keyspace.delete("real").await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_group_whose_parts_fit_only_one_by_one_is_refused_whole() {
    let network = Network::seeded(1);
    let writer = start(&network, "writer", 4 * LIMIT).await;
    let small = start(&network, "small", LIMIT).await;

    let part = |key: &str| (key.into(), Some(vec![1; LIMIT / 4]));
    writer.keyspace("kv").write(vec![part("a"), part("b")]).await.unwrap();
    sleep(30 * SECOND).await;
    assert_eq!(keys(&small).await, 0);

    small.set_memory(ProcessMemory { limit: 4 * LIMIT, used: 0, reserved: 0 }).await.unwrap();
    sleep(600 * SECOND).await;
    assert_eq!(keys(&small).await, 2);
}

#[tokio::test(start_paused = true)]
async fn flags_change_although_keys_have_taken_their_memory() {
    let network = Network::seeded(1);
    let writer = start(&network, "writer", 2 * LIMIT).await;
    let small = start(&network, "small", LIMIT).await;
    fill(&writer).await;

    writer.flags().set("checkout", ValueType::Bool, false).await.unwrap();
    sleep(SECOND).await;
    assert_eq!(small.flags().get_bool("checkout"), Some(false));
}
