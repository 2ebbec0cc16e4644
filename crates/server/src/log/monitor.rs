//! Gives log lines to clients that follow the log. Each has its own level and a bounded queue.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::task::{Context, Poll};
use std::time::SystemTime;

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::mpsc;
use tracing::Level;
use tracing_subscriber::filter::LevelFilter;

/// Monitors at once.
pub const MONITORS_MAX: usize = 32;
/// Lines in the queue of a monitor. If it is full, new lines are dropped and counted.
const LINES_WAITING_MAX: usize = 512;
/// A longer message is cut.
const MESSAGE_BYTES_MAX: usize = 2048;

static QUEUES: Mutex<Vec<Queue>> = Mutex::new(Vec::new());
/// Spares the log that lock while there is no monitor.
static IN_USE: AtomicBool = AtomicBool::new(false);

/// A line of the log.
#[derive(Clone, Debug)]
pub struct Record {
    pub at: SystemTime,
    pub level: Level,
    pub message: Arc<str>,
}

/// Receives the lines that are logged while it exists.
pub struct Monitor {
    records: mpsc::Receiver<Record>,
    dropped: Arc<AtomicU64>,
}

struct Queue {
    level: Level,
    records: mpsc::Sender<Record>,
    dropped: Arc<AtomicU64>,
}

impl Monitor {
    /// `None` if there are too many.
    pub fn open(level: Level) -> Option<Monitor> {
        let (sender, records) = mpsc::channel(LINES_WAITING_MAX);
        let dropped = Arc::<AtomicU64>::default();
        let mut queues = queues();
        if queues.len() >= MONITORS_MAX {
            return None;
        }
        queues.push(Queue { level, records: sender, dropped: Arc::clone(&dropped) });
        IN_USE.store(true, Ordering::Relaxed);
        drop(queues);
        super::update_filter();
        Some(Monitor { records, dropped })
    }

    /// The next line. After the last one that was kept, a warning says how many were dropped.
    pub fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<Option<Record>> {
        if self.records.is_empty()
            && let dropped @ 1.. = self.dropped.swap(0, Ordering::Relaxed)
        {
            let message = format!("{dropped} log lines dropped: the reader is slow").into();
            return Poll::Ready(Some(Record {
                at: SystemTime::now(),
                level: Level::WARN,
                message,
            }));
        }
        self.records.poll_recv(cx)
    }
}

impl Drop for Monitor {
    fn drop(&mut self) {
        self.records.close();
        let mut queues = queues();
        queues.retain(|queue| !queue.records.is_closed());
        IN_USE.store(!queues.is_empty(), Ordering::Relaxed);
        drop(queues);
        super::update_filter();
    }
}

/// The most detailed level that any monitor wants.
pub(super) fn level() -> LevelFilter {
    queues().iter().map(|queue| queue.level).max().into()
}

/// `line` is written as on standard error.
pub(super) fn offer(level: Level, line: &[u8]) {
    if !IN_USE.load(Ordering::Relaxed) {
        return;
    }
    let record = Record { at: SystemTime::now(), level, message: message(line) };
    for queue in queues().iter().filter(|queue| level <= queue.level) {
        if queue.records.try_send(record.clone()).is_err() {
            queue.dropped.fetch_add(1, Ordering::Relaxed);
        }
    }
}

/// A line without its colours, time and level.
fn message(line: &[u8]) -> Arc<str> {
    let line = String::from_utf8_lossy(line);
    let mut parts = line.split('\x1b');
    let first = parts.next().unwrap_or_default();
    let rest = parts.map(|part| part.split_once('m').map_or(part, |(_colour, text)| text));
    let plain: String = [first].into_iter().chain(rest).collect();
    let after_word = |text| str::split_once(text, ' ').map_or("", |(_, rest)| rest.trim());
    let message = after_word(after_word(&plain));
    message[..message.floor_char_boundary(MESSAGE_BYTES_MAX)].into()
}

fn queues() -> MutexGuard<'static, Vec<Queue>> {
    QUEUES.lock()
}

#[cfg(test)]
mod tests {
    use std::task::Waker;

    use super::*;

    #[test]
    fn a_slow_monitor_keeps_few_lines_and_learns_how_many_it_lost() {
        let mut monitor = Monitor::open(Level::DEBUG).unwrap();
        assert_eq!(level(), LevelFilter::DEBUG);
        offer(Level::TRACE, b"TIME TRACE unwanted\n");
        for _ in 0..LINES_WAITING_MAX + 7 {
            offer(Level::INFO, b"\x1b[2mTIME\x1b[0m \x1b[32m INFO\x1b[0m some text\n");
        }
        let mut messages = Vec::new();
        let mut cx = Context::from_waker(Waker::noop());
        while let Poll::Ready(Some(record)) = monitor.poll_next(&mut cx) {
            messages.push(record.message);
        }
        assert_eq!(&*messages.pop().unwrap(), "7 log lines dropped: the reader is slow");
        assert_eq!(messages, vec![Arc::from("some text"); LINES_WAITING_MAX]);
        drop(monitor);
        assert!(level() == LevelFilter::OFF && !IN_USE.load(Ordering::Relaxed));
    }
}
