//! The real disk of a voter. One thread serves the log, and commits all writes that are waiting in
//! one transaction. Another handles snapshots, so that they never delay the log.

mod database;
mod directory;
mod mark;
mod snapshot;
#[cfg(feature = "_trials")]
pub mod trials;
mod watch;

use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::{Arc, mpsc};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use tidings_files::DirectoryLock;
use tokio::sync::oneshot;

use self::directory::{DATABASE, Files};
use self::watch::Watched;
use super::disk::{Batch, CLOSED, Change, Disk, DiskError, Done, Opened, Opening, failed};
use crate::cluster::Later;
use crate::raft::format::Snapshot;
use crate::raft::runtime::Tasks;

/// The async side of the two threads. Dropping it ends them.
struct FileDisk {
    directory: PathBuf,
    watched: Arc<Watched>,
    jobs: mpsc::Sender<Job>,
    /// `None` ends the thread.
    long_work: mpsc::Sender<Option<Work>>,
}

type Work = Box<dyn FnOnce() + Send>;

enum Job {
    Write(Vec<Change>, Done),
    Read(Range<u64>, Batch, oneshot::Sender<Result<Batch, DiskError>>),
    /// The sender is dropped when the files are free.
    Close(oneshot::Sender<()>),
}

pub(super) async fn open(
    directory: &Path,
    opening: Opening,
    tasks: &Tasks,
) -> Result<(Arc<dyn Disk>, Opened), DiskError> {
    let (jobs, inbox) = mpsc::channel();
    let (long_work, backlog) = mpsc::channel::<Option<Work>>();
    let helper = spawn("tidings-snap", || backlog.into_iter().map_while(|w| w).for_each(|w| w()))?;
    let (done, result) = oneshot::channel();
    let (at, end_helper) = (directory.to_owned(), long_work.clone());
    let in_use = tasks.file_users().subscribe();
    spawn("tidings-log", move || match directory::open(&at, opening) {
        Err(reason) => drop(done.send(Err(reason))),
        Ok((files, lock, opened)) => {
            let _ = done.send(Ok((opened, files.guard()))); // if nobody waits, no job comes either
            let closed = serve(files, &inbox);
            end(helper, &end_helper, lock);
            drop((inbox, closed, in_use));
        }
    })?;
    let gave_up = || named(directory, DATABASE, failed("the storage engine gave up on it"));
    let (opened, guard) = result.await.unwrap_or_else(|_| Err(gave_up()))?;
    let watched = Arc::new(Watched::new(directory, opened.id, guard));
    let disk = FileDisk { directory: directory.to_owned(), watched, jobs, long_work };
    Ok((Arc::new(disk), opened))
}

/// Returns those who wait for the files to be free.
fn serve(mut files: Files, inbox: &mpsc::Receiver<Job>) -> Vec<oneshot::Sender<()>> {
    let (mut changes, mut waiting, mut closed) = (Vec::new(), Vec::new(), Vec::new());
    while closed.is_empty()
        && let Ok(first) = inbox.recv()
    {
        for job in std::iter::once(first).chain(inbox.try_iter().take(JOBS_PER_COMMIT_MAX)) {
            match job {
                Job::Write(more, done) => {
                    changes.extend(more);
                    waiting.push(done);
                }
                Job::Read(range, batch, reply) => drop(reply.send(files.read(range, batch))),
                Job::Close(reply) => closed.push(reply),
            }
        }
        let result = files.commit(&changes);
        changes.clear();
        waiting.drain(..).for_each(|done| done(result.clone()));
    }
    closed
}

/// A snapshot that is being written must not outlive the lock.
fn end(helper: JoinHandle<()>, long_work: &mpsc::Sender<Option<Work>>, lock: DirectoryLock) {
    if long_work.send(None).is_err() | helper.join().is_err() {
        tracing::error!("the thread for snapshots has ended too early");
    }
    drop(lock);
}

/// Work for a thread that has ended is dropped with its sender, which wakes the waiting task.
impl Disk for FileDisk {
    fn fault(&self, error: DiskError) -> DiskError {
        named(&self.directory, DATABASE, error)
    }

    fn write(&self, changes: Vec<Change>, done: Done) {
        if let Err(mpsc::SendError(Job::Write(_, done))) = self.jobs.send(Job::Write(changes, done))
        {
            done(Err(CLOSED.into()));
        }
    }

    fn read(&self, range: Range<u64>, batch: Batch) -> Later<'static, Result<Batch, DiskError>> {
        let (reply, result) = oneshot::channel();
        let _ = self.jobs.send(Job::Read(range, batch, reply));
        Box::pin(async { result.await.unwrap_or_else(|_| Err(CLOSED.into())) })
    }

    fn save_snapshot(&self, new: Snapshot) -> Later<'static, Result<(), DiskError>> {
        self.on_helper(move |files| files.save_snapshot(&new))
    }

    fn load_snapshot(&self) -> Later<'static, Result<Option<Snapshot>, DiskError>> {
        self.on_helper(Watched::load_snapshot)
    }

    fn next_fault(self: Arc<Self>, pause: Duration) -> Later<'static, DiskError> {
        Box::pin(async move {
            let mut unread = Duration::ZERO;
            loop {
                tokio::time::sleep(pause).await;
                unread =
                    if unread + pause < READING_INTERVAL { unread + pause } else { Duration::ZERO };
                let look = if unread.is_zero() { Watched::verify } else { Watched::glance };
                let in_place = (&*self as &dyn Disk).store(Vec::new()).await;
                if let Err(reason) = in_place.and(self.on_helper(look).await) {
                    return reason;
                }
            }
        })
    }

    fn offload(&self, work: Work) {
        let _ = self.long_work.send(Some(work));
    }

    fn close(&self) -> Later<'static, ()> {
        let (reply, closed) = oneshot::channel();
        let _ = self.jobs.send(Job::Close(reply));
        Box::pin(async { closed.await.unwrap_or(()) })
    }
}

impl FileDisk {
    fn on_helper<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Watched) -> Result<T, DiskError> + Send + 'static,
    ) -> Later<'static, Result<T, DiskError>> {
        let watched = self.watched.clone();
        let result = (self as &dyn Disk).compute(move || work(&watched));
        Box::pin(async { result.await? })
    }
}

fn spawn(name: &str, body: impl FnOnce() + Send + 'static) -> Result<JoinHandle<()>, DiskError> {
    let span = tracing::Span::current();
    let spawned = thread::Builder::new().name(name.to_owned()).spawn(move || span.in_scope(body));
    spawned.map_err(|error| failed(format!("cannot start a thread for the Raft log: {error}")))
}

fn named(directory: &Path, file: &str, error: DiskError) -> DiskError {
    error.in_file(directory.join(file).display())
}

/// So that a steady stream of reads cannot delay a commit for long.
const JOBS_PER_COMMIT_MAX: usize = 1024;
/// How often the files are read in full.
const READING_INTERVAL: Duration = Duration::from_secs(3600);
