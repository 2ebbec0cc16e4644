//! What the store needs from a disk: a few named values, a table of entries, and one snapshot.

use std::fmt::Display;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::oneshot;

use crate::cluster::Later;
use crate::model::{Founding, Loss, VoterId};
use crate::raft::format::{Entry, EntryId, Format, Snapshot, Vote};

/// No method blocks. Each queues its work when it is called, not when its future is polled.
pub(super) trait Disk: Send + Sync {
    /// Names the file in an error.
    fn fault(&self, error: DiskError) -> DiskError;
    /// Stores the changes together, after all earlier ones, and calls back when they are durable.
    fn write(&self, changes: Vec<Change>, done: Done);
    /// Reads entries that are durable. Later writes do not affect the result.
    fn read(&self, range: Range<u64>, batch: Batch) -> Later<'static, Result<Batch, DiskError>>;
    /// Durably replaces the snapshot.
    fn save_snapshot(&self, snapshot: Snapshot) -> Later<'static, Result<(), DiskError>>;
    /// The last snapshot that is durable.
    fn load_snapshot(&self) -> Later<'static, Result<Option<Snapshot>, DiskError>>;
    /// Looks at the files after each pause, and completes when they are gone or damaged.
    fn next_fault(self: Arc<Self>, _pause: Duration) -> Later<'static, DiskError> {
        Box::pin(std::future::pending())
    }
    /// Runs long work where it delays neither the async thread nor the log.
    fn offload(&self, work: Box<dyn FnOnce() + Send>);
    /// Completes the queued writes and frees the disk.
    fn close(&self) -> Later<'static, ()>;
}

pub(super) type Done = Box<dyn FnOnce(Result<(), DiskError>) + Send>;

impl dyn Disk {
    /// Completes when these changes and all earlier ones are durable.
    pub(super) fn store(&self, changes: Vec<Change>) -> Later<'static, Result<(), DiskError>> {
        let (done, stored) = oneshot::channel();
        self.write(changes, Box::new(|result| drop(done.send(result))));
        Box::pin(async { stored.await.unwrap_or_else(|_| Err(CLOSED.into())) })
    }

    /// For changes that nobody waits for. If they fail, the next write reports it.
    pub(super) fn queue(&self, changes: Vec<Change>) {
        self.write(changes, Box::new(drop));
    }

    pub(super) fn compute<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Later<'static, Result<T, DiskError>> {
        let (done, result) = oneshot::channel();
        self.offload(Box::new(|| drop(done.send(work()))));
        Box::pin(async { result.await.map_err(|_| CLOSED.into()) })
    }
}

pub(super) enum Change {
    Set(Slot, Vec<u8>),
    /// An encoded entry, with its position.
    Append(u64, Vec<u8>),
    Remove(Range<u64>),
}

