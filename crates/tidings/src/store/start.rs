//! Starts the store: with its node if that keeps keys, and otherwise at its first use.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use tidings_store::Config;
use tokio::runtime;
use tokio::sync::oneshot;
use tracing::Instrument;

use super::driver::{Driver, Parts};
use super::inbox::Arrival;
use super::links::PROTOCOL;
use super::{Attached, Options};
use crate::driver::Handle;
use crate::errors::{DataDirFault, StartError};
use crate::host::runtime::run_on_thread;
use crate::mutex::locked;
use crate::transport::lasting::{Handler, Protocol};

impl Options {
    /// Returns the protocol that the node has to serve, if it keeps keys.
    pub(crate) async fn start(
        &self,
        node: &Handle,
        dir: Option<&Path>,
    ) -> Result<Option<(Protocol, Handler)>, StartError> {
        let (attached, mut config) = (Attached::of(node.shared()).clone(), Config::default());
        self.tunings.iter().for_each(|tune| tune(&mut config));
        attached.config.get_or_init(|| config);
        let Some(dir) = dir.filter(|_| self.keeps_keys) else {
            attached.keep_no_keys(node.name());
            return Ok(None);
        };
        let (report, opened) = oneshot::channel();
        launch(node, Some((dir.to_owned(), self.weight)), report);
        let stopped = |_| Err(io::Error::other("the store has stopped at its start"));
        opened.await.unwrap_or_else(stopped).map_err(|error| {
            let reason = DataDirFault::Io(error);
            StartError::DataDir { path: dir.to_owned(), reason }
        })?;
        let handler: Handler = Arc::new(move |sender, receiver| {
            attached.inbox.push(Arrival::Stream(Box::new((sender, receiver))));
            Box::pin(async {})
        });
        Ok(Some((PROTOCOL, handler)))
    }
}

/// Starts a store without a disk, unless one runs. Returns its runtime.
pub(super) fn running(node: &Handle) -> &runtime::Handle {
    Attached::of(node.shared())
        .runtime
        .get()
        .unwrap_or_else(|| launch(node, None, oneshot::channel().0))
}

/// `offer` has the data directory and the weight.
fn launch(
    node: &Handle,
    offer: Option<(PathBuf, u64)>,
    report: oneshot::Sender<io::Result<()>>,
) -> &runtime::Handle {
    let (attached, mut is_first) = (Attached::of(node.shared()), None);
    let runtime = attached.runtime.get_or_init(|| {
        let (held, released) = oneshot::channel();
        is_first = Some(held);
        match node.shared().host.is_real().then(|| own_thread(node, released)) {
            Some(Ok(runtime)) => return runtime,
            Some(Err(error)) => tracing::error!("the store gets no thread of its own: {error}"),
            None => {}
        }
        node.runtime().handle().clone()
    });
    // From here on the loop passes on all changes, so the driver misses none after its first look.
    if let Some(held) = is_first {
        let parts = Parts::new(node, offer);
        let driving = async move {
            let _held: oneshot::Sender<()> = held;
            match Driver::open(parts) {
                Ok(driver) => {
                    let _ = report.send(Ok(())); // nobody waits for a store without a disk
                    driver.run().await;
                }
                Err(error) => drop(report.send(Err(error))),
            }
        };
        runtime.spawn(driving.instrument(node.runtime().span().clone()));
    }
    runtime
}

/// A runtime that runs until the sender of `released` is dropped.
fn own_thread(node: &Handle, released: oneshot::Receiver<()>) -> io::Result<runtime::Handle> {
    let (ending, ended) = oneshot::channel::<()>();
    let (runtime, _) = run_on_thread("tidings-store", node.runtime().span(), released, ending)?;
    *locked(&Attached::of(node.shared()).ended) = Some(ended);
    Ok(runtime)
}
