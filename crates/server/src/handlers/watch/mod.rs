//! Runs the handlers that have a `watch`.
//!
//! They read from the routes of Consul's API. They need no queue, because the read after a run has all
//! that changed during it.

mod failing;
mod follower;
mod shape;

use std::time::Duration;

use hyper::body::Bytes;
use tidings::Node;
use tidings_proto::Time;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::JoinSet;
use tokio::time::sleep;

use self::failing::Failing;
pub(crate) use self::failing::is_failing;
use self::follower::Follower;
use super::{input, run};
use crate::config::handlers::Handler;
use crate::config::watch::Kind;
use crate::tls::Endpoint;

/// The pause after a failed run doubles from the first to the second.
const RETRY_MIN: Duration = Duration::from_secs(1);
const RETRY_MAX: Duration = Duration::from_secs(30);

/// A GET of a watch, which the HTTP interface answers without a connection or a token.
pub struct Read {
    pub target: String,
    /// Older events are left out, because a node that starts gets those of the last minutes again.
    pub events_since: Time,
    pub answer: oneshot::Sender<Result<Answer, String>>,
}

pub struct Answer {
    pub index: u64,
    /// `null` if no key was found.
    pub json: Bytes,
}

pub(super) struct Watches {
    node: Node,
    routes: mpsc::Sender<Read>,
    http: Endpoint,
    /// The present settings of each task, which ends when they are dropped.
    handlers: Vec<watch::Sender<Handler>>,
    tasks: JoinSet<()>,
}

impl Watches {
    pub(super) fn new(node: Node, routes: mpsc::Sender<Read>, http: Endpoint) -> Watches {
        Watches { node, routes, http, handlers: Vec::new(), tasks: JoinSet::new() }
    }

    /// Unless it has failed, a handler does not run again if only its limits change.
    /// Runs that have begun continue.
    pub(super) fn replace(&mut self, handlers: &[Handler], now: Time) {
        while self.tasks.try_join_next().is_some() {}
        let mut former = std::mem::take(&mut self.handlers);
        for handler in handlers {
            let Some(watched) = &handler.watch else { continue };
            let is_same = |old: &Handler| old.watch == handler.watch && old.run == handler.run;
            if let Some(at) = former.iter().position(|old| is_same(&old.borrow())) {
                former[at].send_replace(handler.clone());
                self.handlers.push(former.remove(at));
                continue;
            }
            let (settings, current) = watch::channel(handler.clone());
            let follower =
                Follower::new(self.node.clone(), self.routes.clone(), watched.clone(), now);
            self.tasks.spawn(serve(follower, current, self.node.clone(), self.http));
            self.handlers.push(settings);
        }
    }

    /// Kills the programs that still run.
    pub(super) async fn stop(&mut self) {
        self.tasks.shutdown().await;
    }
}

async fn serve(
    mut follower: Follower,
    mut current: watch::Receiver<Handler>,
    node: Node,
    http: Endpoint,
) {
    let (mut failing, mut pause, mut is_repeating) = (None, RETRY_MIN, false);
    loop {
        let has_failed = failing.is_some() && !std::mem::take(&mut is_repeating);
        // Only a retry may interrupt `next`, which would lose the change that it has just read.
        let job = tokio::select! {
            biased;
            is_kept = reloaded(&mut current, has_failed) => match is_kept {
                true => None,
                false => return,
            },
            () = sleep(pause), if has_failed => None,
            job = follower.next() => match job {
                Some(job) => Some(job),
                None => return,
            },
        };
        let Some(job) = job else {
            follower.repeat();
            (pause, is_repeating) = ((2 * pause).min(RETRY_MAX), true);
            continue;
        };

        let handler = current.borrow().clone();
        let mut variables = input::variables_of(&node, http);
        variables.push(("CONSUL_HTTP_ADDR".to_owned(), http.for_consul()));
        match (run::run(&handler, job, variables).await, &handler.watch) {
            // An event is no state, and its program may have done half of its work.
            (Some(reason), Some(watch)) if watch.kind != Kind::Event => {
                let reason = format!("its program has failed: {reason}");
                failing = Some(Failing::report(&node, watch.shown(), reason).await);
            }
            _ => (failing, pause) = (None, RETRY_MIN),
        }
    }
}

/// Completes with false when a reload removes the handler, and with true when it keeps one that
/// has failed.
async fn reloaded(current: &mut watch::Receiver<Handler>, has_failed: bool) -> bool {
    while current.changed().await.is_ok() {
        if has_failed {
            return true;
        }
    }
    false
}
