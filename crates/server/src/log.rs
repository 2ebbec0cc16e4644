//! Writes log lines to standard error, through a bounded queue and a separate thread. So a slow
//! reader loses lines, which are counted, but never delays the agent.

mod json;
pub mod monitor;
mod priority;

use std::io::{IsTerminal, Write};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::time::Duration;

use parking_lot::Mutex;
use tracing::{Level, Metadata};
use tracing_subscriber::filter::{LevelFilter, filter_fn};
use tracing_subscriber::fmt::MakeWriter;
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::{Registry, reload};

use crate::failure::print_error;

/// Lines in the queue. If it is full, new lines are dropped and counted.
const LINES_WAITING_MAX: usize = 1024;
/// How long the process waits at its end until the last lines are written.
const FLUSH_WAIT: Duration = Duration::from_millis(200);

static DROPPED: AtomicU64 = AtomicU64::new(0);
static FORMAT: OnceLock<LogFormat> = OnceLock::new();
/// The level of standard error.
static LEVEL: Mutex<LevelFilter> = Mutex::new(LevelFilter::OFF);
/// Lets through what standard error or any monitor wants.
static FILTER: OnceLock<reload::Handle<LevelFilter, Registry>> = OnceLock::new();

/// How lines are written to standard error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogFormat {
    Text,
    Json,
}

enum Item {
    Line(Level, Vec<u8>),
    Flush(SyncSender<()>),
}

/// The running log.
#[derive(Clone)]
pub struct Log {
    queue: SyncSender<Item>,
}

/// Starts the log. Call it once.
pub fn start(level: LevelFilter, format: LogFormat) -> Log {
    FORMAT.get_or_init(|| format);
    if is_json() {
        std::panic::set_hook(Box::new(json::report_panic));
    }

    let (queue, lines) = sync_channel(LINES_WAITING_MAX);
    let writer = std::thread::Builder::new().name("log".to_owned()).stack_size(64 * 1024);
    if writer.spawn(move || write_lines(&lines)).is_err() {
        print_failure("cannot start the logging thread: logging is off");
    }
    let (filter, handle) = reload::Layer::new(level);
    let colours = std::io::stderr().is_terminal() && std::env::var_os("NO_COLOR").is_none();
    let text = tracing_subscriber::fmt::layer()
        .with_ansi(colours)
        .with_target(false)
        .with_writer(Lines { queue: queue.clone() });
    let json = is_json().then(|| json::JsonLines { queue: queue.clone() });
    // Openraft reports every lost message, and its details name keys. Alarms say what matters.
    let without_raft = filter_fn(|line| !line.target().starts_with("openraft"));
    // An agent has a log of its own, so its name would only lengthen each line.
    let without_name = filter_fn(|line| !(line.is_span() && line.target() == "tidings"));
    let filtered = tracing_subscriber::registry().with(filter).with(without_raft);
    let subscriber = filtered.with(without_name).with(text).with(json);
    let _ = tracing::subscriber::set_global_default(subscriber);
    FILTER.get_or_init(|| handle);
    let log = Log { queue };
    log.set_level(level);
    log
}

impl Log {
    pub fn set_level(&self, level: LevelFilter) {
        *LEVEL.lock() = level;
        update_filter();
    }

    /// Waits a little until the last lines are written. If nobody reads them, they are lost.
    pub fn flush(&self) {
        let (done, finished) = sync_channel(1);
        if self.queue.try_send(Item::Flush(done)).is_ok() {
            let _ = finished.recv_timeout(FLUSH_WAIT);
        }
    }
}

/// Lines that were dropped since the start because the reader was slow.
pub fn lines_dropped() -> u64 {
    DROPPED.load(Ordering::Relaxed)
}

/// Prints an error at once and whatever the level is. Once the log has started, it has its format.
pub fn print_failure(text: &str) {
    let _ = std::io::stderr().write_all(priority::prefix(Level::ERROR).as_bytes());
    if is_json() {
        let _ = std::io::stderr().write_all(json::line(Level::ERROR, text).as_bytes());
    } else {
        print_error(text);
    }
}

fn is_json() -> bool {
    FORMAT.get() == Some(&LogFormat::Json)
}

fn enqueue(queue: &SyncSender<Item>, level: Level, line: Vec<u8>) {
    if level <= own_level() && queue.try_send(Item::Line(level, line)).is_err() {
        DROPPED.fetch_add(1, Ordering::Relaxed);
    }
}

fn own_level() -> LevelFilter {
    *LEVEL.lock()
}

fn update_filter() {
    if let Some(filter) = FILTER.get() {
        // This fails only if the subscriber is gone, and then nothing is logged.
        let _ = filter.modify(|level| *level = own_level().max(monitor::level()));
    }
}

fn write_lines(lines: &Receiver<Item>) {
    let mut reported = 0;
    while let Ok(item) = lines.recv() {
        let mut out = std::io::stderr();
        match item {
            Item::Line(level, line) => {
                let _ = out.write_all(&[priority::prefix(level).as_bytes(), &line].concat());
            }
            Item::Flush(done) => {
                let _ = out.flush();
                let _ = done.try_send(());
            }
        }
        let dropped = lines_dropped();
        if dropped > reported {
            let text = format!("{} log lines dropped: the reader is slow", dropped - reported);
            let line = if is_json() { json::line(Level::WARN, &text) } else { text + "\n" };
            let _ = out.write_all(line.as_bytes());
            reported = dropped;
        }
    }
}

/// Puts each line into the queue as a whole.
struct Lines {
    queue: SyncSender<Item>,
}

impl<'a> MakeWriter<'a> for Lines {
    type Writer = Line<'a>;

    fn make_writer(&'a self) -> Line<'a> {
        Line { queue: &self.queue, level: Level::ERROR, bytes: Vec::with_capacity(160) }
    }

    fn make_writer_for(&'a self, event: &Metadata<'_>) -> Line<'a> {
        let mut line = self.make_writer();
        line.level = *event.level();
        line
    }
}

struct Line<'a> {
    queue: &'a SyncSender<Item>,
    level: Level,
    bytes: Vec<u8>,
}

impl Write for Line<'_> {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        self.bytes.extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }
}

impl Drop for Line<'_> {
    fn drop(&mut self) {
        let line = one_line(&self.bytes);
        monitor::offer(self.level, &line);
        // Beside a log in JSON, the text is only for the monitors.
        if !is_json() {
            enqueue(self.queue, self.level, line);
        }
    }
}

/// Escapes the line breaks within a message, so that text of users or peers cannot forge a line.
/// The formatter has escaped the characters that control a terminal.
fn one_line(message: &[u8]) -> Vec<u8> {
    let mut line = Vec::with_capacity(message.len());
    for &byte in message.strip_suffix(b"\n").unwrap_or(message) {
        match byte {
            b'\n'..=b'\r' => line.extend(byte.escape_ascii()),
            _ => line.push(byte),
        }
    }
    line.push(b'\n');
    line
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_message_is_one_line_whatever_it_quotes() {
        assert_eq!(super::one_line(b"check a\r\nWARN b\n\n"), b"check a\\r\\nWARN b\\n\n");
    }
}
