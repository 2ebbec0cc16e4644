//! One of three workers that share sixteen shards, as `worker 1`, `worker 2` or `worker 3`.

use std::error::Error;
use std::time::Duration;
use std::{env, io};

use tidings::{Config, Node, Owners};

const SHARDS: u32 = 16;

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let number: u16 = env::args().nth(1).ok_or("expected the number of this worker")?.parse()?;
    let node = Node::builder(format!("worker-{number}"))
        .own_thread()
        .config(Config::local())
        .bind(format!("127.0.0.1:{}", 7010 + number))
        .join(["127.0.0.1:7011", "127.0.0.1:7012", "127.0.0.1:7013"])
        .start()
        .await?;
    node.joined().await?;
    node.member_keys().set("ready", "yes").await?;

    tokio::select! {
        () = work(&node) => return Err("the node has stopped".into()),
        signal = stop_signal() => signal?,
    }

    // `leave` refuses new requests, so the others must first learn to send them elsewhere.
    node.member_keys().delete("ready").await?;
    tokio::time::sleep(Duration::from_secs(1)).await;

    node.leave().await?;
    node.stop().await;
    Ok(())
}

/// Finds the shards of this worker whenever a ready member comes or goes.
async fn work(node: &Node) {
    let mut changes = node.member_keys().watch("ready");
    while changes.next().await.is_some() {
        println!("{} works on {:?}", node.name(), shards_of(node));
    }
}

fn shards_of(node: &Node) -> Vec<u32> {
    let keys = node.member_keys().snapshot();
    let owners = Owners::among(keys.having("ready").map(|(member, _)| member));
    let is_own =
        |shard: &u32| owners.of(shard.to_string()).iter().any(|owner| owner.id == node.id());
    (0..SHARDS).filter(is_own).collect()
}

/// Waits for Ctrl-C, or for SIGTERM, which systemd and Kubernetes send.
#[cfg(unix)]
async fn stop_signal() -> io::Result<()> {
    use tokio::signal::unix::{SignalKind, signal};

    let mut terminate = signal(SignalKind::terminate())?;
    tokio::select! {
        _ = terminate.recv() => Ok(()),
        interrupted = tokio::signal::ctrl_c() => interrupted,
    }
}

#[cfg(not(unix))]
async fn stop_signal() -> io::Result<()> {
    tokio::signal::ctrl_c().await
}

#[tokio::test(start_paused = true)]
async fn only_the_shards_of_a_crashed_worker_move() {
    use tokio::time::sleep;

    let network = tidings::testing::Network::seeded(1);
    let start = async |name| network.node(name).start().await.unwrap();
    let [a, b, c] = [start("a").await, start("b").await, start("c").await];
    for worker in [&a, &b, &c] {
        worker.member_keys().set("ready", "yes").await.unwrap();
    }
    sleep(Duration::from_secs(2)).await;
    let before = shards_of(&a);
    assert!(!before.is_empty() && !shards_of(&b).is_empty());

    network.crash("b");
    sleep(Duration::from_secs(10)).await;
    assert!(before.iter().all(|shard| shards_of(&a).contains(shard)));
    for shard in 0..SHARDS {
        assert_ne!(shards_of(&a).contains(&shard), shards_of(&c).contains(&shard));
    }
}
