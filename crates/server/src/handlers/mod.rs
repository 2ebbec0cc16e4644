//! Runs the programs that the settings file names for queries, events, member changes and watches.
//!
//! They have a thread of their own, so neither gossip nor HTTP ever waits for them.

mod dispatcher;
mod events;
mod input;
mod job;
mod losses;
mod members;
mod queue;
mod run;
mod watch;

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, mpsc as blocking};
use std::time::Duration;

use tidings::Node;
use tokio::sync::{mpsc, oneshot};

use self::dispatcher::{Dispatcher, Update};
pub(crate) use self::watch::is_failing;
pub use self::watch::{Answer, Read};
use crate::checks::Registrar;
use crate::children;
use crate::config::handlers::Handler;
use crate::failure::Failure;
use crate::tls::Endpoint;

/// The handlers of an agent. Dropping this kills the programs that still run.
pub struct Handlers {
    node: Node,
    registrar: Arc<Registrar>,
    http: Endpoint,
    routes: mpsc::Sender<Read>,
    /// Starts with the first handler.
    thread: Option<Thread>,
}

struct Thread {
    /// The thread ends when this closes.
    updates: mpsc::Sender<Update>,
    /// Closes when the thread has killed its programs.
    ended: blocking::Receiver<()>,
}

impl Handlers {
    /// The reads of watches go to `routes`.
    pub fn new(
        node: Node,
        registrar: Arc<Registrar>,
        http: Endpoint,
        routes: mpsc::Sender<Read>,
    ) -> Handlers {
        Handlers { node, registrar, http, routes, thread: None }
    }

    /// Starts the thread if these handlers need one, so that [`Handlers::apply`] cannot fail.
    pub fn prepare(&mut self, handlers: &[Handler]) -> Result<(), Failure> {
        if self.thread.is_some() || handlers.is_empty() {
            return Ok(());
        }
        let failed = |error| Failure::Failed(format!("cannot start the handlers: {error}"));
        let dispatcher = Dispatcher::new(
            self.node.clone(),
            Arc::clone(&self.registrar),
            self.http,
            self.routes.clone(),
        );
        let ((updates, received), (running, ended)) = (mpsc::channel(1), blocking::channel());
        let mut builder = tokio::runtime::Builder::new_current_thread();
        let runtime = builder.enable_all().build().map_err(failed)?;
        let work = move || {
            runtime.block_on(dispatcher.run(received));
            children::wait_for_starts();
            drop(runtime); // kills what earlier runs have left in the background
            drop(running);
        };
        std::thread::Builder::new().name("handlers".to_owned()).spawn(work).map_err(failed)?;
        self.thread = Some(Thread { updates, ended });
        Ok(())
    }

    /// Replaces the handlers, and returns when the new ones are in effect.
    pub async fn apply(&self, handlers: &[Handler]) {
        let Some(thread) = &self.thread else { return };
        let (applied, in_effect) = oneshot::channel();
        let sent = thread.updates.send(Update { handlers: handlers.to_vec(), applied }).await;
        assert!(sent.is_ok() && in_effect.await.is_ok(), "the thread runs until it is stopped");
    }
}

impl Drop for Handlers {
    fn drop(&mut self) {
        let Some(Thread { updates, ended }) = self.thread.take() else { return };
        drop(updates);
        if ended.recv_timeout(STOP_WAIT) == Err(blocking::RecvTimeoutError::Timeout) {
            tracing::warn!("stopping although programs of handlers may still run");
        }
    }
}

/// The name, description and value of each metric.
pub fn counters() -> [(&'static str, &'static str, u64); 3] {
    [
        ("tidings_handler_runs_total", "Runs of handlers that have begun.", &RUNS),
        (
            "tidings_handler_failures_total",
            "Runs of handlers that did not start, exceeded a limit or exited with an error.",
            &FAILURES,
        ),
        (
            "tidings_handler_dropped_total",
            "Queries, events and member changes for which a handler should have run, but did not.",
            &DROPPED,
        ),
    ]
    .map(|(name, help, count)| (name, help, count.load(Ordering::Relaxed)))
}

static RUNS: AtomicU64 = AtomicU64::new(0);
static FAILURES: AtomicU64 = AtomicU64::new(0);
static DROPPED: AtomicU64 = AtomicU64::new(0);

/// How long a stopping agent waits until the programs are killed.
const STOP_WAIT: Duration = Duration::from_secs(5);
