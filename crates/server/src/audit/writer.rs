//! Appends to the audit log on a thread of its own, so that no request waits for the disk.

use std::fs::File;
use std::io::{self, Write};
use std::os::fd::AsFd;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex, MutexGuard};

use super::{Event, line};

/// Lines beyond this are lost.
pub(super) const WAITING_BYTES_MAX: usize = 8 << 20;
/// Further refusals of strangers within a second are only counted.
pub(super) const STRANGERS_MAX: u32 = 100;
const SECOND: Duration = Duration::from_secs(1);
/// The pause after a write. It gathers lines, so that few syncs compete with those of the data.
const PAUSE: Duration = Duration::from_millis(50);
const FLUSH_WAIT: Duration = Duration::from_secs(2);
/// A fault is reported for as long as an alarm stays open.
const FAULT_LASTS: Duration = Duration::from_secs(45);

#[derive(Clone, Debug)]
pub struct Health {
    /// Lines that may not have reached the disk.
    pub lost: u64,
    /// Refusals of strangers that got no line.
    pub omitted: u64,
    /// The last fault, if it is recent.
    pub fault: Option<String>,
}

/// A flood of frequent lines may fill only half of the queue, so it hides no change.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Rank {
    Change,
    Frequent,
    Stranger,
}

/// The thread ends when this is dropped.
pub(super) struct Queue(Arc<Shared>);

#[derive(Default)]
struct Shared {
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Default)]
struct State {
    waiting: Vec<u8>,
    lost: u64,
    omitted: u64,
    fault: Option<(Instant, String)>,
    /// When the current second began, and the lines of strangers in it.
    strangers: Option<(Instant, u32)>,
    wants_reopen: bool,
    flushes_asked: u64,
    flushes_done: u64,
    is_closed: bool,
}

struct Writer {
    shared: Arc<Shared>,
    path: PathBuf,
    file: File,
    must_reopen: bool,
    /// The numbers of lost and omitted lines that the file has been told of.
    reported: (u64, u64),
}

impl Queue {
    pub(super) fn start(path: &Path) -> io::Result<Queue> {
        let queue = Queue(Arc::default());
        let (shared, file, path) = (Arc::clone(&queue.0), open(path)?, path.to_owned());
        let writer = Writer { shared, path, file, must_reopen: false, reported: (0, 0) };
        std::thread::Builder::new().name("audit".to_owned()).spawn(|| writer.run())?;
        Ok(queue)
    }

    pub(super) fn push(&self, rank: Rank, line: impl FnOnce() -> Vec<u8>) {
        if rank == Rank::Stranger && !self.0.lock().admits_stranger() {
            return;
        }
        let bytes_max = WAITING_BYTES_MAX / if rank == Rank::Change { 1 } else { 2 };
        let (line, mut state) = (line(), self.0.lock());
        if state.waiting.len() + line.len() > bytes_max {
            return state.fail(1, "lines come faster than the disk takes them".to_owned());
        }
        if state.waiting.is_empty() {
            self.0.changed.notify_all();
        }
        state.waiting.extend(line);
    }

    pub(super) fn reopen(&self) {
        self.0.lock().wants_reopen = true;
    }

    pub(super) fn flush(&self) {
        let mut state = self.0.lock();
        state.flushes_asked += 1;
        let asked = state.flushes_asked;
        self.0.changed.notify_all();
        if self.0.wait(state, FLUSH_WAIT, |it| it.flushes_done >= asked).flushes_done < asked {
            tracing::warn!("audit_log: the last lines have not reached the disk");
        }
    }

    pub(super) fn health(&self) -> Health {
        let state = self.0.lock();
        Health { lost: state.lost, omitted: state.omitted, fault: state.recent_fault().cloned() }
    }
}

impl Drop for Queue {
    fn drop(&mut self) {
        self.0.lock().is_closed = true;
    }
}

impl Shared {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    fn wait<'a>(
        &self,
        mut state: MutexGuard<'a, State>,
        longest: Duration,
        until: impl Fn(&State) -> bool,
    ) -> MutexGuard<'a, State> {
        self.changed.wait_while_for(&mut state, |state| !until(state), longest);
        state
    }
}

