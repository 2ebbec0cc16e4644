//! Data directories in memory. A transaction is stored when its node hears of it, so a crash loses
//! those that the node has not reported yet.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};

use tidings_proto::NodeId;
use tidings_proto::io::Persist;
use tidings_proto::state::disk::is_signed;

use crate::errors::DataDirFault;
use crate::host::disk::quota::SectorQuota;
use crate::host::disk::{Closing, Disk, DiskEvent, LastKey, Recovered, Remember, StoredPairs};
use crate::mutex::locked;

/// How the disk of a machine treats writes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Condition {
    #[default]
    Working,
    Full,
    Stalled,
}

/// The content of a data directory.
#[derive(Clone, Debug, Default)]
pub(super) struct Files {
    id: Option<NodeId>,
    replaces: Option<NodeId>,
    pairs: BTreeMap<Vec<u8>, Vec<u8>>,
    last_key: Option<LastKey>,
    known: Option<Vec<u8>>,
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
        let pairs = StoredPairs::new(self.pairs.clone().into_iter().map(Ok));
        let has_signed = self.pairs.keys().any(|place| is_signed(place));
        let known = self.known.clone();
        Recovered { id, replaces: self.replaces, pairs, has_signed, last_key: self.last_key, known }
    }
}

pub(super) fn open(
    files: &Arc<Mutex<Files>>,
    condition: Arc<Mutex<Condition>>,
    fresh_id: NodeId,
) -> Result<(MemoryDisk, Recovered), DataDirFault> {
    let mut content = locked(files);
    if content.id.is_none() && *locked(&condition) == Condition::Full {
        return Err(full());
    }
    if std::mem::replace(&mut content.in_use, true) {
        return Err(DataDirFault::InUse);
    }
    content.opened += 1;
    let id = *content.id.get_or_insert(fresh_id);
    let (recovered, opened) = (content.recovered(id), content.opened);
    drop(content);
    let (files, quota) = (Arc::clone(files), SectorQuota::default());
    let (queue, to_remember) = (VecDeque::new(), Vec::new());
    Ok((MemoryDisk { files, condition, quota, opened, queue, to_remember }, recovered))
}

/// A data directory that a node has opened.
#[derive(Debug)]
pub(crate) struct MemoryDisk {
    files: Arc<Mutex<Files>>,
    condition: Arc<Mutex<Condition>>,
    quota: SectorQuota,
    opened: u64,
    queue: VecDeque<Work>,
    to_remember: Vec<Remember>,
}

#[derive(Debug)]
enum Work {
    Persist(Persist),
    Fail { seq: u64 },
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

    fn remember(&mut self, remember: Remember) {
        self.to_remember.push(remember);
    }

    /// Needs no waker: the driver asks again after each step that queues work, and the network wakes
    /// it when the condition changes.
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
        let condition = *locked(&self.condition);
        if condition != Condition::Stalled {
            for remember in self.to_remember.drain(..) {
                remember.store(|content| {
                    if condition == Condition::Full {
                        return Err(std::io::ErrorKind::StorageFull.into());
                    }
                    locked(&self.files).known = Some(content);
                    Ok(())
                });
            }
        }
        let waits = |work: &Work| match work {
            Work::Renew { .. } => condition != Condition::Working,
            _ => condition == Condition::Stalled,
        };
        let Some(work) = self.queue.pop_front_if(|work| !waits(work)) else { return Poll::Pending };
        Poll::Ready(match work {
            Work::Persist(persist) if condition == Condition::Working => self.store(persist),
            Work::Persist(persist) if self.quota.admits(persist.changes.iter().map(|c| &c.0)) => {
                self.queue.push_front(Work::Fail { seq: persist.seq + 1 });
                self.store(persist)
            }
            Work::Persist(Persist { seq, .. }) | Work::Fail { seq } => {
                // No transaction is stored without its predecessors.
                self.queue.retain(|work| matches!(work, Work::Renew { .. }));
                DiskEvent::Failed { seq, fault: full() }
            }
            Work::Renew { id, replaces } => {
                let mut files = locked(&self.files);
                (files.id, files.replaces) = (Some(id), Some(replaces));
                DiskEvent::Renewed { id, pairs: files.recovered(id).pairs }
            }
        })
    }

    fn store(&self, Persist { seq, changes }: Persist) -> DiskEvent {
        let mut files = locked(&self.files);
        for (key, value) in changes {
            match value {
                Some(value) => drop(files.pairs.insert(key, value)),
                None => drop(files.pairs.remove(&key)),
            }
        }
        DiskEvent::Persisted { upto: seq }
    }
}

impl Drop for MemoryDisk {
    fn drop(&mut self) {
        let mut files = locked(&self.files);
        files.in_use &= files.opened != self.opened;
    }
}

fn full() -> DataDirFault {
    DataDirFault::Full(std::io::ErrorKind::StorageFull.into())
}
