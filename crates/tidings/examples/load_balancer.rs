//! Spreads requests over the healthy instances of a service, without a load balancer in between.
//!
//! Three nodes offer `greeter`. The client follows the healthy instances and takes them by turns.
//! When one reports that it is not healthy, it gets no further request.
//!
//! `cargo run -p tidings --example load_balancer`

use std::collections::BTreeMap;
use std::error::Error;
use std::sync::Arc;

use tidings::services::{Health, Instance};
use tidings::{Config, Node, Service};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

/// Starts a node and a server that answers with the name of the node.
async fn greeter(name: &str, seed: &Node) -> Result<Node, Box<dyn Error>> {
    let seed = seed.addr().to_string();
    let node = Node::builder(name).config(Config::local()).join([seed]).start().await?;
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let service = Service::new("greeter", listener.local_addr()?.port()).check("ready");
    let name = name.to_owned();
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            let _ = stream.write_all(name.as_bytes()).await; // the client may be gone
        }
    });
    node.services().register(service).await?;
    node.services().set_health("greeter", "ready", Health::Passing).await?;
    Ok(node)
}

async fn request(instance: &Instance) -> std::io::Result<String> {
    let mut answer = String::new();
    TcpStream::connect(instance.target()).await?.read_to_string(&mut answer).await?;
    Ok(answer)
}

/// Sends 30 requests and counts the answers of each instance.
async fn spread(instances: &[Arc<Instance>]) -> std::io::Result<BTreeMap<String, u32>> {
    let mut answers = BTreeMap::new();
    for instance in instances.iter().cycle().take(30) {
        *answers.entry(request(instance).await?).or_default() += 1;
    }
    Ok(answers)
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    run().await
}

pub(crate) async fn run() -> Result<(), Box<dyn Error>> {
    let client = Node::builder("client").config(Config::local()).start().await?;
    let mut greeters = Vec::new();
    for name in ["a", "b", "c"] {
        greeters.push(greeter(name, &client).await?);
    }
    let mut healthy = client.discover("greeter").healthy().watch();
    for expected in [3, 2] {
        while let Some(instances) = healthy.next().await {
            if instances.len() == expected {
                let answers = spread(&instances).await?;
                println!("{expected} healthy instances answered {answers:?}");
                assert_eq!(answers.len(), expected);
                break;
            }
        }
        greeters[1].services().set_health("greeter", "ready", Health::Critical).await?;
    }
    Ok(())
}
