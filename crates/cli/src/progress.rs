//! Shows on a terminal how far long work has come.

use std::io::{IsTerminal, Write, stderr};
use std::time::{Duration, Instant};

const REDRAW_PERIOD: Duration = Duration::from_millis(250);

/// One line on standard error, which is erased at the end. Quick work shows nothing, and neither
/// does the default.
#[derive(Default)]
pub(super) struct Progress {
    /// `None` without a terminal.
    due: Option<Instant>,
    drawn: bool,
}

impl Progress {
    pub(super) fn new() -> Progress {
        let due = stderr().is_terminal().then(|| Instant::now() + REDRAW_PERIOD);
        Progress { due, drawn: false }
    }

    pub(super) fn show(&mut self, text: std::fmt::Arguments<'_>) {
        if self.due.is_some_and(|due| due <= Instant::now()) {
            let _ = write!(stderr(), "\r{text}\x1b[K"); // the work goes on without a terminal
            (self.due, self.drawn) = (Some(Instant::now() + REDRAW_PERIOD), true);
        }
    }

    /// Shows a bar before the text. `done` goes from 0 to 1.
    pub(super) fn bar(&mut self, done: f64, text: std::fmt::Arguments<'_>) {
        self.show(format_args!("{}  {text}", Bar(done)));
    }

    /// Shows a text and the elapsed time until `work` is done.
    pub(super) async fn during<T>(&mut self, text: &str, work: impl Future<Output = T>) -> T {
        let (began, mut work) = (Instant::now(), std::pin::pin!(work));
        loop {
            match began.elapsed().as_secs() {
                0 => self.show(format_args!("{text}")),
                seconds => self.show(format_args!("{text} ({seconds} s)")),
            }
            if let Ok(result) = tokio::time::timeout(REDRAW_PERIOD, &mut work).await {
                return result;
            }
        }
    }

    pub(super) fn erase(&mut self) {
        if std::mem::take(&mut self.drawn) {
            let _ = write!(stderr(), "\r\x1b[K");
        }
    }
}

/// A share from 0 to 1, as a bar and a percentage.
pub(super) struct Bar(pub(super) f64);

impl std::fmt::Display for Bar {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let percent = (100.0 * self.0).clamp(0.0, 100.0) as usize;
        write!(f, "[{:-<25}] {percent:3} %", "#".repeat(percent / 4))
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        self.erase();
    }
}