impl State {
    fn admits_stranger(&mut self) -> bool {
        self.strangers.take_if(|(began, _)| began.elapsed() >= SECOND);
        let (_, lines) = self.strangers.get_or_insert_with(|| (Instant::now(), 0));
        let has_room = *lines < STRANGERS_MAX;
        *lines += u32::from(has_room);
        self.omitted += u64::from(!has_room);
        has_room
    }

    fn fail(&mut self, lines: usize, why: String) {
        if self.recent_fault().is_none() {
            tracing::error!("audit_log: {why}");
        }
        self.lost += lines as u64;
        self.fault = Some((Instant::now(), why));
    }

    fn recent_fault(&self) -> Option<&String> {
        self.fault.as_ref().filter(|(at, _)| at.elapsed() < FAULT_LASTS).map(|(_, why)| why)
    }
}

impl Writer {
    /// It takes a turn at least once a second, to repeat what has failed.
    fn run(mut self) {
        let has_work = |it: &State| !it.waiting.is_empty() || it.flushes_asked > it.flushes_done;
        loop {
            let mut state = self.shared.wait(self.shared.lock(), SECOND, has_work);
            let (lines, missing) =
                (std::mem::take(&mut state.waiting), (state.lost, state.omitted));
            let (flushes, is_last) = (state.flushes_asked, state.is_closed);
            self.must_reopen |= std::mem::take(&mut state.wants_reopen);
            drop(state);
            self.reopen_if_due();
            self.write(lines, missing);
            self.shared.lock().flushes_done = flushes;
            self.shared.changed.notify_all();
            if is_last {
                return;
            }
            std::thread::sleep(PAUSE);
        }
    }

    /// Until this succeeds, lines go to the old file.
    fn reopen_if_due(&mut self) {
        let is_deleted = self.file.metadata().is_ok_and(|it| it.is_file() && it.nlink() == 0);
        if self.must_reopen || is_deleted {
            match open(&self.path) {
                Ok(file) => (self.file, self.must_reopen) = (file, false),
                Err(error) => self.shared.lock().fail(0, format!("cannot reopen it: {error}")),
            }
        }
    }

    fn write(&mut self, mut lines: Vec<u8>, missing: (u64, u64)) {
        let count = lines.iter().filter(|byte| **byte == b'\n').count();
        if missing != self.reported {
            let (lost, omitted) = (missing.0 - self.reported.0, missing.1 - self.reported.1);
            lines.extend(line("gap", None, Event::Gap { lost, omitted }));
        }
        if lines.is_empty() {
            return;
        }
        match append(&self.file, &lines) {
            Ok(()) => self.reported = missing,
            Err(error) => self.shared.lock().fail(count, format!("cannot write to it: {error}")),
        }
    }
}

fn open(path: &Path) -> io::Result<File> {
    let inherited = match path.to_str() {
        Some("/dev/stdout" | "/dev/fd/1" | "/proc/self/fd/1") => {
            Some(io::stdout().as_fd().try_clone_to_owned()?)
        }
        Some("/dev/stderr" | "/dev/fd/2" | "/proc/self/fd/2") => {
            Some(io::stderr().as_fd().try_clone_to_owned()?)
        }
        _ => None,
    };

    // A socket of systemd, or a pipe of another user, cannot be opened by its path.
    match inherited.map(File::from) {
        Some(stream) if !stream.metadata()?.is_file() => Ok(stream),
        _ => tidings_files::private::options().append(true).open(path),
    }
}

fn append(mut file: &File, lines: &[u8]) -> io::Result<()> {
    let found = file.metadata()?;
    if !found.is_file() {
        return file.write_all(lines);
    }
    // A crash or a full disk can leave half a line, which must not spoil the next one.
    let mut last = *b"\n";
    file.read_at(&mut last, found.len().saturating_sub(1))?;
    if last != *b"\n" {
        file.write_all(b"\n")?;
    }
    file.write_all(lines)?;
    file.sync_data()
}