impl Change {
    pub(super) fn set(slot: Slot, value: &impl Format) -> Change {
        Change::Set(slot, value.encode())
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Slot {
    Id,
    Founding,
    Vote,
    /// An entry that is known to be committed.
    Committed,
    /// The last entry that was removed because a snapshot covers it.
    Purged,
    /// Why this voter has set the files of its earlier id aside.
    Loss,
}

#[cfg(feature = "disk")]
impl Slot {
    /// Its key in the file.
    pub(super) fn name(self) -> &'static str {
        match self {
            Slot::Id => "id",
            Slot::Founding => "founding",
            Slot::Vote => "vote",
            Slot::Committed => "committed",
            Slot::Purged => "purged",
            Slot::Loss => "loss",
        }
    }
}

#[derive(Clone, Copy)]
pub(super) struct Opening {
    /// The id, if a new file is made.
    pub(super) fresh: VoterId,
    /// Sets an existing file aside.
    pub(super) anew: bool,
}

/// What a disk held when it was opened.
pub(super) struct Opened {
    pub(super) id: VoterId,
    pub(super) loss: Option<Loss>,
    pub(super) founding: Option<Founding>,
    pub(super) vote: Option<Vote>,
    pub(super) committed: Option<EntryId>,
    pub(super) purged: Option<EntryId>,
    pub(super) last: Option<EntryId>,
    /// Of all entries.
    pub(super) bytes: u64,
}

impl Opened {
    pub(super) fn decode(
        slot: impl Fn(Slot) -> Result<Option<Vec<u8>>, DiskError>,
        last_entry: Option<&[u8]>,
        bytes: u64,
    ) -> Result<Opened, DiskError> {
        let purged = decoded(slot(Slot::Purged)?.as_deref())?;
        Ok(Opened {
            id: decoded(slot(Slot::Id)?.as_deref())?.ok_or_else(|| damaged("it has no id"))?,
            loss: decoded(slot(Slot::Loss)?.as_deref())?,
            founding: decoded(slot(Slot::Founding)?.as_deref())?,
            vote: decoded(slot(Slot::Vote)?.as_deref())?,
            committed: decoded(slot(Slot::Committed)?.as_deref())?,
            purged,
            last: decoded::<Entry>(last_entry)?.map(|entry| entry.log_id).or(purged),
            bytes,
        })
    }
}

/// Consecutive entries up to a limit of encoded bytes. The first one always fits.
pub(super) struct Batch {
    pub(super) entries: Vec<Entry>,
    room: usize,
    is_full: bool,
}

impl Batch {
    pub(super) fn new(bytes_max: usize) -> Batch {
        Batch { entries: Vec::new(), room: bytes_max, is_full: false }
    }

    /// Reserves room for the next entry. After one has been refused, all are.
    pub(super) fn admits(&mut self, bytes: usize) -> bool {
        self.is_full |= bytes > self.room && !self.entries.is_empty();
        self.room = self.room.saturating_sub(bytes);
        !self.is_full
    }

    /// Adds an entry from the disk. Returns false if the batch is full.
    pub(super) fn decode(&mut self, bytes: &[u8]) -> Result<bool, DiskError> {
        if !self.admits(bytes.len()) {
            return Ok(false);
        }
        let entry = Entry::decode(bytes).map_err(unknown)?;
        if let Some(last) = self.entries.last()
            && last.log_id.index + 1 != entry.log_id.index
        {
            return Err(damaged(format_args!("entry {} is missing", last.log_id.index + 1)));
        }
        self.entries.push(entry);
        Ok(true)
    }
}

/// A line for the operator, and what the voter has to do about it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{text}")]
pub(crate) struct DiskError {
    text: String,
    /// The files may have lost votes or entries, so the voter must set them aside.
    pub(super) is_damage: bool,
}

impl DiskError {
    pub(super) fn in_file(self, file: impl Display) -> DiskError {
        DiskError { text: format!("{file}: {}", self.text), ..self }
    }
}

impl From<&str> for DiskError {
    fn from(text: &str) -> DiskError {
        failed(text)
    }
}

impl From<DiskError> for String {
    fn from(error: DiskError) -> String {
        error.text
    }
}

pub(super) fn failed(reason: impl Display) -> DiskError {
    DiskError { text: reason.to_string(), is_damage: false }
}

pub(super) fn damaged(reason: impl Display) -> DiskError {
    DiskError { text: format!("the file is corrupt ({reason})"), is_damage: true }
}

pub(super) fn decoded<T: Format>(bytes: Option<&[u8]>) -> Result<Option<T>, DiskError> {
    bytes.map(T::decode).transpose().map_err(unknown)
}

/// The checksums are right, so this is what some release has written.
fn unknown(reason: impl Display) -> DiskError {
    let remedy = "run the one that wrote it";
    failed(format_args!("it has a record that this release cannot read ({reason}): {remedy}"))
}

pub(super) const CLOSED: &str = "the file of this voter is closed";
