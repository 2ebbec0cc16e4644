//! The tasks of this subsystem. They run on the runtime of the node, and end with it.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Mutex;
use std::task::ready;

use tokio::task::{AbortHandle, JoinSet};
use tracing::Instrument;

use crate::host::Host;
use crate::host::runtime::Runtime;
use crate::mutex::locked;

pub(super) struct Tasks {
    pub(super) host: Host,
    pub(super) runtime: Runtime,
    /// `None` once the node has ended.
    running: Mutex<Option<JoinSet<()>>>,
}

impl Tasks {
    pub(super) fn new(host: Host, runtime: Runtime) -> Tasks {
        let running = Mutex::new(Some(JoinSet::new()));
        Tasks { host, runtime, running }
    }

    /// `None` if the node has ended.
    pub(super) fn spawn(
        &self,
        task: impl Future<Output = ()> + Send + 'static,
    ) -> Option<AbortHandle> {
        let task = gated(self.host.clone(), task).instrument(self.runtime.span().clone());
        let mut running = locked(&self.running);
        let running = running.as_mut()?;
        reap(running);
        Some(running.spawn_on(task, self.runtime.handle()))
    }

    pub(super) fn close(&self) {
        let running = locked(&self.running).take();
        drop(running);
    }
}

/// Stands still while a test has paused the machine.
pub(super) fn gated<F: Future>(host: Host, work: F) -> impl Future<Output = F::Output> {
    // The box keeps the compiler from holding the future twice.
    let work = Box::pin(work);
    async move {
        let mut work = pin!(work);
        poll_fn(|cx| {
            ready!(host.poll_resumed(cx));
            work.as_mut().poll(cx)
        })
        .await
    }
}

/// Frees the tasks that have ended.
pub(super) fn reap(tasks: &mut JoinSet<()>) {
    while let Some(ended) = tasks.try_join_next() {
        if let Some(error) = ended.err().filter(|error| error.is_panic()) {
            tracing::error!("sites: {error}");
        }
    }
}
