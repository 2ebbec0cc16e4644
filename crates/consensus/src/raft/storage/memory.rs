//! The disk of a voter on the test network. It has no threads, and its flushes take virtual time.

use std::collections::BTreeMap;
use std::fmt;
use std::future::ready;
use std::ops::Range;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::{Notify, oneshot};
use tokio::time::Instant;

use super::disk::{Batch, CLOSED, Change, Disk, DiskError, Done, Opened, Opening, Slot};
use crate::cluster::Later;
use crate::machine::locked;
use crate::raft::Tasks;
use crate::raft::format::Format;
use crate::raft::format::Snapshot;

/// A disk of the test network. Clones are the same disk. A flush takes some virtual time.
#[derive(Clone, Default)]
pub struct MemoryDisk(Arc<Mutex<Device>>);

#[derive(Default)]
struct Device {
    content: Content,
    is_copy: bool,
    /// Identifies the process that has opened the disk, and wakes the task that flushes for it.
    user: Option<Arc<Notify>>,
    queue: Vec<(Write, Done)>,
    is_full: bool,
    is_stalled: bool,
    /// A write of the present user has failed.
    has_failed: bool,
    skips_flushes: bool,
    /// While flushes are skipped: what a crash leaves, and until when.
    really_flushed: Option<(Content, Instant)>,
}

#[derive(Clone, Default)]
struct Content {
    slots: BTreeMap<Slot, Vec<u8>>,
    entries: BTreeMap<u64, Vec<u8>>,
    snapshot: Option<Snapshot>,
}

enum Write {
    Log(Vec<Change>),
    Snapshot(Snapshot),
}

/// The disk as one process sees it. After a crash, it reaches nothing.
struct Handle {
    disk: MemoryDisk,
    user: Arc<Notify>,
}

impl MemoryDisk {
    /// Loses what was not flushed, and frees the disk for the next start.
    pub fn crash(&self) {
        let mut device = locked(&self.0);
        if let Some((content, until)) = device.really_flushed.take()
            && Instant::now() < until
        {
            device.content = content;
        }
        let unflushed = device.release();
        drop(device);
        drop(unflushed);
    }

    /// While it is full, writes fail. While it is stalled, they wait.
    pub fn set_condition(&self, full: bool, stalled: bool) {
        let mut device = locked(&self.0);
        (device.is_full, device.is_stalled) = (full, stalled);
        device.user.iter().for_each(|user| user.notify_one());
    }

    pub(super) fn open(
        &self,
        opening: Opening,
        tasks: &Tasks,
    ) -> Result<(Arc<dyn Disk>, Opened), DiskError> {
        let mut device = locked(&self.0);
        if device.user.is_some() {
            return Err(fault("another process uses it"));
        }
        if opening.anew || device.is_copy || device.content.slots.is_empty() {
            if device.is_full {
                return Err(fault(FULL));
            }
            let slots = BTreeMap::from([(Slot::Id, opening.fresh.encode())]);
            device.content = Content { slots, ..Content::default() };
            (device.is_copy, device.really_flushed) = (false, None);
        }
        let Content { slots, entries, .. } = &device.content;
        let bytes = entries.values().map(|entry| entry.len() as u64).sum();
        let last = entries.values().next_back().map(Vec::as_slice);
        let opened = Opened::decode(|slot| Ok(slots.get(&slot).cloned()), last, bytes)?;
        let user = Arc::new(Notify::new());
        (device.user, device.has_failed) = (Some(user.clone()), false);
        drop(device);
        tasks.spawn(self.clone().flush_for(user.clone(), opened.id.0));
        Ok((Arc::new(Handle { disk: self.clone(), user }), opened))
    }

    /// Flushes take one to three milliseconds, in an order that differs between voters.
    async fn flush_for(self, user: Arc<Notify>, mut draw: u64) {
        loop {
            user.notified().await;
            draw = draw.wrapping_mul(0x5851_f42d_4c95_7f2d).wrapping_add(1);
            tokio::time::sleep(Duration::from_millis(1 + (draw >> 32) % 3)).await;
            if !self.flush(&user) {
                return;
            }
        }
    }

    /// Returns false if the disk is not this user's any more.
    fn flush(&self, user: &Arc<Notify>) -> bool {
        let mut device = locked(&self.0);
        if !device.is_used_by(user) {
            return false;
        }
        let due = if device.is_stalled { Vec::new() } else { std::mem::take(&mut device.queue) };
        let results: Vec<_> =
            due.into_iter().map(|(write, done)| (device.store(write), done)).collect();
        drop(device);
        results.into_iter().for_each(|(result, done)| done(result));
        true
    }
}

#[cfg(feature = "_trials")]
impl MemoryDisk {
    /// A planted fault: writes are acknowledged as usual, but become durable only seconds later.
    pub fn skip_flushes(&self) {
        locked(&self.0).skips_flushes = true;
    }

