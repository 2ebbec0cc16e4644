//! Locks, elections and strong keys through the public API, on the test network.

mod examples;
mod keys;
mod locks;
mod operating;

use std::time::Duration;

use tidings::strong::Strong;
use tidings::testing::Network;
use tidings::{Builder, Node};
use tidings_sweep::soak;
use tokio::time::{sleep, timeout};

const VOTERS: [&str; 3] = ["a", "b", "c"];

/// The voters `a`, `b` and `c`, and the other nodes `x` and `y`. The keys under `s/` are strong.
struct Cluster {
    network: Network,
    nodes: Vec<Node>,
}

impl Cluster {
    async fn without_log(seed: u64) -> Cluster {
        let mut cluster = Cluster { network: Network::seeded(seed), nodes: Vec::new() };
        for name in ["a", "b", "c", "x", "y"] {
            cluster.nodes.push(cluster.builder(name).start().await.unwrap());
        }
        sleep(seconds(2)).await;
        cluster
    }

    async fn start(seed: u64) -> Cluster {
        let cluster = Cluster::without_log(seed).await;
        cluster.on("x").init(VOTERS).await.unwrap();
        cluster
    }

    fn builder(&self, name: &str) -> Builder {
        let builder = self.network.node(name).strong("s/");
        if VOTERS.contains(&name) { builder.voter().data_dir("data") } else { builder }
    }

    fn node(&self, name: &str) -> &Node {
        self.nodes.iter().rfind(|node| node.name() == name).unwrap()
    }

    fn on(&self, name: &str) -> Strong {
        self.node(name).strong()
    }

    /// The voter that leads, and one that does not.
    async fn roles(&self) -> (&'static str, &'static str) {
        let leader = self.on("y").status().await.unwrap().leader.unwrap();
        let at = VOTERS.iter().position(|name| *name == leader).unwrap();
        (VOTERS[at], VOTERS[(at + 1) % 3])
    }

    async fn sessions(&self) -> u64 {
        self.on("y").status().await.unwrap().sessions
    }
}

fn seconds(count: u64) -> Duration {
    Duration::from_secs(count)
}

/// Time is virtual, so these limits are exact.
async fn within<T>(limit: u64, work: impl IntoFuture<Output = T>) -> T {
    timeout(seconds(limit), work).await.unwrap_or_else(|_| panic!("it took over {limit} s"))
}

async fn waits<T>(limit: u64, work: impl IntoFuture<Output = T>) -> bool {
    timeout(seconds(limit), work).await.is_err()
}

/// `SOAK=1` gives fifty times as many.
fn seeds(count: u64) -> std::ops::Range<u64> {
    0..count * if soak() { 50 } else { 1 }
}
