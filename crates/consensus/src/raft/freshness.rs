//! How old the copy of a replica is. Hearing the leader is not enough: the copy must also have
//! applied what that leader had committed.

use std::sync::Mutex;
use std::time::Duration;

use tokio::time::Instant;

use crate::machine::locked;

#[derive(Default)]
pub(super) struct Freshness(Mutex<Times>);

#[derive(Default)]
struct Times {
    /// The last word of a leader with a majority.
    heard: Option<Instant>,
    /// A position that was committed at that time, and is not applied yet.
    awaited: Option<(u64, Instant)>,
    /// All that was committed until then is applied.
    complete: Option<Instant>,
}

impl Freshness {
    /// A leader with a majority has committed this position.
    pub(super) fn note(&self, committed: u64, applied: u64) {
        let (mut times, now) = (locked(&self.0), Instant::now());
        times.settle(applied);
        times.heard = Some(now);
        times.awaited.get_or_insert((committed, now));
    }

    /// `None`: no leader was heard since the start.
    pub(super) fn silence(&self) -> Option<Duration> {
        locked(&self.0).heard.map(|at| at.elapsed())
    }

    /// `None`: the copy was not complete at any time since the start.
    pub(super) fn age(&self, applied: u64) -> Option<Duration> {
        let mut times = locked(&self.0);
        times.settle(applied);
        times.complete.map(|at| at.elapsed())
    }
}

impl Times {
    fn settle(&mut self, applied: u64) {
        if let Some((_, at)) = self.awaited.take_if(|(position, _)| *position <= applied) {
            self.complete = Some(at);
        }
    }
}
