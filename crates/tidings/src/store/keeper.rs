//! The thread that keeps the store's files: it opens them, commits, measures the room, and opens
//! them again whenever they may be damaged.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, SendError, SyncSender, TryRecvError};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use tidings_store::disk::{Files, Observer, Writer};

use super::Attached;
use super::files::{Changes, Jobs, Opened};
use super::inbox::Arrival;

/// Dropping it ends the thread and waits for it, so that the files are free afterwards.
pub(super) struct Thread {
    running: Option<mpsc::Sender<!>>,
    handle: Option<JoinHandle<()>>,
}

struct Keeper {
    path: PathBuf,
    attached: Arc<Attached>,
    /// Takes the first news, if the start of the node still waits for it.
    start: Option<SyncSender<io::Result<Opened>>>,
    running: Receiver<!>,
}

impl Thread {
    /// Waits until the files are open, but not for a salvage, nor for the check of a large store.
    pub(super) fn start(
        path: PathBuf,
        attached: Arc<Attached>,
    ) -> io::Result<(Thread, Result<Opened, String>)> {
        // Without a buffer, news that comes too late returns to its sender.
        let ((start, started), (running, ended)) = (mpsc::sync_channel(0), mpsc::channel());
        let slow = format!("{}: the check of its files is still running", path.display());
        let keeper = Keeper { path, attached, start: Some(start), running: ended };
        let handle = std::thread::Builder::new().name("tidings-commits".into());
        let span = tracing::Span::current();
        let body = move || span.in_scope(|| keeper.run());
        let thread = Thread { running: Some(running), handle: Some(handle.spawn(body)?) };
        match started.recv_timeout(START_WAIT) {
            Ok(Err(error)) if is_refusal(&error) => Err(error),
            Ok(opened) => Ok((thread, opened.map_err(|error| error.to_string()))),
            Err(_) => Ok((thread, Err(slow))),
        }
    }
}

impl Drop for Thread {
    fn drop(&mut self) {
        self.running = None;
        if self.handle.take().is_some_and(|thread| thread.join().is_err()) {
            tracing::error!("a commit of the store has panicked");
        }
    }
}

impl Keeper {
    fn run(mut self) {
        let (mut files, mut pause) = (None, Duration::ZERO);
        loop {
            let began = Instant::now();
            if let Err(error) = self.keep(&mut files) {
                self.tell(Err(error));
            }
            // Each try reads all files, so a disk that keeps failing gets fewer and fewer.
            pause = match began.elapsed() {
                lasted if lasted > 10 * RETRY_MAX => RETRY_MIN,
                _ => (2 * pause).clamp(RETRY_MIN, RETRY_MAX),
            };
            if self.running.recv_timeout(pause) == Err(RecvTimeoutError::Disconnected) {
                return;
            }
        }
    }

    /// Opens the files, and serves them until they fail or the driver lets go of them.
    fn keep(&mut self, files: &mut Option<Files>) -> io::Result<()> {
        let files = match files {
            Some(files) => files,
            None => files.insert(Files::lock(&self.path)?),
        };
        let ((reader, mut writer), (queue, queued)) = (files.open(self)?, mpsc::channel());
        // If the files were closed meanwhile, the inbox has the news that ends this store.
        let commit = Box::new(move |changes| drop(queue.send(changes)));
        let attached = Arc::clone(&self.attached);
        let pool = reader.pool(move |fetch| attached.inbox.push(Arrival::Fetched(fetch)));
        let fetch = Box::new(move |fetches| pool.begin(fetches));
        self.tell(Ok(Opened { disk: Box::new(reader), jobs: Jobs { commit, fetch } }));
        let served = self.serve(&mut writer, &queued);
        // Closing waits for a compaction, and the driver should not.
        served.unwrap_or_else(|error| self.tell(Err(error)));
        writer.close();
        Ok(())
    }

    fn serve(&mut self, writer: &mut Writer, queued: &Receiver<Changes>) -> io::Result<()> {
        let (mut next_look, mut unmeasured) = (Instant::now(), 0);
        while !self.wants_to_stop() {
            if unmeasured >= UNMEASURED_BYTES_MAX || Instant::now() >= next_look {
                self.attached.inbox.push(Arrival::Room(writer.look()?));
                (next_look, unmeasured) = (Instant::now() + LOOK_PAUSE, 0);
            }
            let changes =
                match queued.recv_timeout(next_look.saturating_duration_since(Instant::now())) {
                    Ok(changes) => changes,
                    Err(RecvTimeoutError::Timeout) => continue,
                    Err(RecvTimeoutError::Disconnected) => break,
                };
            let result = writer.commit(&changes).map_err(|error| error.to_string());
            let values = changes.iter().filter_map(|(_, value)| value.as_deref());
            unmeasured += values.map(<[u8]>::len).sum::<usize>();
            next_look = if result.is_ok() { next_look } else { Instant::now() };
            self.attached.inbox.push(Arrival::Persisted(result));
        }
        Ok(())
    }

    fn tell(&mut self, news: io::Result<Opened>) {
        let untold = match self.start.take() {
            Some(start) => start.send(news),
            None => Err(SendError(news)),
        };
        if let Err(SendError(news)) = untold {
            self.attached.inbox.push(Arrival::Files(news.map_err(|error| error.to_string())));
        }
    }
}

impl Observer for Keeper {
    fn found_damage(&mut self, text: &str) {
        let text = format!("{}: {text}; what is readable is being salvaged", self.path.display());
        self.tell(Err(io::Error::new(io::ErrorKind::InvalidData, text)));
    }

    fn wants_to_stop(&mut self) -> bool {
        self.running.try_recv() == Err(TryRecvError::Disconnected)
    }
}

/// Another process uses the files, or a later release has written them.
fn is_refusal(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::ResourceBusy | io::ErrorKind::Unsupported)
}

const START_WAIT: Duration = Duration::from_secs(20);
const LOOK_PAUSE: Duration = Duration::from_secs(1);
const UNMEASURED_BYTES_MAX: usize = 1 << 20;
const RETRY_MIN: Duration = Duration::from_millis(250);
const RETRY_MAX: Duration = Duration::from_secs(30);
