//! Counts what no handler ran for, and logs it in one line per second and cause.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::time::Instant;

use super::DROPPED;

#[derive(Default)]
pub(super) struct Losses {
    /// By program and cause.
    dropped: BTreeMap<(String, &'static str), usize>,
    old_events: usize,
    due: Option<Instant>,
}

impl Losses {
    pub(super) fn note(&mut self, program: &str, cause: &'static str, count: usize) {
        if count > 0 {
            DROPPED.fetch_add(count as u64, Ordering::Relaxed);
            *self.dropped.entry((program.to_owned(), cause)).or_default() += count;
            self.due.get_or_insert_with(|| Instant::now() + LOG_PERIOD);
        }
    }

    /// Such events are normal after a start, so the metric leaves them out.
    pub(super) fn note_old_event(&mut self) {
        self.old_events += 1;
        self.due.get_or_insert_with(|| Instant::now() + LOG_PERIOD);
    }

    /// When [`Losses::log`] should be called.
    pub(super) fn due(&self) -> Option<Instant> {
        self.due
    }

    pub(super) fn log(&mut self) {
        let Losses { dropped, old_events, .. } = std::mem::take(self);
        for ((program, cause), count) in dropped {
            tracing::warn!("handler {program:?} dropped {count}: {cause}");
        }
        if old_events > 0 {
            tracing::info!("events skipped because they are older than the handlers: {old_events}");
        }
    }
}

const LOG_PERIOD: Duration = Duration::from_secs(1);
