//! The thread that flushes memtables, compacts tables and patrols the files.

use std::io;
use std::sync::Arc;
use std::sync::mpsc::{self, Receiver, SyncSender};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use fjall::AbstractTree;

use super::engine::Engine;
use super::patrol::{self, Patrol};
use super::reclaim::Reclaim;
use super::space::COMPACTION_BYTES;
use super::tables::Stamps;

/// Dropping it waits for the end of the present job.
pub(super) struct Worker {
    engine: Arc<Engine>,
    nudges: SyncSender<()>,
    thread: Option<JoinHandle<()>>,
}

struct Work {
    engine: Arc<Engine>,
    patrol: Patrol,
    reclaim: Reclaim,
    next_patrol: Instant,
    next_reclaim: Instant,
    /// After a failure, flushes and compactions pause until then.
    next_try: Instant,
}

impl Worker {
    pub(super) fn start(engine: Arc<Engine>) -> io::Result<Worker> {
        let ((nudges, nudged), now) = (mpsc::sync_channel(1), Instant::now());
        let mut work = Work {
            engine: engine.clone(),
            patrol: Patrol::default(),
            reclaim: Reclaim::new(),
            next_patrol: now,
            next_reclaim: now,
            next_try: now,
        };
        work.walk()?;
        let builder = std::thread::Builder::new().name("tidings-tables".into());
        let span = tracing::Span::current();
        let thread = Some(builder.spawn(move || span.in_scope(|| work.run(&nudged)))?);
        Ok(Worker { engine, nudges, thread })
    }

    pub(super) fn nudge(&self) {
        let _ = self.nudges.try_send(()); // one is waiting already
    }

    pub(super) fn has_ended(&self) -> bool {
        self.thread.as_ref().is_none_or(JoinHandle::is_finished)
    }
}

impl Drop for Worker {
    fn drop(&mut self) {
        self.engine.close();
        self.nudge();
        let has_panicked = self.thread.take().is_some_and(|thread| thread.join().is_err());
        if has_panicked {
            tracing::error!("a compaction of the store has panicked");
        }

        // A table that decays keeps its stamp, so the next check would pass it again.
        if (has_panicked || self.engine.check_trusted().is_err())
            && let Err(error) = Stamps::remove(&self.engine.directory)
        {
            let path = self.engine.directory.path().display();
            tracing::error!("{path}: cannot remove the file `stamps`: {error}");
        }
    }
}

impl Work {
    fn run(mut self, nudged: &Receiver<()>) {
        // Journals whose commits are all in tables have no memtable that would lead to a flush.
        let mut must_flush = true;
        while !self.engine.is_closing() && self.engine.check_trusted().is_ok() {
            if let Err(error) = self.turn(std::mem::take(&mut must_flush)) {
                self.engine.note(&error);
                tracing::debug!("the upkeep of the store's files has failed: {error}");
            }
            let due = self.next_patrol.min(self.next_reclaim);
            // A nudge and a timeout mean the same.
            let _ = nudged.recv_timeout(due.saturating_duration_since(Instant::now()));
        }
    }

    fn turn(&mut self, must_flush: bool) -> io::Result<()> {
        let now = Instant::now();
        if now >= self.next_patrol {
            self.walk()?;
            self.engine.tables().hash_some(&self.engine.directory, HASHED_BYTES)?;
        }
        if now >= self.next_try {
            match self.keep_up(must_flush) {
                Ok(()) => *self.engine.stall() = None,
                Err(error) => {
                    self.engine.note(&error);
                    self.next_try = Instant::now() + RETRY_PAUSE.max(now.elapsed() * 10);
                    if self.engine.stall().replace(error.to_string()).is_none() {
                        let path = self.engine.directory.path().display();
                        tracing::warn!("{path}: the store cannot write its tables: {error}");
                    }
                }
            }
        }
        let is_urgent = self.reclaim.is_urgent(&self.engine);
        if (now >= self.next_reclaim || is_urgent) && self.engine.check_trusted().is_ok() {
            let stepped = self.reclaim.step(&self.engine);
            self.next_reclaim = match self.reclaim.is_resting() {
                true => self.next_patrol,
                false if is_urgent || self.engine.space().is_low() => now,
                false => Instant::now() + RECLAIM_PAUSE,
            };
            stepped?;
        }
        Ok(())
    }

    fn walk(&mut self) -> io::Result<()> {
        let (engine, started) = (&self.engine, Instant::now());
        self.next_patrol = started + PATROL_PAUSE;
        self.patrol.walk(&engine.directory, &engine.tree)?;
        engine.tables().save(&engine.directory)?;
        let bytes = patrol::bytes_below(engine.directory.path())?;
        engine.space().files_bytes = bytes;
        self.next_patrol =
            started + PATROL_PAUSE.max(started.elapsed() * 50).min(PATROL_PAUSE * 12);
        Ok(())
    }

    /// Compacts once for each flush, and more often only if level 0 grows.
    fn keep_up(&mut self, mut must_flush: bool) -> io::Result<()> {
        let (engine, tree) = (&self.engine, &self.engine.tree);
        while !engine.is_closing() {
            if std::mem::take(&mut must_flush) || tree.inner().sealed_memtable_count() > 0 {
                engine.flush()?;
            }
            let level_0 = tree.inner().current_version().l0().size();
            let bytes = tree.inner().disk_space().min(COMPACTION_BYTES / 2 + level_0);
            let has_room = engine.space().has_room_for(bytes)?;
            let has_compacted = has_room && engine.with_room(bytes, || engine.compact())?;
            match engine.has_many_runs() {
                true if !has_compacted => {
                    return Err(io::Error::new(
                        io::ErrorKind::StorageFull,
                        "no room for a compaction",
                    ));
                }
                false if tree.inner().sealed_memtable_count() == 0 => break,
                _ => {}
            }
        }
        Ok(())
    }
}

/// Unit tests wait for the worker, so it hurries there.
const SECOND: Duration = Duration::from_millis(if cfg!(test) { 10 } else { 1000 });
const PATROL_PAUSE: Duration = SECOND.saturating_mul(5);
/// After each patrol, of the tables that the start has not read.
const HASHED_BYTES: u64 = 1 << 20;
const RETRY_PAUSE: Duration = SECOND.saturating_mul(3);
const RECLAIM_PAUSE: Duration = SECOND;
