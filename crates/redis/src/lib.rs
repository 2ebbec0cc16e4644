//! Serves the partitioned store in the protocol of Redis, as `docs/reference/redis.md` describes.
//!
//! All of it runs on the thread of the store, so a request passes between no threads.
//!
//! | Part | Job |
//! |---|---|
//! | `connection` | Reads `requests` and writes `replies`, within the `budget` of memory. |
//! | `pipeline` | Finds each command in `table`, and keeps its operations in a `window`. |
//! | `keys`, `several`, `scan`, `cluster` | The commands for keys and for the cluster. |
//! | `session` | The state of a connection, and the commands for it. |

mod arguments;
mod budget;
mod cluster;
mod connection;
mod errors;
mod glob;
mod inline;
mod keys;
mod pipeline;
mod refusals;
mod replies;
pub mod requests; // public for its fuzz target
mod scan;
mod session;
mod several;
mod shape;
mod table;
mod window;

use std::error::Error;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Instant;

use tidings::Node;
use tidings_server::config::tokens::Tokens;
use tidings_server::connections::Connections;
use tokio::net::TcpListener;
use tokio::sync::watch;

use self::budget::{Budget, ReadsAhead};
use self::session::{Server, Session};

/// Connections at once, if the limit of open files allows it. One more closes the connection that
/// is idle for longest.
const CONNECTIONS_MAX: usize = 10_000;

/// Serves the port until the node stops. `files_max` is how many files its connections may take.
pub async fn start(
    listener: TcpListener,
    node: Node,
    tokens: watch::Receiver<Option<Tokens>>,
    files_max: usize,
) -> Result<(), Box<dyn Error>> {
    let addr = listener.local_addr()?;
    let failed = |error: tidings::Error| {
        tracing::warn!("redis: other agents cannot send clients to this port: {error}");
    };
    node.announce(cluster::TAG, addr.to_string(), failed).await?;
    let store = node.store();
    let runtime = store.runtime();
    let listener = {
        let _inside = runtime.enter();
        TcpListener::from_std(listener.into_std()?)?
    };
    let (budget, reads_ahead) = (Budget::default(), ReadsAhead::new());
    let server = Server { node, store, tokens, budget, reads_ahead, started: Instant::now() };
    runtime.spawn(accept(listener, Arc::new(server), CONNECTIONS_MAX.min(files_max)));
    tracing::info!(redis = %addr, "answering the Redis protocol");
    Ok(())
}

async fn accept(listener: TcpListener, server: Arc<Server>, limit: usize) {
    let mut connections = Connections::new("redis", limit);
    for id in 1.. {
        let (stream, from) = connections.accept(&listener).await;
        // These fail only for a connection that has ended already.
        let Ok(local) = stream.set_nodelay(true).and_then(|()| stream.local_addr()) else {
            continue;
        };
        let local = SocketAddr::new(local.ip().to_canonical(), local.port());
        let session = Session::new(Arc::clone(&server), id, local, from);
        connections.add(|activity| connection::serve(stream, session, activity)).await;
    }
}
