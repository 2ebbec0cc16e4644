//! Opens the files of the store, and runs its commits and fetches beside the driver.
#![cfg_attr(not(any(feature = "disk", feature = "testing")), allow(unused))]

use std::io;
use std::path::Path;
use std::sync::Arc;

use tidings_store::io::Fetch;
use tidings_store::{Bytes, Disk};

use super::Attached;
#[cfg(feature = "disk")]
pub(super) use super::keeper::Thread;
use crate::host::Host;

pub(super) type Changes = Vec<(Bytes, Option<Bytes>)>;

/// Files that are open, until the inbox says otherwise or `jobs` is dropped.
pub(super) struct Opened {
    pub(super) disk: Box<dyn Disk>,
    pub(super) jobs: Jobs,
}

/// What runs beside the driver. The end of each commit and of each fetch arrives in the inbox.
pub(super) struct Jobs {
    /// The store asks for one at a time.
    pub(super) commit: Box<dyn Fn(Changes) + Send>,
    pub(super) fetch: Box<dyn Fn(Vec<Fetch>) + Send>,
}

#[cfg(not(feature = "disk"))]
pub(super) enum Thread {}

/// The inner error says why the files cannot be used for now; the inbox gets them later. The outer
/// one refuses the start.
pub(super) fn open(
    host: &Host,
    data_dir: &Path,
    attached: &Arc<Attached>,
) -> io::Result<(Option<Thread>, Result<Opened, String>)> {
    match host {
        #[cfg(feature = "disk")]
        Host::Real { .. } => {
            let (thread, opened) = Thread::start(data_dir.join("store"), attached.clone())?;
            Ok((Some(thread), opened))
        }
        // The start has refused the directory before.
        #[cfg(not(feature = "disk"))]
        Host::Real { .. } => Err(io::ErrorKind::Unsupported.into()),
        #[cfg(feature = "testing")]
        Host::Virtual(machine) => {
            let ((reader, writer), attached) = (machine.store_disk(data_dir), attached.clone());
            let (queue, mut queued) = tokio::sync::mpsc::unbounded_channel();
            tokio::spawn(async move {
                while let Some(changes) = queued.recv().await {
                    let result = writer.commit(changes).await.map_err(|error| error.to_string());
                    attached.inbox.push(super::inbox::Arrival::Persisted(result));
                }
            });
            let commit = Box::new(move |changes| {
                assert!(queue.send(changes).is_ok(), "the commits of the store outlast its driver");
            });
            let fetch = Box::new(|_| unreachable!("files in memory are never cold"));
            Ok((None, Ok(Opened { disk: Box::new(reader), jobs: Jobs { commit, fetch } })))
        }
    }
}
