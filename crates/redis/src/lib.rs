//! Serves the partitioned store in the protocol of Redis, as `docs/reference/redis.md` describes.
//!
//! All but `drafts` and scripts runs on the thread of the store, so most requests pass between no
//! threads.
//!
//! | Part | Job |
//! |---|---|
//! | `service` | Starts what connections share, and serves any stream, also one in memory. |
//! | `connection` | Reads `requests` and writes `replies` to its `output`, within its `turns` and the `budget` of memory. |
//! | `pipeline` | Finds each command in `table`, and keeps its operations in a `window`. |
//! | `abandonment`, `pauses`, `flushing` | Keep the commands of a client that has given up, and a flush, from undoing later writes. |
//! | `gathering`, `group` | Run the steps of a command with several keys, and send those of one slot together. |
//! | `locking` | Lets writes over several slots take turns. |
//! | `keys`, `reading`, `several`, `sets`, `moves`, `scan`, `flush` | The commands for keys. |
//! | `scripts`, `texts`, `workers` | Run scripts, keep their texts, and give them threads. |
//! | `sorted`, `ranking`, `combining` | The commands for sorted sets, and their replies. |
//! | `slots`, `jobs`, `queues` | Run transactions and scripts atomically in one slot, and `batches` in several. |
//! | `committing`, `drafts`, `excerpts` | Read what a script needs, run it on that, and commit it. |
//! | `pubsub`, `hub` | Channels and their subscribers. |
//! | `cluster` | The commands for the cluster and its `ports`. |
//! | `session` | The state of a connection, and the commands for it. |
//! | `identity` | Checks the `permission` of each command, and tells the audit log. |
//! | `logins`, `users`, `acl` | Who may use the port, and the commands for that. |
//! | `rechecking` | Checks the users of other agents' ports, also on an agent without one. |
//! | `info` | Reports the `counts` of the port and the `key_count`. |
//! | `traffic` | Counts and times commands for the metrics. |
//! | `errors` | Says why a command has failed, and whether it may have written. |
//! | `refusals` | Names and explains the commands that the port lacks. |

mod abandonment;
mod acl;
mod arguments;
mod batches;
mod budget;
mod cluster;
mod combining;
mod committing;
mod connection;
mod counts;
mod drafts;
mod errors;
mod excerpts;
mod flush;
mod flushing;
mod gathering;
mod group;
mod hub;
mod identity;
mod info;
mod inline;
mod jobs;
mod key_count;
mod keys;
mod locking;
mod logins;
mod moves;
mod output;
mod pauses;
mod permission;
mod pipeline;
mod ports;
mod pubsub;
mod queues;
mod ranking;
mod reading;
mod rechecking;
mod refusals;
mod replies;
pub mod requests; // public for its fuzz target
mod scan;
mod scripts;
mod service;
mod session;
mod sets;
mod several;
mod shape;
mod slots;
mod sorted;
mod table;
mod texts;
mod traffic;
mod turns;
mod users;
mod window;
mod workers;

use std::error::Error;
use std::net::SocketAddr;

use tidings::Node;
use tidings_server::config::redis::RedisMode;
use tidings_server::connections::Connections;
use tidings_server::tls::Listeners;

pub use self::logins::{Gate, Logins, check_users};
pub use self::scripts::trials as script_trials;
pub use self::service::{Arrival, Service, Setup};
pub use self::users::trials as user_trials;

/// Serves the ports, if there are any, until the node stops.
pub async fn start(listeners: Listeners, node: Node, setup: Setup) -> Result<(), Box<dyn Error>> {
    rechecking::begin(&node.store(), &setup.gate);
    let (plain, secure) = (listeners.plain_addr(), listeners.secure_addr());
    if plain.or(secure).is_none() {
        // Ordinary members need it for the pub/sub of their clients.
        if node.store().resolvers().is_some() {
            hub::Hub::open(&node, setup.gate, Default::default()).await?;
        }
        return Ok(());
    }

    let failed = |error: tidings::Error| {
        tracing::warn!("redis: other agents cannot send clients to this port: {error}");
    };
    for (tag, addr) in [(ports::TAG, plain), (ports::TLS_TAG, secure)] {
        if let Some(addr) = addr.filter(|_| setup.mode != RedisMode::Standalone) {
            node.announce(tag, addr.to_string(), failed).await?;
        }
    }

    let runtime = node.store().runtime();
    let listeners = listeners.moved_to(&runtime)?;
    let service = Service::start(node, setup).await?;
    runtime.spawn(accept(listeners, service));

    let [redis, redis_tls] = [plain, secure].map(|addr| addr.map(tracing::field::display));
    tracing::info!(redis, redis_tls, "answering the Redis protocol");
    Ok(())
}

async fn accept(listeners: Listeners, service: Service) {
    let mut connections = Connections::new("redis", service.connections_max());
    for id in 1..=i64::MAX {
        let accepted = listeners.accept(&mut connections).await;
        let local = SocketAddr::new(accepted.local.ip().to_canonical(), accepted.local.port());
        let arrival = Arrival { id, local, from: accepted.from };
        let service = service.clone();
        let serve = move |activity| async move {
            let Some(stream) = accepted.open().await else { return };
            service.serve(stream, arrival, activity).await;
        };
        connections.add(serve).await;
    }
}
