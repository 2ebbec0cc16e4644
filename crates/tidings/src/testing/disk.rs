//! Data directories in memory. A transaction is stored when its node hears of it, so a crash loses
//! those that the node has not reported yet.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};

use tidings_proto::NodeId;
use tidings_proto::io::Persist;

use crate::disk::{Closing, Disk, DiskEvent, Recovered};
use crate::errors::DataDirFault;
use crate::secure::LastKey;
use crate::watch::locked;

/// The content of a data directory.
#[derive(Debug, Default)]
pub(super) struct Files {
    id: Option<NodeId>,
    replaces: Option<NodeId>,
    pairs: BTreeMap<Vec<u8>, Vec<u8>>,
    last_key: Option<LastKey>,
    /// How often it was opened. Only the last user can free it.
    opened: u64,
    in_use: bool,
}

impl Files {
    /// Frees the directory, because its user has crashed.
    pub(super) fn free(&mut self) {
        self.in_use = false;
    }

    fn recovered(&self, id: NodeId) -> Recovered {
        let pairs = self.pairs.iter().map(|(key, value)| (key.clone(), value.clone())).collect();
        Recovered { id, replaces: self.replaces, pairs, last_key: self.last_key }
    }
}

pub(super) fn open(
    files: &Arc<Mutex<Files>>,
    fresh_id: NodeId,
) -> Result<(MemoryDisk, Recovered), DataDirFault> {
    let mut content = locked(files);
    if std::mem::replace(&mut content.in_use, true) {
        return Err(DataDirFault::InUse);
    }
    content.opened += 1;
    let id = *content.id.get_or_insert(fresh_id);
    let (recovered, opened) = (content.recovered(id), content.opened);
    drop(content);
    Ok((MemoryDisk { files: Arc::clone(files), opened, queue: VecDeque::new() }, recovered))
}

/// A data directory that a node has opened.
#[derive(Debug)]
pub(crate) struct MemoryDisk {
    files: Arc<Mutex<Files>>,
    opened: u64,
    queue: VecDeque<Work>,
}

#[derive(Debug)]
enum Work {
    Persist(Persist),
    Renew { id: NodeId, replaces: NodeId },
}

impl Disk for MemoryDisk {
    fn persist(&mut self, persist: Persist) {
        self.queue.push_back(Work::Persist(persist));
    }

    fn renew(&mut self, id: NodeId, replaces: NodeId) {
        self.queue.push_back(Work::Renew { id, replaces });
    }

    fn remember_key(&mut self, key: Option<LastKey>) {
        locked(&self.files).last_key = key;
    }

    /// Needs no waker, because the driver asks again after each step that queues work.
    fn poll_event(&mut self, _: &mut Context<'_>) -> Poll<Option<DiskEvent>> {
        self.work().map(Some)
    }

    fn close(mut self: Box<Self>) -> Closing {
        while self.work().is_ready() {}
        Box::pin(async {})
    }
}

impl MemoryDisk {
    fn work(&mut self) -> Poll<DiskEvent> {
        let Some(work) = self.queue.pop_front() else { return Poll::Pending };
        let mut files = locked(&self.files);
        Poll::Ready(match work {
            Work::Persist(Persist { seq, changes }) => {
                for (key, value) in changes {
                    match value {
                        Some(value) => drop(files.pairs.insert(key, value)),
                        None => drop(files.pairs.remove(&key)),
                    }
                }
                DiskEvent::Persisted { upto: seq }
            }
            Work::Renew { id, replaces } => {
                (files.id, files.replaces) = (Some(id), Some(replaces));
                DiskEvent::Renewed(files.recovered(id))
            }
        })
    }
}

impl Drop for MemoryDisk {
    fn drop(&mut self) {
        let mut files = locked(&self.files);
        files.in_use &= files.opened != self.opened;
    }
}
