//! Opens the files of the store, and runs its commits beside the driver, which goes on reading.
#![cfg_attr(not(any(feature = "disk", feature = "testing")), allow(unused))]

use std::io;
use std::path::Path;
use std::sync::Arc;

use tidings_store::{Bytes, Disk};
use tokio::sync::mpsc;

use super::Attached;
use super::inbox::Arrival;
use crate::host::Host;

type Changes = Vec<(Bytes, Option<Bytes>)>;

/// The result of each commit arrives in the inbox. The store asks for one at a time.
pub(super) struct Commits {
    queue: mpsc::UnboundedSender<Changes>,
    /// It is dropped after the queue, whose end the thread waits for.
    _thread: Joined,
}

/// Waits for the thread when it is dropped, so that the files are free afterwards.
struct Joined(Option<std::thread::JoinHandle<()>>);

pub(super) fn open(
    host: &Host,
    data_dir: &Path,
    attached: &Arc<Attached>,
) -> io::Result<(Box<dyn Disk>, Commits)> {
    let ((queue, mut queued), attached) = (mpsc::unbounded_channel::<Changes>(), attached.clone());
    let report = move |result: io::Result<()>| {
        attached.inbox.push(Arrival::Persisted(result.map_err(|error| error.to_string())));
    };
    match host {
        #[cfg(feature = "disk")]
        Host::Real { .. } => {
            let (reader, mut writer) = tidings_store::disk::open(&data_dir.join("store"))?;
            let thread =
                std::thread::Builder::new().name("tidings-commits".into()).spawn(move || {
                    while let Some(changes) = queued.blocking_recv() {
                        report(writer.commit(&changes));
                    }
                })?;
            Ok((Box::new(reader), Commits { queue, _thread: Joined(Some(thread)) }))
        }
        // The start has refused the directory before.
        #[cfg(not(feature = "disk"))]
        Host::Real { .. } => Err(io::ErrorKind::Unsupported.into()),
        #[cfg(feature = "testing")]
        Host::Virtual(machine) => {
            let (reader, writer) = machine.store_disk(data_dir);
            tokio::spawn(async move {
                while let Some(changes) = queued.recv().await {
                    report(writer.commit(changes).await);
                }
            });
            Ok((Box::new(reader), Commits { queue, _thread: Joined(None) }))
        }
    }
}

impl Commits {
    pub(super) fn begin(&self, changes: Changes) {
        assert!(self.queue.send(changes).is_ok(), "the commits of the store outlast its driver");
    }
}

impl Drop for Joined {
    fn drop(&mut self) {
        if self.0.take().is_some_and(|thread| thread.join().is_err()) {
            tracing::error!("a commit of the store has panicked");
        }
    }
}