    /// Another disk with what this one has flushed. A voter that opens it sees that it is a copy.
    pub fn copy(&self) -> MemoryDisk {
        let content = locked(&self.0).content.clone();
        MemoryDisk(Arc::new(Mutex::new(Device { content, is_copy: true, ..Device::default() })))
    }

    /// Crashes, and goes back to the content of a copy, in a way that the voter cannot see.
    pub fn roll_back(&self, copy: &MemoryDisk) {
        self.crash();
        let content = locked(&copy.0).content.clone();
        locked(&self.0).content = content;
    }
}

impl fmt::Debug for MemoryDisk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "a disk in memory with {} entries", locked(&self.0).content.entries.len())
    }
}

impl Device {
    fn is_used_by(&self, user: &Arc<Notify>) -> bool {
        self.user.as_ref().is_some_and(|present| Arc::ptr_eq(present, user))
    }

    /// Returns the writes that were not flushed. Dropping them wakes those who wait for them.
    fn release(&mut self) -> Vec<(Write, Done)> {
        self.user.take().inspect(|user| user.notify_one());
        std::mem::take(&mut self.queue)
    }

    fn store(&mut self, write: Write) -> Result<(), DiskError> {
        self.has_failed |= self.is_full;
        if self.has_failed {
            return Err(fault(FULL));
        }
        let now = Instant::now();
        if self.skips_flushes && self.really_flushed.as_ref().is_none_or(|(_, until)| *until <= now)
        {
            self.really_flushed = Some((self.content.clone(), now + SKIPPED_FOR));
        }
        match write {
            Write::Log(changes) => changes.into_iter().for_each(|change| self.change(change)),
            Write::Snapshot(snapshot) => self.content.snapshot = Some(snapshot),
        }
        Ok(())
    }

    fn change(&mut self, change: Change) {
        match change {
            Change::Set(slot, value) => {
                self.content.slots.insert(slot, value);
                // The planted fault is one of the log, so the voter always stays a member.
                self.really_flushed.take_if(|_| slot == Slot::Founding);
            }
            Change::Append(position, entry) => drop(self.content.entries.insert(position, entry)),
            Change::Remove(range) => self.content.entries.retain(|at, _| !range.contains(at)),
        }
    }
}

impl Handle {
    fn queue(&self, write: Write, done: Done) {
        let mut device = locked(&self.disk.0);
        if device.is_used_by(&self.user) {
            device.queue.push((write, done));
            self.user.notify_one();
        } else {
            drop(device);
            done(Err(CLOSED.into()));
        }
    }

    fn with<T>(&self, read: impl FnOnce(&Device) -> Result<T, DiskError>) -> Result<T, DiskError> {
        let device = locked(&self.disk.0);
        if device.is_used_by(&self.user) { read(&device) } else { Err(CLOSED.into()) }
    }

    fn release(&self) {
        let mut device = locked(&self.disk.0);
        let unflushed = device.is_used_by(&self.user).then(|| device.release());
        drop(device);
        drop(unflushed);
    }
}

impl Disk for Handle {
    fn fault(&self, error: DiskError) -> DiskError {
        fault(error)
    }

    fn write(&self, changes: Vec<Change>, done: Done) {
        self.queue(Write::Log(changes), done);
    }

    fn read(
        &self,
        range: Range<u64>,
        mut batch: Batch,
    ) -> Later<'static, Result<Batch, DiskError>> {
        Box::pin(ready(self.with(|device| {
            for (_, entry) in device.content.entries.range(range) {
                if !batch.decode(entry)? {
                    break;
                }
            }
            Ok(batch)
        })))
    }

    fn save_snapshot(&self, snapshot: Snapshot) -> Later<'static, Result<(), DiskError>> {
        let (done, saved) = oneshot::channel();
        self.queue(Write::Snapshot(snapshot), Box::new(|result| drop(done.send(result))));
        Box::pin(async { saved.await.unwrap_or_else(|_| Err(CLOSED.into())) })
    }

    fn load_snapshot(&self) -> Later<'static, Result<Option<Snapshot>, DiskError>> {
        Box::pin(ready(self.with(|device| Ok(device.content.snapshot.clone()))))
    }

    fn offload(&self, work: Box<dyn FnOnce() + Send>) {
        work();
    }

    fn close(&self) -> Later<'static, ()> {
        self.disk.flush(&self.user);
        self.release();
        Box::pin(ready(()))
    }
}

impl Drop for Handle {
    fn drop(&mut self) {
        self.release();
    }
}

fn fault(error: impl Into<DiskError>) -> DiskError {
    error.into().in_file("consensus.redb")
}

const FULL: &str = "the disk is full";
const SKIPPED_FOR: Duration = Duration::from_secs(5);
