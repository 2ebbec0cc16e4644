//! Records the warnings that are logged on the thread of a test.

use std::sync::Arc;

use tempfile::NamedTempFile;
use tracing::subscriber::{DefaultGuard, NoSubscriber};
use tracing::{Dispatch, Level};

pub(super) struct Warnings {
    log: NamedTempFile,
    /// With only one subscriber, tracing turns off the lines that another test reaches first.
    _second: Dispatch,
    _logging: DefaultGuard,
}

impl Warnings {
    pub(super) fn record() -> Warnings {
        let second = Dispatch::new(NoSubscriber::new());
        let log = NamedTempFile::new().unwrap();

        let subscriber = tracing_subscriber::fmt().with_max_level(Level::WARN).with_ansi(false);
        let subscriber = subscriber.with_writer(Arc::new(log.reopen().unwrap()));
        let logging = tracing::subscriber::set_default(subscriber.finish());
        Warnings { log, _second: second, _logging: logging }
    }

    pub(super) fn containing(&self, part: &str) -> Vec<String> {
        let text = std::fs::read_to_string(self.log.path()).unwrap();
        text.lines().filter(|line| line.contains(part)).map(str::to_owned).collect()
    }
}
