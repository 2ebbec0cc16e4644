//! A sharded service that says whether a number is prime. Run `shards 1`, `shards 2` and `shards 3`,
//! and ask any of them: `curl 127.0.0.1:8021/7919`.

mod cluster;
mod shard;
#[cfg(test)]
mod tests;

use std::env;
use std::error::Error;

use axum::Router;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::routing::get;
use tidings::Node;
use tokio::net::TcpListener;
use tokio::sync::oneshot;

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let number: u16 = env::args().nth(1).ok_or("expected the number of this instance")?.parse()?;
    let listener = TcpListener::bind(("127.0.0.1", 8020 + number)).await?;
    let node = Node::builder(format!("shards-{number}"))
        .own_thread()
        .tag("zone", ["east", "west"][usize::from(number % 2)])
        .bind(format!("127.0.0.1:{}", 7020 + number))
        .join(["127.0.0.1:7021", "127.0.0.1:7022", "127.0.0.1:7023"])
        .start()
        .await?;
    node.joined().await?;

    println!("{} listens on {}", node.name(), listener.local_addr()?);
    let routes = Router::new()
        .route("/ready", get(readiness))
        .route("/{number}", get(look_up))
        .with_state(node.clone());

    // The example `worker` shows how to wait for SIGTERM too.
    let shutdown = async { tokio::signal::ctrl_c().await.expect("signals can be caught") };
    let (holding, drained) = oneshot::channel::<()>();
    let closing = async { drained.await.unwrap_or_default() };
    let server =
        tokio::spawn(axum::serve(listener, routes).with_graceful_shutdown(closing).into_future());

    cluster::hold_shards(&node, shutdown).await?;
    drop(holding);
    server.await??;

    node.leave().await?;
    node.stop().await;
    Ok(())
}

/// A deployment waits for this before it stops the next instance. A drain can end after a second,
/// so let a load balancer poll this several times a second.
async fn readiness(State(node): State<Node>) -> StatusCode {
    match node.member_keys().snapshot().get(node.name(), "ready") {
        Some(_) => StatusCode::OK,
        None => StatusCode::SERVICE_UNAVAILABLE,
    }
}

async fn look_up(State(node): State<Node>, Path(number): Path<u16>) -> (StatusCode, String) {
    match cluster::route(&node, number).await {
        Ok(answer) => (StatusCode::OK, format!("{answer}\n")),
        Err(cause) => (StatusCode::SERVICE_UNAVAILABLE, format!("{cause}\n")),
    }
}
