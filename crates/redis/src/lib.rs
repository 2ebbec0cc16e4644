//! Serves the partitioned store in the protocol of Redis, as `docs/reference/redis.md` describes.
//!
//! All of it runs on the thread of the store, so a request passes between no threads.
//!
//! | Part | Job |
//! |---|---|
//! | `connection` | Reads `requests` and writes `replies`, within the `budget` of memory. |
//! | `pipeline` | Finds each command in `table`, and keeps its operations in a `window`. |
//! | `keys`, `several`, `scan`, `cluster` | The commands for keys and for the cluster and its `ports`. |
//! | `session` | The state of a connection, and the commands for it. |
//! | `info` | Reports the `counts` of the port and the `key_count`. |
//! | `refusals` | Names and explains the commands that the port lacks. |

mod arguments;
mod budget;
mod cluster;
mod connection;
mod counts;
mod errors;
mod glob;
mod info;
mod inline;
mod key_count;
mod keys;
mod pipeline;
mod ports;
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
use std::time::{Duration, Instant};

use tidings::Node;
use tidings::watch::Alarm;
use tidings_server::config::redis::RedisMode;
use tidings_server::config::tokens::Tokens;
use tidings_server::connections::Connections;
use tidings_server::refused;
use tokio::net::TcpListener;
use tokio::sync::{Notify, watch};

use self::budget::{Budget, ReadsAhead};
use self::counts::Counts;
use self::key_count::KeyCount;
use self::ports::KnownPorts;
use self::session::{Server, Session};

/// Connections at once, if the limit of open files allows it. One more closes the connection that
/// is idle for longest.
const CONNECTIONS_MAX: usize = 10_000;
/// While refusals go on, their alarm is raised again after so long.
const ALARM_PAUSE: Duration = Duration::from_secs(5);

/// Serves the port until the node stops. `files_max` is how many files its connections may take.
pub async fn start(
    listener: TcpListener,
    node: Node,
    tokens: watch::Receiver<Option<Tokens>>,
    mode: RedisMode,
    files_max: usize,
) -> Result<(), Box<dyn Error>> {
    let addr = listener.local_addr()?;
    let failed = |error: tidings::Error| {
        tracing::warn!("redis: other agents cannot send clients to this port: {error}");
    };
    if mode != RedisMode::Standalone {
        node.announce(ports::TAG, addr.to_string(), failed).await?;
    }
    let store = node.store();
    let runtime = store.runtime();
    let listener = {
        let _inside = runtime.enter();
        TcpListener::from_std(listener.into_std()?)?
    };
    let server = Arc::new(Server {
        ring: node.ring(),
        node,
        store,
        mode,
        tokens,
        connections_max: CONNECTIONS_MAX.min(files_max),
        budget: Budget::default(),
        reads_ahead: ReadsAhead::new(),
        counts: Counts::default(),
        key_count: KeyCount::default(),
        ports: KnownPorts::default(),
        refusal: Notify::new(),
        started: Instant::now(),
    });
    runtime.spawn(raise_alarms(Arc::clone(&server)));
    runtime.spawn(accept(listener, server));
    tracing::info!(redis = %addr, "answering the Redis protocol");
    Ok(())
}

async fn accept(listener: TcpListener, server: Arc<Server>) {
    let mut connections = Connections::new("redis", server.connections_max);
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

/// The alarm ends by itself once it is no longer raised.
async fn raise_alarms(server: Arc<Server>) {
    loop {
        server.refusal.notified().await;
        if let Some(command) = refused::REDIS.recent(Instant::now()) {
            server.node.raise_alarm(Alarm::RedisRefused { command }).await;
        }
        tokio::time::sleep(ALARM_PAUSE).await;
    }
}
