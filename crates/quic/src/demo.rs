//! Five nodes form a cluster over QUIC with mutual TLS, and share a key.
//!
//! `cargo run -p tidings-quic --features quinn --example quic`

mod tls;
mod transport;

use std::error::Error;
use std::net::SocketAddr;

use quinn::Endpoint;
use tidings::Node;

use self::tls::Authority;
use self::transport::Quic;

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let authority = Authority::new()?;
    let first = start("a", &authority, None).await?;
    first.keyspace("config").set("greeting", "hello over QUIC").await?;

    let mut others = Vec::new();
    for name in ["b", "c", "d", "e"] {
        let node = start(name, &authority, Some(first.addr())).await?;
        let greeting = node.keyspace("config").get("greeting").await?.ok_or("no greeting")?;
        println!("{name} at {} reads: {}", node.addr(), String::from_utf8(greeting)?);
        others.push(node);
    }

    for node in others.iter().chain([&first]) {
        node.leave().await?;
        node.stop().await;
    }
    Ok(())
}

async fn start(
    name: &str,
    authority: &Authority,
    seed: Option<SocketAddr>,
) -> Result<Node, Box<dyn Error>> {
    let addr: SocketAddr = "127.0.0.1:0".parse()?;
    let mut endpoint = Endpoint::client(addr)?;
    authority.issue(addr.ip())?.configure(&mut endpoint)?;

    // TLS encrypts and admits only members, so the node needs no keys of its own.
    let node = Node::builder(name).transport(Quic::new(endpoint)).plaintext();
    let node = node.join(seed).start().await?;
    node.joined().await?;
    Ok(node)
}
