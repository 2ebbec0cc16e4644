//! A key on gossip is no lock: two nodes that look at once both take it. A lock on a strong key has
//! one holder, and passes on when that is cut off. The nodes run on the test network.
//!
//! `cargo run -p tidings --features consensus,testing --example lock`

use std::error::Error;
use std::time::Duration;

use tidings::Node;
use tidings::testing::Network;

#[tokio::main(flavor = "current_thread", start_paused = true)]
async fn main() -> Result<(), Box<dyn Error>> {
    run().await
}

pub(crate) async fn run() -> Result<(), Box<dyn Error>> {
    let network = Network::seeded(1);
    let start = |name| network.node(name).voter().data_dir("data").strong("locks/").start();
    let (a, b, c) = (start("a").await?, start("b").await?, start("c").await?);
    tokio::time::sleep(Duration::from_secs(2)).await; // the nodes meet
    c.strong().init(["a", "b", "c"]).await?;

    let both = tokio::try_join!(biased; take_if_free(&a), take_if_free(&b))?;
    println!("on gossip, both nodes found the key free and took it");
    assert_eq!(both, (true, true));

    let first = a.strong().lock("locks/report").await?;
    assert!(b.strong().try_lock("locks/report").await?.is_none());
    println!("a holds the lock with the token {}, and b is refused", first.token());

    network.partition(["a"]);
    let second = b.strong().lock("locks/report").await?;
    assert!(first.is_lost() && second.token() > first.token());
    println!("a was cut off and gave up; b holds the lock with the token {}", second.token());
    Ok(second.release().await?)
}

/// Looks, and writes if nobody is there.
async fn take_if_free(node: &Node) -> Result<bool, tidings::Error> {
    let jobs = node.keyspace("jobs");
    let free = jobs.get("report").await?.is_none();
    if free {
        jobs.set("report", node.name()).await?;
    }
    Ok(free)
}
