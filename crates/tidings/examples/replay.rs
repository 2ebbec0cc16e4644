//! Shows that a seed replays a test: the same events, in the same order, at every node.
//!
//! Runs one scenario in many processes, one after the other, and compares their events.
//!
//! `cargo run -p tidings --features testing --example replay -- 1000`

use std::env;
use std::error::Error;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::process::Command;
use std::time::Duration;

use tidings::flags::ValueType;
use tidings::services::Health;
use tidings::testing::Network;
use tidings::{Node, Service, Watch};
use tokio::time::{sleep, timeout};

/// A node from its start to its end, and what it reports.
struct Life {
    node: Node,
    watch: Watch,
}

async fn start(network: &Network, name: &str) -> Result<Life, Box<dyn Error>> {
    let node = network.node(name).data_dir("data").start().await?;
    Ok(Life { watch: node.watch(), node })
}

/// Runs five nodes through a partition, a crash and a restart. Returns the events of each.
async fn scenario(seed: u64) -> Result<String, Box<dyn Error>> {
    let network = Network::seeded(seed);
    let mut lives = Vec::new();
    for name in ["a", "b", "c", "d", "e"] {
        lives.push(start(&network, name).await?);
    }
    sleep(Duration::from_secs(1)).await;
    let lifetime = Duration::from_secs(5);
    let mut leases = Vec::new();
    for (at, life) in lives.iter().enumerate() {
        let service = Service::new("web", 80 + at as u16).check("ready");
        life.node.services().register(service).await?;
        life.node.services().set_health("web", "ready", Health::Passing).await?;
        for lease in 0..3 {
            let key = format!("{}/{lease}", life.node.name());
            leases.push(life.node.keyspace("leases").lease(key, "held", lifetime).await?);
        }
    }
    network.partition(["a", "b"]);
    lives[0].node.flags().set("mode", ValueType::Text, "eager").await?;
    lives[0].node.keyspace("kv").set("k", "one side").await?;
    lives[2].node.keyspace("kv").set("k", "other side").await?;
    lives[2].node.emit("deploy", "v2").await?;
    network.crash("e");
    sleep(Duration::from_secs(20)).await;
    network.heal();
    network.set_loss(0.1);
    lives.push(start(&network, "e").await?);
    sleep(Duration::from_secs(20)).await;
    lives[1].node.leave().await?;
    sleep(Duration::from_secs(5)).await;

    let mut events = String::new();
    for Life { node, watch } in &mut lives {
        while let Ok(Some(change)) = timeout(Duration::ZERO, watch.next()).await {
            events += &format!("{}: {change:?}\n", node.name());
        }
    }
    Ok(events)
}

fn main() -> Result<(), Box<dyn Error>> {
    let argument = env::args().nth(1).unwrap_or_else(|| "10".to_owned());
    if argument == "events" {
        print!("{}", run(1)?);
        return Ok(());
    }
    if argument == "once" {
        let mut hasher = DefaultHasher::new();
        let events = run(1)?;
        events.hash(&mut hasher);
        println!("{} events, hash {:016x}", events.lines().count(), hasher.finish());
        return Ok(());
    }
    let processes: usize = argument.parse()?;
    let mut first = None;
    for process in 1..=processes {
        let output = Command::new(env::current_exe()?).arg("once").output()?;
        let events = String::from_utf8(output.stdout)?;
        let expected = first.get_or_insert_with(|| events.clone());
        assert_eq!(*expected, events, "process {process} saw other events");
    }
    println!("{processes} processes saw the same: {}", first.unwrap_or_default().trim_end());
    Ok(())
}

/// Runs the scenario on a new runtime, whose clock is paused.
pub(crate) fn run(seed: u64) -> Result<String, Box<dyn Error>> {
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    runtime.enable_all().start_paused(true).build()?.block_on(scenario(seed))
}
