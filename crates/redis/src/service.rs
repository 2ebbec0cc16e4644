//! The port without its sockets: starts what all connections share, and serves their streams.

use std::error::Error;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use tidings::Node;
use tidings::watch::Alarm;
use tidings_server::audit::Audit;
use tidings_server::config::redis::RedisMode;
use tidings_server::connections::Activity;
use tidings_server::key_locks::KeyLocks;
use tidings_server::memory;
use tidings_server::refused;
use tidings_server::tls::Stream;
use tidings_server::traffic::PortTraffic;
use tokio::sync::{Notify, Semaphore};

use super::budget::{Budget, ReadsAhead};
use super::connection;
use super::counts::Counts;
use super::hub::Hub;
use super::key_count::KeyCount;
use super::logins::Gate;
use super::output::Output;
use super::pauses::Pauses;
use super::pipeline::Pipeline;
use super::ports::KnownPorts;
use super::queues::Queues;
use super::session::{Server, Session};
use super::traffic::CommandTraffic;
use super::workers::Workers;

pub struct Setup {
    pub gate: Gate,
    pub audit: Audit,
    pub traffic: PortTraffic,
    pub mode: RedisMode,
    /// How many files the connections may take.
    pub files_max: usize,
}

/// Answers the clients of one node. Clones share all state.
#[derive(Clone)]
pub struct Service {
    server: Arc<Server>,
    queues: Queues,
    traffic: Arc<CommandTraffic>,
}

/// How a client has come to the port.
pub struct Arrival {
    /// The number of its connection, which `CLIENT ID` shows.
    pub id: i64,
    pub local: SocketAddr,
    pub from: SocketAddr,
}

impl Service {
    pub async fn start(node: Node, setup: Setup) -> Result<Service, Box<dyn Error>> {
        let Setup { gate, audit, traffic, mode, files_max } = setup;
        let texts = Arc::default();
        let server = Arc::new(Server {
            hub: Hub::open(&node, gate.clone(), Arc::clone(&texts)).await?,
            texts,
            workers: Workers::default(),
            ring: node.ring(),
            store: node.store(),
            key_locks: KeyLocks::new(node.clone()),
            pauses: Pauses::new(),
            node,
            mode,
            gate,
            audit,
            connections_max: CONNECTIONS_MAX.min(files_max),
            budget: Budget::new(memory::REDIS_BUFFERS),
            reads_ahead: ReadsAhead::new(),
            counts: Counts::default(),
            key_count: KeyCount::default(),
            ports: KnownPorts::default(),
            walks: Semaphore::new(WALKS_MAX),
            flushes: Default::default(),
            refusal: Notify::new(),
            full_sorted_sets: Default::default(),
            started: Instant::now(),
        });

        server.store.runtime().spawn(raise_alarms(Arc::clone(&server)));
        let watched = Arc::clone(&server);
        server.store.runtime().spawn(async move { watched.pauses.watch().await });
        let traffic = Arc::new(CommandTraffic::new(&traffic));
        Ok(Service { server, queues: Queues::default(), traffic })
    }

    /// Returns when the connection has ended. Call this on the runtime of the store.
    pub async fn serve(self, stream: Stream, arrival: Arrival, activity: Arc<Activity>) {
        let Arrival { id, local, from } = arrival;
        let session = Session::new(self.server, id, local, from, stream.secured());
        let (input, output) = tokio::io::split(stream);
        let output = Output::new(output, &session);
        let pipeline = Pipeline::new(session, output, self.queues, self.traffic);
        connection::serve(input, pipeline, activity).await;
    }

    pub(super) fn connections_max(&self) -> usize {
        self.server.connections_max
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

/// Connections at once, if the limit of open files allows it. One more closes the connection that
/// is idle for longest.
const CONNECTIONS_MAX: usize = 10_000;
/// `KEYS` and flushes that run at once. Further ones wait, so that other commands find room.
const WALKS_MAX: usize = 4;
/// While refusals go on, their alarm is raised again after so long.
const ALARM_PAUSE: Duration = Duration::from_secs(5);
