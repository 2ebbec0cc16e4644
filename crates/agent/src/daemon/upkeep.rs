//! Runs reloads and renewals one after the other. A file that hangs keeps no signal from the agent.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tidings_http::ReloadRequest;
use tidings_server::agent::AgentState;
use tokio::sync::{Notify, mpsc};
use tokio::task::JoinHandle;

use super::reloading::{Parts, Reloader, note_reload};
use super::renewal::{self, Renewal};

pub(super) struct Upkeep {
    shared: Arc<Shared>,
    task: JoinHandle<Parts>,
}

struct Shared {
    hangup: Notify,
    stop: Notify,
    leaves_on_terminate: AtomicBool,
}

/// How long an agent that stops waits for a reload.
const STOP_WAIT: Duration = Duration::from_secs(3);
/// A reload that takes longer is a problem.
const STUCK_AFTER: Duration = Duration::from_secs(10);

impl Upkeep {
    pub(super) fn start(
        reloader: Reloader,
        agent: Arc<AgentState>,
        requests: mpsc::Receiver<ReloadRequest>,
    ) -> Upkeep {
        let leaves_on_terminate = reloader.loaded.settings.leave_on_terminate.into();
        let shared =
            Arc::new(Shared { hangup: Notify::new(), stop: Notify::new(), leaves_on_terminate });
        let task = tokio::spawn(run(Box::new(reloader), agent, requests, Arc::clone(&shared)));
        Upkeep { shared, task }
    }

    pub(super) fn reload(&self) {
        self.shared.hangup.notify_one();
    }

    pub(super) fn leaves_on_terminate(&self) -> bool {
        self.shared.leaves_on_terminate.load(Ordering::Relaxed)
    }

    /// `None` if a reload does not end.
    pub(super) async fn stop(self) -> Option<Parts> {
        self.shared.stop.notify_one();
        let Ok(ended) = tokio::time::timeout(STOP_WAIT, self.task).await else {
            tracing::warn!("stopping without waiting for a reload that is still reading its files");
            return None;
        };
        Some(ended.expect("a reload does not panic"))
    }
}

async fn run(
    mut reloader: Box<Reloader>,
    agent: Arc<AgentState>,
    mut requests: mpsc::Receiver<ReloadRequest>,
    shared: Arc<Shared>,
) -> Parts {
    let mut renewal = Renewal::default();
    loop {
        let mut request = None;
        tokio::select! {
            biased;
            () = shared.stop.notified() => return reloader.parts,
            () = shared.hangup.notified() => {}
            Some(asked) = requests.recv() => request = Some(asked),
            expires_ms = renewal::due(&agent.node) => {
                let signatures = &mut reloader.loaded.settings.signatures;
                watched(&agent, renewal.look(signatures, &agent, expires_ms)).await;
                continue;
            }
        }

        let force = request.as_ref().is_some_and(|request| request.force);
        let result;
        (reloader, result) = watched(&agent, reloader.run(&agent, force)).await;

        let leaves = reloader.loaded.settings.leave_on_terminate;
        shared.leaves_on_terminate.store(leaves, Ordering::Relaxed);
        note_reload(&agent, &result);
        if let Some(request) = request {
            let _ = request.answer.send(result); // who asked may have gone
        }
    }
}

/// Waits for work that reads files, and tells the verdict while it hangs.
async fn watched<T>(agent: &AgentState, work: impl Future<Output = T>) -> T {
    let mut work = pin!(work);
    if let Ok(done) = tokio::time::timeout(STUCK_AFTER, &mut work).await {
        return done;
    }

    agent.restart.facts.send_modify(|facts| facts.is_reload_stuck = true);
    let done = work.await;
    agent.restart.facts.send_modify(|facts| facts.is_reload_stuck = false);
    done
}
