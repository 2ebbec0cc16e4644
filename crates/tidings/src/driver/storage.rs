//! The loop's work for the data directory: it queues transactions, and passes on their results.

use std::task::{Context, Poll};

use tidings_proto::io::{Input, Persist};
use tokio::sync::oneshot;

use super::Driver;
use crate::errors::DataDirFault;
use crate::host::disk::{Disk, DiskEvent};

/// Says when the first reserved numbers are on disk. Without a disk, it is closed.
pub(crate) type Starting = oneshot::Receiver<Result<(), DataDirFault>>;

pub(crate) struct Storage {
    pub(super) disk: Option<Box<dyn Disk>>,
    ready: Option<oneshot::Sender<Result<(), DataDirFault>>>,
    /// Without a disk, a transaction counts as stored at once.
    forgotten: Option<u64>,
}

impl Storage {
    pub(crate) fn new(disk: Option<Box<dyn Disk>>) -> (Storage, Starting) {
        let (ready, starting) = oneshot::channel();
        (Storage { ready: disk.is_some().then_some(ready), disk, forgotten: None }, starting)
    }
}

impl Driver {
    pub(super) fn poll_disk(&mut self, cx: &mut Context<'_>) -> bool {
        if let Some(upto) = self.storage.forgotten.take() {
            self.feed(Input::Persisted { upto });
            return true;
        }
        let Some(disk) = &mut self.storage.disk else { return false };
        let Poll::Ready(event) = disk.poll_event(cx) else { return false };
        match event {
            Some(DiskEvent::Renewed { id, pairs }) => self.restart(id, Some(pairs)),
            // Results for the old identity do not matter to the new one.
            Some(_) if self.renewal.is_storing() => {}
            Some(DiskEvent::Persisted { upto }) => {
                self.feed(Input::Persisted { upto });
                self.report_ready(Ok(()));
            }
            Some(DiskEvent::Failed { seq, fault }) => {
                self.feed(Input::PersistFailed { seq });
                self.report_ready(Err(fault));
            }
            None => self.end(Some("the disk writer ended unexpectedly".to_owned())),
        }
        true
    }

    fn report_ready(&mut self, outcome: Result<(), DataDirFault>) {
        if let Some(ready) = self.storage.ready.take() {
            let _ = ready.send(outcome); // the start was given up
        }
    }

    pub(super) fn persist(&mut self, persist: Persist) {
        match &mut self.storage.disk {
            Some(_) if self.renewal.is_storing() => {}
            Some(disk) => disk.persist(persist),
            None => self.storage.forgotten = Some(persist.seq),
        }
    }
}
