//! One of three workers that share eight shards, as `worker 1`, `worker 2` or `worker 3`.

use std::error::Error;
use std::{env, io};

use tidings::{Config, Members, Node, Status};

const SHARDS: u32 = 8;

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let number: u16 = env::args().nth(1).ok_or("expected the number of this worker")?.parse()?;
    let node = Node::builder(format!("worker-{number}"))
        .config(Config::local())
        .bind(format!("127.0.0.1:{}", 7010 + number))
        .join(["127.0.0.1:7011", "127.0.0.1:7012", "127.0.0.1:7013"])
        .start()
        .await?;
    node.joined().await?;
    node.set_tag("ready", "yes").await?;

    tokio::select! {
        () = work(&node) => return Err("the node has stopped".into()),
        signal = stop_signal() => signal?,
    }

    node.leave().await?;
    node.stop().await;
    Ok(())
}

/// Finds the shards of this worker whenever the members change.
async fn work(node: &Node) {
    let mut changes = node.watch_members();
    let mut current = Vec::new();
    while changes.next().await.is_some() {
        let members = node.members();
        let own = (0..SHARDS).filter(|&shard| owner(&members, shard) == Some(node.name()));
        let own: Vec<u32> = own.collect();
        if own != current {
            println!("{} works on {own:?}", node.name());
            current = own;
        }
    }
}

/// Each shard goes to the ready member whose name has the highest hash for it.
fn owner(members: &Members, shard: u32) -> Option<&str> {
    members
        .iter()
        .filter(|member| matches!(member.status, Status::Alive | Status::Suspect))
        .filter(|member| member.tag("ready") == Some("yes"))
        .map(|member| member.name.as_str())
        .max_by_key(|name| *blake3::hash(format!("{shard} {name}").as_bytes()).as_bytes())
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
    use tokio::time::{Duration, sleep};

    let network = tidings::testing::Network::seeded(1);
    let start = async |name| network.node(name).tag("ready", "yes").start().await.unwrap();
    let [a, _b, c] = [start("a").await, start("b").await, start("c").await];
    sleep(Duration::from_secs(2)).await;
    let before = a.members();
    assert!((0..SHARDS).any(|shard| owner(&before, shard) == Some("b")));

    network.crash("b");
    sleep(Duration::from_secs(10)).await;
    let after = a.members();
    for shard in 0..SHARDS {
        let has_moved = owner(&after, shard) != owner(&before, shard);
        assert_eq!(has_moved, owner(&before, shard) == Some("b"));
        assert_eq!(owner(&after, shard), owner(&c.members(), shard));
    }
}
