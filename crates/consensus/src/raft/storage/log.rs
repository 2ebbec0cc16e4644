//! The vote and the entries, as Raft reads and writes them.
//!
//! A change is visible at once, and reaches the disk in order. So Raft need not wait for entries to
//! be removed: whatever it acknowledges afterwards is flushed after them.

use std::io;
use std::ops::{Bound, Range, RangeBounds};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::{Stream, TryStreamExt, stream};
use openraft::storage::{IOFlushed, LogState, RaftLogStorage};
use openraft::{LogIdOptionExt, RaftLogReader};
use tokio::sync::Notify;
use tokio::time::Instant;

use super::disk::{Batch, Change, Disk, DiskError, Opened, Slot};
use super::tail::{Recent, Tail};
use crate::machine::locked;
use crate::raft::format::{Entry, EntryId, Format, Vote};
use crate::raft::{Tasks, Types};

/// Clones are the same log.
#[derive(Clone)]
pub(crate) struct Log {
    disk: Arc<dyn Disk>,
    tasks: Tasks,
    known: Arc<Mutex<Known>>,
    write_ended: Arc<Notify>,
}

/// The log as it will be when the disk has caught up.
struct Known {
    vote: Option<Vote>,
    committed: Option<EntryId>,
    /// A timer will write `committed`.
    committed_is_due: bool,
    purged: Option<EntryId>,
    last: Option<EntryId>,
    tail: Tail,
    writes: u64,
    /// How many of them the disk has flushed or refused.
    writes_ended: u64,
    /// Since when writes have waited for the disk without any of them being flushed.
    waits_since: Option<Instant>,
    /// The bytes that were appended since the last snapshot.
    growth: u64,
}

impl Log {
    pub(super) fn new(disk: Arc<dyn Disk>, opened: &Opened, tasks: &Tasks) -> Log {
        let known = Known {
            vote: opened.vote,
            committed: opened.committed,
            committed_is_due: false,
            purged: opened.purged,
            last: opened.last,
            tail: Tail::default(),
            writes: 0,
            writes_ended: 0,
            waits_since: None,
            growth: opened.bytes,
        };
        let known = Arc::new(Mutex::new(known));
        Log { disk, tasks: tasks.clone(), known, write_ended: Arc::default() }
    }

    pub(super) fn purged(&self) -> Option<EntryId> {
        locked(&self.known).purged
    }

    pub(super) fn last(&self) -> Option<EntryId> {
        locked(&self.known).last
    }

    pub(super) fn growth(&self) -> u64 {
        locked(&self.known).growth
    }

    pub(super) fn reset_growth(&self) {
        locked(&self.known).growth = 0;
    }

    /// How long entries or a vote have waited without a flush; zero if none waits.
    pub(crate) fn stalled_for(&self) -> Duration {
        locked(&self.known).waits_since.map_or(Duration::ZERO, |since| since.elapsed())
    }

    /// Returns when the disk has flushed or refused all entries that it has got so far.
    pub(crate) async fn wait_for_disk(&self) {
        let writes = locked(&self.known).writes;
        loop {
            // In this order, a write that ends in between is not missed.
            let write_ended = self.write_ended.notified();
            if locked(&self.known).writes_ended >= writes {
                return;
            }
            write_ended.await;
        }
    }

    /// Further entries could soon make Raft itself wait for the disk.
    pub(crate) fn is_congested(&self) -> bool {
        locked(&self.known).tail.is_half_full()
    }

    /// The first entries of the range that exist and fit, as they are when this is first polled.
    pub(crate) async fn read(
        &self,
        range: Range<u64>,
        bytes_max: usize,
    ) -> Result<Vec<Entry>, DiskError> {
        let mut batch = Batch::new(bytes_max);
        let (older, recent) = {
            let known = locked(&self.known);
            let start = range.start.max(known.purged.next_index());
            let end = range.end.min(known.last.next_index());
            let older = start..end.min(known.tail.first().unwrap_or(end));
            let recent = known.tail.get(start..end);
            if older.is_empty() {
                return Ok(fill(batch, recent));
            }
            (self.disk.read(older, batch), recent.cloned().collect::<Vec<_>>())
        };
        batch = older.await?;
        Ok(fill(batch, recent.iter()))
    }

    pub(super) fn forget_upto(&self, upto: EntryId) {
        let mut known = locked(&self.known);
        if known.last.next_index() <= upto.index + 1 {
            known.last = Some(upto);
        }
        known.purged = Some(upto);
        known.tail.remove(0..upto.index + 1);
        drop(known);
        self.disk.queue(vec![Change::Remove(0..upto.index + 1), Change::set(Slot::Purged, &upto)]);
    }

    pub(super) fn write_committed(&self) {
        let mut known = locked(&self.known);
        if let (true, Some(committed)) = (known.committed_is_due, known.committed) {
            known.committed_is_due = false;
            drop(known);
            self.disk.queue(vec![Change::set(Slot::Committed, &committed)]);
        }
    }

    /// Makes the entries readable. Returns the number of their write, and its changes.
    fn push(&self, entries: impl Iterator<Item = Entry>) -> io::Result<(u64, Vec<Change>)> {
        let mut known = locked(&self.known);
        known.writes += 1;
        known.waits_since.get_or_insert_with(Instant::now);
        let (write, mut changes) = (known.writes, Vec::new());
        for entry in entries {
            let position = entry.log_id.index;
            if let Some(last) = known.last.filter(|last| last.index + 1 != position) {
                let reason = format!("entry {position} cannot follow entry {}", last.index);
                return Err(io::Error::other(self.disk.fault(reason.as_str().into())));
            }
            let bytes = entry.encode();
            known.last = Some(entry.log_id);
            known.growth += bytes.len() as u64;
            known.tail.push(Recent { entry, bytes: bytes.len(), write });
            changes.push(Change::Append(position, bytes));
        }
        Ok((write, changes))
    }
}

