//! The tasks of this subsystem. They run on the runtime of the node, and end with it.

use std::sync::Mutex;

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
        let task = self.host.clone().gated(task).instrument(self.runtime.span().clone());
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

/// Frees the tasks that have ended.
pub(super) fn reap(tasks: &mut JoinSet<()>) {
    while let Some(ended) = tasks.try_join_next() {
        if let Some(error) = ended.err().filter(|error| error.is_panic()) {
            tracing::error!("sites: {error}");
        }
    }
}
