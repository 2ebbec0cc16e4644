//! Runs one of three instances, as `greeter 1`, `greeter 2` or `greeter 3`.

mod service;

use std::env;
use std::error::Error;

use tidings::Node;
use tokio::net::TcpListener;

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let number: u16 = env::args().nth(1).ok_or("expected the number of this instance")?.parse()?;
    let node = Node::builder(format!("greeter-{number}"))
        .own_thread()
        .bind(format!("127.0.0.1:{}", 7000 + number))
        .join(["127.0.0.1:7001", "127.0.0.1:7002", "127.0.0.1:7003"]);
    let (node, routes) = service::start(node, 8000 + number).await?;
    let listener = TcpListener::bind(("127.0.0.1", 8000 + number)).await?;
    println!("{} listens on {}", node.name(), listener.local_addr()?);
    axum::serve(listener, routes).await?;
    Ok(())
}