impl RaftLogReader<Types> for Log {
    async fn try_get_log_entries<R: RangeBounds<u64> + Send>(
        &mut self,
        range: R,
    ) -> io::Result<Vec<Entry>> {
        self.read(half_open(&range), usize::MAX).await.map_err(io::Error::other)
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<Entry>> {
        self.read(start..end, BATCH_BYTES_MAX).await.map_err(io::Error::other)
    }

    /// Reads in batches, so that a long backlog lets other tasks run.
    async fn entries_stream<R: RangeBounds<u64> + Send>(
        &mut self,
        range: R,
    ) -> impl Stream<Item = io::Result<Entry>> + Send {
        let log = &*self;
        let batches = stream::try_unfold(half_open(&range), move |range| async move {
            let end = range.end;
            let entries = log.read(range, STREAM_BYTES_MAX).await.map_err(io::Error::other)?;
            let rest = entries.last().map(|last| last.log_id.index + 1..end);
            io::Result::Ok(rest.map(|rest| (stream::iter(entries.into_iter().map(Ok)), rest)))
        });
        batches.try_flatten()
    }

    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        Ok(locked(&self.known).vote)
    }
}

impl RaftLogStorage<Types> for Log {
    type LogReader = Log;

    async fn get_log_state(&mut self) -> io::Result<LogState<Types>> {
        Ok(LogState { last_purged_log_id: self.purged(), last_log_id: self.last() })
    }

    async fn get_log_reader(&mut self) -> Log {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        locked(&self.known).vote = Some(*vote);
        locked(&self.known).waits_since.get_or_insert_with(Instant::now);
        self.disk.store(vec![Change::set(Slot::Vote, vote)]).await.map_err(io::Error::other)?;
        // All earlier writes are durable too, and Raft has made no later one.
        locked(&self.known).waits_since = None;
        Ok(())
    }

    /// Safety does not depend on this value, so it is written late and seldom. It lets a voter that
    /// restarts without a quorum answer stale reads.
    async fn save_committed(&mut self, committed: Option<EntryId>) -> io::Result<()> {
        let mut known = locked(&self.known);
        known.committed = committed;
        if !std::mem::replace(&mut known.committed_is_due, true) {
            drop(known);
            let log = self.clone();
            self.tasks.spawn(async move {
                tokio::time::sleep(COMMITTED_DELAY).await;
                log.write_committed();
            });
        }
        Ok(())
    }

    async fn read_committed(&mut self) -> io::Result<Option<EntryId>> {
        Ok(locked(&self.known).committed)
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<Types>) -> io::Result<()>
    where
        I: IntoIterator<Item = Entry> + Send,
    {
        let (write, changes) = self.push(entries.into_iter())?;
        let known = self.known.clone();
        let write_ended = self.write_ended.clone();
        let done = move |result: Result<(), DiskError>| {
            if result.is_ok() {
                let mut known = locked(&known);
                known.tail.flushed(write);
                known.waits_since = (write < known.writes).then(Instant::now);
            }
            callback.io_completed(result.map_err(io::Error::other));
            locked(&known).writes_ended += 1;
            write_ended.notify_waiters();
        };
        self.disk.write(changes, Box::new(done));
        if locked(&self.known).tail.is_overfull() {
            self.disk.store(Vec::new()).await.map_err(io::Error::other)?;
        }
        Ok(())
    }

    async fn truncate_after(&mut self, last: Option<EntryId>) -> io::Result<()> {
        let removed = last.next_index()..u64::MAX;
        let mut known = locked(&self.known);
        if removed.start < known.last.next_index() {
            known.last =
                if removed.start > known.purged.next_index() { last } else { known.purged };
            known.tail.remove(removed.clone());
            drop(known);
            self.disk.queue(vec![Change::Remove(removed)]);
        }
        Ok(())
    }

    async fn purge(&mut self, upto: EntryId) -> io::Result<()> {
        self.forget_upto(upto);
        Ok(())
    }
}

fn fill<'a>(mut batch: Batch, recent: impl Iterator<Item = &'a Recent>) -> Vec<Entry> {
    for recent in recent {
        if !batch.admits(recent.bytes) {
            break;
        }
        batch.entries.push(recent.entry.clone());
    }
    batch.entries
}

fn half_open(range: &impl RangeBounds<u64>) -> Range<u64> {
    let start = match range.start_bound() {
        Bound::Included(&start) => start,
        Bound::Excluded(before) => before.saturating_add(1),
        Bound::Unbounded => 0,
    };
    let end = match range.end_bound() {
        Bound::Included(last) => last.saturating_add(1),
        Bound::Excluded(&end) => end,
        Bound::Unbounded => u64::MAX,
    };
    start..end
}

/// Of the entries in one message, which leaves room for the rest of it.
pub(super) const BATCH_BYTES_MAX: usize = 1536 * 1024 - 1024;
const STREAM_BYTES_MAX: usize = 128 * 1024;
const COMMITTED_DELAY: Duration = Duration::from_secs(1);
