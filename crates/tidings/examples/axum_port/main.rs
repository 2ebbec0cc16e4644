//! A web service whose instances gossip through its HTTP port, and need no other port.
//!
//! ```text
//! export GOSSIP_KEYS=$(openssl rand -hex 32)
//! cargo run -p tidings --example axum_port 127.0.0.1:8001 &
//! cargo run -p tidings --example axum_port 127.0.0.1:8002 127.0.0.1:8001 &
//! curl http://127.0.0.1:8002/members
//! ```

mod transport;

use std::env;
use std::error::Error;

use axum::Router;
use axum::extract::State;
use axum::routing::get;
use tidings::Node;
use tidings::keyring::Keys;
use tokio::net::TcpListener;

use self::transport::HttpTransport;

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let addr = env::args().nth(1).ok_or("expected the address of this instance, and its seeds")?;
    let seeds = env::args().skip(2);
    // Every client of the service reaches the route for members, so the node needs keys.
    let keys = env::var("GOSSIP_KEYS").map_err(|_| "expected a key in GOSSIP_KEYS")?;

    let listener = TcpListener::bind(&addr).await?;
    let transport = HttpTransport::new(listener.local_addr()?);
    let node = Node::builder(addr).transport(transport.clone()).keys(Keys::from_text(keys));
    let node = node.join(seeds).start().await?;

    let routes = Router::new().route("/members", get(members)).with_state(node.clone());
    let server = tokio::spawn(transport.serve(listener, routes));
    tokio::select! {
        served = server => served??,
        interrupted = tokio::signal::ctrl_c() => interrupted?,
    }

    // The server still runs, so the answers of the other members arrive.
    node.leave().await?;
    node.stop().await;
    Ok(())
}

async fn members(State(node): State<Node>) -> String {
    node.members().healthy().map(|member| member.name.clone() + "\n").collect()
}
