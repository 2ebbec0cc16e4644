//! Keeps a fault that repeats from flooding the log.

use std::fmt;
use std::sync::Mutex;
use std::time::Duration;

use tokio::time::Instant;

use crate::mutex::locked;

const PAUSE: Duration = Duration::from_secs(10);

#[derive(Default)]
pub(crate) struct RateLimitedLog {
    last_warning: Mutex<Option<Instant>>,
}

impl RateLimitedLog {
    /// Within the pause after a warning, further ones have the level `debug`.
    pub(crate) fn warn(&self, text: fmt::Arguments<'_>) {
        match self.take_turn() {
            true => tracing::warn!("{text}"),
            false => tracing::debug!("{text}"),
        }
    }

    fn take_turn(&self) -> bool {
        let mut last = locked(&self.last_warning);
        let is_due = last.is_none_or(|warned| warned.elapsed() >= PAUSE);
        if is_due {
            *last = Some(Instant::now());
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_lasting_fault_is_reported_once_in_each_pause() {
        let log = RateLimitedLog::default();
        for expected in [true, false, true, false] {
            assert_eq!(log.take_turn(), expected);
            tokio::time::sleep(PAUSE / 2).await;
        }
    }
}
